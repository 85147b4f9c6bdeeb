//! The certificates that relays have learnt from partners' signed mail.
use crate::{CallError, Cluster};
use sealane_wire::v1::{self, learnt_keys_client::LearntKeysClient};
use std::collections::HashMap;
use tonic::Code;

impl Cluster {
    /// Returns the entries of an address, or all if that is empty. It needs no leader.
    pub async fn learnt_keys(&self, address: &str) -> Result<Vec<v1::LearntKey>, CallError> {
        let mut all = Vec::new();
        let mut page_token = 0;
        loop {
            let page = self.ask_first(|channel| async move {
                let request =
                    v1::ListLearntKeysRequest { address: address.to_owned(), page_token, ..Default::default() };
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

    /// Returns the entries of each of these canonical `addresses`, with their certificates. An address is left out if
    /// the caller may not see them, or the cluster cannot tell.
    pub async fn learnt_certificates(&self, addresses: &[String]) -> HashMap<String, Vec<v1::LearntKey>> {
        let mut all = HashMap::new();
        for addresses in addresses.chunks(v1::LearntKey::MAX_BATCH) {
            let page = self.ask_first(|channel| async move {
                let request = v1::ListLearntKeysRequest { addresses: addresses.to_vec(), ..Default::default() };
                LearntKeysClient::new(channel).list_learnt_keys(request).await
            });
            let Some(page) = page.await.ok().filter(|page| page.has_certificates) else {
                break;
            };
            all.extend(addresses.iter().map(|address| (address.clone(), Vec::new())));
            for entry in page.keys {
                all.entry(entry.address.clone()).or_default().push(entry);
            }
        }
        all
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
