//! The state of a delivery attempt: the remaining recipients, the remaining hosts and the replies
//! so far. It does no I/O.
use crate::{
    queue::lease::{Envelope, HopFailure, OutcomeKind, RecipientOutcome},
    resolve::{Hop, HopSource},
};
use sealane_seven_bit::ConversionError;
use sealane_types::EnhancedStatus;
use std::{borrow::Cow, collections::BTreeSet, mem::take, ops::Range};

/// The maximum number of hosts that may defer a message within one attempt. Each entry of a route
/// is counted by itself.
const MAX_DEFERRING_HOSTS: usize = 3;
/// Addresses of one host that may defer a message within one attempt. This is the default of
/// Postfix's `smtp_mx_session_limit`.
const MAX_ADDRESSES_PER_HOST: usize = 2;
/// The attempt from which a 5yz greeting fails the message permanently. A host that accepts no mail
/// at all does so at once.
const MIN_ATTEMPT_TO_FAIL_ON_GREETING: u32 = 3;
/// The maximum number of times per attempt that hosts may disconnect after rejecting recipients.
/// Reconnecting again and again would look like a directory harvest attack.
const MAX_DISCONNECTS: usize = 3;

#[derive(Debug)]
pub(crate) struct Progress<'a> {
    /// The envelope, reduced to the recipients that remain to be delivered to.
    envelope: Cow<'a, Envelope>,
    /// The positions of the route's entries that have not been begun.
    entries: Range<usize>,
    /// The remaining hops, in the order in which to try them.
    hops: Vec<Hop>,
    /// The hops that missed the shortened timeout. They are retried with the full timeouts when no
    /// other is left.
    late: Vec<Hop>,
    /// Whether the `late` hops are now being retried.
    retrying_slow_hops: bool,
    /// The hops that were skipped because they accept only 7-bit content.
    seven_bit: Vec<Hop>,
    /// The failure from the first of the `seven_bit` hops. It is reported if the content cannot be
    /// converted.
    not_taken: Option<HopFailure>,
    /// The name of the most preferred MX host that was resolved.
    best: String,
    /// The DNS failure for an unresolved MX host that is preferred over `best`.
    unknown: Option<HopFailure>,
    /// The DNS failure for an unresolved MX host that is less preferred than `best`.
    hidden: Option<HopFailure>,
    /// Addresses that deferred some recipients.
    deferring: Vec<Hop>,
    /// The number of times that a host disconnected after rejecting recipients.
    hang_ups: usize,
    /// The latest outcome for each recipient of `envelope`. It is empty before the first transaction.
    latest: Vec<RecipientOutcome>,
    /// The most relevant failure among the hops that completed no transaction. It is reported if
    /// `latest` is empty.
    worst: Option<HopFailure>,
    /// The same for the entries before the one that was begun last.
    earlier: Option<HopFailure>,
    /// The temporary failure of the first entry whose login failed.
    login_failure: Option<HopFailure>,
    /// The text of the first failure that TLS caused.
    tls_failure: Option<String>,
    /// Whether the entries that have not been begun must verify their host's certificate.
    requires_verification: bool,
}

impl<'a> Progress<'a> {
    /// Creates the state for a route with this number of entries, none of which has been begun.
    pub(super) fn new(envelope: &'a Envelope, entries: usize) -> Self {
        Self {
            envelope: Cow::Borrowed(envelope),
            entries: 0..entries,
            best: String::new(),
            unknown: None,
            hidden: None,
            hops: Vec::new(),
            late: Vec::new(),
            retrying_slow_hops: false,
            seven_bit: Vec::new(),
            not_taken: None,
            deferring: Vec::new(),
            hang_ups: 0,
            latest: Vec::new(),
            worst: None,
            earlier: None,
            login_failure: None,
            tls_failure: None,
            requires_verification: false,
        }
    }

    /// Returns the position of the route's next entry, if there is one and no hop is left before
    /// it. Slow hops, and those that need 7-bit content, come after all entries.
    pub(super) fn next_entry(&self) -> Option<usize> {
        self.entries.clone().next().filter(|_| self.hops.is_empty())
    }

    /// Begins the next entry, with its hops and the DNS failures of its other MX hosts.
    pub(super) fn begin_entry(&mut self, hops: Vec<Hop>, unknown: Option<HopFailure>, hidden: Option<HopFailure>) {
        self.entries.next();
        self.earlier = self.take_failure();
        if let Some(best) = hops.first().filter(|hop| hop.source == HopSource::Exchange) {
            self.best = best.host.clone();
            self.unknown = unknown;
            self.hidden = hidden;
        }
        self.hops = hops;
    }

    /// Records that DANE or MTA-STS protects the MX hosts, or might. Whoever can attack the
    /// connection can also make those hosts fail, so no later entry may be weaker (INV-4).
    pub(super) fn require_verification(&mut self) {
        self.requires_verification = true;
    }

    /// Returns whether the next entry may be used only with a verified certificate.
    pub(super) fn requires_verification(&self) -> bool {
        self.requires_verification
    }

    /// Replaces permanent failures by the temporary failure of an entry's login, if there was one.
    /// That entry may accept the message once its login works again.
    pub(super) fn defer_if_login_failed(&self, mut outcomes: Vec<RecipientOutcome>) -> Vec<RecipientOutcome> {
        if let Some(failure) = &self.login_failure {
            for outcome in outcomes.iter_mut().filter(|o| o.kind == OutcomeKind::Failed) {
                *outcome = failure.for_recipient(outcome.number);
            }
        }
        outcomes
    }

    /// Passes over the next entry, which has no usable host.
    pub(super) fn skip_entry(&mut self, failure: HopFailure) {
        self.begin_entry(Vec::new(), None, None);
        self.worst = Some(failure);
    }

    /// Records a failure that applies to all hops of `hop`'s entry, and drops them.
    pub(super) fn entry_failed(&mut self, hop: &Hop, failure: HopFailure) {
        for hops in [&mut self.hops, &mut self.late, &mut self.seven_bit] {
            hops.retain(|other| other.entry != hop.entry);
        }
        if failure.login_caused && failure.kind == OutcomeKind::Deferred {
            self.login_failure.get_or_insert_with(|| failure.clone());
        }
        // A slow hop is retried after later entries, whose failure must not be forgotten.
        if hop.entry + 1 < self.entries.start {
            self.earlier = self.take_failure();
        }
        self.worst = Some(failure);
    }

    /// Removes and returns the most relevant failure of all entries so far.
    fn take_failure(&mut self) -> Option<HopFailure> {
        match (self.earlier.take(), self.worst.take()) {
            (earlier, Some(worst)) => Some(more_relevant(earlier, worst)),
            (earlier, None) => earlier,
        }
    }

    /// Returns the envelope with only the remaining recipients.
    pub(crate) fn envelope(&self) -> &Envelope {
        &self.envelope
    }

    /// Returns the hops that remain to be tried, in order.
    pub(crate) fn hops(&self) -> &[Hop] {
        &self.hops
    }

    /// If no other hop is left, schedules the slow ones for a retry with the full timeouts.
    pub(super) fn retry_slow_hops(&mut self) {
        if self.hops.is_empty() && !self.late.is_empty() {
            self.hops = take(&mut self.late);
            self.retrying_slow_hops = true;
        }
    }

    /// Returns whether to use the shortened connection timeout, because there are other hops to
    /// try.
    pub(super) fn uses_failover_timeout(&self) -> bool {
        !self.retrying_slow_hops && self.hops.len() + self.late.len() + self.entries.len() > 1
    }

    /// Records that `hop` missed the shortened timeout.
    pub(super) fn was_late(&mut self, hop: &Hop, failure: HopFailure) {
        let of_entry = self.late.iter().filter(|other| other.entry == hop.entry);
        if of_entry.count() < MAX_DEFERRING_HOSTS {
            self.late.push(hop.clone());
        }
        self.failed(hop, failure);
    }

    /// Drops all remaining hops, which ends the attempt.
    fn stop(&mut self) {
        self.entries.end = self.entries.start;
        self.hops.clear();
        self.late.clear();
        self.seven_bit.clear();
    }

    /// Records the outcomes of a transaction, and returns those to report now. The other recipients
    /// stay in the attempt:
    ///
    /// - if the host accepted some recipients and then reached its limit, the rest go to it in
    ///   another transaction (RFC 5321 section 4.5.3.1.10);
    /// - recipients that got a 4yz reply go to the next address (section 5.1), as in Postfix's
    ///   `smtp_rcpt_fail`.
    ///
    /// A recipient whose outcome is unknown is never retried within an attempt.
    pub(super) fn record_outcomes(&mut self, hop: &Hop, outcomes: Vec<RecipientOutcome>) -> Vec<RecipientOutcome> {
        let before = take(&mut self.latest);
        self.latest = if self.deferring.is_empty() {
            outcomes
        } else {
            let same_host = self.deferring.iter().all(|other| same_host(other, hop));
            merge_outcomes(before, outcomes, same_host)
        };
        let is_good = |o: &RecipientOutcome| o.kind == OutcomeKind::Delivered || exceeds_rcptmax(o);
        let took = self.latest.iter().any(is_good) && !self.latest.iter().all(is_open);
        if took && self.latest.iter().any(is_over_recipient_limit) {
            return self.continue_with(is_over_recipient_limit);
        }
        if self.latest.iter().any(is_open) {
            self.deferred_at(hop);
        } else {
            self.stop();
        }
        let is_last = self.hops.is_empty() && self.entries.is_empty();
        if is_last && self.late.is_empty() && self.seven_bit.is_empty() {
            return Vec::new();
        }
        self.continue_with(is_open)
    }

    /// Drops this address, and those that the limits now rule out. The host's other address family
    /// comes next: receivers often have stricter rules for IPv6, such as a required PTR record.
    fn deferred_at(&mut self, hop: &Hop) {
        self.deferring.push(hop.clone());
        for hops in [&mut self.hops, &mut self.late, &mut self.seven_bit] {
            hops.retain(|other| may_follow(&self.deferring, other));
        }
        let is_twin = |other: &Hop| same_host(other, hop) && !same_family(other, hop);
        self.hops.sort_by_key(|other| !is_twin(other));
    }

    /// Records that the host disconnected before the content was complete, after rejecting some
    /// recipients permanently. Returns those rejections, to be reported now. The remaining
    /// recipients are retried without them, at the same host first.
    pub(super) fn hung_up(&mut self, hop: &Hop, outcomes: Vec<RecipientOutcome>) -> Vec<RecipientOutcome> {
        if !self.deferring.is_empty() {
            // Ignore the rejections, because another host has only deferred these recipients (see
            // `merge_outcomes`).
            self.hops.retain(|other| other != hop);
            return Vec::new();
        }
        self.latest = outcomes;
        self.hang_ups += 1;
        if self.hang_ups == MAX_DISCONNECTS {
            self.stop();
        }
        self.continue_with(is_disconnected)
    }

    /// Keeps the recipients whose outcome matches `such` for another transaction, and returns the
    /// outcomes of the others.
    fn continue_with(&mut self, such: fn(&RecipientOutcome) -> bool) -> Vec<RecipientOutcome> {
        let mut left = self.latest.iter().map(such);
        let recipients = &mut self.envelope.to_mut().recipients;
        recipients.retain(|_| left.next() == Some(true));
        let over = self.latest.extract_if(.., |outcome| !such(outcome));
        let over: Vec<RecipientOutcome> = over.collect();
        self.defer_if_login_failed(over)
    }

    /// Records that `hop` failed before or during a transaction, and drops it.
    pub(super) fn failed(&mut self, hop: &Hop, failure: HopFailure) {
        self.hops.retain(|other| other != hop);
        if failure.tls_caused && self.tls_failure.is_none() {
            self.tls_failure = Some(failure.reply.text.clone());
        }
        let failure = self.classify_greeting(failure);
        self.worst = Some(more_relevant(self.worst.take(), failure));
    }

    /// Decides whether a 5yz greeting is a permanent failure.
    ///
    /// 521 means that the host accepts no mail at all (RFC 7504 section 3). Any other code, or a
    /// policy status (X.7.z), may concern only our IP address, so the first attempts defer: later
    /// ones may come from other relays. An unresolved MX host also keeps the failure from being
    /// final.
    fn classify_greeting(&self, failure: HopFailure) -> HopFailure {
        let reply = &failure.reply;
        if failure.kind != OutcomeKind::Failed || reply.code == 0 {
            return failure;
        }
        let for_everybody = reply.code == 521 && reply.enhanced.is_none_or(|e| e.1 != 7);
        if !for_everybody && self.envelope.attempt() < MIN_ATTEMPT_TO_FAIL_ON_GREETING {
            let kind = OutcomeKind::Deferred;
            return HopFailure { kind, ..failure };
        }
        let other = self.unknown.as_ref().or(self.hidden.as_ref());
        other.cloned().unwrap_or(failure)
    }

    /// Sets aside a hop that accepts only 7-bit content. Other hops are tried first, because
    /// conversion could damage the message.
    pub(super) fn seven_bit(&mut self, hop: &Hop, failure: HopFailure) {
        self.hops.retain(|other| other != hop);
        self.seven_bit.push(hop.clone());
        self.not_taken.get_or_insert(failure);
    }

    /// Returns whether only hops that need 7-bit content are left.
    pub(crate) fn wants_seven_bit(&self) -> bool {
        self.hops.is_empty() && self.late.is_empty() && !self.seven_bit.is_empty()
    }

    /// Schedules the hops that need 7-bit content again, now that the content can be converted.
    pub(crate) fn retry_seven_bit_hops(&mut self) {
        self.hops.append(&mut self.seven_bit);
    }

    /// Gives up the hops that need 7-bit content, because it cannot be converted. If a preferred MX
    /// host is unresolved, its DNS failure is reported instead, since it might accept the content
    /// unchanged.
    pub(crate) fn cannot_convert(&mut self, obstacle: ConversionError) {
        self.seven_bit.clear();
        let Some(mut failure) = self.not_taken.take() else {
            return;
        };
        let why = format!(", and the content cannot be converted: {obstacle}");
        failure.reply.text.push_str(&why);
        let failure = self.unknown.take().unwrap_or(failure);
        self.worst = Some(more_relevant(self.worst.take(), failure));
    }

    /// Records that `hop` is this cluster. Less preferred hosts are dropped, because they would
    /// relay the mail back to us (RFC 5321 section 5.1). If we are the most preferred host,
    /// delivery fails as a loop, or is deferred if a better MX host could not be resolved.
    pub(super) fn looped(&mut self, hop: &Hop, failure: HopFailure) {
        self.hops.retain(|other| other.entry != hop.entry);
        if hop.host == self.best {
            let failure = self.unknown.take().unwrap_or(failure);
            self.entry_failed(hop, failure);
        }
    }

    /// Returns the unreported outcomes of the latest transaction, if there are any.
    pub(super) fn outcomes(mut self) -> Option<Vec<RecipientOutcome>> {
        let latest = take(&mut self.latest);
        (!latest.is_empty()).then(|| self.defer_if_login_failed(latest))
    }

    /// Returns the outcomes to report at the end of the attempt, or `None` if no hop was tried. An
    /// attempt that is cut short reports no permanent failure, because a remaining hop might have
    /// accepted the message.
    pub(super) fn end(mut self) -> Option<Vec<RecipientOutcome>> {
        let is_complete = self.hops.is_empty() && self.entries.is_empty();
        let failure = self.take_failure();
        let failure = failure.filter(|f| is_complete || f.kind == OutcomeKind::Deferred);
        let failure = failure.map(|f| self.with_tls_failure(f).for_all(&self.envelope));
        self.outcomes().or(failure)
    }

    /// Adds a TLS failure to the text of a failed connection, which outranks it. Otherwise an address
    /// on which nothing listens would hide what the operator has to repair.
    fn with_tls_failure(&self, mut failure: HopFailure) -> HopFailure {
        let reply = &mut failure.reply;
        if let Some(text) = &self.tls_failure
            && reply.code == 0
            && reply.enhanced == Some(EnhancedStatus(4, 4, 1))
        {
            reply.text = format!("{}; at another address: {text}", reply.text);
        }
        failure
    }
}

/// Whether two hops are addresses of one server. Two entries of a route never are, even if they
/// differ only in their port.
fn same_host(a: &Hop, b: &Hop) -> bool {
    a.entry == b.entry && a.host == b.host
}

fn same_family(a: &Hop, b: &Hop) -> bool {
    let is_ipv4 = |hop: &Hop| hop.address.tcp().map(|address| address.is_ipv4());
    is_ipv4(a) == is_ipv4(b)
}

/// Whether `hop` is still worth a try after the `deferring` addresses. An address family that has
/// not deferred the message always is.
fn may_follow(deferring: &[Hop], hop: &Hop) -> bool {
    let deferring: Vec<&Hop> = deferring.iter().filter(|d| d.entry == hop.entry).collect();
    if !deferring.iter().any(|other| same_family(other, hop)) {
        return true;
    }
    let hosts: BTreeSet<&str> = deferring.iter().map(|other| other.host.as_str()).collect();
    match deferring.iter().filter(|d| d.host == hop.host).count() {
        0 => hosts.len() < MAX_DEFERRING_HOSTS,
        tried => tried < MAX_ADDRESSES_PER_HOST && !deferring.contains(&hop),
    }
}

/// Returns whether the recipient certainly did not get the message, and may be tried at another
/// address.
fn is_open(outcome: &RecipientOutcome) -> bool {
    is_deferred_by_reply(outcome) || exceeds_rcptmax(outcome)
}

/// Returns whether the server deferred the recipient with a reply.
fn is_deferred_by_reply(outcome: &RecipientOutcome) -> bool {
    outcome.kind == OutcomeKind::Deferred && outcome.reply.code >= 400
}

/// Returns whether the recipient was deferred because the connection was lost or closed with 421.
fn is_disconnected(outcome: &RecipientOutcome) -> bool {
    let code = outcome.reply.code;
    outcome.kind == OutcomeKind::Deferred && (code < 400 || code == 421)
}

/// Returns whether the recipient was left out of the transaction because of the server's RCPTMAX
/// (RFC 9422 section 4.2).
fn exceeds_rcptmax(outcome: &RecipientOutcome) -> bool {
    let status = outcome.reply.enhanced.map(|e| (e.0, e.1, e.2));
    outcome.reply.code == 0 && status == Some((4, 5, 3))
}

/// Returns whether the recipient was deferred because the message has too many recipients for the
/// server.
fn is_over_recipient_limit(outcome: &RecipientOutcome) -> bool {
    let reply = &outcome.reply;
    exceeds_rcptmax(outcome)
        || is_deferred_by_reply(outcome)
            && matches!(reply.code, 452 | 552)
            && reply.enhanced.is_none_or(|e| (e.1, e.2) == (5, 3))
}

/// Merges the outcomes from another address (`now`) with the earlier deferrals (`before`).
///
/// A rejection by a different host does not override a deferral: that host may know less, and the
/// next attempt starts with the first host again. A rejection by another address of the `same_host`
/// stands, unless it is for policy reasons (X.7.z), which may concern our IP address.
fn merge_outcomes(before: Vec<RecipientOutcome>, now: Vec<RecipientOutcome>, same_host: bool) -> Vec<RecipientOutcome> {
    let both = before.into_iter().zip(now);
    both.map(|(before, now)| match now.kind {
        OutcomeKind::Failed if same_host && now.reply.enhanced.is_none_or(|e| e.1 != 7) => now,
        OutcomeKind::Failed => before,
        OutcomeKind::Delivered | OutcomeKind::Deferred => now,
    })
    .collect()
}

/// Chooses which of two failures to report. A temporary one wins over a permanent one. Among
/// equals, one that TLS did not cause wins, because the longer queue lifetime should apply if some
/// host was merely down.
fn more_relevant(a: Option<HopFailure>, b: HopFailure) -> HopFailure {
    let rank = |f: &HopFailure| (f.kind == OutcomeKind::Deferred, !f.tls_caused);
    match a {
        Some(a) if rank(&a) > rank(&b) => a,
        _ => b,
    }
}
