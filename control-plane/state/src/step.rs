//! What all commands share: the entry that they came in, what it changed, and words for a refusal.
use crate::{
    records::put,
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer};
use sealane_types::{GroupId, MessageId};

/// The entry being applied.
pub(crate) struct Step<'a, T> {
    pub(crate) tables: &'a mut T,
    pub(crate) group: GroupId,
    pub(crate) index: u64,
    /// When the entry happens: its leader's stamp, but no claim that nobody confirmed. It may be
    /// behind that of earlier entries. Whoever waits, waits by it: for a leader whose clock is
    /// right again nothing is due in the future because another clock was ahead.
    pub(crate) now: u64,
    /// The group's time, which never runs backwards. What ends a message's life is counted from it:
    /// a clock that was behind shortens no life.
    pub(crate) latest: u64,
    /// Octets of the command.
    pub(crate) octets: usize,
    pub(crate) body_len: usize,
    pub(crate) effects: &'a mut Vec<Effect>,
}

/// The answer, and whether something refers to the entry's body now.
pub(crate) type Kept = Result<(Answer, bool), TableError>;

/// What changed, for those who keep an index of the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// This message or its recipients changed: read it again.
    Message(MessageId),
    /// It is new, and leased as a whole by the entry that brought it.
    Leased {
        /// The message.
        id: MessageId,
        /// Index of the entry.
        epoch: u64,
        /// End of the lease, in the group's time.
        until_ms: u64,
    },
    /// An operator wants it tried now: its destinations are not left alone any longer.
    Retried(MessageId),
    /// It is over: delivered, returned or withdrawn.
    Gone(MessageId),
    /// There is a new policy revision.
    Policy(u64),
    /// The node registry, the placement or what is known of the groups changed.
    Nodes,
    /// Other destinations are held now.
    Holds,
    /// The leader says that every member's log holds the entries up to here.
    Settled(u64),
}

impl Effect {
    /// The message that changed, if it was one.
    pub fn message(&self) -> Option<MessageId> {
        match self {
            Effect::Message(id) | Effect::Leased { id, .. } | Effect::Gone(id) => Some(*id),
            _ => None,
        }
    }
}

/// A refusal: the precondition failed, nothing changed.
pub(crate) fn refused(field: &str, reason: impl ToString) -> Answer {
    Answer::Refused(v1::Refused {
        field: field.to_owned(),
        reason: reason.to_string(),
        revision_conflict: false,
    })
}

/// The id of a message that belongs to this group.
pub(crate) fn parse_id<T>(s: &Step<'_, T>, bytes: &[u8]) -> Result<MessageId, Answer> {
    let id = MessageId::from_slice(bytes).map_err(|e| refused("id", e))?;
    if id.shard().group() == s.group {
        return Ok(id);
    }
    Err(refused(
        "id",
        format!("belongs to shard {}, not to {}", id.shard(), s.group),
    ))
}

/// Writes down who did what. An entry has one such record: a later one takes the place of the
/// first.
pub(crate) fn audit<T: WriteTables>(s: &mut Step<'_, T>, actor: &str, action: &str, detail: &str) {
    let record = v1::AuditRecord {
        at_ms: s.now,
        actor: actor.to_owned(),
        action: action.to_owned(),
        detail: detail.to_owned(),
    };
    put(s.tables, Table::Audit, &s.index.to_be_bytes(), &record);
}
