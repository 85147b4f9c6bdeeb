//! Counts for reports are added once, and reported once.
mod dmarc;

use super::*;

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;

fn sessions(domain: &str, mx_host: &str) -> v1::TlsSessions {
    v1::TlsSessions {
        domain: domain.into(),
        rua: vec!["mailto:tls@a.example".into()],
        policies: vec![v1::TlsPolicySessions {
            successful: 5,
            failures: vec![v1::TlsFailures {
                result: "certificate-expired".into(),
                mx_host: mx_host.into(),
                sessions: 2,
                ..Default::default()
            }],
            ..Default::default()
        }],
    }
}

fn count(log: &mut Log, sequence: u64, domains: Vec<v1::TlsSessions>) -> Answer {
    let day = u32::try_from(log.now / DAY).unwrap();
    let request = v1::CountTlsSessionsRequest { session: 7, sequence, day, domains, dmarc: Vec::new() };
    let op =
        Op::AddReportData(v1::AddReportDataOp { relay: "r1".into(), sessions: Some(request), ..Default::default() });
    log.commit_in(GroupId::META, op, 0)
}

fn take(log: &mut Log, id: u8) -> Option<v1::OutgoingReportRecord> {
    take_of(log, v1::ReportKind::Tls, id)
}

fn take_of(log: &mut Log, kind: v1::ReportKind, id: u8) -> Option<v1::OutgoingReportRecord> {
    let made = MessageId::new(ShardId::new(1).unwrap(), log.now, [id; 9]);
    let op =
        Op::TakeReport(v1::TakeReportOp { message_id: Bytes::copy_from_slice(made.as_bytes()), kind: kind.into() });
    match log.commit_in(GroupId::META, op, 0) {
        Answer::TakenReport(reply) => reply.report.map(|record| *record),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_count_that_comes_twice_counts_once() {
    let mut log = Log { now: 100 * DAY, ..Log::default() };
    count(&mut log, 1, vec![sessions("a.example", "m1")]);
    count(&mut log, 1, vec![sessions("a.example", "m1")]);
    let both = vec![sessions("a.example", "m1"), sessions("a.example", "m2")];
    count(&mut log, 2, both);
    assert_eq!(take(&mut log, 1), None, "the day is not over");
    log.now += DAY + HOUR;
    let report = take(&mut log, 1).unwrap();
    let policy = &report.sessions.unwrap().policies[0];
    let failures: Vec<u64> = policy.failures.iter().map(|f| f.sessions).collect();
    assert_eq!((policy.successful, failures), (15, vec![4, 2]));
}

#[test]
fn a_report_that_another_relay_takes_over_keeps_its_message_id() {
    let mut log = Log { now: 100 * DAY, ..Log::default() };
    count(&mut log, 1, vec![sessions("a.example", "m1")]);
    log.now += DAY + HOUR;
    let first = take(&mut log, 1).unwrap();
    assert_eq!(take(&mut log, 2), None, "somebody sends it");
    log.now += HOUR / 6;
    let second = take(&mut log, 2).unwrap();
    assert_eq!(second.message_id, first.message_id);
    // After an hour the shard no longer deduplicates the id, so the report gets a new one.
    log.now += HOUR;
    assert_ne!(take(&mut log, 3).unwrap().message_id, first.message_id);
    let done =
        Op::FinishReport(v1::FinishReportOp { day: 100, domain: "a.example".into(), kind: v1::ReportKind::Tls.into() });
    log.commit_in(GroupId::META, done, 0);
    assert_eq!(take(&mut log, 4), None);
    assert_eq!(log.tables.scan(Table::TlsReport, b"", b"", 9).unwrap(), []);
}

#[test]
fn a_domain_with_many_hosts_takes_bounded_room() {
    let mut log = Log { now: 100 * DAY, ..Log::default() };
    for n in 0..300 {
        let host = format!("m{n}");
        count(&mut log, n + 1, vec![sessions("a.example", &host)]);
    }
    log.now += DAY + HOUR;
    let report = take(&mut log, 1).unwrap().sessions.unwrap();
    let failures = &report.policies[0].failures;
    assert_eq!(failures.len(), 101);
    assert_eq!(failures.iter().map(|f| f.sessions).sum::<u64>(), 600);
}

#[test]
fn reports_of_others_are_kept_for_thirty_days() {
    let mut log = Log { now: 100 * DAY, ..Log::default() };
    let add = |log: &mut Log, day: u32, organization: &str| {
        let received = v1::ReceivedTlsReport {
            organization: organization.into(),
            day,
            sessions: Some(sessions("a.example", "m1")),
            ..Default::default()
        };
        let op = Op::AddReportData(v1::AddReportDataOp { received: Some(received), ..Default::default() });
        matches!(log.commit_in(GroupId::META, op, 0), Answer::Counted(_))
    };
    assert!(!add(&mut log, 69, "b"));
    assert!(add(&mut log, 70, "b") && add(&mut log, 70, "b") && add(&mut log, 99, "c"));
    log.now += DAY;
    assert!(add(&mut log, 100, "b"));
    let about = |domain| {
        let reports = queries::received_tls_reports(&log.tables, domain).unwrap().reports;
        reports.iter().map(|r| r.day).collect::<Vec<_>>()
    };
    assert_eq!(about("a.example"), [99, 100]);
    assert_eq!(about(""), [99, 100]);
    assert!(about("a.exampl").is_empty());
}
