//! TLS with other domains: what partners have proved, who was refused, and what others report.
pub mod partners;
pub mod reports;
pub mod text;

use sealane_cluster_admin::{CallError, Cluster};
use sealane_wire::v1::{self, transport_client::TransportClient};

/// Maximum size of the list of refusals, in bytes, which may name a thousand clients.
const MAX_REFUSALS_BYTES: usize = 16 << 20;

/// Returns the clients that were refused in the last 30 days because they lack working TLS.
pub async fn refusals(cluster: &Cluster) -> Result<v1::ListTlsRefusalsReply, CallError> {
    let reply = cluster.ask_first(|channel| async move {
        let client = TransportClient::new(channel);
        let mut client = client.max_decoding_message_size(MAX_REFUSALS_BYTES);
        client.list_tls_refusals(v1::ListTlsRefusalsRequest {}).await
    });
    reply.await
}
