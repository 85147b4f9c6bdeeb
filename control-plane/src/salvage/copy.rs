//! Copies the intact records of one group into a backup.
use super::{
    report::{Loss, Report},
    rows::IntactRows,
};
use anyhow::Context;
use bytes::Bytes;
use prost::Message;
use sealane_backup::{ACME_KEY, ACME_NAME, BackupError, Exporter, PrivateKeys, Writer};
use sealane_state_machine::{
    ReadTables, Table, evidence,
    history::daily_accounts::Waiting,
    queries::{self, StoredMessage},
};
use sealane_store::{GroupStore, Reader};
use sealane_types::{GroupId, MessageId};
use sealane_wire::v1::{self, dedupe_record::Fate, recipient_record::State};
use std::{collections::BTreeSet, io::Write};

/// Size in bytes at which a frame of records is written.
const FRAME_BYTES: usize = 1 << 20;
/// The table number that marks a record of a backup as a body.
const BODY: u8 = 0;
const VANISHED: &str = "a record that was intact can no longer be read; run the command again";

/// The intact messages of a shard.
#[derive(Debug, Default)]
struct SavedMail {
    /// The id of each, in order, and its number of recipients.
    messages: Vec<(MessageId, usize)>,
    /// The log indexes of their bodies.
    bodies: BTreeSet<u64>,
    waiting: Waiting,
}

impl SavedMail {
    fn has(&self, id: MessageId) -> bool {
        self.messages.binary_search_by_key(&id, |(id, _)| *id).is_ok()
    }
}

/// Writes the next group of the backup.
pub(super) fn group(
    id: GroupId,
    store: &GroupStore,
    exporter: &Exporter<'_, Reader>,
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
    let mut copy =
        GroupCopy { id, store, tables: &store.reader(), exporter, writer, frame: Vec::new(), frame_bytes: 0, report };
    let mail = match id {
        GroupId::META => SavedMail::default(),
        _ => copy.mail()?,
    };
    let mut tables = Table::ALL;
    tables.sort_unstable();
    for table in tables.into_iter().filter(|table| exporter.scope().holds(*table)) {
        copy.table(table, &mail)?;
    }
    for index in &mail.bodies {
        let body = store.read_body(*index).ok().flatten();
        let key = index.to_be_bytes().to_vec();
        copy.put(None, key.into(), body.context(VANISHED)?)?;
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
    exporter: &'a Exporter<'a, Reader>,
    writer: &'a mut Writer<W>,
    frame: Vec<(u8, Bytes, Bytes)>,
    frame_bytes: usize,
    report: &'a mut Report,
}

impl<W: Write> GroupCopy<'_, W> {
    /// Adds a stored record, or a body if `table` is `None`.
    fn put(&mut self, table: Option<Table>, key: Bytes, value: Bytes) -> Result<(), BackupError> {
        let read_body = |index| self.store.read_body(index).ok().flatten();
        let value = self.exporter.convert(table, &key, value, &read_body);
        let name = match table {
            Some(Table::Policy) if !key.is_empty() => Some(String::from_utf8_lossy(&key)),
            Some(Table::Cluster) if key == ACME_KEY => Some(ACME_NAME.into()),
            _ => None,
        };
        let omitted = name.filter(|_| sealane_backup::keys(&value) == PrivateKeys::Omitted);
        self.report.without_keys.extend(omitted.map(String::from));
        self.frame_bytes += key.len() + value.len();
        self.frame.push((table.map_or(BODY, |table| table as u8), key, value));
        if self.frame_bytes >= FRAME_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), BackupError> {
        if !self.frame.is_empty() {
            let records = self.frame.iter();
            self.writer.records(records.map(|(table, k, v)| (*table, k.as_ref(), v.as_ref())))?;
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

    /// Copies a table, as far as its rows hold true of the saved `mail`.
    fn table(&mut self, table: Table, mail: &SavedMail) -> Result<(), BackupError> {
        if matches!(table, Table::Message | Table::Recipient) {
            return Ok(());
        }
        if table == Table::Policy {
            return self.policy();
        }
        if !self.is_usable(table) {
            self.report.left_out.push(table);
            return Ok(());
        }
        self.scan(table, |copy, key, value| {
            let value = match table {
                // The key of a lost message would make the cluster drop the copy that its sender sends again.
                Table::Idempotency => {
                    let record = v1::IdempotencyRecord::decode(value.clone()).ok();
                    let id = record.and_then(|record| MessageId::from_slice(&record.id).ok());
                    let is_kept = id.is_some_and(|id| mail.has(id) || copy.has_final_results(id));
                    is_kept.then_some(value)
                }
                // No sweep would find the steps of a message that has no record.
                Table::History => key
                    .first_chunk::<16>()
                    .and_then(|id| MessageId::from_slice(id).ok())
                    .is_some_and(|id| key.len() == 16 || mail.has(id) || copy.has_history(id))
                    .then_some(value),
                Table::Notice => MessageId::from_slice(&key).is_ok_and(|id| mail.has(id)).then_some(value),
                Table::Account => v1::BookAccount::decode(value).ok().map(|mut account| {
                    mail.waiting.correct(&key, &mut account);
                    account.encode_to_vec().into()
                }),
                Table::Clock if key.is_empty() => v1::ClockRecord::decode(value).ok().map(|mut clock| {
                    if let Some(books) = &mut clock.books
                        && let Some(account) = &mut books.account
                    {
                        mail.waiting.correct(&books.holder, account);
                    }
                    clock.encode_to_vec().into()
                }),
                _ => Some(value),
            };
            value.map_or(Ok(()), |value| copy.put(Some(table), key, value))
        })
    }

    /// Returns whether what is left of a table can be used. With a gap, the policy history would give wrong
    /// revisions. A trace log that cannot grow would stop the cluster, and three tables refer to it.
    fn is_usable(&self, table: Table) -> bool {
        match table {
            _ if self.id != GroupId::META => true,
            Table::PolicyHistory => {
                let mut rows = IntactRows::new(self.tables, table);
                rows.by_ref().for_each(drop);
                !rows.skipped
            }
            Table::TraceLog | Table::Checkpoint | Table::Certified | Table::Pickup => {
                evidence::is_extensible(self.tables).unwrap_or(false)
            }
            _ => true,
        }
    }

    fn policy(&mut self) -> Result<(), BackupError> {
        let table = Some(Table::Policy);
        let mut has_revision = false;
        self.scan(Table::Policy, |copy, key, value| {
            // A restore refuses documents without a revision, so replace a lost one.
            if !std::mem::replace(&mut has_revision, true) && !key.is_empty() {
                copy.put(table, Bytes::new(), 1u64.to_be_bytes().to_vec().into())?;
            }
            copy.report.documents += usize::from(!key.is_empty());
            copy.put(table, key, value)
        })
    }

    /// Copies the intact messages and their recipients, and reports the others.
    fn mail(&mut self) -> anyhow::Result<SavedMail> {
        let mut saved = SavedMail::default();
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
            saved.bodies.extend(parts.map(|part| part.log_index));
            saved.messages.push((id, message.recipients.len()));
            saved.waiting.add(&message.record);
            copy.put(Some(Table::Message), key, value)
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
        self.report.messages += saved.messages.len();

        for &(id, recipients) in &saved.messages {
            for number in (0..=u16::MAX).take(recipients) {
                let key = [id.as_bytes().as_slice(), &number.to_be_bytes()].concat();
                let value = self.tables.get(Table::Recipient, &key).ok().flatten();
                self.put(Some(Table::Recipient), key.into(), value.context(VANISHED)?)?;
            }
        }
        Ok(saved)
    }

    /// Returns whether a message has left the queue, although the deletion of its records was lost.
    fn is_finished(&self, id: MessageId) -> bool {
        matches!(self.tables.get(Table::Dedupe, id.as_bytes()), Ok(Some(_)))
    }

    /// Returns whether a message is known to have left the queue other than by being withdrawn.
    fn has_final_results(&self, id: MessageId) -> bool {
        let row = self.tables.get(Table::Dedupe, id.as_bytes()).ok().flatten();
        let record: Option<v1::DedupeRecord> = row.and_then(|value| Message::decode(value).ok());
        record.is_some_and(|r| r.fate() == Fate::Finished) || self.has_history(id)
    }

    fn has_history(&self, id: MessageId) -> bool {
        matches!(self.tables.get(Table::History, id.as_bytes()), Ok(Some(_)))
    }

    /// Returns a message if it is intact and has recipients to deliver to. Reports it if it is lost,
    /// or was being delivered.
    fn verify(&mut self, id: MessageId, record: &Bytes) -> Option<StoredMessage> {
        let Ok(Some(message)) = queries::message(self.tables, id) else {
            let record: Option<v1::MessageRecord> = Message::decode(record.clone()).ok();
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
            envelope.recipients.retain(|_| states.next().is_some_and(is_open));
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
        let check = record.body_check();
        let mut hasher = check.hasher();
        for part in record.body.iter().filter(|part| part.length > 0) {
            match self.store.read_body(part.log_index) {
                Ok(Some(chunk)) => hasher.update(&chunk),
                _ => return false,
            }
        }
        check.matches(&hasher.finish())
    }
}
