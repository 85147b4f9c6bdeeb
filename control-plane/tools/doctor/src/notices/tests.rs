use super::*;
use crate::{Concern, Finding, advise, fail, ok, warn};

const MINUTE_MS: u64 = 60_000;

/// A site whose machines share one ledger.
#[derive(Default)]
struct Site {
    ledger: v1::NoticeLedger,
    once_ok: Vec<String>,
}

fn run(machine: &str, minute: u64) -> Run<'_> {
    Run { machine, now_ms: DAY_MS + minute * MINUTE_MS, grace_ms: 10 * MINUTE_MS }
}

fn down() -> Finding {
    warn("route", "it is unreachable", "start it").about("Destination/*")
}

impl Site {
    /// Runs the timer of a machine, and returns what it tells the inside.
    fn run(&mut self, machine: &str, minute: u64, findings: &[Finding]) -> Vec<News> {
        let run = run(machine, minute);
        run.observe(&mut self.ledger, &sightings(findings, machine, &mut self.once_ok), true);
        run.tell(&mut self.ledger, Audience::Inside).into_iter().map(|(news, _)| news).collect()
    }

    /// Runs three machines in turn, each every five minutes. Returns each notice with its minute.
    fn live(&mut self, minutes: u64, findings: impl Fn(u64) -> Vec<Finding>) -> Vec<(u64, Vec<News>)> {
        let turns =
            (0..minutes).filter_map(|minute| Some((minute, *["1", "2", "3"].get(usize::try_from(minute % 5).ok()?)?)));
        let notices = turns.map(|(minute, machine)| (minute, self.run(machine, minute, &findings(minute))));
        notices.filter(|(_, news)| !news.is_empty()).collect()
    }
}

#[test]
fn three_machines_tell_once_of_the_beginning_weekly_of_the_duration_and_once_of_the_end() {
    let week = 7 * 24 * 60;
    let notices = Site::default().live(2 * week, |minute| Vec::from_iter((minute < week + 100).then(down)));
    assert_eq!(notices, [(5, vec![News::New]), (week + 5, vec![News::Lasting]), (week + 112, vec![News::Ended])]);
}

#[test]
fn a_restart_is_no_news_and_a_day_of_flapping_is_a_few() {
    assert_eq!(Site::default().live(120, |minute| Vec::from_iter((30..33).contains(&minute).then(down))), []);
    for period in [10, 20, 40, 90, 240] {
        let notices = Site::default().live(24 * 60, |minute| Vec::from_iter((minute % period < period / 2).then(down)));
        assert!((1..=5).contains(&notices.len()), "{period}: {notices:?}");
    }
}

#[test]
fn many_findings_of_a_kind_are_one_and_none_of_them_ends_while_they_last() {
    let domains = |range: std::ops::Range<u64>| range.map(|n| warn("delivery", "deferred", "").about(n.to_string()));
    let findings = |minute: u64| match minute {
        0..30 => domains(0..1).collect(),
        30..120 => domains(minute..minute + 50).collect(),
        _ => Vec::new(),
    };
    let expected = [(5, vec![News::New]), (35, vec![News::New]), (132, vec![News::Ended; 2])];
    assert_eq!(Site::default().live(200, findings), expected);
}

#[test]
fn a_warning_that_becomes_a_failure_is_told_again() {
    let finding = |minute| vec![if minute < 60 { warn("ca", "soon", "") } else { fail("ca", "expired", "") }];
    assert_eq!(Site::default().live(120, finding), [(5, vec![News::New]), (60, vec![News::New])]);
}

#[test]
fn what_one_machine_sees_stops_the_url_everywhere_and_only_that_machine_ends_it() {
    let mut site = Site::default();
    let spool = [Finding { is_local: true, ..warn("spool", "stuck", "") }];
    site.run("2", 0, &spool);
    assert_eq!(site.run("2", 5, &spool), [News::New]);
    assert_eq!(site.run("1", 30, &[]), []);
    assert_eq!(run("1", 30).faults(&site.ledger)[0].key, "machine-2-spool");
    run("2", 31).observe(&mut site.ledger, &[], false);
    assert_eq!(run("1", 31).faults(&site.ledger).len(), 1, "an incomplete run shows nothing");
    site.run("2", 32, &[]);
    assert!(run("1", 33).faults(&site.ledger).is_empty());
}

#[test]
fn advice_silenced_findings_and_quarantines_do_not_stop_the_url_or_reach_the_outside() {
    let mut site = Site::default();
    let quarantine = warn("held mail", "ID: virus in secret.doc", "").about("ID").with_concern(Concern::Confidential);
    let findings = [advise("example.org", "has no SPF record", ""), quarantine, down()];
    site.run("1", 0, &findings);
    site.ledger.entries[1].silenced_until_ms = run("1", 60).now_ms;
    assert_eq!(site.run("1", 5, &findings), [News::New]);
    assert_eq!(site.ledger.entries[0].text, "ID is in quarantine");
    assert!(
        run("1", 5).faults(&site.ledger).is_empty() && run("1", 5).tell(&mut site.ledger, Audience::Outside).is_empty()
    );
    assert_eq!(site.run("1", 60, &findings), [News::New], "the silence is over");
}

#[test]
fn a_record_that_was_never_right_is_advice_and_one_that_is_lost_is_a_fault() {
    let mx = |is_right| {
        let finding = if is_right { ok("a.example", "leads here") } else { warn("a.example", "leads elsewhere", "") };
        vec![finding.about("MX").with_concern(Concern::FaultIfLost)]
    };
    assert_eq!(Site::default().live(100, |minute| mx((30..60).contains(&minute))), [(65, vec![News::New])]);
}

#[test]
fn the_inside_learns_once_of_an_outage_of_the_cluster_after_it_has_ended() {
    let mut site = Site::default();
    let outage = sightings(&[fail("quorum", "none", "")], "", &mut Vec::new());
    for machine in ["1", "2"] {
        let mut own = v1::NoticeLedger::default();
        [0, 5].into_iter().for_each(|minute| run(machine, minute).observe(&mut own, &outage, false));
        assert_eq!(run(machine, 5).tell(&mut own, Audience::Outside).len(), 1);
        run(machine, 10).merge(&mut site.ledger, &own);
        assert_eq!(site.run(machine, 10, &[]), []);
    }
    assert_eq!([site.run("1", 20, &[]), site.run("2", 21, &[])], [vec![News::Passed], vec![]]);
    assert_eq!(run("1", 22).tell(&mut site.ledger, Audience::Outside)[0].0, News::Ended);
}

#[test]
fn a_notice_names_nobody_and_a_peers_words_stay_text() {
    let reply =
        format!("=?utf-8?q?x?= <ann@a.example> \"pat doe\"@b.example, bob@c.example\r\u{1b}[2J {}", "x".repeat(2000));
    let findings =
        Vec::from_iter((0..200).map(|n| warn(&format!("s{}", n % 40), &reply, "").about(format!("{n} $(id)"))));
    let mut site = Site::default();
    site.run("1", 0, &findings);
    assert_eq!(site.ledger.entries.len(), MAX_ENTRIES);
    assert_eq!(site.ledger.entries[0].key, "s0-0-id");
    let head =
        Letterhead { site: "s.example", from: "p@s.example", to: "p@s.example", date: "today", id: "1@s.example" };
    let mail = String::from_utf8(compose(&[(News::New, site.ledger.entries[0].clone())], &head)).unwrap();
    let (header, body) = mail.split_once("\r\n\r\n").unwrap();
    assert!(header.contains("Subject: [Sealane s.example] s0: = ?utf-8?q?x?= <[someone] at a.example> "), "{header}");
    assert!(["@", "ann", "doe", "bob", "\u{1b}"].iter().all(|word| !body.contains(word)), "{body}");
    assert!(mail.split("\r\n").all(|line| line.len() < 998 && !line.contains(['\r', '\n'])));
}
