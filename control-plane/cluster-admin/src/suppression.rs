//! The sizes of the suppression lists.
use crate::{CallError, Cluster};
use sealane_wire::v1::{self, suppressions_client::SuppressionsClient};

impl Cluster {
    /// Returns the sizes of the suppression lists, as the first node that answers knows them. It needs
    /// no leader.
    pub async fn suppression_usage(&self) -> Result<v1::SuppressionUsage, CallError> {
        let usage = self.ask_first(|channel| async move {
            let request = v1::GetSuppressionUsageRequest {};
            let mut client = SuppressionsClient::new(channel);
            client.get_suppression_usage(request).await
        });
        usage.await
    }
}
