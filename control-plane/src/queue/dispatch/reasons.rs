//! Explains to operators why mail is still queued, from a recipient's stored state and the shard
//! leader's delivery index.
use super::{
    Dispatch, expires_at,
    index::RelayInfo,
    routing,
    rules::Rules,
    sender,
    words::{WaitReason, deferred, explain_block, explain_pause, format_reply, time, with},
};
use crate::{queue::brakes::Brakes, raft::Group};
use sealane_policy::FinalRecipient;
use sealane_policy::source_of;
use sealane_runtime::clock::Now;
use sealane_scheduler::{BloomFilter, HopKind, LastError, Limits as _, WaitState, destination_domain};
use sealane_state_machine::queries::StoredMessage;
use sealane_types::{GroupId, MessageId, sanitize};
use sealane_wire::v1::{
    self,
    queued_recipient::{HoldCause, Reason},
    recipient_record::State,
};
use sealane_wire::{COPY_HOLD, QUARANTINE_HOLD};
use std::{collections::HashMap, sync::Arc};

/// Maximum length of a reason, in bytes. The reasons for a message's ten thousand recipients must
/// fit one reply.
const MAX_REASON_BYTES: usize = 250;

/// Describes who put a message on hold, and why.
fn held_by(m: &v1::MessageRecord, r: &v1::RecipientRecord) -> String {
    match m.rule_hold(r) {
        Some(reason) if m.hold.is_empty() || m.hold == reason => return format!("held by {reason}"),
        Some(reason) => return with(format!("held by {reason}, and by an operator"), Some(&m.hold)),
        None => {}
    }
    if m.is_held_after_relay_deaths() {
        return format!("held because {}", m.hold);
    }
    with("held by an operator".to_owned(), Some(&m.hold))
}

/// Why a recipient is still queued. The fields are those of [`v1::QueuedRecipient`].
#[derive(Debug, Default)]
pub(crate) struct Explanation {
    pub(crate) reason_kind: Reason,
    pub(crate) reason: String,
    pub(crate) failure_offset: u32,
    pub(crate) hold_cause: HoldCause,
    pub(crate) expires_at_ms: u64,
}

fn hold_cause(m: &v1::MessageRecord, n: usize, r: &v1::RecipientRecord) -> HoldCause {
    match r.state() {
        State::Held if m.is_held_copy(n, r) => HoldCause::Copy,
        State::Held if r.is_in_quarantine() => HoldCause::Quarantine,
        State::Held if m.is_held_after_relay_deaths() => HoldCause::RelayDeaths,
        State::Held if m.is_kept_bounce(r) => HoldCause::Bounce,
        _ => HoldCause::None,
    }
}

/// A helper that explains why the messages of one shard are still queued.
#[derive(Debug)]
pub(crate) struct Explainer<'a> {
    dispatch: &'a Dispatch,
    group: GroupId,
    rules: Rules,
    brakes: Arc<Brakes>,
    now: Now,
    /// Whether this node leads the shard and has its delivery index.
    leads: bool,
    /// Whether the shard has a working leader on any node.
    led: bool,
    /// Cache of the reason why due mail is waiting, by destination.
    due: HashMap<String, WaitReason>,
}

impl Explainer<'_> {
    /// Returns the time to which the explanations refer.
    pub(crate) fn now(&self) -> Now {
        self.now
    }

    /// Returns the login of a message, if its brake holds it.
    pub(crate) fn braked_login(&self, m: &StoredMessage) -> Option<v1::SenderLogin> {
        self.brakes.holding(m.record.entry.as_ref())
    }

    /// Adds their plans to the first recipients of `m` that have no final result.
    pub(crate) fn add_plans(&self, m: &StoredMessage, shown: &mut v1::QueuedMessage) {
        /// With more plans, a reply might not fit one gRPC message.
        const MAX_PLANS: usize = 1000;
        let Some(envelope) = &m.record.envelope else {
            return;
        };
        let mut open = FinalRecipient::all(&envelope.recipients);
        open.retain(|r| shown.recipients.get(r.number as usize).is_some_and(|r| r.reason_kind() != Reason::Finished));
        open.truncate(MAX_PLANS);
        for (number, mut plan) in self.rules.policy.recipient_plans(envelope, open) {
            let index = number as usize;
            if m.recipients[index].last_reply.as_ref().is_some_and(|reply| reply.is_secret) {
                plan.bounce_to.clear();
            }
            shown.recipients[index].plan = Some(plan);
        }
    }

    /// Explains recipient number `n`.
    pub(crate) fn of(&mut self, m: &StoredMessage, n: usize) -> Explanation {
        let given = m.record.envelope.as_ref();
        let destination = given.map(|e| routing::destination(e, n));
        let destination = destination.unwrap_or_default();
        let domain = destination_domain(&destination);
        let Some(r) = m.recipients.get(n) else {
            return Explanation::default();
        };
        let gaps = self.dispatch.gaps();
        if let Some(login) = self.braked_login(m).filter(|_| r.state() == State::Waiting) {
            let login = sanitize(login.to_string().as_bytes(), MAX_REASON_BYTES / 2);
            return Explanation {
                reason_kind: Reason::Held,
                reason: format!("held by the brake of {login}"),
                hold_cause: HoldCause::Brake,
                expires_at_ms: m.record.steered_expiry(r, gaps.expiry(&m.record)),
                failure_offset: 0,
            };
        }
        let schedule = self.rules.policy.retry(domain);
        let mut expires = expires_at(&gaps, &m.record, r, || schedule.tls_lifetime_ms);
        if r.state() != State::Held {
            // The message stays for the longest lifetime of its destinations. An attempt that fails after
            // this one's has ended is the last.
            let envelope = m.record.envelope.as_ref().filter(|_| r.awaits_pickup());
            let lifetime_ms = envelope.map_or(schedule.lifetime_ms, |e| e.pickup_lifetime_ms(schedule.lifetime_ms));
            let own = gaps.after(m.record.begins_at_ms(), lifetime_ms);
            expires = expires.min(m.record.steered_expiry(r, own));
        }
        let hold_cause = hold_cause(&m.record, n, r);
        let mut failure_offset = 0;
        let why = match r.state() {
            State::Held if hold_cause == HoldCause::Copy => {
                let last = r.last_reply.as_ref().map(format_reply);
                (Reason::Held, with(COPY_HOLD.to_owned(), last.as_deref()))
            }
            State::Held if hold_cause == HoldCause::Quarantine => {
                let why = r.last_reply.as_ref().map(|reply| reply.quarantine.as_str());
                (Reason::Held, with(QUARANTINE_HOLD.to_owned(), why))
            }
            State::Held if hold_cause == HoldCause::Bounce => {
                let last = r.last_reply.as_ref().map(format_reply);
                (Reason::Held, with("held because this bounce cannot be delivered".to_owned(), last.as_deref()))
            }
            State::Held => (Reason::Held, held_by(&m.record, r)),
            State::Leased => (Reason::Delivering, format!("being delivered by {}", r.holder)),
            State::Delivered => (Reason::Finished, "delivered".to_owned()),
            State::Failed | State::Expired => {
                let last = r.last_reply.as_ref().map(format_reply);
                (Reason::Finished, with("failed".to_owned(), last.as_deref()))
            }
            State::Waiting | State::Unspecified => {
                let why;
                (why, failure_offset) = self.waiting(&destination, r, m);
                match why.0 {
                    Reason::Ready | Reason::Relays => self.stranded(domain, m),
                    _ => None,
                }
                .unwrap_or(why)
            }
        };
        let (kind, mut text) = why;
        if r.state() == State::Held && self.braked_login(m).is_some() {
            text.insert_str(0, "held by the brake of its login, and also ");
        }
        if text.len() > MAX_REASON_BYTES {
            text.truncate(text.floor_char_boundary(MAX_REASON_BYTES));
            text.push('…');
        }
        Explanation { reason_kind: kind, reason: text, failure_offset, hold_cause, expires_at_ms: expires }
    }

    /// Returns the messages that may match the `wanted` Bloom filter and destination and the
    /// `reason`, oldest first. Returns `None` unless this node has the shard's complete index.
    pub(crate) fn candidates(
        &self,
        wanted: &BloomFilter,
        destination: &str,
        reason: Option<Reason>,
    ) -> Option<Vec<MessageId>> {
        let all = self.dispatch.index().candidates(self.group, wanted, destination, self.now.steady_ms)?;
        let mut ids: Vec<MessageId> = all
            .into_iter()
            .filter(|c| reason.is_none_or(|r| self.may_wait_for(r, &c.destination, c.wait_state)))
            .flat_map(|c| c.ids)
            .collect();
        ids.sort_unstable();
        ids.dedup();
        Some(ids)
    }

    /// Returns whether [`Self::of`] could give `reason` for a recipient in this scheduling state.
    fn may_wait_for(&self, reason: Reason, destination: &str, wait_state: WaitState) -> bool {
        match wait_state {
            WaitState::Unknown => true,
            WaitState::Held => reason == Reason::Held,
            WaitState::Deferred => {
                let is_held = self.hold(destination).is_some();
                reason == Reason::Deferred || (reason == Reason::Held && is_held)
            }
            WaitState::Due => {
                let due = self.due(destination).0;
                reason == due || (reason, due) == (Reason::Relays, Reason::Ready)
            }
        }
    }

    fn waiting(&mut self, destination: &str, r: &v1::RecipientRecord, m: &StoredMessage) -> (WaitReason, u32) {
        let now = self.now.wall_ms;
        if r.attempts == 0 && r.due_ms > now && m.record.release_at_ms() > now {
            let text = format!("released at {}, as its sender wants", time(r.due_ms, now));
            return ((Reason::Deferred, text), 0);
        }
        if r.due_ms > now && self.hold(destination).is_none() {
            let last = r.last_reply.as_ref().map(format_reply);
            return deferred(r.due_ms, now, last.as_deref());
        }
        (self.blocked(destination, m), 0)
    }

    /// Returns why a recipient waits although it is due, or why its destination is held.
    fn blocked(&mut self, destination: &str, m: &StoredMessage) -> WaitReason {
        if self.hold(destination).is_none() {
            let index = self.dispatch.index();
            let parked = index.scheduler.parked(m.id, destination, self.now.steady_ms);
            if let Some((block, error)) = parked {
                return explain_pause(block, error, self.now);
            }
        }
        if let Some(known) = self.due.get(destination) {
            return known.clone();
        }
        let why = self.due(destination);
        self.due.insert(destination.to_owned(), why.clone());
        why
    }

    /// Returns a reason if no connected relay can send this mail, because none understands the policy
    /// and the message, has the required source address, or supports the required content protection.
    fn stranded(&self, domain: &str, m: &StoredMessage) -> Option<WaitReason> {
        let relays = self.dispatch.relays();
        let key = sender::key(m);
        let suits = |relay: &RelayInfo| self.rules.suits(&relay.name, domain, &key);
        if !self.leads || relays.is_empty() || relays.iter().any(suits) {
            return None;
        }
        if relays.iter().all(|relay| self.rules.is_outdated(&relay.name)) {
            let text = "all relay nodes that are connected are too old for the policy: upgrade one";
            return Some((Reason::Relays, text.to_owned()));
        }
        if relays.iter().all(|relay| self.rules.would_misread(&relay.name, &key)) {
            let text = format!(
                "it needs a relay node of cluster version {}, and all that are connected are older: upgrade one",
                key.needed_version
            );
            return Some((Reason::Relays, text));
        }
        let Some(egress) = self.rules.egress(&key.submitter, domain) else {
            let text =
                "all relay nodes that are connected are of an older version, which cannot protect it: upgrade one";
            return Some((Reason::Relays, text.to_owned()));
        };
        let address = source_of(egress);
        let text = match egress.warm_up {
            None => {
                format!("no relay node has the address {address}, which this mail has to come from")
            }
            Some(_) => format!(
                "the address {address} warms up, and had its messages for {domain} today; no relay node has another one"
            ),
        };
        Some((Reason::Relays, text))
    }

    fn hold(&self, destination: &str) -> Option<WaitReason> {
        self.dispatch.destination_hold(destination_domain(destination), &self.rules)
    }

    fn due(&self, destination: &str) -> WaitReason {
        if let Some(held) = self.hold(destination) {
            return held;
        }
        if !self.led {
            let text = "its shard has no leader with a majority of the copies";
            return (Reason::Majority, text.to_owned());
        }
        if !self.leads {
            return (Reason::Ready, "due now".to_owned());
        }
        self.dispatch.blocked(destination, &self.rules, self.now).0
    }
}

impl Dispatch {
    /// Creates the explainer for the messages of `group`.
    pub(crate) fn explainer(&self, group: &Group) -> Explainer<'_> {
        let leads = self.index().term(group.id()).is_some();
        let led = if leads {
            group.leads().is_some()
        } else {
            let view = group.view();
            view.leader.is_some() && view.leader_contact
        };
        Explainer {
            dispatch: self,
            group: group.id(),
            rules: self.rules(),
            brakes: self.brakes(),
            now: self.now(),
            leads,
            led,
            due: HashMap::new(),
        }
    }

    /// Notes that an attempt is waiting for a host that does not respond.
    pub(crate) fn stalled(&self, stall: &v1::Stall) {
        let Some(reply) = &stall.reply else { return };
        let text = sanitize(format_reply(reply).as_bytes(), MAX_REASON_BYTES);
        let now_ms = self.now().steady_ms;
        let mut index = self.index();
        index.stalls.insert(&stall.destination, text, now_ms);
        if let Some(lease) = &stall.lease
            && let Ok(id) = sealane_wire::message_id("stall.lease.id", &lease.id)
        {
            index.scheduler.stalled(id, lease.epoch);
        }
    }

    /// Explains what keeps this node from leasing due mail for `destination`. Also returns the cause of the
    /// failure that has paused it, if one has.
    pub(super) fn blocked(&self, destination: &str, rules: &Rules, now: Now) -> (WaitReason, String) {
        let explain = |block, error: Option<&LastError>, counted_as: &str| {
            let limits = rules.policy.limits(counted_as);
            let why = explain_block(block, error.map(|error| &*error.text), limits, now);
            let paused_by = error.filter(|_| why.0 == Reason::Paused);
            (why, paused_by.map(|e| e.cause.to_string()).unwrap_or_default())
        };
        let domain = destination_domain(destination);
        let provider = self.provider_of(domain);
        let mut index = self.index();
        if let Some(hop) = index.scheduler.hop_block(destination, now.steady_ms, rules) {
            let (noun, name) = match hop.kind {
                HopKind::Provider => ("provider", hop.name),
                HopKind::Route(route) => ("host", route.first_host.as_str()),
            };
            let ((kind, text), cause) = explain(hop.reason, hop.last_error, name);
            return match (hop.kind, kind) {
                // The failure names the host.
                (HopKind::Route(_), Reason::Paused) => ((kind, text), cause),
                _ => ((kind, format!("{noun} {name}: {text}")), cause),
            };
        }
        let block = index.scheduler.block(destination, now.steady_ms, rules);
        let error = index.scheduler.last_failure(destination);
        explain(block, error, provider.as_deref().unwrap_or(domain))
    }
}
