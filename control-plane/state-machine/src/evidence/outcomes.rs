//! The outcomes of deliveries in the evidence log. A shard logs them only once its leader has asked
//! for that. The rows share a table with the batches.
//!
//! ```text
//!  final results of one Raft entry ─► Merkle tree ──root──► record of a batch ─► log ─► time stamp
//! ```
//!
//! | key | value |
//! |---|---|
//! | 3, log index | `OutcomesRecord` |
//! | 4, message id, recipient number (u16 BE) | log index |
//! | 5 | the key from which the salts of outcomes are derived |
//!
//! The rows hold only hashes, and are deleted with their batch.
use super::{
    batches,
    checkpoints::{checkpoint, counted},
    hash, inclusion, key, log, number, timestamps,
};
use crate::{
    records::{clock, get, put, recipient_key},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_evidence::{
    merkle::{Batch, Tree},
    outcome::{Outcome, Path, Stamped, Writer},
};
use sealane_records::v1::{self, command_reply::Result as Answer};
use sealane_types::MessageId;

const TABLE: Table = Table::TraceBatch;
const LEAVES: u8 = 3;
const BY_RECIPIENT: u8 = 4;
const SALT_KEY: &[u8] = &[5];

/// What can be shown about the time of an outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OutcomeTime {
    /// The outcome is not final, was not logged, or its record has expired.
    NotLogged,
    /// No time stamp covers the outcome yet.
    Pending,
    /// The outcome existed at the time of this stamp, which is the earliest that covers it.
    Stamped(Stamped),
}

fn leaves_key(index: u64) -> Vec<u8> {
    key(LEAVES, &[&index.to_be_bytes()])
}

fn leaves(t: &impl ReadTables, index: u64) -> Result<Vec<v1::OutcomeLeaf>, TableError> {
    let record: Option<v1::OutcomesRecord> = get(t, TABLE, &leaves_key(index))?;
    Ok(record.unwrap_or_default().leaves)
}

fn tree(leaves: &[v1::OutcomeLeaf]) -> Result<Batch, TableError> {
    let hashes = leaves.iter().map(|leaf| hash(TABLE, Some(&leaf.hash)));
    Ok(Batch::new(hashes.collect::<Result<_, _>>()?))
}

/// Returns whether a shard logs outcomes.
pub fn are_logged(t: &impl ReadTables) -> Result<bool, TableError> {
    Ok(clock(t)?.logs_outcomes)
}

/// Switches the logging of outcomes on or off. The switch is in the clock record, because every
/// entry reads that anyway.
pub(crate) fn switch<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: &v1::LogOutcomesOp) -> Result<Answer, TableError> {
    if o.salt_key.len() != 32 {
        return Ok(refused("salt_key", "is not 32 bytes long"));
    }
    // Outcomes that were logged earlier can be written again only with the same key.
    if s.tables.get(TABLE, SALT_KEY)?.is_none() {
        s.tables.put(TABLE, SALT_KEY, &o.salt_key);
    }
    let is_changed = s.clock.logs_outcomes != o.enabled;
    s.clock.logs_outcomes = o.enabled;
    Ok(counted(is_changed))
}

/// Collects the outcomes of those `recipients` whose result is final, for [`add_to_batch`].
pub(crate) fn note<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::MessageRecord,
    recipients: &[(u32, v1::RecipientRecord)],
) -> Result<(), TableError> {
    let (Some(noted), Some(envelope), Some(entry)) = (&mut s.outcomes, &m.envelope, &m.entry) else {
        return Ok(());
    };
    let salt_key = s.tables.get(TABLE, SALT_KEY)?.unwrap_or_default();
    let writer = Writer::new(&salt_key, id, envelope, entry);
    for (n, r) in recipients {
        let outcome = Outcome {
            recipient: *n,
            state: r.state(),
            at_ms: r.last_attempt_ms,
            reply: r.last_reply.as_ref(),
            tls: r.last_tls.as_ref(),
        };
        noted.extend(writer.leaf(&outcome).map(|leaf| v1::OutcomeLeaf {
            recipient: Bytes::copy_from_slice(&recipient_key(id, *n)),
            hash: Bytes::copy_from_slice(&leaf),
        }));
    }
    Ok(())
}

/// Stores the outcomes that the current entry has collected, as one record of the open batch.
pub(crate) fn add_to_batch<T: WriteTables>(s: &mut ApplyContext<'_, T>) -> Result<(), TableError> {
    let Some(leaves) = s.outcomes.take().filter(|leaves| !leaves.is_empty()) else {
        return Ok(());
    };
    batches::add_outcomes(s, &tree(&leaves)?.root());
    let index = s.record_index();
    for leaf in &leaves {
        let by_recipient = key(BY_RECIPIENT, &[&leaf.recipient[..]]);
        s.tables.put(TABLE, &by_recipient, &index.to_be_bytes());
    }
    let record = v1::OutcomesRecord { leaves };
    put(s.tables, TABLE, &leaves_key(index), &record);
    Ok(())
}

/// Deletes the outcomes of the log entry at `index`.
pub(super) fn delete(t: &mut impl WriteTables, index: u64) -> Result<(), TableError> {
    for leaf in leaves(t, index)? {
        t.delete(TABLE, &key(BY_RECIPIENT, &[&leaf.recipient[..]]));
    }
    t.delete(TABLE, &leaves_key(index));
    Ok(())
}

/// Writes the text of a recipient's outcome again, from the history `m`.
fn text(salt_key: &[u8], id: MessageId, m: &v1::MessageHistory, recipient: u32) -> Option<String> {
    let part = m.recipients.iter().find(|part| part.recipients.contains(&recipient))?;
    let writer = Writer::new(salt_key, id, m.envelope.as_ref()?, m.entry.as_ref()?);
    writer.text(&Outcome {
        recipient,
        state: part.state(),
        at_ms: part.last_attempt_ms,
        reply: part.reply.as_ref(),
        tls: part.tls.as_ref(),
    })
}

/// Returns the outcome of one recipient with its time stamp. `meta` is group 0, `shard` is the shard
/// of the message, and `m` is its history.
pub fn time(
    meta: &impl ReadTables,
    shard: &impl ReadTables,
    id: MessageId,
    m: &v1::MessageHistory,
    recipient: u32,
) -> Result<OutcomeTime, TableError> {
    let wanted = recipient_key(id, recipient);
    let Some(index) = shard.get(TABLE, &key(BY_RECIPIENT, &[&wanted]))? else {
        return Ok(OutcomeTime::NotLogged);
    };
    let index = number(TABLE, Some(&index))?;
    let salt_key = shard.get(TABLE, SALT_KEY)?.unwrap_or_default();
    let leaves = leaves(shard, index)?;
    let own = (0_u64..).zip(&leaves).find(|(_, l)| l.recipient[..] == wanted[..]);
    let (Some((position, _)), Some(text)) = (own, text(&salt_key, id, m, recipient)) else {
        return Ok(OutcomeTime::NotLogged);
    };
    let Some(record) = batches::find_at(shard, index)? else {
        return Ok(OutcomeTime::Pending);
    };
    let Some(logged) = inclusion::of_record(meta, shard, id.shard().group().0, record)? else {
        return Ok(OutcomeTime::Pending);
    };
    let Some((size, timestamp)) = timestamps::covering(meta, logged.index)? else {
        return Ok(OutcomeTime::Pending);
    };
    let Some(head) = checkpoint(meta, size)? else {
        return Ok(OutcomeTime::NotLogged);
    };
    let outcomes = tree(&leaves)?;
    let to_record = outcomes.inclusion(position).unwrap_or_default();
    let to_log = Tree::new(|level, n| log::node(meta, level, n)).inclusion(logged.index, size)?;
    let mut path = Path::default();
    path.climb(position, outcomes.size(), &to_record);
    path.climb(logged.record, logged.records, &logged.to_batch);
    path.enter_log(logged.shard, logged.batch, logged.records);
    path.climb(logged.index, size, &to_log);
    let stamped = Stamped { text, path: path.into_text(), checkpoint: head.text, token: timestamp.token.to_vec() };
    // The history drops the replies of a message with very many different outcomes. Their text can
    // then no longer be written as it was logged.
    Ok(if stamped.is_in_checkpoint() { OutcomeTime::Stamped(stamped) } else { OutcomeTime::NotLogged })
}
