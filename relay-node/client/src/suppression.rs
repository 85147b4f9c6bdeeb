//! Access to the suppression lists, and the recording of the events that concern them.
use crate::{
    any_node::AnyNode,
    members::{Members, NodeChannel},
};
use sealane_wire::v1::{self, suppression::Reason, suppressions_client::SuppressionsClient as Calls};
use std::time::Duration;
use tonic::{Code, Status};

/// How long a call is repeated while no leader answers. It outlasts an election.
const RETRY_FOR: Duration = Duration::from_secs(5);
/// Timeout for one node's answer to the look-up of a recipient, for which a client waits.
const LOOK_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a call of the `Suppressions` service failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SuppressionError {
    /// The request would be refused again. The text is meant for the submitter.
    #[error("{0}")]
    Invalid(String),
    /// A control-plane node is of a version without suppression.
    #[error("not all control-plane nodes support suppression: upgrade them")]
    Unsupported,
    /// No node that could answer did so. A change may have been made nevertheless.
    #[error("{0}")]
    Unavailable(String),
}

/// A client for the `Suppressions` service. Clones share their connections.
///
/// # Cancel safety
/// A dropped call leaves it unknown whether its change was made. Every call may be repeated.
#[derive(Debug, Clone)]
pub struct SuppressionClient {
    /// Remembers the leader of group 0.
    leader: AnyNode,
    /// For the calls that other nodes answer, so that they do not disturb `leader`.
    others: AnyNode,
}

impl SuppressionClient {
    /// Creates a client that connects on first use.
    pub fn new(members: Members) -> Self {
        Self { leader: AnyNode::new(members.clone()), others: AnyNode::new(members) }
    }

    /// Returns the submitter's entry for an address.
    pub async fn get(&self, submitter: &str, address: &str) -> Result<Option<v1::Suppression>, SuppressionError> {
        self.first_listed(submitter, &[address.to_owned()]).await
    }

    /// Returns the entry of the first of `addresses` that is on the submitter's list. While group 0
    /// has no leader, any replica answers, which may lack the latest changes.
    pub async fn first_listed(
        &self,
        submitter: &str,
        addresses: &[String],
    ) -> Result<Option<v1::Suppression>, SuppressionError> {
        let call = |leader_only: bool| {
            move |channel: NodeChannel| {
                let request = v1::GetSuppressionRequest {
                    submitter: submitter.to_owned(),
                    addresses: addresses.to_vec(),
                    leader_only,
                };
                async move { Calls::new(channel).get_suppression(request).await }
            }
        };
        let reply = match self.leader.ask_once(LOOK_UP_TIMEOUT, is_final, call(true)).await {
            Err(status) if !is_final(&status) => self.others.ask_once(LOOK_UP_TIMEOUT, is_final, call(false)).await,
            settled => settled,
        };
        Ok(reply.map_err(failure)?.entry)
    }

    /// Returns one page of the submitter's list. `query` has the filters, the page size and the page
    /// token; its `submitter` is ignored.
    pub async fn list(
        &self,
        submitter: &str,
        query: v1::ListSuppressionsRequest,
    ) -> Result<v1::SuppressionPage, SuppressionError> {
        // An empty name would select the lists of all submitters.
        if submitter.is_empty() {
            return Err(SuppressionError::Invalid("submitter: missing".to_owned()));
        }
        let request = v1::ListSuppressionsRequest { submitter: submitter.to_owned(), leader_only: true, ..query };
        let call = |channel: NodeChannel| {
            let request = request.clone();
            async move { Calls::new(channel).list_suppressions(request).await }
        };
        self.leader.ask_leader(RETRY_FOR, is_final, call).await.map_err(failure)
    }

    /// Adds an address to the submitter's list, or replaces its entry. The submitter must have
    /// `suppress: true`.
    pub async fn put(&self, submitter: &str, address: &str, reason: Reason) -> Result<(), SuppressionError> {
        let call = |channel: NodeChannel| {
            let request = v1::AddSuppressionsRequest {
                submitter: submitter.to_owned(),
                addresses: vec![address.to_owned()],
                reason: reason.into(),
                detail: String::new(),
            };
            async move { Calls::new(channel).add_suppressions(request).await }
        };
        self.leader.ask_leader(RETRY_FOR, is_final, call).await.map_err(failure).map(drop)
    }

    /// Removes an address from the submitter's list, and returns whether it was there.
    pub async fn delete(&self, submitter: &str, address: &str) -> Result<bool, SuppressionError> {
        let call = |channel: NodeChannel| {
            let request =
                v1::RemoveSuppressionsRequest { submitter: submitter.to_owned(), addresses: vec![address.to_owned()] };
            async move { Calls::new(channel).remove_suppressions(request).await }
        };
        Ok(self.leader.ask_leader(RETRY_FOR, is_final, call).await.map_err(failure)?.changed > 0)
    }

    /// Commits a SUPPRESSED event in the shard of its id.
    pub async fn record_suppressed(&self, event: &v1::Event) -> Result<(), SuppressionError> {
        let call = |channel: NodeChannel| {
            let event = event.clone();
            async move { Calls::new(channel).record_suppressed(event).await }
        };
        self.others.ask_leader(RETRY_FOR, is_final, call).await.map_err(failure).map(drop)
    }

    /// Hands a report to the shard of the message that it names. Returns whether it caused an event.
    pub async fn record_feedback(&self, report: &v1::Feedback) -> Result<bool, SuppressionError> {
        let call = |channel: NodeChannel| {
            let report = report.clone();
            async move { Calls::new(channel).record_feedback(report).await }
        };
        Ok(self.others.ask_leader(RETRY_FOR, is_final, call).await.map_err(failure)?.is_new)
    }
}

fn failure(status: Status) -> SuppressionError {
    let text = status.message().to_owned();
    match status.code() {
        // A node of an older version refuses a method that its access table lacks.
        Code::Unimplemented | Code::FailedPrecondition | Code::PermissionDenied => SuppressionError::Unsupported,
        Code::InvalidArgument => SuppressionError::Invalid(text),
        _ => SuppressionError::Unavailable(text),
    }
}

/// Returns whether no other node would answer differently.
fn is_final(status: &Status) -> bool {
    !matches!(failure(status.clone()), SuppressionError::Unavailable(_))
}
