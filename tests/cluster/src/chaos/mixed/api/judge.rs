//! Compares the clients' ledger with the mail, the events and the statements of a drained cluster.
//!
//! The ledger alone says what must have happened, because every request was retried until it was
//! accepted, and each recipient's address decides its outcome. Clients cannot know of deferrals, nor
//! of attempts that a relay withdrew. These are taken from the stream, and the webhook and the
//! statements must agree with it.

use std::collections::{BTreeMap, BTreeSet};

/// What happened to a recipient.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Accepted,
    Delayed,
    Delivered,
    Bounced,
    /// Deleted by the operator.
    Deleted,
    /// Deleted by the relay, before any client was told the message's id.
    Withdrawn,
}

/// The kinds that the clients bring about in every run.
pub(super) const PLANNED: [Kind; 5] = [Kind::Accepted, Kind::Delayed, Kind::Delivered, Kind::Bounced, Kind::Deleted];

/// What happened to one recipient of the message with this id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Event {
    id: String,
    recipient: String,
    kind: Kind,
}

impl Event {
    pub(super) fn new(id: &str, recipient: &str, kind: Kind) -> Self {
        Self { id: id.to_owned(), recipient: recipient.to_owned(), kind }
    }

    fn with_kind(&self, kind: Kind) -> Self {
        Self::new(&self.id, &self.recipient, kind)
    }
}

/// An entry of the ledger: a request, and all its retries.
#[derive(Debug, Clone)]
pub(super) struct Request {
    pub(super) submitter: String,
    /// Addresses that no other request has, each with the outcome that it must have.
    pub(super) recipients: Vec<(String, Kind)>,
    /// The message id in each response. There is at least one.
    pub(super) ids: Vec<String>,
}

impl Request {
    /// Returns the final event that each recipient must have.
    fn outcomes(&self) -> impl Iterator<Item = Event> {
        let id = self.ids.first().map_or("", String::as_str);
        self.recipients.iter().map(move |(to, kind)| Event::new(id, to, *kind))
    }
}

/// A submitter's counts of recipients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) waiting_before: u64,
    pub(super) accepted: u64,
    pub(super) delivered: u64,
    pub(super) bounced: u64,
    pub(super) deleted: u64,
    pub(super) withdrawn: u64,
    pub(super) waiting_after: u64,
}

impl Account {
    /// Counts a recipient that was accepted, and ended in this way.
    fn count(&mut self, outcome: Kind) {
        self.accepted += 1;
        self.delivered += u64::from(outcome == Kind::Delivered);
        self.bounced += u64::from(outcome == Kind::Bounced);
        self.deleted += u64::from(matches!(outcome, Kind::Deleted | Kind::Withdrawn));
        self.withdrawn += u64::from(outcome == Kind::Withdrawn);
    }

    /// Extends the account by the next day. Returns whether that day balances, and begins with the
    /// mail that was waiting.
    fn extend(&mut self, day: Self) -> bool {
        let continues = day.waiting_before == self.waiting_after;
        self.accepted += day.accepted;
        self.delivered += day.delivered;
        self.bounced += day.bounced;
        self.deleted += day.deleted;
        self.withdrawn += day.withdrawn;
        self.waiting_after = day.waiting_after;
        let ended = day.delivered + day.bounced + day.deleted;
        continues && day.waiting_before + day.accepted == ended + day.waiting_after
    }
}

#[derive(Debug, Clone)]
pub(super) struct Statement {
    pub(super) day: String,
    /// Whether `sealane statement verify` accepts it.
    pub(super) is_verified: bool,
    pub(super) accounts: BTreeMap<String, Account>,
}

/// The evidence of a run.
#[derive(Debug)]
pub(super) struct Observations<'a> {
    pub(super) requests: &'a [Request],
    /// The deliveries and DSNs at the next hop.
    pub(super) arrivals: &'a [Event],
    /// The shard and the sequence number of every line of the stream, in the order of printing.
    pub(super) places: &'a [(u64, u64)],
    pub(super) stream: &'a [Event],
    /// The events that the webhook accepted, once for each `webhook-id`.
    pub(super) webhook: &'a [Event],
    /// The statement of each day of the run, oldest first.
    pub(super) statements: &'a [Statement],
}

/// A guarantee of the product.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    /// No request is accepted under two ids.
    AcceptedOnce,
    /// Exactly the acknowledged mail is delivered or bounced. The last hop may repeat a message.
    NothingLost,
    /// The stream has each shard's events in order, without a gap or a repetition.
    StreamIsGapless,
    /// The stream has exactly one event for each outcome, and no others.
    StreamEqualsLedger,
    WebhookEqualsStream,
    StatementVerifies,
    /// Each day balances, and begins as the day before ended.
    DaysBalance,
    StatementsEqualLedger,
}

/// Returns each violation of a rule, with its details.
pub(super) fn findings(seen: &Observations<'_>) -> Vec<(Rule, String)> {
    let by_rule = [
        (Rule::AcceptedOnce, accepted_twice(seen)),
        (Rule::NothingLost, lost_or_invented(seen)),
        (Rule::StreamIsGapless, gaps(seen.places)),
        (Rule::StreamEqualsLedger, wrong_events(seen)),
        (Rule::WebhookEqualsStream, differences(seen.stream, seen.webhook)),
    ];
    let mut findings = Vec::new();
    for (rule, details) in by_rule {
        findings.extend(details.into_iter().map(|detail| (rule, detail)));
    }
    findings.extend(wrong_statements(seen));
    findings
}

pub(super) fn count_by_kind(events: &[Event]) -> BTreeMap<Kind, usize> {
    let mut counts = BTreeMap::new();
    for event in events {
        *counts.entry(event.kind).or_default() += 1;
    }
    counts
}

/// Describes the events that do not occur as often in `found` as in `expected`.
fn differences<'a>(
    expected: impl IntoIterator<Item = &'a Event>,
    found: impl IntoIterator<Item = &'a Event>,
) -> Vec<String> {
    let mut counts: BTreeMap<&Event, (usize, usize)> = BTreeMap::new();
    for event in expected {
        counts.entry(event).or_default().0 += 1;
    }
    for event in found {
        counts.entry(event).or_default().1 += 1;
    }
    counts
        .into_iter()
        .filter(|(_, (expected, found))| expected != found)
        .map(|(event, (expected, found))| format!("{event:?}: {found} times, not {expected}"))
        .collect()
}

/// Returns the withdrawals of attempts whose id no client was told.
fn withdrawals<'a>(seen: &Observations<'a>) -> BTreeSet<&'a Event> {
    let told: BTreeSet<&String> = seen.requests.iter().flat_map(|r| &r.ids).collect();
    let is_withdrawal = |e: &&Event| e.kind == Kind::Withdrawn && !told.contains(&e.id);
    seen.stream.iter().filter(is_withdrawal).collect()
}

fn accepted_twice(seen: &Observations<'_>) -> Vec<String> {
    let withdrawn: BTreeSet<&String> = withdrawals(seen).into_iter().map(|e| &e.id).collect();
    let queued = seen.stream.iter().filter(|e| !withdrawn.contains(&e.id));
    let mut ids: BTreeMap<&String, BTreeSet<&String>> = BTreeMap::new();
    for event in queued.chain(seen.arrivals) {
        ids.entry(&event.recipient).or_default().insert(&event.id);
    }
    for request in seen.requests {
        for (recipient, _) in &request.recipients {
            ids.entry(recipient).or_default().extend(&request.ids);
        }
    }
    let twice = ids.into_iter().filter(|(_, ids)| ids.len() > 1);
    twice.map(|(to, ids)| format!("{to}: {ids:?}")).collect()
}

fn lost_or_invented(seen: &Observations<'_>) -> Vec<String> {
    let outcomes = seen.requests.iter().flat_map(Request::outcomes);
    let expected: Vec<Event> = outcomes.filter(|e| e.kind != Kind::Deleted).collect();
    let arrived: BTreeSet<&Event> = seen.arrivals.iter().collect();
    differences(&expected, arrived)
}

fn gaps(places: &[(u64, u64)]) -> Vec<String> {
    let mut last = BTreeMap::new();
    let mut gaps = Vec::new();
    for &(shard, sequence) in places {
        let before = last.insert(shard, sequence).unwrap_or(0);
        if sequence != before + 1 {
            gaps.push(format!("shard {shard}: {sequence} follows {before}"));
        }
    }
    gaps
}

fn wrong_events(seen: &Observations<'_>) -> Vec<String> {
    let outcomes = seen.requests.iter().flat_map(Request::outcomes).chain(withdrawals(seen).into_iter().cloned());
    let with_acceptance = |end: Event| [end.with_kind(Kind::Accepted), end];
    let expected: Vec<Event> = outcomes.flat_map(with_acceptance).collect();
    let found = seen.stream.iter().filter(|e| e.kind != Kind::Delayed);
    differences(&expected, found)
}

/// Returns the accounts that the statements of the whole run must add up to.
fn ledger_accounts<'a>(seen: &Observations<'a>) -> BTreeMap<&'a String, Account> {
    let mut withdrawn: BTreeMap<&String, usize> = BTreeMap::new();
    for event in withdrawals(seen) {
        *withdrawn.entry(&event.recipient).or_default() += 1;
    }
    let mut accounts: BTreeMap<&String, Account> = BTreeMap::new();
    for request in seen.requests {
        let account = accounts.entry(&request.submitter).or_default();
        for (recipient, outcome) in &request.recipients {
            account.count(*outcome);
            for _ in 0..withdrawn.get(recipient).copied().unwrap_or(0) {
                account.count(Kind::Withdrawn);
            }
        }
    }
    accounts
}

fn wrong_statements(seen: &Observations<'_>) -> Vec<(Rule, String)> {
    let unverified = seen.statements.iter().filter(|one| !one.is_verified);
    let mut findings: Vec<(Rule, String)> = unverified.map(|one| (Rule::StatementVerifies, one.day.clone())).collect();
    for (submitter, expected) in ledger_accounts(seen) {
        let mut total = Account::default();
        for Statement { day, accounts, .. } in seen.statements {
            let account = accounts.get(submitter).copied().unwrap_or_default();
            if !total.extend(account) {
                let detail = format!("{submitter} on {day}: {account:?}");
                findings.push((Rule::DaysBalance, detail));
            }
        }
        if total != expected {
            let detail = format!("{submitter}: {total:?}, not {expected:?}");
            findings.push((Rule::StatementsEqualLedger, detail));
        }
    }
    findings
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
