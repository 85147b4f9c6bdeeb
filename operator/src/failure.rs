//! The errors that abort a reconciliation pass, which is then retried with backoff.
use crate::certificates::IssueError;
use kube::{Resource, core::error_boundary::InvalidObject};
use sealane_plan::names::{CLUSTER_LABEL, MANAGED_BY};
use std::time::Duration;

/// The HTTP status for a request that an admission webhook denied without giving a code.
const DENIED_BY_A_WEBHOOK: u16 = 400;

/// An external failure during a pass. An invalid spec is not a `Failure`: it is reported in the
/// resource's status.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The API server refused, or did not answer.
    #[error("{doing}: {}", api_text(.cause))]
    Api {
        /// What was attempted: "apply StatefulSet mail-control".
        doing: String,
        /// The Kubernetes client's error.
        cause: kube::Error,
    },
    /// The API server accepted an object, but its response does not parse as that kind.
    #[error("the API server's response is not a valid {kind}: {cause}")]
    Answer {
        /// The object's kind.
        kind: String,
        /// The parse error.
        cause: kube::core::dynamic::ParseDynamicObjectError,
    },
    /// An object that is not ours already has the name that we need.
    #[error(
        "{kind} {name} already exists and does not belong to the RelayCluster {cluster}: delete it, or give the \
         RelayCluster another name. \
         If it belonged to an earlier RelayCluster of this name, label it {}={} and {CLUSTER_LABEL}={cluster}",
        MANAGED_BY.0,
        MANAGED_BY.1
    )]
    NameTaken {
        /// The object's kind.
        kind: String,
        /// `metadata.name`.
        name: String,
        /// The name of the RelayCluster.
        cluster: String,
    },
    /// A stored object does not match this operator's version of the CRD.
    #[error("{kind} {name} cannot be read: {why}. Another version may have written it. Apply it again, or delete it")]
    Unreadable {
        /// The object's kind.
        kind: String,
        /// `metadata.name`.
        name: String,
        /// Which field, and what is wrong with it.
        why: String,
    },
    /// A certificate could not be made.
    #[error(transparent)]
    Issue(#[from] IssueError),
    /// The whole pass timed out.
    #[error("reconciliation took longer than {0:?}: the API server or the control plane answers too slowly")]
    TimedOut(Duration),
}

impl Failure {
    /// Returns a `map_err` adapter that labels an API error with the attempted operation.
    pub(crate) fn api(doing: impl Into<String>) -> impl FnOnce(kube::Error) -> Self {
        let doing = doing.into();
        move |cause| Self::Api { doing, cause }
    }

    /// Converts the parse error of one object in a list.
    pub(crate) fn unreadable<K: Resource<DynamicType = ()>>(object: InvalidObject) -> Self {
        Self::Unreadable {
            kind: K::kind(&()).into_owned(),
            name: object.metadata.name.unwrap_or_default(),
            why: object.error,
        }
    }

    /// Whether the failure will recur until someone changes the object or the cluster's rules.
    pub(crate) fn is_refusal(&self) -> bool {
        match self {
            Self::Unreadable { .. } | Self::NameTaken { .. } => true,
            Self::Api { cause, .. } => match cause {
                kube::Error::Api(s) => s.is_invalid() || s.is_forbidden() || s.code == DENIED_BY_A_WEBHOOK,
                kube::Error::SerdeError(_) => true,
                _ => false,
            },
            _ => false,
        }
    }
}

/// Returns the API server's message, without the client's debug output around it.
fn api_text(e: &kube::Error) -> String {
    match e {
        kube::Error::Api(s) if !s.message.is_empty() => s.message.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kube::core::Status;

    #[test]
    fn a_failure_names_the_operation_and_the_servers_message() {
        let refused = Status::failure("spec.replicas: must be positive", "Invalid").with_code(422);
        let f = Failure::api("apply StatefulSet mail-control")(kube::Error::Api(refused.boxed()));
        assert_eq!(f.to_string(), "apply StatefulSet mail-control: spec.replicas: must be positive");
    }
}
