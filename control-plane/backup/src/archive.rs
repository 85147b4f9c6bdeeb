//! Random access to the records of a verified backup.
use crate::{
    BackupError,
    catalog::{Catalog, Group},
    export::has_secrets,
    frame::{self, FrameKind, damaged},
    keys::{PrivateKeys, keys},
    rows::{self, Row, rank},
};
use bytes::Bytes;
use sealane_records::v1;
use sealane_state_machine::Table;
use sealane_types::MessageId;
use std::{
    collections::VecDeque,
    io::{Read, Seek, SeekFrom},
    sync::Arc,
};

/// Number of frames that are cached. A small cache suffices, because a restore reads bodies in
/// roughly the order in which they are stored.
const MAX_CACHED_FRAMES: usize = 3;

/// A verified backup file. The checksum of each frame is checked again whenever it is read from the
/// file.
#[derive(Debug)]
pub struct Archive<F> {
    file: F,
    catalog: Arc<Catalog>,
    cache: VecDeque<(u64, Bytes)>,
}

/// The stored state of a queued message, without its body.
#[derive(Debug, Clone, PartialEq)]
pub struct Message {
    /// The message's queue id.
    pub id: MessageId,
    /// The envelope, the entry record and the references to the body's chunks.
    pub record: v1::MessageRecord,
    /// The delivery state of each recipient, in envelope order.
    pub recipients: Vec<v1::RecipientRecord>,
}

impl Message {
    /// Returns the non-empty chunks of the body, in order.
    pub fn parts(&self) -> Vec<v1::BodyPart> {
        self.record.body.iter().filter(|p| p.length > 0).copied().collect()
    }
}

fn inconsistent(group: u32, what: impl ToString) -> BackupError {
    BackupError::Inconsistent { group, what: what.to_string() }
}

impl<F: Read + Seek> Archive<F> {
    /// Creates an archive over `file`, which must be the file that `catalog` was read from.
    pub fn new(file: F, catalog: Arc<Catalog>) -> Self {
        Self { file, catalog, cache: VecDeque::new() }
    }

    /// Returns the index of the backup's groups and frames.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    fn group(&self, group: u32) -> Result<&Group, BackupError> {
        let sort_key = usize::try_from(group).unwrap_or(usize::MAX);
        self.catalog.groups.get(sort_key).ok_or_else(|| inconsistent(group, "is not in this backup"))
    }

    /// Returns the payload of the RECORDS frame at file offset `at`, from the cache if possible.
    fn records(&mut self, at: u64) -> Result<Bytes, BackupError> {
        if let Some((_, payload)) = self.cache.iter().find(|(offset, _)| *offset == at) {
            return Ok(payload.clone());
        }
        self.file.seek(SeekFrom::Start(at))?;
        let f = frame::read(&mut self.file, at)?
            .filter(|f| f.kind == FrameKind::Records)
            .ok_or_else(|| damaged(at, "it changed since it was verified"))?;
        if self.cache.len() >= MAX_CACHED_FRAMES {
            self.cache.pop_front();
        }
        self.cache.push_back((at, f.payload.clone()));
        Ok(f.payload)
    }

    /// Starts a scan of one table of a group at the key `start`. If `table` is `None`, scans the
    /// bodies.
    pub fn scan(&self, group: u32, table: Option<Table>, start: &[u8]) -> Result<Scan, BackupError> {
        Ok(Scan {
            group,
            table,
            start: Bytes::copy_from_slice(start),
            frame: self.group(group)?.frame_of(table, start),
            rest: Bytes::new(),
            ended: false,
        })
    }

    /// Reads the body chunk that was stored by the log entry at `log_index`.
    fn body(&mut self, group: u32, log_index: u64) -> Result<Bytes, BackupError> {
        let key = log_index.to_be_bytes();
        let mut scan = self.scan(group, None, &key)?;
        match scan.next(self)? {
            Some(row) if row.key == key.as_slice() => Ok(row.value),
            _ => Err(inconsistent(group, format!("body {log_index} is missing"))),
        }
    }

    /// Reads one chunk of a message's body, and checks that it has the length given in `part`.
    pub fn read_chunk(&mut self, id: MessageId, part: &v1::BodyPart) -> Result<Bytes, BackupError> {
        let group = id.shard().get();
        let chunk = self.body(group, part.log_index)?;
        if chunk.len() as u64 == u64::from(part.length) {
            return Ok(chunk);
        }
        let what = format!("a body chunk of message {id} has the wrong length");
        Err(inconsistent(group, what))
    }

    /// Returns whether a record besides the policy has sealed secrets.
    pub fn has_sealed_rows(&mut self) -> Result<bool, BackupError> {
        for table in [Table::PolicyHistory, Table::Certified, Table::Pickup] {
            let mut rows = self.scan(0, Some(table), b"")?;
            while let Some(row) = rows.next(self)? {
                if has_secrets(table, &row.key) && keys(&row.value) != PrivateKeys::Complete {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Returns a cursor over the messages of a shard, in id order.
    pub fn messages(&self, shard: u32) -> Result<Messages, BackupError> {
        Ok(Messages {
            shard,
            rows: self.scan(shard, Some(Table::Message), b"")?,
            recipients: self.scan(shard, Some(Table::Recipient), b"")?,
        })
    }
}

fn decode<M: prost::Message + Default>(group: u32, row: &Row) -> Result<M, BackupError> {
    row.decode().map_err(|e| inconsistent(group, e))
}

/// A cursor over one table. It loads one frame at a time from the archive.
#[derive(Debug)]
pub struct Scan {
    group: u32,
    table: Option<Table>,
    start: Bytes,
    frame: usize,
    /// The unread remainder of the current frame.
    rest: Bytes,
    ended: bool,
}

impl Scan {
    /// Returns the next record, or `None` at the end of the table.
    pub fn next<F: Read + Seek>(&mut self, archive: &mut Archive<F>) -> Result<Option<Row>, BackupError> {
        while !self.ended {
            let row = rows::next(&mut self.rest).map_err(|what| inconsistent(self.group, what))?;
            let Some(row) = row else {
                let Some(f) = archive.group(self.group)?.frames.get(self.frame) else {
                    self.ended = true;
                    break;
                };
                let at = f.at;
                self.frame += 1;
                self.rest = archive.records(at)?;
                continue;
            };
            if row.sort_key().0 > rank(self.table) {
                self.ended = true;
            } else if row.sort_key() >= (rank(self.table), self.start.as_ref()) {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }
}

/// A cursor that joins the messages of a shard with their recipient records.
#[derive(Debug)]
pub struct Messages {
    shard: u32,
    rows: Scan,
    recipients: Scan,
}

impl Messages {
    /// Returns the next message, or `None` at the end of the shard.
    pub fn next<F: Read + Seek>(&mut self, archive: &mut Archive<F>) -> Result<Option<Message>, BackupError> {
        let Some(row) = self.rows.next(archive)? else {
            return match self.recipients.next(archive)? {
                None => Ok(None),
                Some(_) => Err(inconsistent(self.shard, "a recipient without its message")),
            };
        };
        let id = MessageId::from_slice(&row.key).map_err(|e| inconsistent(self.shard, e))?;
        if id.shard().get() != self.shard {
            let what = format!("message {id} belongs to shard {}", id.shard());
            return Err(inconsistent(self.shard, what));
        }
        let record: v1::MessageRecord = decode(self.shard, &row)?;
        let recipient_count = record.envelope.as_ref().map_or(0, |e| e.recipients.len());
        let mut recipients = Vec::new();
        // Both tables are sorted by message id, and recipients then by their index, so the two
        // scans advance in step.
        for n in 0..recipient_count {
            let number = u16::try_from(n).unwrap_or(u16::MAX).to_be_bytes();
            let row = self.recipients.next(archive)?;
            let is_expected = |r: &Row| r.key.strip_prefix(id.as_bytes().as_slice()).is_some_and(|rest| rest == number);
            let row = row
                .filter(is_expected)
                .ok_or_else(|| inconsistent(self.shard, format!("recipient {n} of message {id} is missing")))?;
            recipients.push(decode(self.shard, &row)?);
        }
        Ok(Some(Message { id, record, recipients }))
    }
}
