//! In whose name the calls to a cluster are made.
use crate::{CallError, Cluster};
use sealane_runtime::identity::Person;
use sealane_wire::v1::{self, cluster_admin_client::ClusterAdminClient};

impl Cluster {
    /// Returns the cluster as `person` reaches it through this console. It shares the connections
    /// of `self`, and is cheap enough to be made for each request.
    pub fn acting_for(&self, person: &Person) -> Self {
        let nodes = self.nodes.iter().map(|(address, channel)| (address.clone(), channel.acting_for(person)));
        Self::new(nodes.collect())
    }

    /// Returns the caller's name, role and limits, as the first node that answers sees them. A node
    /// that does not know limits refuses the call.
    pub async fn caller(&self) -> Result<v1::Caller, CallError> {
        self.ask_first(|channel| async move {
            let mut client = ClusterAdminClient::new(channel);
            client.get_caller(v1::GetCallerRequest {}).await
        })
        .await
    }
}
