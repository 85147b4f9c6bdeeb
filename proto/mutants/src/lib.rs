//! Negative controls: builds of the product that break one rule, to check that a test detects it.
//!
//! The code that enforces a rule calls [`mutant!`] to learn whether this process should break it.
//! In a product build that is the constant `false`, so nothing of this crate is linked in. Mutants
//! exist in the unit tests of the calling crate, and in every crate under the feature `mutants`.
//!
//! In those builds, the environment variable `SEALANE_MUTANT` selects a mutant by number, such as
//! `M14`. A process that reaches the mutated code reports that on standard error, and in the file
//! named by `SEALANE_MUTANT_REACHED`. A test that fails without this report failed for another
//! reason.
//!
//! `make mutants` runs them all. `tests/cluster/src/mutants/table.rs` lists the test that must detect each.
#![forbid(unsafe_code)]

use std::sync::{Once, OnceLock};

#[cfg(all(feature = "mutants", not(debug_assertions)))]
compile_error!("the feature `mutants` breaks rules on purpose: it is for test builds, never for a release");

/// A rule that can be broken, with its number in `make mutants`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// The client gets 250 before the log entry is committed.
    AcksBeforeCommit = 1,
    /// A log append is reported as complete before it is synced to disk.
    AppendsBeforeSync = 2,
    /// A Raft vote is sent before it is synced to disk.
    VotesBeforeSync = 3,
    /// A delivery result is accepted whatever its lease epoch.
    AcceptsAnyEpoch = 4,
    /// A repeated enqueue is stored again.
    StoresRepeatedEnqueue = 5,
    /// A finished message's body is deleted while a replica may still need its log entry.
    DropsBodyBeforePurge = 6,
    /// A bare LF ends a line of DATA, so that LF "." LF ends the data.
    BareLfEndsData = 7,
    /// Plaintext commands pipelined after STARTTLS are executed inside the TLS session.
    KeepsInputBehindStartTls = 8,
    /// Mail is sent in plaintext if the server does not offer STARTTLS.
    SendsInClear = 9,
    /// Log entries are purged without recording the new start of the log.
    ForgetsPurgedPosition = 10,
    /// A received snapshot is installed without verifying its digest.
    SkipsSnapshotDigest = 11,
    /// A node's id is the ordinal in its name, so a replacement node reuses the id.
    ReusesNodeIds = 12,
    /// A sync that failed is tried again.
    RetriesFailedSync = 13,
    /// A DSN is generated for a message with the null reverse-path.
    ReportsToNullPath = 14,
    /// A failed TLSA lookup counts as no TLSA records.
    IgnoresTlsaFailure = 15,
    /// A withdrawn enqueue is acknowledged as durable.
    AcksWithdrawnEnqueue = 16,
    /// The leader reports an unknown outcome as "nothing was proposed".
    DeniesUnknownOutcome = 17,
    /// The relay treats a lost reply as "nothing was proposed".
    DeniesLostAnswer = 18,
    /// The state machine grants a lease on mail that is already leased.
    LeasesTwice = 19,
    /// Like `LeasesTwice`, and the dispatcher also offers mail that is already leased.
    OffersLeased = 20,
    /// Leases that cannot be granted now are proposed again at once.
    SpinsOnRefusedLease = 21,
    /// An append stream that was refused is opened again at once.
    SpinsOnRefusedStream = 22,
    /// An empty `FORMAT` file, left by a first start on a full volume, is treated as corruption.
    RefusesEmptyFormat = 23,
    /// A repeated enqueue reserves a lease for a message that is already stored.
    ReservesForKnownMessage = 24,
    /// A new leader expires inherited leases by its wall clock.
    EndsLeaseByWallClock = 25,
    /// A retry waits for the time set by an earlier leader whose clock was ahead.
    RetriesByFastClock = 26,
    /// A trace verifies although a forged From or Subject field stands above it.
    VerifiesForgedTrace = 27,
    /// A signature by a revoked OpenPGP key is accepted.
    PassesRevokedKey = 28,
    /// The table that decides on encryption always answers "in clear".
    SendsRequiredUnencrypted = 29,
    /// A submission whose idempotency key is in use is queued as a second message.
    QueuesRepeatedKey = 30,
    /// A reply to a repeated key names the first message, but does not mark it as kept.
    LeavesNamedMessageAbortable = 31,
    /// A delivery result is recorded without its event.
    OmitsResultEvent = 32,
    /// A leader ignores the acknowledgements of a member for which it no longer keeps the log.
    IgnoresReturnedReplica = 33,
    /// A rule protects a recipient only if it names the final mailbox, and not an alias on the way.
    PlansFinalAddressOnly = 34,
    /// Delivery goes by the present policy alone, and ignores the stored plan.
    IgnoresStoredPlan = 35,
    /// Mail that a submitter only forwards is signed as its author's.
    SignsForwardedMail = 36,
    /// An unauthenticated client may send to any domain.
    RelaysForAnybody = 37,
    /// A login succeeds with any password.
    AcceptsAnyPassword = 38,
    /// Every role may call every method.
    IgnoresRoles = 39,
    /// Bounces and copies get neither a Flow rule's route nor a directory's answer.
    LeavesOwnMailUnplanned = 40,
    /// Decrypted content is delivered although a hook or a rule refuses it.
    SkipsQuarantine = 41,
    /// A leader stays although its peers cannot call it.
    LeadsUnreached = 42,
    /// A relay gets connection slots only over its own link to the leader of group 0.
    AsksCoordinatorOnly = 43,
    /// Every tenant of a provider counts as the one that a Submitter names.
    AcceptsAnotherTenant = 44,
    /// A body is delivered without verifying its checksum.
    SkipsBodyCheck = 45,
    /// Content leaves without the check that it is ciphertext.
    SkipsCiphertextCheck = 46,
    /// A certificate is learnt although it only travels with a signature.
    LearnsAnyCertificate = 47,
    /// A reply address is recognised only in the domains in which the present policy makes one.
    ForgetsReplyAddresses = 48,
    /// A reply address is honoured whatever its code.
    AcceptsAnyReplyCode = 49,
    /// A relay keeps its policy stream to a node that is cut off from the others.
    FollowsStaleNode = 50,
    /// `sendmail` replies before the message is synced to the spool.
    SpoolsWithoutSync = 51,
    /// `sendmail --retry` does not check the sender again.
    RetriesUnchecked = 52,
    /// A forwarder's mail counts as its own automatic reply although it has a sender.
    SignsReplyWithSender = 53,
    /// Likewise, although it lacks Auto-Submitted.
    SignsUnmarkedReply = 54,
    /// Likewise, although it has a Received field.
    SignsReceivedReply = 55,
    /// Likewise, although its author is in no served domain.
    SignsReplyOfAnyDomain = 56,
    /// Mail from any connector of a tenant counts as its own.
    TrustsAnyConnector = 57,
    /// Mail from a tenant's connector, and its automatic replies, count as its own whatever their author.
    SignsAnyAuthorOfTenant = 58,
    /// A tenant's bounce counts as an automatic reply.
    SignsTenantsBounce = 59,
    /// Mail from `<>` counts as a tenant's automatic reply without the stamps of a mailbox.
    SignsUnstampedReply = 60,
    /// A provider's root vouches for any name of a client.
    TrustsProviderRootForAnyName = 61,
    /// The sidecar takes every address for a loopback address.
    ServesPlaintextAnywhere = 62,
}

/// Whether this process breaks the rule of that [`Mutant`]: never, in a product build.
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        (cfg!(test) || $crate::EVERYWHERE) && $crate::Mutant::$name.is_chosen()
    };
}

/// Whether mutants exist outside of unit tests.
pub const EVERYWHERE: bool = cfg!(feature = "mutants");

/// A string that is present in every binary with mutants. Product binaries must not contain it.
const MARKER: &str = "sealane-mutant-build";
const CHOSEN: &str = "SEALANE_MUTANT";
const REACHED: &str = "SEALANE_MUTANT_REACHED";

impl Mutant {
    /// Whether the environment names this mutant. Call it only through [`mutant!`].
    #[must_use]
    pub fn is_chosen(self) -> bool {
        static NUMBER: OnceLock<Option<u8>> = OnceLock::new();
        static ANNOUNCED: Once = Once::new();
        let number = || std::env::var(CHOSEN).ok()?.strip_prefix('M')?.parse().ok();
        let chosen = *NUMBER.get_or_init(number) == Some(self as u8);
        if chosen {
            ANNOUNCED.call_once(|| self.announce_reached());
        }
        chosen
    }

    fn announce_reached(self) {
        eprintln!("{MARKER}: {self:?} breaks a rule on purpose");
        if let Some(file) = std::env::var_os(REACHED) {
            let wrote = std::fs::write(&file, format!("M{}", self as u8));
            assert!(wrote.is_ok(), "{REACHED}: {} cannot be written", file.display());
        }
    }
}
