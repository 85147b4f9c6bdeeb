//! Tells a mistyped name of a Submitter from one that has no mail.
use crate::{Connection, commands::receive_and_send::policy::apply::warn};
use sealane_admin_client::policy;
use sealane_cluster_admin::NODE_TIMEOUT;
use sealane_policy::document_key;

impl Connection {
    /// Warns if the policy has no Submitter with this `name`. An empty one selects nothing, and a role that may not read
    /// the policy gets no warning.
    pub(crate) async fn warn_of_unknown_submitter(&self, name: &str) {
        let Some(cluster) = self.entries().ok().filter(|_| !name.is_empty()) else {
            return;
        };
        let key = format!("Submitter/{name}");
        if let Ok(set) = policy::current_within(&cluster, NODE_TIMEOUT).await
            && !set.documents.iter().any(|document| document_key(document).eq_ignore_ascii_case(&key))
        {
            warn([format!("the policy has no Submitter {name:?}")]);
        }
    }
}
