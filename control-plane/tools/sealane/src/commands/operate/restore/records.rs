//! Restoring the records of a backup that has all of them: history, events, books and evidence.
use super::{RestoreJob, cluster_step, session::Session};
use crate::{
    Connection,
    commands::operate::backup::{input_file::InputFile, summary::Progress},
    connect::leaders::AttemptError,
};
use anyhow::Context;
use prost::Message;
use sealane_backup::{Archive, BackupCipher, GroupTables, ReadTables, Row, Scan, Table, certified, pickup, restore};
use sealane_types::MessageId;
use sealane_wire::v1::{self, certified_record::State, restore_cluster_op::Step, restore_frame::Frame};

/// Size of the rows at which a batch ends, in bytes. A larger row is a batch of its own.
const BATCH_BYTES: usize = 256 << 10;
/// What a row counts besides its key and its value, in bytes.
const ROW_OVERHEAD_BYTES: usize = 32;

/// The rows of one group, in batches.
struct Batches<'a> {
    archive: Archive<InputFile>,
    /// A second reader, for the messages of certified deliveries.
    shards: Archive<InputFile>,
    cipher: Option<&'a BackupCipher>,
    /// When the first group was copied, in Unix milliseconds.
    begun_ms: u64,
    /// The tables that are left, the next one last.
    scans: Vec<Scan>,
    /// The number of rows before `pending`.
    count: u64,
    /// The row that did not fit into the last batch.
    pending: Option<Row>,
}

impl<'a> Batches<'a> {
    /// Begins behind the first `skipped` rows.
    fn new(job: &'a RestoreJob, group: u32, skipped: u64) -> anyhow::Result<Self> {
        let archive = job.archive();
        let mut tables = Table::ALL;
        tables.sort_unstable();
        let is_in_backup = group <= job.catalog.header.shards;
        let tables = tables.into_iter().rev().filter(|t| is_in_backup && restore::has_rows(*t));
        let scans = tables.map(|table| archive.scan(group, Some(table), b""));
        let mut batches = Self {
            scans: scans.collect::<Result<_, _>>()?,
            archive,
            shards: job.archive(),
            cipher: job.cipher.as_ref(),
            begun_ms: job.catalog.header.created_at_ms,
            count: 0,
            pending: None,
        };
        while batches.count < skipped && batches.next_row()?.is_some() {
            batches.count += 1;
        }
        Ok(batches)
    }

    fn next_row(&mut self) -> anyhow::Result<Option<Row>> {
        while self.pending.is_none()
            && let Some(scan) = self.scans.last_mut()
        {
            match scan.next(&mut self.archive)? {
                Some(row) if row.table.is_some_and(|t| restore::is_row(t, &row.key)) => {
                    return Ok(Some(row));
                }
                Some(_) => {}
                None => drop(self.scans.pop()),
            }
        }
        Ok(self.pending.take())
    }

    /// Returns the next batch. The last one says so, and may be empty.
    fn next_batch(&mut self) -> anyhow::Result<v1::RestoredRows> {
        let mut batch = v1::RestoredRows { first: self.count, ..Default::default() };
        let mut bytes = 0;
        while let Some(row) = self.next_row()? {
            bytes += row.key.len() + row.value.len() + ROW_OVERHEAD_BYTES;
            if bytes > BATCH_BYTES && !batch.rows.is_empty() {
                self.pending = Some(row);
                return Ok(batch);
            }
            let value = BackupCipher::unseal(self.cipher, &row);
            let row = Row { value: value.context("a sealed record cannot be decrypted")?, ..row };
            batch.rows.push(v1::RestoredRow {
                table: row.table.map_or(0, |table| u32::from(table as u8)),
                value: self.as_unsent(&row)?.map_or(row.value.clone(), Into::into),
                lacks_message: self.lacks_message(&row)?,
                key: row.key,
            });
            self.count += 1;
        }
        batch.is_last = true;
        Ok(batch)
    }

    /// Returns the value that makes a relay send an offer or a pick-up notice again, if it may have been
    /// queued during the backup. Its shard may have been copied before that.
    fn as_unsent(&mut self, row: &Row) -> anyhow::Result<Option<Vec<u8>>> {
        Ok(match row.table {
            Some(Table::Certified) => {
                let mut delivery: v1::CertifiedRecord = row.decode()?;
                let is_uncertain = delivery.state() == State::Offered && delivery.changed_at_ms >= self.begun_ms;
                delivery.set_state(State::Submitted);
                is_uncertain.then(|| delivery.encode_to_vec())
            }
            Some(Table::Pickup) if pickup::is_record_key(&row.key) => {
                let mut link: v1::PickupRecord = row.decode()?;
                let is_waiting = link.notified && !link.closed && link.opened_at_ms == 0;
                let is_uncertain = is_waiting && self.is_attempted_during_backup(&row.key)?;
                link.notified = false;
                is_uncertain.then(|| link.encode_to_vec())
            }
            _ => None,
        })
    }

    /// Returns whether the recipient of the link under `key` is queued, and had no attempt that had ended
    /// when the backup began.
    fn is_attempted_during_backup(&mut self, key: &[u8]) -> anyhow::Result<bool> {
        let recipient = key.get(1..19).unwrap_or_default();
        let id = MessageId::from_slice(recipient.get(..16).unwrap_or_default())?;
        let shard = GroupTables::new(&mut self.shards, id.shard().get());
        let Some(record) = shard.get(Table::Recipient, recipient)? else {
            return Ok(false);
        };
        let record = v1::RecipientRecord::decode(record)?;
        Ok(record.last_reply.is_none() || record.last_attempt_ms >= self.begun_ms)
    }

    /// Returns whether a row is an open certified delivery whose message is not in the backup, because
    /// it arrived after its shard was copied, or a salvage has lost it.
    fn lacks_message(&mut self, row: &Row) -> anyhow::Result<bool> {
        if row.table != Some(Table::Certified) || !certified::is_open(&row.decode()?) {
            return Ok(false);
        }
        let id = MessageId::from_slice(row.key.get(..16).unwrap_or_default())?;
        let shard = GroupTables::new(&mut self.shards, id.shard().get());
        Ok(shard.get(Table::Message, id.as_bytes())?.is_none())
    }
}

fn progress_of(record: &v1::RestoreRecord) -> anyhow::Result<v1::RowsProgress> {
    record
        .rows
        .clone()
        .context("the node would drop the backup's records, because it is older than cluster version 14: upgrade it")
}

impl RestoreJob {
    /// Restores the rows of a shard, unless it has them.
    pub(super) async fn restore_shard_rows(&self, shard: u32) -> anyhow::Result<()> {
        let attempt = async |channel| {
            let mut session = self.session(channel, shard).await?;
            let before = session.record.rows.clone();
            let sent = self.send_rows(&mut session, shard).await;
            sent.map_err(|stop| if session.record.rows == before { stop } else { stop.progressed() })
        };
        self.nodes.at_leader(&format!("shard {shard}"), attempt).await
    }

    async fn send_rows(&self, session: &mut Session, shard: u32) -> Result<(), AttemptError> {
        let known = progress_of(&session.record)?;
        if known.is_complete {
            return Ok(());
        }
        let mut batches = Batches::new(self, shard, known.received)?;
        let mut progress = Progress::new();
        loop {
            let batch = batches.next_batch()?;
            let is_last = batch.is_last;
            progress.show(|| format!("restoring the records of shard {shard}: {}", batch.first));
            session.send(Frame::Rows(batch)).await?;
            if is_last {
                return session.wait_for_acknowledgements().await;
            }
        }
    }

    /// Restores those rows of group 0 that its record `begun` does not count, and adds to `policy` what
    /// group 0 needs to complete them.
    pub(super) async fn restore_cluster_rows(
        &self,
        connection: &Connection,
        begun: &v1::RestoreRecord,
        policy: &mut v1::RestoreClusterRequest,
    ) -> anyhow::Result<()> {
        let known = progress_of(begun)?;
        if known.is_complete {
            return Ok(());
        }
        let mut batches = Batches::new(self, 0, known.received)?;
        let mut progress = Progress::new();
        let mut is_last = false;
        while !is_last {
            let batch = batches.next_batch()?;
            is_last = batch.is_last;
            progress.show(|| format!("restoring the records of group 0: {}", batch.first));
            let request = v1::RestoreClusterRequest {
                step: Step::Rows.into(),
                backup: self.backup.clone(),
                rows: Some(batch),
                ..Default::default()
            };
            let stored = cluster_step(connection, request).await;
            stored.context("the restore is incomplete: run it again")?;
        }
        policy.rows = Some(v1::RestoredRows { first: batches.count, ..Default::default() });
        for shard in 1..=self.catalog.header.shards {
            let tables = GroupTables::new(&mut batches.shards, shard);
            policy.shards.push(restore::reach_of(shard, &tables)?);
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
