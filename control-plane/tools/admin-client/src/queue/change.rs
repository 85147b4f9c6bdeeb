//! Changes a selection of messages, and holds or releases whole destinations.
use sealane_cluster_admin::{CallError, Change, Cluster, Selection};
use sealane_wire::v1::{self, admin_client::AdminClient, change_messages_request::Action};
use tonic::Code;

/// A change that failed, possibly after some of its batches had taken effect.
#[derive(Debug, thiserror::Error)]
#[error("{changed} of {selected} messages were changed: {cause}")]
pub struct Interrupted {
    /// The number of messages that were changed before the failure.
    pub changed: usize,
    /// The number of messages in the selection.
    pub selected: usize,
    pub cause: CallError,
}

/// Applies `change` to the selected messages, one batch after another.
///
/// # Cancel safety
/// The batches that were sent stay changed.
pub async fn apply(
    cluster: &Cluster,
    change: &Change,
    selection: &Selection,
) -> Result<v1::ChangeMessagesReply, Interrupted> {
    let mut done = v1::ChangeMessagesReply::default();
    for batch in selection.batches() {
        let reply = match cluster.change(change, &batch).await {
            Ok(reply) => reply,
            Err(cause) => {
                return Err(Interrupted { changed: done.changed.len(), selected: selection.ids().count(), cause });
            }
        };
        done.changed.extend(reply.changed);
        done.missing.extend(reply.missing);
        done.delivering.extend(reply.delivering);
        done.not_withdrawn.extend(reply.not_withdrawn);
        done.accepted.extend(reply.accepted);
        done.opened.extend(reply.opened);
        done.after_attempt.extend(reply.after_attempt);
        done.in_attempt.extend(reply.in_attempt);
        done.braked.extend(reply.braked);
    }
    Ok(done)
}

/// Holds all mail for a destination, including mail that arrives later. Returns the destinations
/// that changed. The cluster takes an empty `reason` for a release.
pub async fn hold_destination(cluster: &Cluster, destination: &str, reason: &str) -> Result<Vec<String>, CallError> {
    let request = v1::HoldDestinationRequest { destination: destination.to_owned(), reason: reason.to_owned() };
    let reply = cluster.ask_first(|channel| {
        let request = request.clone();
        async move { AdminClient::new(channel).hold_destination(request).await }
    });
    Ok(reply.await?.changed)
}

/// Ends the hold on a destination, or on all if `destination` is empty. Returns the destinations
/// that changed. Messages that are held individually stay held.
pub async fn release_destination(cluster: &Cluster, destination: &str) -> Result<Vec<String>, CallError> {
    match hold_destination(cluster, destination, "").await {
        // An older control plane cannot hold destinations, so there is nothing to release.
        Err(CallError::Refused(status)) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => {
            Ok(Vec::new())
        }
        answer => answer,
    }
}

/// Describes a message after an action, such as "released".
pub fn outcome_text(action: Action) -> &'static str {
    match action {
        Action::Hold => "held",
        Action::Release => "released",
        Action::Retry => "due now, unless it is held",
        Action::Delete => "deleted",
        Action::Extend => "extended",
        Action::Unprotect => "is protected only as the present policy asks",
        Action::Return | Action::Unspecified => "returned",
    }
}
