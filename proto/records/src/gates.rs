//! The version gates: the cluster version from which each behaviour applies.
//!
//! A new field needs no gate, because its option `since` tells [`crate::versions`] all it needs. A gate
//! is for code that acts differently on the same fields. None is ever changed or removed, because old
//! logs must give the same state.

/// Identities can be revoked.
pub const REVOCATIONS: u32 = 4;
/// A group counts its mail.
pub const TRAFFIC: u32 = 7;
/// A shard keeps daily accounts.
pub const DAILY_ACCOUNTS: u32 = 8;
/// A shard has an event log.
pub const EVENTS: u32 = 8;
/// A command may carry an idempotency key. An enqueue does not record the version that it needs, so the
/// leader has to check that its shard has reached this one.
pub const IDEMPOTENCY_KEYS: u32 = 8;
/// Relays inspect what they decrypt.
pub const QUARANTINE: u32 = 12;
/// Relays know the event `Retried`.
pub const RETRIED_EVENT: u32 = 13;
/// A backup can hold all records.
pub const ALL_RECORDS: u32 = 14;
/// `message forget` can redact rows, and reaches group 0.
pub const REDACTION: u32 = 14;
/// All nodes read the erasable layout. Once group 0 has recorded this version, no node can be rolled
/// back to an earlier one.
pub const ERASABLE_LAYOUT: u32 = 14;
/// A restore can be abandoned.
pub const ABANDONING: u32 = 15;
/// A restore does not count as a change of a certified delivery.
pub const KEPT_OFFER_TIME: u32 = 15;
/// The state and the steps of letters are stored.
pub const LETTERS: u32 = 16;
/// A recipient records that a restore or `force-new-cluster` has held it.
pub const RECOVERY_HOLDS: u32 = 18;
/// A recipient records who has dropped its protection, or released it against the policy.
pub const DECISIONS: u32 = 18;
/// A message may be queued with a checksum alone. Every later leader of its shard can verify that.
pub const BODY_CHECKSUM: u32 = 18;
/// Group 0 stores observations, and mail that waits for its recipient is not counted as deferred.
pub const MONITORING: u32 = 19;
/// The recipients of a revoked lease can be given a pause, after which they are tried alone.
pub const TRIES_ALONE: u32 = 19;
/// A received TLS report no longer replaces another one of the same organisation and day.
pub const SEVERAL_TLS_REPORTS: u32 = 19;
/// Group 0 records which file has brought each document of the policy.
pub const POLICY_FILES: u32 = 19;
