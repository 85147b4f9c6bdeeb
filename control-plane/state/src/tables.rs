//! The tables that the state machine reads and writes, and an in-memory implementation for tests.
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// A table of one group. The number is part of the disk format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Table {
    /// message id → `MessageRecord`
    Message = 1,
    /// message id, recipient number (u16 BE) → `RecipientRecord`
    Recipient = 2,
    /// message id → `DedupeRecord`
    Dedupe = 3,
    /// message id, sequence (u32 BE) → `UploadRecord`
    Upload = 4,
    /// empty key → `ClockRecord`; "level" → the highest level of a command in the log (u32 BE)
    Clock = 5,
    /// empty key → `ClusterRecord`; "restore" → `RestoreRecord` (in shards too)
    Cluster = 6,
    /// node id (u64 BE) → `NodeRecord`
    Node = 7,
    /// "Kind/name" → `Document`; empty key → revision (u64 BE)
    Policy = 8,
    /// log index (u64 BE) → `AuditRecord`
    Audit = 9,
    /// empty key → `PlacementRecord`; group (u32 BE) → `GroupReport`
    Placement = 10,
    /// lower-case domain → `HoldRecord`
    Hold = 11,
    /// message id → `MessageHistory`; message id, recipient number (u16 BE), octet →
    /// `MessageHistoryStep`
    History = 12,
    /// by Message-ID, and in the order of their ends; keys are in `queue/history.rs`
    HistoryIndex = 13,
    /// empty key → `PolicyHistoryRecord`; 0, revision (u64 BE) → `PolicyChange`; 1, revision,
    /// "Kind/name" → `Document` that this revision replaced, or nothing
    PolicyHistory = 14,
    /// domain → `StsPolicyRecord`; empty key → how many there are (u64 BE)
    StsPolicy = 15,
    /// day (u32 BE), domain → `TlsReportRecord`; day, 0, relay → `TlsCounterRecord`
    TlsReport = 16,
    /// domain, 0, day (u32 BE), organisation → `ReceivedTlsReport`
    TlsReceived = 17,
    /// message id → `NoticeRecord`
    Notice = 18,
    /// empty key → `TraceKeyRecord`
    TraceKey = 19,
    /// records that are to go into the log, in batches; keys are in `evidence/batches.rs`
    TraceBatch = 20,
    /// the log of batches; keys are in `evidence/log.rs`
    TraceLog = 21,
    /// address or network → `TlsRefusal`
    TlsRefusal = 23,
    /// how long clients have to wait; keys are in `throttle/memory.rs`
    Throttle = 24,
    /// day (u32 BE), domain, 0, address → `WarmUpRecord`
    WarmUp = 25,
    /// message id, recipient number (u16 BE) → `CertifiedRecord`
    Certified = 27,
    /// heads of the log and who signed them; keys are in `evidence/checkpoints.rs`
    Checkpoint = 29,
    /// as in `Certified` → `CertifiedRecord` with nothing but the state: the delivery was forgotten
    CertifiedEnd = 31,
}

impl Table {
    /// All tables.
    pub const ALL: [Table; 27] = [
        Table::Message,
        Table::Recipient,
        Table::Dedupe,
        Table::Upload,
        Table::Clock,
        Table::Cluster,
        Table::Node,
        Table::Policy,
        Table::Audit,
        Table::Placement,
        Table::Hold,
        Table::History,
        Table::HistoryIndex,
        Table::PolicyHistory,
        Table::StsPolicy,
        Table::TlsReport,
        Table::TlsReceived,
        Table::Notice,
        Table::TraceKey,
        Table::TraceBatch,
        Table::TraceLog,
        Table::TlsRefusal,
        Table::Throttle,
        Table::WarmUp,
        Table::Certified,
        Table::Checkpoint,
        Table::CertifiedEnd,
    ];

    /// The table of that number.
    pub fn from_number(n: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|t| *t as u8 == n)
    }
}

/// Storage failed or holds what it never wrote: final for the process.
#[derive(Debug, Clone, thiserror::Error)]
#[error("table {table:?}: {reason}")]
pub struct TableError {
    /// Where.
    pub table: Table,
    /// What is wrong.
    pub reason: String,
}

/// Reading. Keys are relative to the group.
pub trait ReadTables {
    /// The value of a key.
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, TableError>;
    /// Rows in ascending key order from `start` (inclusive) to `end` (exclusive; empty: the table's
    /// end), at most `limit`.
    fn scan(
        &self,
        table: Table,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, TableError>;
}

/// Writing; a read sees the writes before it.
pub trait WriteTables: ReadTables {
    /// Sets a value.
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]);
    /// Sets a value under a key that has none, and that will probably go soon.
    fn insert(&mut self, table: Table, key: &[u8], value: &[u8]) {
        self.put(table, key, value);
    }
    /// Removes a key.
    fn delete(&mut self, table: Table, key: &[u8]);
    /// Nothing refers to the body of this log entry any more.
    fn release_body(&mut self, log_index: u64);
}

/// Tables in memory, for tests and models.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemoryTables {
    rows: BTreeMap<(Table, Vec<u8>), Vec<u8>>,
    /// Bodies released so far.
    pub released: BTreeSet<u64>,
}

impl ReadTables for MemoryTables {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, TableError> {
        Ok(self
            .rows
            .get(&(table, key.to_vec()))
            .map(|v| Bytes::copy_from_slice(v)))
    }

    fn scan(
        &self,
        table: Table,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, TableError> {
        Ok(self
            .rows
            .range((table, start.to_vec())..)
            .take_while(|((t, k), _)| *t == table && (end.is_empty() || k.as_slice() < end))
            .take(limit)
            .map(|((_, k), v)| (Bytes::copy_from_slice(k), Bytes::copy_from_slice(v)))
            .collect())
    }
}

impl WriteTables for MemoryTables {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) {
        self.rows.insert((table, key.to_vec()), value.to_vec());
    }
    fn delete(&mut self, table: Table, key: &[u8]) {
        self.rows.remove(&(table, key.to_vec()));
    }
    fn release_body(&mut self, log_index: u64) {
        self.released.insert(log_index);
    }
}
