//! Copies the intact records of one group into a backup. Only the tables that `restore` and `backup
//! inspect` read are copied.
use super::{
    report::{Loss, Report},
    rows::IntactRows,
};
use anyhow::Context;
use bytes::Bytes;
use sealane_backup::{BackupCipher, BackupError, Writer, without_private_keys};
use sealane_state::{
    ReadTables, Table,
    queries::{self, StoredMessage},
};
use sealane_store::{GroupStore, Reader};
use sealane_types::{GroupId, MessageId};
use sealane_wire::v1::{self, dedupe_record::Fate, recipient_record::State};
use sha2::{Digest, Sha256};
use std::{collections::BTreeSet, io::Write};

/// Size in bytes at which a frame of records is written.
const FRAME_BYTES: usize = 1 << 20;
/// The table number that marks a record of a backup as a body.
const BODY: u8 = 0;

/// Writes the next group of the backup.
pub(super) fn group(
    id: GroupId,
    store: &GroupStore,
    cipher: Option<&BackupCipher>,
    writer: &mut Writer<impl Write>,
    report: &mut Report,
) -> anyhow::Result<()> {
    let applied = store.applied().map(|applied| applied.last);
    if matches!(applied, Ok(None)) {
        report.absent.push(id);
    }
    let applied = applied.ok().flatten();
    writer.group(&v1::BackupGroup {
        group: id.0,
        term: applied.map_or(0, |last| last.term),
        index: applied.map_or(0, |last| last.index),
    })?;
    let mut copy = GroupCopy {
        id,
        store,
        tables: &store.reader(),
        writer,
        frame: Vec::new(),
        frame_bytes: 0,
        report,
    };
    if id == GroupId::META {
        copy.acme(cipher)?;
        copy.table(Table::Node)?;
        copy.policy(cipher)?;
        copy.table(Table::Hold)?;
        copy.table(Table::Revocation)?;
        copy.table(Table::Suppression)?;
    } else {
        copy.mail()?;
    }
    copy.flush()?;
    Ok(writer.end_local_group()?)
}

/// The state of copying one group. Records must be put in the order of a backup: by table, with
/// bodies last.
struct GroupCopy<'a, W> {
    id: GroupId,
    store: &'a GroupStore,
    tables: &'a Reader,
    writer: &'a mut Writer<W>,
    frame: Vec<(u8, Bytes, Bytes)>,
    frame_bytes: usize,
    report: &'a mut Report,
}

impl<W: Write> GroupCopy<'_, W> {
    fn put(&mut self, table: u8, key: Bytes, value: Bytes) -> Result<(), BackupError> {
        self.frame_bytes += key.len() + value.len();
        self.frame.push((table, key, value));
        if self.frame_bytes >= FRAME_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), BackupError> {
        if !self.frame.is_empty() {
            let records = self.frame.iter();
            (self.writer).records(records.map(|(table, k, v)| (*table, k.as_ref(), v.as_ref())))?;
        }
        self.frame.clear();
        self.frame_bytes = 0;
        Ok(())
    }

    /// Calls `each` for the readable rows of a table, and reports the table if it has others.
    fn scan(
        &mut self,
        table: Table,
        mut each: impl FnMut(&mut Self, Bytes, Bytes) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        let mut rows = IntactRows::new(self.tables, table);
        for (key, value) in rows.by_ref() {
            each(self, key, value)?;
        }
        if rows.skipped {
            self.report.unreadable.push((self.id, table));
        }
        Ok(())
    }

    fn table(&mut self, table: Table) -> Result<(), BackupError> {
        self.scan(table, |copy, key, value| copy.put(table as u8, key, value))
    }

    fn acme(&mut self, cipher: Option<&BackupCipher>) -> Result<(), BackupError> {
        self.scan(Table::Cluster, |copy, key, value| {
            let is_acme = key == sealane_state::acme::KEY;
            let value = is_acme.then(|| sealane_backup::without_acme_keys(&value, cipher));
            let Some(value) = value.flatten() else {
                return Ok(());
            };
            if cipher.is_none() {
                let name = sealane_backup::ACME_NAME.to_owned();
                copy.report.without_keys.push(name);
            }
            copy.put(Table::Cluster as u8, key, value.into())
        })
    }

    fn policy(&mut self, cipher: Option<&BackupCipher>) -> Result<(), BackupError> {
        let table = Table::Policy as u8;
        let mut has_revision = false;
        self.scan(Table::Policy, |copy, key, value| {
            if key.is_empty() {
                has_revision = true;
                return copy.put(table, key, value);
            }
            // A restore refuses documents without a revision, so replace a lost one.
            if !std::mem::replace(&mut has_revision, true) {
                copy.put(table, Bytes::new(), 1u64.to_be_bytes().to_vec().into())?;
            }
            let without_keys = without_private_keys(&value, cipher);
            if without_keys.is_some() && cipher.is_none() {
                let name = String::from_utf8_lossy(&key).into_owned();
                copy.report.without_keys.push(name);
            }
            copy.report.documents += 1;
            copy.put(table, key, without_keys.map_or(value, Bytes::from))
        })
    }

    fn mail(&mut self) -> anyhow::Result<()> {
        let (mut intact, mut bodies) = (Vec::new(), BTreeSet::new());
        // The ids of all messages that are still to be delivered, whether intact or lost.
        let mut queued = BTreeSet::new();
        self.scan(Table::Message, |copy, key, value| {
            let id = MessageId::from_slice(&key).ok();
            let Some(id) = id.filter(|id| !copy.is_finished(*id)) else {
                return Ok(());
            };
            queued.insert(id);
            let Some(message) = copy.verify(id, &value) else {
                return Ok(());
            };
            let parts = message.record.body.iter().filter(|part| part.length > 0);
            bodies.extend(parts.map(|part| part.log_index));
            intact.push((id, message.recipients.len()));
            copy.put(Table::Message as u8, key, value)
        })?;
        // A message whose own record is lost can still be named after its recipients' records.
        self.scan(Table::Recipient, |copy, key, _| {
            let id = key.first_chunk::<16>().map(|id| MessageId::from_slice(id));
            if let Some(Ok(id)) = id
                && !queued.contains(&id)
                && !copy.is_finished(id)
            {
                queued.insert(id);
                copy.report.lose(id, Loss::Envelope, None);
            }
            Ok(())
        })?;
        let counted = queries::count(self.tables).unwrap_or(0);
        self.report.unnamed += counted.saturating_sub(queued.len() as u64);
        self.report.messages += intact.len();

        let vanished = "a record that was intact can no longer be read; run the command again";
        for &(id, recipients) in &intact {
            for number in (0..=u16::MAX).take(recipients) {
                let key = [id.as_bytes().as_slice(), &number.to_be_bytes()].concat();
                let value = self.tables.get(Table::Recipient, &key).ok().flatten();
                self.put(Table::Recipient as u8, key.into(), value.context(vanished)?)?;
            }
        }
        self.table(Table::Dedupe)?;
        // The key of a lost message would make the cluster drop the copy that its sender sends again.
        self.scan(Table::Idempotency, |copy, key, value| {
            let record: Option<v1::IdempotencyRecord> = prost::Message::decode(value.clone()).ok();
            let id = record.and_then(|record| MessageId::from_slice(&record.id).ok());
            let is_saved = |id| intact.binary_search_by_key(&id, |(id, _)| *id).is_ok();
            if !id.is_some_and(|id| is_saved(id) || copy.has_final_results(id)) {
                return Ok(());
            }
            copy.put(Table::Idempotency as u8, key, value)
        })?;
        for index in bodies {
            let body = self.store.read_body(index).ok().flatten();
            let key = index.to_be_bytes().to_vec();
            self.put(BODY, key.into(), body.context(vanished)?)?;
        }
        Ok(())
    }

    /// Returns whether a message has left the queue, although the deletion of its records was lost.
    fn is_finished(&self, id: MessageId) -> bool {
        matches!(self.tables.get(Table::Dedupe, id.as_bytes()), Ok(Some(_)))
    }

    /// Returns whether a message is known to have left the queue other than by being withdrawn.
    fn has_final_results(&self, id: MessageId) -> bool {
        let row = |table| self.tables.get(table, id.as_bytes()).ok().flatten();
        let record: Option<v1::DedupeRecord> =
            row(Table::Dedupe).and_then(|value| prost::Message::decode(value).ok());
        record.is_some_and(|r| r.fate() == Fate::Finished) || row(Table::History).is_some()
    }

    /// Returns a message if it is intact and has recipients to deliver to. Reports it if it is lost,
    /// or was being delivered.
    fn verify(&mut self, id: MessageId, record: &Bytes) -> Option<StoredMessage> {
        let Ok(Some(message)) = queries::message(self.tables, id) else {
            let record: Option<v1::MessageRecord> = prost::Message::decode(record.clone()).ok();
            let envelope = record.and_then(|record| record.envelope);
            self.report.lose(id, Loss::Recipients, envelope);
            return None;
        };
        let is_open = |state| matches!(state, State::Waiting | State::Leased | State::Held);
        let states = || message.recipients.iter().map(v1::RecipientRecord::state);
        if !states().any(is_open) {
            return None;
        }
        if !self.has_content(&message.record) {
            let mut envelope = message.record.envelope.clone()?;
            let mut states = states();
            (envelope.recipients).retain(|_| states.next().is_some_and(is_open));
            self.report.lose(id, Loss::Content, Some(envelope));
            return None;
        }
        if states().any(|state| state == State::Leased) {
            self.report.in_delivery.push(id);
        }
        Some(message)
    }

    /// Returns whether a message's content can be read, and is what was accepted.
    fn has_content(&self, record: &v1::MessageRecord) -> bool {
        let mut digest = Sha256::new();
        for part in record.body.iter().filter(|part| part.length > 0) {
            match self.store.read_body(part.log_index) {
                Ok(Some(chunk)) => digest.update(&chunk),
                _ => return false,
            }
        }
        digest.finalize().as_slice() == record.sha256.as_ref()
    }
}
