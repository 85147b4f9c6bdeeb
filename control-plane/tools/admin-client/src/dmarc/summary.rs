//! Adds up DMARC reports by day, by source and by reporter.
use super::Source;
use crate::Count;
use sealane_wire::v1::{self, unread_reports::Cause};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// Numbers of messages. Reporters choose them, so sums saturate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    pub passing: u64,
    pub failing: u64,
}

impl Tally {
    fn add(&mut self, row: &v1::DmarcRow) {
        if row.passes() { add(&mut self.passing, row.messages) } else { add(&mut self.failing, row.messages) }
    }

    pub fn messages(self) -> u64 {
        self.passing.saturating_add(self.failing)
    }
}

fn add(sum: &mut u64, more: u64) {
    *sum = sum.saturating_add(more);
}

/// What one reporter has sent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reporter {
    pub reports: u64,
    pub tally: Tally,
    /// The reports whose period overlaps that of an earlier one. Their mail may be counted twice.
    pub overlapping: u64,
}

impl Reporter {
    /// Returns a warning about overlapping reports, or an empty text.
    pub fn note(&self) -> String {
        match self.overlapping {
            0 => String::new(),
            n => format!("{n} of its reports overlap others, so mail may be counted twice"),
        }
    }
}

/// The messages from one reporter to a report address that gave no figures, for one cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unread {
    /// Empty if it is not known.
    pub reporter: String,
    pub cause: Cause,
    pub count: u64,
}

impl Unread {
    /// Returns the reporter, or "unknown".
    pub fn reporter(&self) -> &str {
        Some(self.reporter.as_str()).filter(|name| !name.is_empty()).unwrap_or("unknown")
    }

    /// Returns the cause as a phrase.
    pub fn text(&self) -> &'static str {
        match self.cause {
            Cause::NotAuthenticated => "its own mail did not pass DMARC",
            Cause::NoReport => "the message holds no report",
            Cause::Damaged => "it cannot be decompressed",
            Cause::Invalid | Cause::Unspecified => "it is not a valid report",
            Cause::TooLarge => "it is too large",
            Cause::OtherDomain => "it is about a domain that is not ours",
            Cause::WrongPeriod => "it is not about the last 30 days",
            Cause::TooMany => "there were too many reports or reporters",
        }
    }
}

/// The answers that a set of reports gives.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Summary {
    pub total: Tally,
    /// The part of `total` that came from our own addresses.
    pub own: Tally,
    /// The failing messages whose source was not kept, and may have been ours.
    pub unlisted: u64,
    /// The failing messages that receivers have rejected or quarantined.
    pub stopped: u64,
    /// The failing messages for which receivers made an exception, as for a mailing list.
    pub excepted: u64,
    /// By UTC day since 1970.
    pub days: BTreeMap<u32, Tally>,
    /// The failing ones first, and among those our own, and then by their number of messages.
    pub sources: Vec<Source>,
    pub reporters: BTreeMap<String, Reporter>,
    pub unread: Vec<Unread>,
}

impl Summary {
    /// Adds up `days`. `own` are the addresses from which the cluster sends.
    pub fn of(days: &[v1::ReceivedDmarcDay], own: &BTreeSet<IpAddr>) -> Self {
        let mut summary = Self::default();
        let mut sources = BTreeMap::new();
        let mut unread = BTreeMap::new();
        for day in days {
            for one in &day.unread {
                add(unread.entry((&day.reporter, one.cause())).or_default(), one.count);
            }
            for report in &day.reports {
                summary.reporter(&day.reporter).reports += 1;
                for row in &report.rows {
                    let new = Source::of(report.author(row), row, own);
                    summary.add(day, row, new.is_own);
                    let key = (report.author(row), new.address, new.spf.clone(), new.dkim.clone());
                    let source = sources.entry(key).or_insert(new);
                    add(&mut source.messages, row.messages);
                    source.reporters.insert(day.reporter.clone());
                }
            }
        }
        summary.count_overlaps(days);
        summary.sources = sources.into_values().collect();
        summary.sources.sort_by_key(|s| (s.passes, !s.is_own, Reverse(s.messages)));
        let unread =
            unread.into_iter().map(|((reporter, cause), count)| Unread { reporter: reporter.clone(), cause, count });
        summary.unread = unread.collect();
        summary
    }

    fn reporter(&mut self, name: &str) -> &mut Reporter {
        self.reporters.entry(name.to_owned()).or_default()
    }

    fn add(&mut self, day: &v1::ReceivedDmarcDay, row: &v1::DmarcRow, is_own: bool) {
        self.total.add(row);
        self.days.entry(day.day).or_default().add(row);
        self.reporter(&day.reporter).tally.add(row);
        if is_own {
            self.own.add(row);
        }
        if row.source_ip.is_empty() && !row.passes() {
            add(&mut self.unlisted, row.messages);
        }
        match (row.disposition.as_str(), row.reason.as_str()) {
            _ if row.passes() => {}
            ("reject" | "quarantine", _) => add(&mut self.stopped, row.messages),
            (_, "" | "sampled_out" | "policy_test_mode") => {}
            _ => add(&mut self.excepted, row.messages),
        }
    }

    fn count_overlaps(&mut self, days: &[v1::ReceivedDmarcDay]) {
        let mut periods = Vec::new();
        for day in days {
            let period = |r| period_of(&day.reporter, r);
            periods.extend(day.reports.iter().map(period));
        }
        periods.sort_unstable();
        // The parts of one report share its period and its id.
        periods.dedup_by(|a, b| a == b && !a.3.is_empty());
        for series in periods.chunk_by(|a, b| a.0 == b.0) {
            let mut covered = 0;
            for &([reporter, ..], begin, end, _) in series {
                self.reporter(reporter).overlapping += u64::from(begin < covered);
                covered = covered.max(end);
            }
        }
    }

    /// Says what `p=reject` would have stopped. Unless the caller `knows_relays`, it says nothing of ours.
    pub fn effect_of_reject(&self, knows_relays: bool) -> String {
        let Tally { failing, .. } = self.total;
        let all = Count(self.total.messages());
        let own = self.own.failing;
        if failing == 0 {
            return format!("p=reject would have stopped none of {all} reported messages.");
        }
        let mut text = format!("p=reject would have stopped {} of {all} reported messages", Count(failing));
        if self.excepted > 0 {
            let excepted = Count(self.excepted);
            text += &format!(", unless receivers keep the exception that they made for {excepted}");
        }
        text += &match own {
            0 if !knows_relays => ".".to_owned(),
            0 if self.unlisted > 0 => format!(
                ". No listed source of them is ours, but the sources of {} were too many to keep.",
                Count(self.unlisted)
            ),
            0 => ". None of them came from our own relays.".to_owned(),
            _ => format!(". {} of them came from our own relays.", Count(own)),
        };
        if self.stopped > 0 {
            text += &format!(" Receivers rejected or quarantined {}.", Count(self.stopped));
        }
        text
    }
}

/// Returns the series to which a report belongs, its period and its id.
fn period_of<'a>(reporter: &'a str, report: &'a v1::ReceivedDmarcReport) -> ([&'a str; 3], u64, u64, &'a str) {
    ([reporter, &report.organization, &report.domain], report.begin_s, report.end_s, &report.report_id)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn row(source_ip: &str, messages: u64, spf: [&str; 2], is_aligned: bool) -> v1::DmarcRow {
        v1::DmarcRow {
            source_ip: source_ip.into(),
            messages,
            is_spf_aligned: is_aligned,
            spf: Some(v1::DmarcAuthResult { result: spf[0].into(), domain: spf[1].into(), ..Default::default() }),
            ..Default::default()
        }
    }

    fn day(reporter: &str, begin_s: u64, rows: Vec<v1::DmarcRow>) -> v1::ReceivedDmarcDay {
        v1::ReceivedDmarcDay {
            reporter: reporter.into(),
            reports: vec![v1::ReceivedDmarcReport {
                domain: "a.example".into(),
                begin_s,
                end_s: begin_s + 100,
                rows,
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    #[test]
    fn mail_without_a_source_may_be_ours() {
        let days = [day("x.example", 0, vec![row("", 9, ["", ""], false)])];
        let effect = Summary::of(&days, &BTreeSet::new()).effect_of_reject(true);
        assert!(effect.ends_with("the sources of 9 were too many to keep."), "{effect}");
    }

    #[test]
    fn a_subdomain_is_told_apart_in_the_report_about_its_parent() {
        let from = |name: &str| v1::DmarcRow { header_from: name.into(), ..row("192.0.2.7", 1, ["fail", ""], false) };
        let rows = ["shop.a.example", "a.example", "nota.example"].map(from);
        let mut days = vec![day("x.example", 0, rows.into())];
        let domains = |days: &[_]| {
            let sources = Summary::of(days, &BTreeSet::new()).sources.into_iter();
            Vec::from_iter(sources.map(|s| format!("{} {}", s.domain, s.messages)))
        };
        assert_eq!(domains(&days), ["a.example 2", "shop.a.example 1"]);
        crate::dmarc::keep_domain(&mut days, "Shop.a.example");
        assert_eq!(domains(&days), ["shop.a.example 1"]);
    }

    #[test]
    fn failing_sources_come_first_with_their_cause() {
        let provider = || row("192.0.2.7", 20, ["pass", "esp.example"], false);
        let list = v1::DmarcRow { reason: "mailing_list".into(), ..row("192.0.2.8", 3, ["fail", "a.example"], false) };
        let days = [
            day("x.example", 0, vec![row("192.0.2.1", 900, ["pass", "a.example"], true), provider()]),
            day("x.example", 100, vec![row("::ffff:192.0.2.1", 2, ["softfail", "a.example"], false)]),
            day("x.example", 150, vec![list]),
            day("y.example", 0, vec![provider()]),
        ];
        let summary = Summary::of(&days, &["192.0.2.1".parse().unwrap()].into());
        let line = |s: &Source| format!("{} {} {}; {} {}", s.label(), s.messages, s.spf, s.dkim, s.reporters_text());
        assert_eq!(
            Vec::from_iter(summary.sources.iter().map(line)),
            [
                "192.0.2.1 2 softfail; unsigned x.example",
                "192.0.2.7 40 not aligned: esp.example; unsigned x.example, y.example",
                "192.0.2.8 3 fail; unsigned x.example",
                "192.0.2.1 900 pass; unsigned x.example",
            ]
        );
        assert_eq!(
            summary.effect_of_reject(true),
            "p=reject would have stopped 45 of 945 reported messages, unless receivers keep the exception \
             that they made for 3. 2 of them came from our own relays."
        );
        let overlapping = summary.reporters.values().map(|r| r.overlapping);
        assert_eq!(Vec::from_iter(overlapping), [1, 0]);
    }
}
