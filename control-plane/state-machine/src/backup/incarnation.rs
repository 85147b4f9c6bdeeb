//! The changes with which a lone survivor begins a new incarnation of its cluster.
//!
//! They are made offline, and are no log entries: every other replica gets them in a snapshot. They
//! leave the groups' clocks alone, because nothing has checked the time of that machine.
use crate::{
    backup::restore,
    cluster::nodes,
    cluster_version,
    evidence::log_names,
    queries,
    records::{clock, put, recipient_key},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::{
    gates,
    v1::{self, recipient_record::State},
};
use sealane_types::MessageId;

pub use crate::history::webhooks::forget_unknown_progress;

/// Maximum number of messages that one call of [`hold_page`] reads.
const PAGE: usize = 500;

/// What group 0 records about a new incarnation.
#[derive(Debug)]
pub struct NewIncarnation {
    /// The cluster record, with the new id and the replication factor that it had so far.
    pub cluster: v1::ClusterRecord,
    /// The only node that stays, with its present address.
    pub survivor: v1::NodeRecord,
    /// The log index at which the incarnation begins.
    pub index: u64,
    /// The first key of the new trace log.
    pub trace_key: v1::TraceKeyRecord,
    /// The record for the audit trail.
    pub audit: v1::AuditRecord,
}

/// Rewrites the state of group 0 for a new incarnation.
pub fn begin(meta: &mut impl WriteTables, new: NewIncarnation) -> Result<(), TableError> {
    let index = new.index.saturating_add(clock(meta)?.index_offset);
    nodes::keep_only(meta, new.cluster, new.survivor, new.index)?;
    log_names::begin(meta, index, &new.trace_key)?;
    put(meta, Table::Audit, &index.to_be_bytes(), &new.audit);
    Ok(())
}

/// Moves group 0's positions in shard `number` back to what the survivor has of it. Group 0 would
/// otherwise take the shard's next bounces and trace batches for repetitions.
pub fn rewind_to_shard(meta: &mut impl WriteTables, number: u32, shard: &impl ReadTables) -> Result<(), TableError> {
    restore::rewind(meta, &restore::reach_of(number, shard)?)
}

/// Returns the time of a group's last command in Unix milliseconds, or 0 if it had none.
pub fn last_change_ms(t: &impl ReadTables) -> Result<u64, TableError> {
    Ok(clock(t)?.now_ms)
}

/// Holds the next messages after `after`, and returns the last of them. A message that is held
/// already keeps its reason. A leased recipient is held when its lease ends.
pub fn hold_page(
    shard: &mut impl WriteTables,
    after: Option<MessageId>,
    reason: &str,
) -> Result<Option<MessageId>, TableError> {
    let mut last = None;
    let marks = cluster_version::reached(shard)? >= gates::RECOVERY_HOLDS;
    for mut m in queries::list(shard, after, PAGE, None)? {
        // An interrupted run may have marked them already.
        if marks && m.record.hold != reason {
            m.record.mark_held_by_recovery(&mut m.recipients);
        }
        if m.record.hold.is_empty() {
            reason.clone_into(&mut m.record.hold);
            put(shard, Table::Message, m.id.as_bytes(), &m.record);
        }
        for (n, mut recipient) in (0..).zip(m.recipients) {
            if recipient.state() == State::Waiting {
                recipient.set_state(State::Held);
            }
            put(shard, Table::Recipient, &recipient_key(m.id, n), &recipient);
        }
        last = Some(m.id);
    }
    Ok(last)
}
