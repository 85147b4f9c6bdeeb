//! 400 days of service in simulated time: every table is bounded, or grows as docs/growth.md
//! says.
//!
//! Time is compressed. A round of trace batches takes an hour instead of ten seconds, and, as in
//! service, there are six rounds to a sweep.
mod forgetting;
mod message_sizes;
mod workload;

use super::{groups::Groups, *};
use crate::evidence;
use workload::{Retention, Workload};

const DAYS: u64 = 400;
/// The day by which every retention period and limit of the workload has been reached.
const SETTLED: u64 = 100;
/// Interval between two measurements, in days.
const SAMPLE_DAYS: u64 = 20;

/// How the size of a table develops.
enum Growth {
    /// It stops growing.
    Bounded,
    /// It grows by at most this many bytes for each such event.
    Per(Event, u64),
}

#[derive(Debug, Clone, Copy)]
enum Event {
    LogEntry,
    Day,
    AuditedAction,
    CertifiedDelivery,
    KeyRotation,
}

/// Classifies every table. A new one must be added here, and to the workload.
fn growth(table: Table) -> Growth {
    match table {
        // The queue.
        Table::Message | Table::Recipient | Table::Upload | Table::Notice
        // Limited by a time or a number.
        | Table::Dedupe | Table::History | Table::HistoryIndex | Table::TraceBatch
        | Table::Certified | Table::PolicyHistory | Table::StsPolicy | Table::TlsReport
        | Table::TlsReceived | Table::TlsRefusal | Table::Throttle | Table::WarmUp
        | Table::Suppression | Table::Reported | Table::LearntKey
        | Table::DmarcReport | Table::DmarcReceived | Table::Observation
        | Table::Revocation | Table::Traffic | Table::Refusal | Table::Pickup
        | Table::Idempotency | Table::IdempotencyIndex
        | Table::Event | Table::EventConsumer
        | Table::Account
        // As large as the cluster and its policy.
        | Table::Clock | Table::Cluster | Table::Node | Table::Placement | Table::Policy
        | Table::WebhookOrigin | Table::WebhookProgress | Table::RefreshToken
        | Table::Hold | Table::Brake => Growth::Bounded,
        Table::TraceLog => Growth::Per(Event::LogEntry, 230),
        Table::Checkpoint => Growth::Per(Event::Day, 550),
        // This table stops growing after 400 days, which `daily_accounts.rs` tests.
        Table::ClosedDay => Growth::Per(Event::Day, 120),
        Table::Audit => Growth::Per(Event::AuditedAction, 100),
        Table::CertifiedEnd => Growth::Per(Event::CertifiedDelivery, 40),
        Table::TraceKey => Growth::Per(Event::KeyRotation, 100),
    }
}

/// The sizes of all tables, and the number of events so far.
struct Sample {
    bytes: BTreeMap<Table, u64>,
    day: u64,
    log_entries: u64,
    counts: workload::Counts,
}

impl Sample {
    fn new(day: u64, workload: &Workload) -> Self {
        let groups: &Groups = &workload.groups;
        Self {
            bytes: Table::ALL.map(|table| (table, groups.bytes(table))).into(),
            day,
            log_entries: evidence::size(groups.of(0)).unwrap(),
            counts: workload.counts,
        }
    }

    fn events(&self, event: Event) -> u64 {
        match event {
            Event::LogEntry => self.log_entries,
            Event::Day => self.day,
            Event::AuditedAction => self.counts.audited_actions,
            Event::CertifiedDelivery => self.counts.certified_deliveries,
            Event::KeyRotation => self.counts.key_rotations,
        }
    }
}

fn check_400_days(retention: Retention) {
    let mut workload = Workload::new(retention);
    let mut samples = Vec::new();
    for day in 1..=DAYS {
        workload.run_day();
        if day >= SETTLED && day % SAMPLE_DAYS == 0 {
            samples.push(Sample::new(day, &workload));
        }
    }
    let (settled, later) = samples.split_first().unwrap();
    let mut faults = Vec::new();
    for table in Table::ALL {
        let before = settled.bytes[&table];
        assert!(before > 0, "the workload does not use {table:?}");
        let allowed = |sample: &Sample| match growth(table) {
            // Numbers in rows get longer, and the queue is not the same on every day.
            Growth::Bounded => before + (before / 20).max(8),
            Growth::Per(event, bytes) => before + bytes * (sample.events(event) - settled.events(event)),
        };
        let excess = later.iter().find(|s| s.bytes[&table] > allowed(s));
        faults.extend(excess.map(|sample| {
            let day = sample.day;
            let bytes = sample.bytes[&table];
            let allowed = allowed(sample);
            format!("{table:?} has {bytes} bytes on day {day}, and may have {allowed}")
        }));
    }
    assert!(faults.is_empty(), "{faults:#?}");

    // The log has one entry per round for all shards, and three for a certified delivery.
    let counts = workload.counts;
    let entries = counts.rounds + 3 * counts.certified_deliveries;
    assert_eq!(samples.last().unwrap().log_entries, entries);
    workload.check_bodies();
}

#[test]
fn nothing_grows_for_ever_if_only_the_number_of_messages_limits_the_history() {
    check_400_days(Retention { history_days: 2 * DAYS, history_messages: 500, trace_days: None });
}

#[test]
fn nothing_grows_for_ever_if_traces_outlive_the_history() {
    check_400_days(Retention { history_days: 7, history_messages: 1_000_000, trace_days: Some(30) });
}
