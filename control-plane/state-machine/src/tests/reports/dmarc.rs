//! Floods of domains and of reporters push out nobody else's DMARC reports.
use super::*;
use sealane_records::reports::messages;
use v1::{ReportKind, unread_reports::Cause};

fn log() -> Log {
    Log { now: 100 * DAY, ..Log::default() }
}

fn rows(sources: u32) -> Vec<v1::DmarcRow> {
    let row = |n| v1::DmarcRow {
        source_ip: format!("2001:db8::{n:x}"),
        messages: 1,
        header_from: "a.example".into(),
        ..Default::default()
    };
    (0..sources).map(row).collect()
}

/// Counts one message from each of `sources` for each domain, with its organization.
fn count(log: &mut Log, sequence: u64, sources: u32, domains: impl Iterator<Item = [String; 2]>) {
    let counts = |[domain, organization]: [String; 2]| v1::DmarcCounts {
        domain,
        organizations: vec![organization],
        rows: rows(sources),
        ..Default::default()
    };
    let op = Op::AddReportData(v1::AddReportDataOp {
        relay: "r1".into(),
        sessions: Some(v1::CountTlsSessionsRequest {
            session: 7,
            sequence,
            day: 100,
            dmarc: domains.map(counts).collect(),
            ..Default::default()
        }),
        ..Default::default()
    });
    log.commit_in(GroupId::META, op, 0);
}

/// Ends the day, and returns the number of messages in each of its reports.
fn send_all(log: &mut Log) -> std::collections::BTreeMap<String, u64> {
    log.now += DAY + HOUR;
    assert_eq!(take(log, 1), None, "there is no TLS report");
    let sent = std::iter::from_fn(|| {
        let counts = take_of(log, ReportKind::Dmarc, 1)?.dmarc.unwrap();
        let done = v1::FinishReportOp { day: 100, domain: counts.domain.clone(), kind: ReportKind::Dmarc.into() };
        log.commit_in(GroupId::META, Op::FinishReport(done), 0);
        Some((counts.domain, messages(&counts.rows)))
    });
    let sent = sent.collect();
    assert_eq!(log.tables.scan(Table::DmarcReport, b"", b"", 9).unwrap(), []);
    sent
}

fn named(domain: &str) -> impl Iterator<Item = [String; 2]> + use<> {
    std::iter::once([domain.to_owned(), domain.to_owned()])
}

#[test]
fn counts_are_added_once() {
    let mut log = log();
    for sequence in [1, 1, 2] {
        count(&mut log, sequence, 5000, named("a.example"));
    }
    assert_eq!(send_all(&mut log), [("a.example".to_owned(), 10_000)].into());
}

#[test]
fn a_flood_of_domains_replaces_only_itself() {
    for (organizations, reports) in [(1, 202), (1500, 1000)] {
        let mut log = log();
        count(&mut log, 1, 2, named("early.example"));
        let flood = (0..1500).map(|n| [format!("{n}.example"), format!("o{}", n % organizations)]);
        count(&mut log, 2, 1, flood);
        count(&mut log, 3, 1, named("late.example"));
        let sent = send_all(&mut log);
        assert_eq!(sent.len(), reports);
        assert_eq!((sent["early.example"], sent["late.example"]), (2, 1));
    }
}

fn receive(log: &mut Log, domain: &str, reporter: &str, id: &str, day: u64, sources: u32) {
    let report = v1::ReceivedDmarcReport {
        domain: domain.into(),
        report_id: id.into(),
        begin_s: day * 86_400,
        end_s: (day + 1) * 86_400,
        rows: rows(sources),
        ..Default::default()
    };
    let received = v1::ReceivedDmarcDay {
        domain: domain.into(),
        reporter: reporter.into(),
        reports: vec![report],
        ..Default::default()
    };
    let op = v1::AddReportDataOp { received_dmarc: Some(received.into()), ..Default::default() };
    log.commit_in(GroupId::META, Op::AddReportData(op), 0);
}

/// Returns all pages for a caller that sees `visible`.
fn list(log: &Log, visible: &str) -> Vec<v1::ReceivedDmarcDay> {
    let mut request = v1::ListDmarcReportsRequest { days: 30, ..Default::default() };
    let mut days = Vec::new();
    loop {
        let page = queries::received_dmarc_reports(&log.tables, &request, log.now, |d| d == visible);
        let page = page.unwrap();
        days.extend(page.days);
        if page.cursor.is_empty() {
            return days;
        }
        assert!(page.cursor[4..].starts_with(visible.as_bytes()));
        request.cursor = page.cursor;
    }
}

fn sum(days: &[v1::ReceivedDmarcDay], reporter: &str) -> u64 {
    let own = days.iter().filter(|day| day.reporter == reporter);
    own.flat_map(|day| &day.reports).map(|r| messages(&r.rows)).sum()
}

fn unread(days: &[v1::ReceivedDmarcDay], cause: Cause) -> u64 {
    let all = days.iter().flat_map(|day| &day.unread);
    all.filter(|u| u.cause() == cause).map(|u| u.count).sum()
}

#[test]
fn a_report_counts_once_and_for_thirty_days() {
    let mut log = log();
    for (id, day) in [("old", 69), ("x", 70), ("x", 70), ("x", 99), ("y", 99), ("new", 102)] {
        receive(&mut log, "a.example", "r.example", id, day, 1);
    }
    let days = list(&log, "a.example");
    assert_eq!((sum(&days, "r.example"), unread(&days, Cause::WrongPeriod)), (3, 2));
    assert_eq!(list(&log, "b.example"), []);
    log.now += 32 * DAY;
    receive(&mut log, "b.example", "r.example", "z", 131, 1);
    assert_eq!(log.tables.scan(Table::DmarcReceived, b"", b"", 9).unwrap().len(), 2);
}

#[test]
fn a_caller_sees_no_row_and_no_report_about_a_subdomain_that_it_does_not_cover() {
    let mut log = log();
    let report = |domain: &str, authors: &[&str]| v1::ReceivedDmarcReport {
        domain: domain.into(),
        report_id: domain.into(),
        begin_s: 99 * 86_400,
        end_s: 100 * 86_400,
        rows: authors.iter().map(|&name| v1::DmarcRow { header_from: name.into(), ..rows(1).remove(0) }).collect(),
        ..Default::default()
    };
    let received = v1::ReceivedDmarcDay {
        domain: "a.example".into(),
        reporter: "r.example".into(),
        reports: vec![report("a.example", &["a.example", "lab.a.example"]), report("lab.a.example", &[""])],
        ..Default::default()
    };
    let op = v1::AddReportDataOp { received_dmarc: Some(received.into()), ..Default::default() };
    log.commit_in(GroupId::META, Op::AddReportData(op), 0);
    let days = list(&log, "a.example");
    assert!(sum(&days, "r.example") == 1 && !format!("{days:?}").contains("lab."), "{days:?}");
    let request = v1::ListDmarcReportsRequest { days: 30, ..Default::default() };
    let all = queries::received_dmarc_reports(&log.tables, &request, log.now, |_| true).unwrap();
    assert_eq!(sum(&all.days, "r.example"), 3);
}

#[test]
fn a_flood_of_reporters_and_reports_takes_nothing_from_a_known_reporter() {
    let mut log = log();
    receive(&mut log, "a.example", "known.example", "1", 99, 10);
    log.now += 3 * DAY;
    for n in 0..250 {
        receive(&mut log, "a.example", &format!("cheap{n}.example"), "1", 102, 1000);
        receive(&mut log, "a.example", "cheap0.example", &format!("{n:0>200}"), 102, 1);
    }
    receive(&mut log, "b.example", "known.example", "2", 102, 7);
    receive(&mut log, "a.example", "known.example", "2", 102, 20);
    let days = list(&log, "a.example");
    assert_eq!((sum(&days, "known.example"), sum(&days, "cheap198.example")), (30, 1000));
    let known = days.iter().filter(|day| day.reporter == "known.example");
    assert_eq!(known.map(|day| day.reports[0].rows.len()).sum::<usize>(), 30);
    assert!(unread(&days, Cause::TooMany) > 51);
    assert!(days.iter().map(prost::Message::encoded_len).sum::<usize>() < 2 << 20);
}
