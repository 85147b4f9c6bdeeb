//! The statuses with which services report that the state machine has refused a command.
use sealane_wire::v1;
use tonic::Status;

/// Reports a command that the current state does not allow.
pub(super) fn failed_precondition(why: v1::Refused) -> Status {
    Status::failed_precondition(text(&why))
}

/// Reports a command that is wrong in itself.
pub(super) fn invalid_argument(why: v1::Refused) -> Status {
    Status::invalid_argument(text(&why))
}

/// Reports a change of the policy. After a conflict of revisions, the caller may read it again and retry.
pub(super) fn of_policy(why: v1::Refused) -> Status {
    if why.revision_conflict { Status::aborted(text(&why)) } else { invalid_argument(why) }
}

fn text(why: &v1::Refused) -> String {
    format!("{}: {}", why.field, why.reason)
}
