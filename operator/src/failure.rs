//! Why a pass was not made to its end. It is made again after a pause.
use crate::certificates::IssueError;
use kube::{Resource, core::error_boundary::InvalidObject};
use sealane_plan::names::{CLUSTER_LABEL, MANAGED_BY};
use std::time::Duration;

/// What the API server answers where an admission webhook says no and names no code.
const DENIED_BY_A_WEBHOOK: u16 = 400;

/// Something outside failed. What is wrong with a resource is no failure: it is said in its status.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The API server refused, or did not answer.
    #[error("{doing}: {}", api_text(.cause))]
    Api {
        /// What was attempted: "apply StatefulSet mail-control".
        doing: String,
        /// As the client says it.
        cause: kube::Error,
    },
    /// The API server took an object, and answered with one that is none of its kind.
    #[error("what the API server answered about a {kind} is none: {cause}")]
    Answer {
        /// Of the object.
        kind: String,
        /// As the client says it.
        cause: kube::core::dynamic::ParseDynamicObjectError,
    },
    /// Somebody else's object has the name that one of ours is to have.
    #[error(
        "{kind} {name} is there already and is not of the RelayCluster {cluster}: delete it, or make a RelayCluster of another name. If it is of an earlier one of this name, label it {}={} and {CLUSTER_LABEL}={cluster}",
        MANAGED_BY.0,
        MANAGED_BY.1
    )]
    Taken {
        /// Of the object.
        kind: String,
        /// `metadata.name`.
        name: String,
        /// Of the RelayCluster.
        cluster: String,
    },
    /// An object that was stored by other definitions than those of this operator.
    #[error(
        "{kind} {name} cannot be read: {why}. Was it made by another version? Write it again, or delete it"
    )]
    Unreadable {
        /// Of the object.
        kind: String,
        /// `metadata.name`.
        name: String,
        /// Which field, and what is wrong with it.
        why: String,
    },
    /// A certificate could not be made.
    #[error(transparent)]
    Issue(#[from] IssueError),
    /// It took too long altogether.
    #[error(
        "the pass took longer than {0:?}: the API server or the control plane answers too slowly"
    )]
    TooLong(Duration),
}

impl Failure {
    /// For `map_err`.
    pub(crate) fn api(doing: impl Into<String>) -> impl FnOnce(kube::Error) -> Self {
        let doing = doing.into();
        move |cause| Self::Api { doing, cause }
    }

    /// For `map_err` on one object of a list.
    pub(crate) fn unreadable<K: Resource<DynamicType = ()>>(object: InvalidObject) -> Self {
        Self::Unreadable {
            kind: K::kind(&()).into_owned(),
            name: object.metadata.name.unwrap_or_default(),
            why: object.error,
        }
    }

    /// It will be the same again until a person changes something: the API server says so, or the
    /// object.
    pub(crate) fn is_refusal(&self) -> bool {
        match self {
            Self::Unreadable { .. } | Self::Taken { .. } => true,
            Self::Api { cause, .. } => match cause {
                kube::Error::Api(s) => {
                    s.is_invalid() || s.is_forbidden() || s.code == DENIED_BY_A_WEBHOOK
                }
                kube::Error::SerdeError(_) => true,
                _ => false,
            },
            _ => false,
        }
    }
}

/// What the API server said, without the client's debug output around it.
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
    fn a_failure_says_what_was_attempted_and_what_the_server_said() {
        let refused = Status::failure("spec.replicas: must be positive", "Invalid").with_code(422);
        let f = Failure::api("apply StatefulSet mail-control")(kube::Error::Api(refused.boxed()));
        assert_eq!(
            f.to_string(),
            "apply StatefulSet mail-control: spec.replicas: must be positive"
        );
    }
}
