//! The tables that the state machine reads and writes, and an in-memory implementation for tests.
mod handling;
mod personal_keys;

pub use handling::{Erased, Handling, InBackup, OnForget};
pub use personal_keys::PersonalKey;

use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// A table of one group. The number is part of the disk format.
///
/// In a restored group, a log index in a key includes `ClockRecord.index_offset`.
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
    /// empty key → `ClockRecord`; "level" → highest cluster version that a command in the log has
    /// needed (u32 BE)
    Clock = 5,
    /// empty key → `ClusterRecord`; "restore" → `RestoreRecord` (in shards too);
    /// "policy-owners" → `PolicyOwners`; "acme" → `AcmeRecord`; "revoked-api-keys" →
    /// `RevokedApiKeys`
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
    /// message id → `MessageHistory`; message id, recipient number (u16 BE), step slot (u8) →
    /// `MessageHistoryStep`
    History = 12,
    /// Indexes of the history by Message-ID and by completion order. `src/history.rs` lists the
    /// keys.
    HistoryIndex = 13,
    /// empty key → `PolicyHistoryRecord`; 0, revision (u64 BE) → `PolicyChange`; 1, revision,
    /// "Kind/name" → the `Document` that this revision replaced, or empty if it created one
    PolicyHistory = 14,
    /// domain → `StsPolicyRecord`; empty key → number of policies (u64 BE)
    StsPolicy = 15,
    /// day (u32 BE), domain → `OutgoingReportRecord`; day, 0, relay → `ReportCounterRecord`
    TlsReport = 16,
    /// domain, 0, day (u32 BE), organisation → `ReceivedTlsReport`
    TlsReceived = 17,
    /// message id → `NoticeRecord`
    Notice = 18,
    /// log index (u64 BE) → `TraceKeyRecord`
    TraceKey = 19,
    /// A shard's trace records and their batches. `evidence/batches.rs` lists the keys.
    TraceBatch = 20,
    /// The evidence log. `evidence/log.rs` and `evidence/logged_batches.rs` list the keys.
    TraceLog = 21,
    /// address or network → `TlsRefusal`
    TlsRefusal = 23,
    /// Rate limits, greylisting and failed logins. `cluster/throttle/memory.rs` lists the keys.
    Throttle = 24,
    /// day (u32 BE), domain, 0, address → `WarmUpRecord`
    WarmUp = 25,
    /// message id, recipient number (u16 BE) → `CertifiedRecord`
    Certified = 27,
    /// Signed checkpoints of the evidence log. `evidence/checkpoints.rs` lists the keys.
    Checkpoint = 29,
    /// key as in `Certified` → `CertifiedRecord` with only the final state of a deleted delivery
    CertifiedEnd = 31,
    /// empty key → `RevocationList`
    Revocation = 32,
    /// id → `RefusalRecord`; empty key → `RefusalCounts`
    Refusal = 33,
    /// number of the five-minute interval within its day (u64 BE) → `TrafficBucket`
    Traffic = 38,
    /// The links of pick-up. `letters/pickup.rs` lists the keys.
    Pickup = 40,
    /// digest of an idempotency key → `IdempotencyRecord`
    Idempotency = 47,
    /// message id → digest of its idempotency key; empty key → the id at which the sweep resumes
    IdempotencyIndex = 48,
    /// sequence number of the row's last event (u64 BE), the group's time (u64 BE) → `EventRow`
    Event = 49,
    /// name → `EventConsumerRecord`
    EventConsumer = 50,
    /// name → `WebhookOrigin`, in group 0
    WebhookOrigin = 51,
    /// name → `WebhookProgress`, in shards
    WebhookProgress = 52,
    /// holder → its `BookAccount` for the open day
    Account = 53,
    /// The accounts of closed days. `daily_accounts/days.rs` lists the keys.
    ClosedDay = 54,
    /// The suppression lists. `policy/suppressions.rs` lists the keys.
    Suppression = 56,
    /// kind of event (u8), id → empty: `history/reported.rs` has recorded this event
    Reported = 57,
    /// Partners' certificates. `policy/learnt_keys.rs` lists the keys.
    LearntKey = 58,
    /// As `TlsReport`; day, 1 → `DmarcDomains`
    DmarcReport = 59,
    /// day (u32 BE), domain, 0, reporter → `ReceivedDmarcDay`; day, domain, 1 → `DmarcReporters`
    DmarcReceived = 60,
    /// kind (u8), name → `Observation`
    Observation = 61,
    /// `OauthClient::refresh_token_key` → `RefreshTokenRecord`
    RefreshToken = 63,
    /// submitter, 0, user → `BrakeRecord`
    Brake = 64,
}

impl Table {
    /// All tables.
    pub const ALL: [Table; 47] = [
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
        Table::Revocation,
        Table::Refusal,
        Table::Traffic,
        Table::Pickup,
        Table::Idempotency,
        Table::IdempotencyIndex,
        Table::Event,
        Table::EventConsumer,
        Table::WebhookOrigin,
        Table::WebhookProgress,
        Table::Account,
        Table::ClosedDay,
        Table::Suppression,
        Table::Reported,
        Table::LearntKey,
        Table::DmarcReport,
        Table::DmarcReceived,
        Table::Observation,
        Table::RefreshToken,
        Table::Brake,
    ];

    /// Returns the table with this on-disk number.
    pub fn from_number(n: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|t| *t as u8 == n)
    }
}

/// A read failed or returned a corrupt record. This is fatal for the process.
#[derive(Debug, Clone, thiserror::Error)]
#[error("table {table:?}: {reason}")]
pub struct TableError {
    /// The table that was being read.
    pub table: Table,
    /// A description of the failure.
    pub reason: String,
}

/// Read access to the tables of one group. Keys do not include the group.
pub trait ReadTables {
    /// Returns the value stored under `key`.
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, TableError>;
    /// Returns up to `limit` rows in ascending key order, from `start` (inclusive) to `end`
    /// (exclusive). An empty `end` means the end of the table.
    fn scan(&self, table: Table, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, TableError>;
}

/// Write access to the tables of one group. Reads see all earlier writes.
pub trait WriteTables: ReadTables {
    /// Inserts or overwrites a value.
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]);
    /// Inserts a value that will probably be deleted soon, which lets the store optimise it. The
    /// key must be unused.
    fn insert(&mut self, table: Table, key: &[u8], value: &[u8]) {
        self.put(table, key, value);
    }
    /// Overwrites a value, whose old content must then be erased as if the row had been deleted.
    fn redact(&mut self, table: Table, key: &[u8], value: &[u8]) {
        self.put(table, key, value);
    }
    /// Removes a key.
    fn delete(&mut self, table: Table, key: &[u8]);
    /// Declares that the body of this log entry is no longer referenced, so that the store may
    /// delete it.
    fn release_body(&mut self, log_index: u64);
}

/// Tables in memory, for tests and models.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemoryTables {
    rows: BTreeMap<(Table, Vec<u8>), Vec<u8>>,
    /// The log indexes of the bodies released so far.
    pub released: BTreeSet<u64>,
}

impl ReadTables for MemoryTables {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, TableError> {
        Ok(self.rows.get(&(table, key.to_vec())).map(|v| Bytes::copy_from_slice(v)))
    }

    fn scan(&self, table: Table, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, TableError> {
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
