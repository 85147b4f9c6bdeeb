//! What backups, erasure and `message forget` do with each table. A table cannot be added without
//! deciding all three.
use super::Table;

/// How the rows of one table are handled outside the state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Handling {
    /// Which backups hold the table.
    pub backup: InBackup,
    /// Which of its old values must leave a volume's files within `eraseWithin`.
    pub erased: Erased,
    /// What `message forget` does to it.
    pub forget: OnForget,
}

/// The backups that hold a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InBackup {
    /// Every backup.
    Always,
    /// Only a backup that is encrypted as a whole.
    Encrypted,
    /// No backup.
    Never,
}

/// When an old value of a table is erased.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Erased {
    /// After its row is deleted, or overwritten with [`super::WriteTables::redact`].
    WhenDeleted,
    /// After its row is deleted or overwritten. Each write then costs a further row, so this suits
    /// only tables that change rarely.
    WhenChanged,
    /// Whenever RocksDB compacts it. The values are counts, ids and digests.
    Eventually,
}

/// What `message forget` does to a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnForget {
    /// It removes the address.
    Removes,
    /// It leaves the address, for a reason that the manual gives.
    Keeps,
    /// Nothing, because the table holds no address of a sender or a recipient.
    NoAddress,
}

impl Table {
    /// Returns how this table is backed up, erased and forgotten.
    pub const fn handling(self) -> Handling {
        use Erased::{Eventually, WhenChanged, WhenDeleted};
        use InBackup::{Always, Encrypted, Never};
        use OnForget::{Keeps, NoAddress, Removes};
        let (backup, erased, forget) = match self {
            Self::Message | Self::Recipient | Self::Notice => (Always, WhenDeleted, Keeps),
            Self::Dedupe | Self::Upload | Self::Clock => (Always, Eventually, NoAddress),
            Self::Idempotency | Self::IdempotencyIndex => (Always, Eventually, NoAddress),

            Self::Cluster | Self::Policy => (Always, WhenChanged, Keeps),
            Self::PolicyHistory => (Encrypted, WhenChanged, Keeps),
            Self::Audit => (Always, WhenDeleted, Keeps),
            Self::Node | Self::Placement | Self::Revocation => (Always, Eventually, NoAddress),
            Self::Hold | Self::StsPolicy => (Always, WhenDeleted, NoAddress),
            Self::TlsReport | Self::TlsReceived => (Always, WhenDeleted, NoAddress),
            Self::DmarcReport | Self::DmarcReceived => (Always, WhenDeleted, NoAddress),
            Self::Suppression | Self::LearntKey => (Always, WhenDeleted, Removes),
            Self::TlsRefusal => (Encrypted, WhenChanged, Removes),
            Self::Throttle | Self::WarmUp => (Encrypted, WhenDeleted, NoAddress),
            // Without this table, the mail that was past a limit trips its brake again.
            Self::Brake => (Encrypted, WhenDeleted, Keeps),
            // A restored cluster has other surroundings, which it observes anew.
            Self::Observation => (Never, Eventually, NoAddress),

            Self::History | Self::Refusal | Self::Event => (Encrypted, WhenDeleted, Removes),
            Self::HistoryIndex | Self::Reported => (Encrypted, Eventually, NoAddress),
            Self::EventConsumer | Self::Traffic => (Encrypted, Eventually, NoAddress),
            Self::WebhookOrigin | Self::WebhookProgress => (Encrypted, Eventually, NoAddress),
            Self::Account => (Encrypted, Eventually, Keeps),
            Self::ClosedDay => (Encrypted, WhenDeleted, Keeps),

            Self::TraceKey | Self::RefreshToken => (Encrypted, WhenChanged, NoAddress),
            Self::TraceBatch => (Encrypted, WhenDeleted, NoAddress),
            Self::TraceLog | Self::Checkpoint => (Encrypted, Eventually, NoAddress),
            Self::Certified | Self::Pickup => (Encrypted, WhenChanged, Removes),
            Self::CertifiedEnd => (Encrypted, Eventually, NoAddress),
        };
        Handling { backup, erased, forget }
    }
}
