//! The certificates that relays have learnt from partners' signed mail.
use crate::{CallError, Cluster};
use sealane_wire::v1::{self, learnt_keys_client::LearntKeysClient};
use tonic::Code;

impl Cluster {
    /// Returns the entries of an address, or all if that is empty. It needs no leader.
    pub async fn learnt_keys(&self, address: &str) -> Result<Vec<v1::LearntKey>, CallError> {
        let mut all = Vec::new();
        let mut page_token = 0;
        loop {
            let page = self.ask_first(|channel| async move {
                let request = v1::ListLearntKeysRequest { address: address.to_owned(), page_token };
                LearntKeysClient::new(channel).list_learnt_keys(request).await
            });
            let page = match page.await {
                // A cluster with an older node has learnt nothing, and that node knows no such call.
                Err(CallError::Refused(status))
                    if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) =>
                {
                    return Ok(all);
                }
                page => page?,
            };
            all.extend(page.keys);
            page_token = page.next_page_token;
            if page_token == 0 {
                return Ok(all);
            }
        }
    }

    /// Blocks the learnt certificates of an address, and returns their number.
    pub async fn block_learnt_keys(&self, request: &v1::BlockLearntKeysRequest) -> Result<u32, CallError> {
        let blocked =
            self.ask_first(
                |channel| async move { LearntKeysClient::new(channel).block_learnt_keys(request.clone()).await },
            );
        Ok(blocked.await?.changed)
    }
}
