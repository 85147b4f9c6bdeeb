//! Applies a text that somebody has edited, for a caller that keeps only the revision meanwhile.
use super::{Draft, DraftError, Scope, apply, current, is_conflict};
use sealane_admin::{CallError, Cluster};
use sealane_policy::PolicyError;
use sealane_wire::v1;

/// The name of the text in errors.
const FILE_NAME: &str = "policy";

/// An edited text, and what it replaces.
pub struct Edit {
    /// The documents, as YAML.
    pub text: String,
    pub scope: Scope,
    /// The revision of the policy that the editor was shown.
    pub revision: u64,
    /// Whether to report the changes without making them.
    pub dry_run: bool,
}

/// Omits the text, which may contain passwords.
impl std::fmt::Debug for Edit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Edit")
            .field("scope", &self.scope)
            .field("revision", &self.revision)
            .finish_non_exhaustive()
    }
}

/// Why an edit has no result.
#[derive(Debug, thiserror::Error)]
pub enum EditError {
    /// The text has a mistake, in the line that the error names.
    #[error(transparent)]
    Invalid(#[from] PolicyError),
    #[error(transparent)]
    Draft(#[from] DraftError),
    #[error("the policy has changed since this text was loaded")]
    Conflict,
    /// The cluster refused the change, or did not answer.
    #[error(transparent)]
    Call(CallError),
}

/// Applies or previews an edit, unless the policy has changed since its revision.
pub async fn edit(cluster: &Cluster, edit: &Edit) -> Result<v1::PolicyApplyReply, EditError> {
    let draft = Draft::parse(edit.text.as_bytes(), FILE_NAME)?;
    let base = current(cluster).await.map_err(EditError::Call)?;
    if base.revision != edit.revision {
        return Err(EditError::Conflict);
    }
    let request = v1::PolicyApplyRequest {
        dry_run: edit.dry_run,
        ..draft.into_request(&base, &edit.scope)?
    };
    match apply(cluster, request).await {
        Err(error) if is_conflict(&error) => Err(EditError::Conflict),
        other => other.map_err(EditError::Call),
    }
}
