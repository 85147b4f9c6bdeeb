//! Listing and changing the suppression lists of submitters.
use sealane_cluster_admin::{CallError, Cluster};
use sealane_wire::v1::{self, Suppression, suppression::Reason, suppressions_client::SuppressionsClient};

/// Returns one page of entries. A caller with limits gets only those of its own submitters.
pub async fn page(cluster: &Cluster, request: &v1::ListSuppressionsRequest) -> Result<v1::SuppressionPage, CallError> {
    let page = cluster.ask_first(|channel| async move {
        let mut client = SuppressionsClient::new(channel);
        client.list_suppressions(request.clone()).await
    });
    page.await
}

/// Adds addresses to a submitter's list, or replaces their entries. Returns how many it wrote. After an
/// error some may have been added, and the call may be repeated.
pub async fn add(
    cluster: &Cluster,
    submitter: &str,
    addresses: &[String],
    reason: Reason,
    note: &str,
) -> Result<u64, CallError> {
    let mut added = 0;
    for batch in addresses.chunks(Suppression::MAX_BATCH) {
        let done = cluster.ask_first(|channel| async move {
            let request = v1::AddSuppressionsRequest {
                submitter: submitter.to_owned(),
                addresses: batch.to_vec(),
                reason: reason.into(),
                detail: note.to_owned(),
            };
            let mut client = SuppressionsClient::new(channel);
            client.add_suppressions(request).await
        });
        added += u64::from(done.await?.changed);
    }
    Ok(added)
}

/// Removes addresses from a submitter's list, and returns how many of them were there.
pub async fn remove(cluster: &Cluster, submitter: &str, addresses: &[String]) -> Result<u64, CallError> {
    let mut removed = 0;
    for batch in addresses.chunks(Suppression::MAX_BATCH) {
        let done = cluster.ask_first(|channel| async move {
            let request = v1::RemoveSuppressionsRequest { submitter: submitter.to_owned(), addresses: batch.to_vec() };
            let mut client = SuppressionsClient::new(channel);
            client.remove_suppressions(request).await
        });
        removed += u64::from(done.await?.changed);
    }
    Ok(removed)
}
