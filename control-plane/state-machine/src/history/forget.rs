//! `message forget`: finding the rows that name a person, and the command that removes the address.
//!
//! The leader finds the rows, and the command lists only their keys. The address thus never enters
//! the log, and replicas need not agree on how addresses are compared. The audit record omits the keys
//! too, because the logs of relays would link them to the address.
//!
//! | the address is | its record or event |
//! |---|---|
//! | the sender, the login, or every recipient | is deleted |
//! | one of several recipients | stays for the others, without that recipient |
//! | only spelt out in a text, such as a reply | loses that text |
//!
//! Whatever belongs to a queued message stays. [`Table::handling`](crate::Table::handling) declares
//! which tables are reached, and `tests/growth/forgetting.rs` holds this module to it.
mod events;
mod group_zero;
mod records;
mod redaction;

pub use events::FoundEvents;
pub use group_zero::{Letter, find_letters, find_tls_clients, has_letters};
pub use records::FoundRecords;

use crate::{
    history::{self, Removal, refusals},
    step::{ApplyContext, audit, parse_id, refused},
    tables::{TableError, WriteTables},
};
use bytes::Bytes;
use sealane_records::v1::{self, command_reply::Result as Answer};

/// Maximum number of ids that one entry handles, and of the other rows that it may list.
pub const MAX_KEYS: usize = 1000;
/// Approximate maximum number of history rows that one entry deletes. A single message may have far
/// more steps.
const MAX_ROWS: usize = 2000;

/// The address that is to be forgotten. How addresses are compared is not part of the state machine.
pub trait Person {
    /// Whether this whole address is the person's.
    fn has_address(&self, address: &str) -> bool;
    /// Whether the person has a recipient's mailbox, or the address in its ORCPT.
    fn is_recipient(&self, recipient: &v1::Recipient) -> bool;
    /// Whether a free text spells out the person's address.
    fn is_named_in(&self, text: &str) -> bool;
}

/// What the commands of a shard can do to a record or an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Granularity {
    /// They can only delete it, because a member is older than `gates::REDACTION`.
    Whole,
    /// They can also remove single recipients and texts.
    Parts,
}

/// Applies the command. In a shard it replies with the first ids of the command, as far as they are
/// done, and the number of deleted records. In group 0 it replies with the number of changed rows.
pub(crate) fn forget<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::ForgetRecordsOp,
) -> Result<Answer, TableError> {
    let in_group_zero = o.group_zero.as_ref().map_or(0, group_zero::key_count);
    if o.redactions.len() + in_group_zero > MAX_KEYS {
        return Ok(refused("forget_records", "too many rows"));
    }
    let mut reply = v1::Counted::default();
    let mut redacted = 0_u32;
    for row in &o.redactions {
        redacted += u32::from(redaction::apply(s, row)?);
    }
    if let Some(rows) = &o.group_zero {
        reply.effective = group_zero::remove(s, rows)?;
    }
    delete(s, o.ids, &mut reply)?;
    let mut detail = format!("records removed: {}", reply.effective);
    if !o.redactions.is_empty() {
        detail = format!("{detail}; records redacted: {redacted}");
    }
    if !o.reason.is_empty() {
        detail = format!("{detail}; {}", o.reason);
    }
    audit(s, &o.actor, "forget", &detail);
    Ok(Answer::Counted(reply))
}

/// Deletes the records of finished messages and of refusals, and leaves queued mail alone.
fn delete<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    ids: Vec<Bytes>,
    reply: &mut v1::Counted,
) -> Result<(), TableError> {
    let mut room = MAX_ROWS;
    for raw in ids.into_iter().take(MAX_KEYS) {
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
        reply.accepted.push(v1::LeaseRef { id: raw, ..Default::default() });
    }
    Ok(())
}
