//! The operator's command that deletes records ahead of their time.
//!
//! The leader finds the records of a person, and the command lists only their ids. The address thus
//! never enters the log, and replicas need not agree on how addresses are compared. The audit record
//! omits the ids too, because the logs of relays would link them to the address.
use crate::{
    queue::{
        history::{self, Removal},
        refusals,
    },
    step::{ApplyContext, audit, parse_id},
    tables::{TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer};

/// Maximum number of ids that one entry handles.
const MAX_IDS: usize = 1000;
/// Approximate maximum number of history rows that one entry deletes. A single message may have far
/// more steps.
const MAX_ROWS: usize = 2000;

/// Deletes the records of finished messages and of refusals, and leaves queued mail alone. Replies
/// with the first ids of the command, as far as they are done, and the number of deleted records.
pub(crate) fn forget<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::ForgetRecordsOp,
) -> Result<Answer, TableError> {
    let (mut reply, mut room) = (v1::Counted::default(), MAX_ROWS);
    for raw in o.ids.into_iter().take(MAX_IDS) {
        if room == 0 {
            break;
        }
        if let Ok(id) = parse_id(s, &raw) {
            let was_removed = match history::remove(s, id, &mut room)? {
                Removal::Removed => true,
                Removal::NotFound => refusals::remove(s, id)?,
                Removal::Incomplete => break,
            };
            reply.effective += u32::from(was_removed);
        }
        reply.accepted.push(v1::LeaseRef {
            id: raw,
            ..Default::default()
        });
    }
    let mut detail = format!("records removed: {}", reply.effective);
    if !o.reason.is_empty() {
        detail = format!("{detail}; {}", o.reason);
    }
    audit(s, &o.actor, "forget", &detail);
    Ok(Answer::Counted(reply))
}
