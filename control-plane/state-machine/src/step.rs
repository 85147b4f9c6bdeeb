//! What all command handlers share: the context of the entry being applied, its effects, refusals
//! and auditing.
use crate::{
    history::{daily_accounts::DailyAccounts, events::EventWriter},
    records::put,
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer};
use sealane_types::{GroupId, MessageId};

/// The entry being applied.
pub(crate) struct ApplyContext<'a, T> {
    pub(crate) tables: &'a mut T,
    pub(crate) group: GroupId,
    pub(crate) index: u64,
    /// The entry's time in Unix milliseconds: the leader's timestamp, capped by the group's time.
    /// It may be earlier than that of previous entries. Due times are based on it, so that mail is
    /// not left waiting after a clock that was ahead has been corrected.
    pub(crate) now: u64,
    /// The group's time in Unix milliseconds, which never runs backwards. Message lifetimes are
    /// counted from it, so that a clock that is behind cannot shorten them.
    pub(crate) latest: u64,
    /// Encoded size of the command, in bytes.
    pub(crate) bytes: usize,
    pub(crate) body_len: usize,
    pub(crate) effects: &'a mut Vec<Effect>,
    /// The group's clock record, without its `books`. It is written once the handler has returned,
    /// so a handler reads and changes it only here.
    pub(crate) clock: v1::ClockRecord,
    /// The mail that this entry has counted. It is stored once the handler has returned.
    pub(crate) traffic: v1::TrafficBucket,
    /// The shard's daily accounts, or `None` if the group keeps none.
    pub(crate) accounts: Option<DailyAccounts>,
    /// The outcomes that the entry has recorded so far, or `None` if the shard does not log them.
    pub(crate) outcomes: Option<Vec<v1::OutcomeLeaf>>,
    /// The events that the entry has emitted so far, or `None` if the group has no event log.
    pub(crate) events: Option<EventWriter>,
}

impl<T> ApplyContext<'_, T> {
    /// Returns the number under which this entry files its records. It is the log index, except in a
    /// restored group, whose log begins again while the numbers of its records go on.
    pub(crate) fn record_index(&self) -> u64 {
        self.index.saturating_add(self.clock.index_offset)
    }
}

/// A handler's reply, and whether the state now refers to the entry's body.
pub(crate) type HandlerResult = Result<(Answer, bool), TableError>;

/// A change made by an applied entry, reported to components that keep an in-memory view of the
/// state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// The message or its recipients changed, and must be read again.
    Message(MessageId),
    /// A new message was enqueued, and the same entry leased all of its recipients.
    Leased {
        /// The message.
        id: MessageId,
        /// The lease epoch, which is the index of the entry.
        epoch: u64,
        /// End of the lease, in the group's time.
        until_ms: u64,
    },
    /// An operator asked to retry the message now, which ends any back-off of its destinations.
    Retried(MessageId),
    /// The message left the queue: it was delivered, bounced, deleted or aborted.
    Gone(MessageId),
    /// A refusal was stored under this id.
    Refused(MessageId),
    /// A finished message left the history, or a refusal was deleted.
    Forgotten(MessageId),
    /// There is a new policy revision.
    Policy(u64),
    /// The node registry, the placement or a group's reported membership changed.
    Nodes,
    /// The set of held destinations changed.
    Holds,
    /// The list of revoked identities changed.
    Revocations,
    /// The group has received the records of a backup, so any of its records may be new.
    Restored,
    /// The leader has announced that every member's log holds the entries up to this index.
    Settled(u64),
}

impl Effect {
    /// Returns the id of the message that changed, if the effect is such a change.
    pub fn message(&self) -> Option<MessageId> {
        match self {
            Effect::Message(id) | Effect::Leased { id, .. } | Effect::Gone(id) => Some(*id),
            _ => None,
        }
    }
}

/// Builds the reply for a command that failed a precondition and changed nothing.
pub(crate) fn refused(field: &str, reason: impl ToString) -> Answer {
    Answer::Refused(v1::Refused { field: field.to_owned(), reason: reason.to_string(), revision_conflict: false })
}

/// Parses a message id, and refuses it unless it belongs to this shard.
pub(crate) fn parse_id<T>(s: &ApplyContext<'_, T>, bytes: &[u8]) -> Result<MessageId, Answer> {
    let id = MessageId::from_slice(bytes).map_err(|e| refused("id", e))?;
    if id.shard().group() == s.group {
        return Ok(id);
    }
    Err(refused("id", format!("belongs to shard {}, not to {}", id.shard(), s.group)))
}

/// Writes an audit record. There is one per log entry, so a second call overwrites the first.
pub(crate) fn audit<T: WriteTables>(s: &mut ApplyContext<'_, T>, actor: &str, action: &str, detail: &str) {
    let record =
        v1::AuditRecord { at_ms: s.now, actor: actor.to_owned(), action: action.to_owned(), detail: detail.to_owned() };
    let key = s.record_index().to_be_bytes();
    put(s.tables, Table::Audit, &key, &record);
}
