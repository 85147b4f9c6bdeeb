//! The ways in which a site can break.
use super::faults::Fault::{self, *};

/// A fault, words of the notice that tells of it, and the alert that fires for it.
pub(super) struct Way {
    pub(super) fault: Fault,
    pub(super) words: &'static str,
    /// Empty if the operator's conditions show it, or if it does not exist on Kubernetes.
    pub(super) alert: &'static str,
    /// The causes of a deferral and the faults of the chaos plans that come to this if they last.
    pub(super) covers: &'static str,
}

const fn way(fault: Fault, words: &'static str, alert: &'static str, covers: &'static str) -> Way {
    Way { fault, words, alert, covers }
}

pub(super) const OF_NEXT_HOPS: &[Way] = &[
    way(MailboxServerDown, "is unreachable", "SealaneRouteFails", "unreachable"),
    way(RouteWithoutAddress, "has no address", "SealaneRouteFails", "dns"),
    way(LoginRefused, "refuses our login", "SealaneRouteFails", "login"),
    way(NoTls, "does not meet the TLS level", "SealaneRouteFails", "tls"),
    way(SessionRefused, "refuses the session", "SealaneRouteFails", "unavailable"),
    way(NoGreeting, "Destination/*", "SealaneRouteFails", "BlackHole"),
    way(HangsUp, "after the final dot", "SealaneMailOverdue", "connection-lost RudePeer"),
    way(Port25Blocked, "MX hosts of several other domains", "SealaneRouteFails", ""),
    way(NextHopCertificateEnds, "is valid only until", "SealaneRouteCertificateExpires", ""),
    way(BounceRefused, "1 bounce is held", "SealaneBounceHeld", ""),
    way(MuchBounces, "of the submitter demo have bounced", "SealaneBounceSurge", ""),
];

pub(super) const OF_SERVICES: &[Way] = &[
    way(CalloutFails, "its recipients cannot be checked", "SealaneServiceFails", ""),
    way(HookDown, "so its mail is deferred", "SealaneServiceFails", ""),
    way(DirectoryDown, "Directory/maps", "SealaneServiceFails", ""),
    way(PickupWithoutUrl, "with the cause local", "SealaneMailOverdue", "local"),
    way(WebhookDown, "Webhook/app", "SealaneWebhookFails", ""),
    way(AcmeFails, "the last order failed", "SealaneAcmeFails", ""),
    way(SpoolDown, "spool", "", ""),
    way(RelayDead, "does not run", "", "KillRelay"),
];

pub(super) const OF_TIME: &[Way] = &[
    way(BackupFails, "the latest run has failed", "SealaneBackupOverdue", ""),
    way(BackupMissing, "there is none from the last", "SealaneBackupOverdue", ""),
    way(ClientIdentityEnds, "identity of backup/nightly", "SealaneClientIdentityExpires", ""),
    way(RelayIdentityEnds, "identity of relay-node-1", "SealaneIdentityExpires", ""),
    way(CertificateEnds, "certificate for SMTP", "SealaneCertificateExpires", ""),
    way(PolicyKeyEnds, "Content/court", "SealanePolicyExpires", ""),
    way(HeldMailEnds, "about to expire", "SealaneMailHeld", ""),
];

/// The plans `powerloss`, `damage`, `space` and `certified` have variants of these faults.
pub(super) const OF_NODES: &[Way] = &[
    way(NodeDead, "has been unreachable", "SealaneReplicasNotInSync", "KillNode PowerLoss TornPowerLoss"),
    way(NodePaused, "has been unreachable", "SealaneReplicasNotInSync", "Pause"),
    way(
        VolumeDamaged,
        "has been unreachable",
        "SealaneReplicasNotInSync",
        "SyncFails BitFlip OldImage JoinInterrupted",
    ),
    way(NodeMoved, "is known to the cluster at", "", ""),
    way(NoQuorum, "none for", "SealaneShardWithoutLeader", ""),
    way(AllDead, "no control-plane node answered", "", "KillAll"),
    way(DisksFull, "is full", "SealaneVolumeFull", "DiskFull DiskExhausted"),
    way(DiskHangs, "not in sync", "SealaneReplicasNotInSync", "DiskSlow"),
    way(ClockWrong, "clocks", "SealaneClockWrong", "ClockJump"),
];

pub(super) const OF_LINKS: &[Way] = &[
    // The kernel takes some time to remove a namespace, so the two rows that need them are apart.
    way(ConnectionsReset, "control-plane-3", "", "ConnectionsReset"),
    way(CutOff, "control-plane-3", "SealaneReplicasNotInSync", "CutOff LongPartition Flapping"),
    way(CutApart, "none for", "SealaneShardWithoutLeader", "CutApart"),
    way(CutOneWay, "control-plane-3", "", "CutOneWay"),
    way(LinkMissing, "cannot reach control-plane-3", "", "CutBridge LinksMissing"),
    way(CallsBlocked, "control-plane-3", "", "CallsBlocked"),
    way(LinksLate, "control-plane-3", "", "Late"),
    way(LinksNarrow, "control-plane-3", "", "Narrow"),
    way(PacketsDropped, "control-plane-3", "", "PacketsDropped PacketsLost"),
];

/// The other causes, with which a mailbox server defers single messages. Each is a finding that names it.
pub(super) const DEFERRALS: &str = "unknown-recipient mailbox-full mailbox-disabled unknown-domain relay-denied \
    too-many-recipients too-large content spam greylisted rate-limit too-many-connections sender-authentication \
    sender-rejected reputation blocked reverse-dns policy protocol other";

/// The faults of the chaos plans that cannot last, because they end by themselves.
pub(super) const PASSING: &str = "Restart Wiped Replace GrowAndShrink";

/// The alerts of states that take days or a bug, each with a series of a real node and a value for it.
pub(super) const RAISED: &[(&str, &[&str], f64)] = &[
    ("SealaneQueueOld", &["sealane_queue_oldest_age_seconds"], 123.0 * 3600.0),
    ("SealaneQueueLong", &["sealane_queue_depth"], 100_001.0),
    ("SealaneWatchedDestinationWaits", &["sealane_watched_oldest_age_seconds"], 1.0),
    ("SealaneUnknownOutcomes", &["sealane_relay_unknown_outcomes_total"], 1.0),
    ("SealaneSyncSlow", &["sealane_store_sync_seconds_bucket", "+Inf"], 1e6),
    ("SealaneWatchdogFound", &["sealane_watchdog_findings_total"], 1.0),
    ("SealaneBrakeOn", &["sealane_brakes_on"], 1.0),
    ("SealaneProtectionBug", &["sealane_protection_bugs_total"], 1.0),
];

/// The alerts that fire as well if one of the faults above lasts for an hour.
pub(super) const LATER: &[(Fault, &str)] =
    &[(NoTls, "SealaneTlsPutsMailOff"), (DisksFull, "SealaneMailRefusedForOurSake")];
