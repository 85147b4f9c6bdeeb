//! Decides who is told of which finding, and writes the notices. It does no I/O.
//!
//! ```text
//!  findings ─► sightings ─► Run::observe(ledger) ─► Run::tell(ledger, audience) ─► compose ─► a mail
//! ```
//!
//! All machines of a site update one ledger, so a finding is told once. A finding is told when it has been seen for two
//! fifths of the grace period, which takes two runs of the timer. It has ended when it has been gone for a grace period,
//! and that time grows sixfold whenever it returns.
mod sightings;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod text;

pub use sightings::sightings;
pub use text::{Letterhead, compose};

use sealane_types::DAY_MS;
use sealane_wire::v1::{self, LedgerEntry, LedgerMark};

/// Maximum number of entries in a ledger.
const MAX_ENTRIES: usize = 100;
/// The time between two notices of a finding that lasts, in milliseconds.
const REMINDER_MS: u64 = 7 * DAY_MS;
/// After how many grace periods a finding is gone if the machine that saw it last has not run again.
const ABANDONED_AFTER: u64 = 6;

/// A group of addresses that get the same notices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// Those in served domains.
    Inside,
    Outside,
}

/// What a notice says of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum News {
    New,
    Lasting,
    /// It has begun and ended while this audience could not be told.
    Passed,
    Ended,
}

/// One run of the timer on one machine.
#[derive(Debug, Clone, Copy)]
pub struct Run<'a> {
    pub machine: &'a str,
    pub now_ms: u64,
    pub grace_ms: u64,
}

impl Run<'_> {
    /// Enters what this run has `seen`. Only a run that `is_complete`, because the whole cluster has answered, shows that
    /// a finding is gone.
    pub fn observe(&self, ledger: &mut v1::NoticeLedger, seen: &[LedgerEntry], is_complete: bool) {
        let entries = &mut ledger.entries;
        for entry in entries.iter_mut().filter(|entry| entry.gone_since_ms == 0 && is_complete) {
            let is_abandoned = self.now_ms.abs_diff(entry.last_seen_ms) >= ABANDONED_AFTER * self.grace_ms;
            let is_seen = |key: &str| seen.iter().any(|seen| seen.key == key);
            if is_seen(&sightings::key_of_many(entry)) {
                // It may be one of those many, so it ends with them.
                self.machine.clone_into(&mut entry.machine);
                entry.last_seen_ms = self.now_ms;
            } else if (entry.machine == self.machine || is_abandoned) && !is_seen(&entry.key) {
                entry.gone_since_ms = self.now_ms;
            }
        }
        entries.retain(|entry| !self.is_forgotten(entry));
        for seen in seen {
            let old = entries.iter().position(|entry| entry.key == seen.key).map(|at| entries.remove(at));
            if entries.len() >= MAX_ENTRIES {
                let Some(gone) = entries.iter().position(|entry| entry.gone_since_ms > 0) else { continue };
                entries.remove(gone);
            }
            entries.push(self.seen_again(old, seen));
        }
    }

    fn seen_again(&self, old: Option<LedgerEntry>, seen: &LedgerEntry) -> LedgerEntry {
        let is_new = old.as_ref().is_none_or(|old| self.has_ended(old));
        let old = old.unwrap_or_default();
        let first_seen_ms = if is_new { self.now_ms } else { old.first_seen_ms.min(self.now_ms) };
        LedgerEntry {
            machine: self.machine.to_owned(),
            first_seen_ms,
            last_seen_ms: self.now_ms,
            is_confirmed: (old.is_confirmed && !is_new) || self.now_ms - first_seen_ms >= self.grace_ms * 2 / 5,
            returns: old.returns.saturating_add((is_new && old.is_confirmed).into()),
            silenced_until_ms: old.silenced_until_ms,
            inside: old.inside,
            outside: old.outside,
            ..seen.clone()
        }
    }

    /// Returns when a finding that is gone has ended, unless it returns.
    fn end_ms(&self, entry: &LedgerEntry) -> Option<u64> {
        let quiet_ms = self.grace_ms.saturating_mul(6_u64.saturating_pow(entry.returns)).min(DAY_MS);
        (entry.gone_since_ms > 0).then(|| entry.gone_since_ms + quiet_ms)
    }

    fn has_ended(&self, entry: &LedgerEntry) -> bool {
        self.end_ms(entry).is_some_and(|end_ms| self.now_ms >= end_ms)
    }

    fn is_silenced(&self, entry: &LedgerEntry) -> bool {
        self.now_ms < entry.silenced_until_ms
    }

    /// An entry stays for a day after its end, so that a return counts as flapping.
    fn is_forgotten(&self, entry: &LedgerEntry) -> bool {
        let kept_ms = if entry.is_confirmed || entry.returns > 0 { DAY_MS } else { 0 };
        !self.is_silenced(entry) && self.end_ms(entry).is_some_and(|end_ms| self.now_ms >= end_ms + kept_ms)
    }

    /// Returns what `audience` has not been told yet, and marks it as told.
    pub fn tell(&self, ledger: &mut v1::NoticeLedger, audience: Audience) -> Vec<(News, LedgerEntry)> {
        let is_reminder_due = ledger.entries.iter().any(|entry| {
            let told_ms = mark(entry, audience).map_or(0, |mark| mark.at_ms);
            self.news(entry, audience) == Some(News::Lasting) && self.now_ms.abs_diff(told_ms) >= REMINDER_MS
        });
        let mut all = Vec::new();
        for entry in &mut ledger.entries {
            let Some(news) = self.news(entry, audience).filter(|news| *news != News::Lasting || is_reminder_due) else {
                continue;
            };
            let told = Some(LedgerMark {
                at_ms: self.now_ms,
                machine: self.machine.to_owned(),
                has_ended: news >= News::Passed,
                is_failure: entry.is_failure,
            });
            match audience {
                Audience::Inside => entry.inside = told,
                Audience::Outside => entry.outside = told,
            }
            all.push((news, entry.clone()));
        }
        all.sort_by_key(|(news, entry)| (*news, !entry.is_failure, entry.first_seen_ms));
        all
    }

    fn news(&self, entry: &LedgerEntry, audience: Audience) -> Option<News> {
        if entry.is_quiet || (entry.is_confidential && audience == Audience::Outside) {
            return None;
        }
        let mark = mark(entry, audience);
        let open = mark.filter(|mark| !mark.has_ended);
        let is_untold = mark.is_none_or(|mark| mark.at_ms < entry.first_seen_ms);
        match open {
            Some(_) if self.has_ended(entry) => Some(News::Ended),
            _ if self.is_silenced(entry) || !entry.is_confirmed => None,
            None if self.has_ended(entry) => is_untold.then_some(News::Passed),
            _ if entry.gone_since_ms > 0 => None,
            Some(mark) if mark.is_failure || !entry.is_failure => Some(News::Lasting),
            _ => Some(News::New),
        }
    }

    /// Returns the entries because of which the URL is not called. Those of other machines count once they are confirmed.
    pub fn faults<'a>(&self, ledger: &'a v1::NoticeLedger) -> Vec<&'a LedgerEntry> {
        let is_open =
            |entry: &&LedgerEntry| entry.gone_since_ms == 0 && !entry.is_confidential && !self.is_silenced(entry);
        ledger
            .entries
            .iter()
            .filter(is_open)
            .filter(|entry| entry.is_confirmed || entry.machine == self.machine)
            .collect()
    }

    /// Adds to the cluster's ledger what this machine has entered in its `own` while the cluster did not answer.
    pub fn merge(&self, shared: &mut v1::NoticeLedger, own: &v1::NoticeLedger) {
        for own in &own.entries {
            let Some(entry) = shared.entries.iter_mut().find(|entry| entry.key == own.key) else {
                shared.entries.extend((shared.entries.len() < MAX_ENTRIES).then(|| own.clone()));
                continue;
            };
            // The cluster may have stored this machine's mark without answering, and then no notice was sent.
            let is_own_mark = entry.inside.as_ref().is_some_and(|mark| mark.machine == self.machine);
            let inside = if is_own_mark { own.inside.clone() } else { entry.inside.take() };
            let outside =
                [entry.outside.take(), own.outside.clone()].into_iter().flatten().max_by_key(|mark| mark.at_ms);
            let changed_ms = |entry: &LedgerEntry| entry.last_seen_ms.max(entry.gone_since_ms);
            let newer = if changed_ms(own) > changed_ms(entry) { own } else { &*entry };
            *entry = LedgerEntry { inside, outside, silenced_until_ms: entry.silenced_until_ms, ..newer.clone() };
        }
    }
}

fn mark(entry: &LedgerEntry, audience: Audience) -> Option<&LedgerMark> {
    match audience {
        Audience::Inside => entry.inside.as_ref(),
        Audience::Outside => entry.outside.as_ref(),
    }
}
