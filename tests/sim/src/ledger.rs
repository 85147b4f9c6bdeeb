//! The ledger, which checks what was offered, answered and delivered, without using the product's
//! state.
use crate::{
    note,
    plan::SKEW_MS,
    sink::{EXPIRING_DOMAIN, EXPIRING_LIFETIME_MS},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A run may have `FEW` duplicate deliveries, plus one for every `ONE_IN` deliveries. The module
/// `many` applies a much stricter limit to the sum of all runs.
pub(crate) const FEW: u64 = 20;
const ONE_IN: u64 = 10;

/// A message id, as bytes.
pub(crate) type Id = [u8; 16];

/// The digest of an idempotency key.
pub(crate) type Key = [u8; 16];

/// What the relay told its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer {
    /// No reply yet. The relay may have died.
    None,
    /// 250.
    Accepted,
    /// 451 or 452 or 5yz: it must never be delivered.
    Refused,
    /// Like `Refused`, but the relay had proposed the message and then withdrew it.
    Withdrawn,
    /// The connection was closed without a reply.
    Silence,
}

#[derive(Debug)]
struct Offer {
    answer: Answer,
    /// When it was made, in simulated milliseconds.
    at_ms: u64,
    key: Option<Key>,
    digest: [u8; 32],
    recipients: Vec<Recipient>,
}

#[derive(Debug, Default)]
struct Recipient {
    mailbox: String,
    delivered: u32,
    /// The message ids of the bounces that name this recipient.
    reports: BTreeSet<Id>,
    /// Whether one of those bounces was delivered.
    returned: bool,
    /// Whether a relay reported a permanent failure.
    failed: bool,
}

/// A lease as a relay holds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HeldLease {
    /// The relay's index and the incarnation of its process.
    pub(crate) relay: (usize, u64),
    /// Its epoch.
    pub(crate) epoch: u64,
    /// When the lease ends, in simulated milliseconds.
    pub(crate) until_ms: u64,
}

/// The ledger's totals, for the report.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Counts {
    /// Messages offered.
    pub(crate) offered: u64,
    /// Answered with 250.
    pub(crate) accepted: u64,
    /// Answered with a refusal.
    pub(crate) refused: u64,
    /// Answered with a refusal, after it had been proposed.
    pub(crate) withdrawn: u64,
    /// Not answered.
    pub(crate) silent: u64,
    /// Recipients delivered at least once.
    pub(crate) delivered: u64,
    /// Deliveries beyond the first.
    pub(crate) duplicates: u64,
    /// Recipients whose bounce was delivered.
    pub(crate) returned: u64,
    /// Leases handed out.
    pub(crate) leases: u64,
    /// Delivery results that were deliberately sent under a stale epoch.
    pub(crate) lies: u64,
    /// Replies that named an earlier message with the same idempotency key.
    pub(crate) repeated: u64,
    /// Recipients that were bounced at the end of their lifetime.
    pub(crate) expired: u64,
}

/// Everything that clients and next hops have observed.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    offers: BTreeMap<Id, Offer>,
    by_mailbox: BTreeMap<String, (Id, usize)>,
    /// The message of each idempotency key that was accepted or delivered.
    by_key: BTreeMap<Key, Id>,
    holdings: BTreeMap<(Id, u32), Vec<HeldLease>>,
    /// The highest lease epoch seen for each recipient.
    epochs: BTreeMap<(Id, u32), u64>,
    violations: Vec<String>,
    counts: Counts,
}

/// Formats an id as hex.
pub(crate) fn hex(id: &Id) -> String {
    id.iter().map(|b| format!("{b:02x}")).collect()
}

impl Answer {
    /// Returns whether the client was refused, so that it will retry or bounce the message itself.
    fn refuses(self) -> bool {
        matches!(self, Self::Refused | Self::Withdrawn)
    }
}

impl Ledger {
    fn broken(&mut self, what: String) {
        note!("VIOLATION {what}");
        self.violations.push(what);
    }

    /// Returns the violations found so far.
    pub(crate) fn violations(&self) -> &[String] {
        &self.violations
    }

    /// Returns the totals.
    pub(crate) fn counts(&self) -> Counts {
        let recipients = || self.offers.values().flat_map(|o| &o.recipients);
        Counts {
            offered: self.offers.len() as u64,
            accepted: self.answered(Answer::Accepted),
            refused: self.answered(Answer::Refused),
            withdrawn: self.answered(Answer::Withdrawn),
            silent: self.answered(Answer::Silence) + self.answered(Answer::None),
            delivered: recipients().filter(|r| r.delivered > 0).count() as u64,
            duplicates: recipients().map(|r| u64::from(r.delivered.saturating_sub(1))).sum(),
            returned: recipients().filter(|r| r.returned).count() as u64,
            expired: recipients().filter(|r| r.returned && !r.failed).count() as u64,
            ..self.counts
        }
    }

    fn answered(&self, a: Answer) -> u64 {
        self.offers.values().filter(|o| o.answer == a).count() as u64
    }

    /// Records a message. Call it before sending any of the message to the cluster.
    pub(crate) fn offer(&mut self, id: Id, key: Option<Key>, digest: [u8; 32], mailboxes: Vec<String>, at_ms: u64) {
        note!("offer {} to {}", hex(&id), mailboxes.join(" "));
        for (n, m) in mailboxes.iter().enumerate() {
            self.by_mailbox.insert(m.clone(), (id, n));
        }
        let recipients = mailboxes.into_iter().map(|mailbox| Recipient { mailbox, ..Default::default() });
        self.offers.insert(id, Offer { answer: Answer::None, at_ms, key, digest, recipients: recipients.collect() });
    }

    /// Records the reply that the client got.
    pub(crate) fn answer(&mut self, id: Id, answer: Answer, why: &str) {
        note!("answer {} {answer:?} {why}", hex(&id));
        let Some(o) = self.offers.get_mut(&id) else {
            return;
        };
        // The reply to a repetition may come before the message's own.
        let answers = [o.answer, answer];
        let is_accepted = answers.contains(&Answer::Accepted);
        o.answer = if is_accepted { Answer::Accepted } else { answer };
        if answer.refuses() && o.recipients.iter().any(|r| r.delivered > 0) {
            self.broken(format!("INV-5 (refused): {} was refused after it was delivered", hex(&id)));
        }
        if is_accepted {
            self.use_key(id);
            if answers.iter().any(|answer| answer.refuses()) {
                self.broken(format!("INV-26: {} was both refused and named in a reply", hex(&id)));
            }
        }
    }

    /// Records the reply that `id` repeats the message `first`, which is thereby accepted.
    pub(crate) fn repeated(&mut self, id: Id, first: Id) {
        self.counts.repeated += 1;
        let key = |id| self.offers.get(&id).and_then(|o| o.key);
        if key(id) != key(first) {
            self.broken(format!("INV-26: {} does not have the key of {}", hex(&first), hex(&id)));
        }
        self.answer(first, Answer::Accepted, "by a repetition");
    }

    /// Checks that no other message with the key of `id` was accepted or delivered.
    fn use_key(&mut self, id: Id) {
        let Some(key) = self.offers.get(&id).and_then(|o| o.key) else { return };
        let first = *self.by_key.entry(key).or_insert(id);
        if first != id {
            self.broken(format!("INV-26: {} and {} have one key", hex(&first), hex(&id)));
        }
    }

    /// Records that a relay has been granted a lease, or has renewed it.
    ///
    /// Returns the previous epoch if this lease supersedes it. Each stale epoch is returned only
    /// once.
    pub(crate) fn leased(&mut self, id: Id, recipient: u32, holding: HeldLease) -> Option<u64> {
        self.counts.leases += 1;
        let last = self.epochs.entry((id, recipient)).or_insert(holding.epoch);
        let stale = (*last < holding.epoch).then_some(*last);
        *last = (*last).max(holding.epoch);
        let held = self.holdings.entry((id, recipient)).or_default();
        held.retain(|h| (h.relay, h.epoch) != (holding.relay, holding.epoch));
        held.push(holding);
        stale
    }

    /// Records a node's response to a delivery result with a stale epoch. Accepting it is a
    /// violation.
    pub(crate) fn stale_result_answered(&mut self, believed: bool, epoch: u64, id: impl std::fmt::Display) {
        self.counts.lies += 1;
        if believed {
            self.broken(format!("INV-9 (leases): the old epoch {epoch} of {id} was believed"));
        }
    }

    /// Records that a relay no longer holds a lease.
    pub(crate) fn ended(&mut self, id: Id, recipient: u32, relay: (usize, u64), epoch: u64) {
        if let Some(held) = self.holdings.get_mut(&(id, recipient)) {
            held.retain(|h| (h.relay, h.epoch) != (relay, epoch));
        }
    }

    /// Records that a relay process died, and drops its leases.
    pub(crate) fn died(&mut self, relay: (usize, u64)) {
        for held in self.holdings.values_mut() {
            held.retain(|h| h.relay != relay);
        }
    }

    /// Records a delivery, at the final dot, after which the remote server has the message.
    pub(crate) fn deliver(&mut self, id: Id, recipient: u32, mailbox: &str, by: HeldLease, now_ms: u64) {
        note!("deliver {} {mailbox} epoch {} by {:?}", hex(&id), by.epoch, by.relay);
        let rivals: Vec<HeldLease> = self
            .holdings
            .get(&(id, recipient))
            .into_iter()
            .flatten()
            .filter(|h| (h.relay, h.epoch) != (by.relay, by.epoch) && h.until_ms > now_ms)
            .copied()
            .collect();
        if !rivals.is_empty() {
            self.broken(format!(
                "INV-9 (leases): {mailbox} of {} is leased twice at {now_ms}: {by:?} and {rivals:?}",
                hex(&id)
            ));
        }
        self.use_key(id);
        let Some(o) = self.offers.get_mut(&id) else {
            return;
        };
        let refused = o.answer.refuses();
        let index = usize::try_from(recipient).unwrap_or(usize::MAX);
        match o.recipients.get_mut(index).filter(|r| r.mailbox == mailbox) {
            Some(r) => {
                r.delivered += 1;
                let returned = !r.reports.is_empty();
                if returned {
                    self.broken(format!("DSN: {mailbox} was returned and delivered"));
                }
            }
            None => self.broken(format!("{mailbox} is no recipient {recipient} of {}", hex(&id))),
        }
        if refused {
            self.broken(format!("INV-5 (refused): {} was delivered after it was refused", hex(&id)));
        }
    }

    /// Checks the digest of a body that a relay fetched against the original.
    pub(crate) fn fetched(&mut self, id: Id, digest: [u8; 32]) {
        if let Some(o) = self.offers.get(&id)
            && o.digest != digest
        {
            self.broken(format!("INV-21: the body of {} is another one", hex(&id)));
        }
    }

    /// Returns whether a simulated client offered this message.
    pub(crate) fn knows(&self, id: &Id) -> bool {
        self.offers.contains_key(id)
    }

    /// Records that a relay reported a permanent failure for a recipient.
    pub(crate) fn failed(&mut self, id: Id, recipient: u32) {
        let index = usize::try_from(recipient).unwrap_or(usize::MAX);
        let offer = self.offers.get_mut(&id);
        if let Some(r) = offer.and_then(|o| o.recipients.get_mut(index)) {
            r.failed = true;
        }
    }

    /// Records a bounce for `mailbox`. `delivered` is true if it reached the sender, and false if a
    /// relay only fetched it.
    pub(crate) fn report(&mut self, report: Id, mailbox: &str, delivered: bool, now_ms: u64) {
        let Some((id, n)) = self.by_mailbox.get(mailbox).copied() else {
            return self.broken(format!("a report names {mailbox}, whom nobody wrote to"));
        };
        // One leader's clock may have been slow, and the next one's fast.
        let age_ms = self.offers.get(&id).map_or(0, |o| now_ms - o.at_ms) + 2 * SKEW_MS.unsigned_abs();
        let may_have_expired = mailbox.ends_with(EXPIRING_DOMAIN) && age_ms >= EXPIRING_LIFETIME_MS;
        let Some(r) = self.offers.get_mut(&id).and_then(|o| o.recipients.get_mut(n)) else {
            return;
        };
        r.reports.insert(report);
        r.returned |= delivered;
        let reports = r.reports.len();
        let delivered = r.delivered;
        let failed = r.failed;
        if !failed && !may_have_expired {
            self.broken(format!("DSN: {mailbox} was returned before its time, and nobody had refused it"));
        }
        if reports > 1 {
            self.broken(format!("DSN: {mailbox} failed with {reports} reports"));
        }
        if delivered > 0 {
            self.broken(format!("DSN: {mailbox} was delivered and returned"));
        }
    }

    /// Checks that the duplicate deliveries, which faults can cause, stay within the limit.
    pub(crate) fn count_duplicates(&mut self) {
        let counts = self.counts();
        let most = FEW + counts.delivered / ONE_IN;
        if counts.duplicates > most {
            self.broken(format!(
                "INV-9 (duplicates): {} of {} deliveries were repeated, {most} at most",
                counts.duplicates, counts.delivered
            ));
        }
    }

    /// Returns the recipients of accepted messages that are neither delivered nor bounced.
    pub(crate) fn open(&self) -> Vec<(Id, String)> {
        let accepted = self.offers.iter().filter(|(_, o)| o.answer == Answer::Accepted);
        accepted
            .flat_map(|(id, o)| {
                let open = o.recipients.iter().filter(|r| r.delivered == 0 && !r.returned);
                open.map(|r| (*id, r.mailbox.clone()))
            })
            .collect()
    }

    /// Records a violation.
    pub(crate) fn violate(&mut self, what: String) {
        self.broken(what);
    }
}
