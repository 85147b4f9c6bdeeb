//! Keeps the index in step with the stored messages, and reserves those that are leased with their
//! enqueue.
use super::{Index, TimeContext, TrackedLease};
use crate::{
    queue::dispatch::{expires_at, failing_routes::last_error, routing, sender, troubles},
    raft::EffectBatch,
};
use sealane_mutants::mutant;
use sealane_scheduler::{BloomFilter, Limits, Mail, NewItem, SenderKey, Trouble, destination_domain};
use sealane_state_machine::{Effect, queries::StoredMessage};
use sealane_types::MessageId;
use sealane_wire::v1::{self, recipient_record::State};
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

impl Index {
    /// Applies a batch of effects to the index, and returns the messages that must be reloaded from
    /// the state. Leases granted with an enqueue in this batch end at `lease_end`.
    pub(crate) fn effects(&mut self, batch: &EffectBatch, lease_end: u64) -> Vec<MessageId> {
        let Some(shard) = self.shards.get_mut(&batch.group) else {
            return Vec::new();
        };
        let mut again = BTreeSet::new();
        for effect in &batch.effects {
            if let Effect::Retried(id) = effect {
                shard.retried.insert(*id);
            }
            let Some(id) = effect.message() else { continue };
            if !matches!(effect, Effect::Gone(_)) {
                shard.floor = shard.floor.map(|f| f.min(id));
                shard.since = Some(shard.since.map_or(id, |s| s.min(id)));
            }
            shard.exclude_from_build(id);
            if shard.pending.contains(&id) {
                continue;
            }
            match effect {
                Effect::Leased { epoch, until_ms, .. } => match shard.reserved.remove(&id) {
                    Some(destination) => {
                        let known = TrackedLease { epoch: *epoch, until_ms: *until_ms, end: lease_end };
                        shard.leases.insert(id, vec![known]);
                        self.scheduler.leased(id, &destination, *epoch, lease_end);
                    }
                    None => drop(again.insert(id)),
                },
                Effect::Gone(_) => {
                    shard.reserved.remove(&id);
                    shard.leases.remove(&id);
                    shard.braked.remove(id);
                    again.remove(&id);
                    self.scheduler.remove(id);
                }
                _ => drop(again.insert(id)),
            }
        }
        again.into_iter().collect()
    }

    /// Replaces a message's index entries with its stored state `m`, or removes them for `None`.
    /// Skips pending and reserved messages.
    pub(crate) fn replace(&mut self, id: MessageId, m: Option<&StoredMessage>, at: &TimeContext<'_>) {
        let Some(shard) = self.shards.get_mut(&id.shard().group()) else {
            return;
        };
        if shard.pending.contains(&id) || shard.reserved.contains_key(&id) {
            return;
        }
        shard.exclude_from_build(id);
        // A renewal replaces the lease of an attempt that goes on waiting.
        let stalled = self.scheduler.stalled_leases(id);
        self.scheduler.remove(id);
        let retried = shard.retried.remove(&id);
        let Some(m) = m else {
            shard.leases.remove(&id);
            shard.braked.remove(id);
            return;
        };
        self.insert(m, at);
        for epoch in stalled {
            self.scheduler.stalled(id, epoch);
        }
        if retried {
            self.lift_pauses(m, at);
            self.has_retry = true;
        }
    }

    /// Ends the pauses that apply to a message that an operator asked to retry now.
    fn lift_pauses(&mut self, m: &StoredMessage, at: &TimeContext<'_>) {
        let Some(envelope) = &m.record.envelope else {
            return;
        };
        let sender = sender::key(m);
        let release = m.record.release_at_ms();
        let traits = routing::traits(envelope, &sender.submitter);
        for (n, r) in m.recipients.iter().enumerate() {
            let destination = routing::destination(envelope, n);
            let domain = destination_domain(&destination);
            if r.state() == State::Waiting && at.is_attemptable(domain, r, release) {
                self.scheduler.lift_pauses(Mail { destination: &destination, sender: &sender, traits });
            }
        }
    }

    /// Adds a message to the scheduler, with one item per destination that has unsettled
    /// recipients.
    pub(super) fn insert(&mut self, m: &StoredMessage, at: &TimeContext<'_>) {
        let Some(shard) = self.shards.get_mut(&m.id.shard().group()) else {
            return;
        };
        let mut m = Cow::Borrowed(m);
        if let Some(login) = self.brakes.holding(m.record.entry.as_ref()) {
            shard.braked.insert(m.id, login, m.record.entry.as_ref().map_or(0, |entry| entry.over_limit_since_ms));
            self.brakes.apply(m.to_mut());
        }
        let m = &*m;
        let before = shard.leases.remove(&m.id).unwrap_or_default();
        let mut leases: Vec<TrackedLease> = Vec::new();
        let envelope = m.record.envelope.as_ref();
        let release = m.record.release_at_ms();
        let priority = envelope.map_or(0, |e| e.priority);
        let first = m.recipients.iter().all(|r| r.attempts == 0);
        let entry = m.record.entry.as_ref();
        let is_tried_alone = m.recipients.iter().any(|r| r.state() == State::Waiting && at.pause_ms(r).is_some());
        let sender = SenderKey { is_tried_alone, ..sender::key(m) };
        let traits = envelope.map(|e| routing::traits(e, &sender.submitter)).unwrap_or_default();
        let whole = NewItem {
            id: m.id,
            destination: "",
            sender: &sender,
            traits,
            // Prefer the accepting relay for the first attempt, because it still has the body in
            // memory.
            prefer: entry.filter(|_| first).map_or("", |e| e.relay.as_str()),
            due_ms: at.now.steady_ms,
            expires_ms: at.now.steady_at(at.gaps.expiry(&m.record)),
            held: false,
            priority: i8::try_from(priority).unwrap_or(0),
            bloom_filter: BloomFilter::default()
                .with_sender(envelope.map_or("", |e| e.reverse_path.as_str()))
                .with_message_id(entry.map_or("", |e| e.message_id.as_str())),
            uneven: false,
            trouble: Trouble::None,
        };
        let mut waiting: BTreeMap<String, NewItem<'_>> = BTreeMap::new();
        let mut last: BTreeMap<String, (u64, &v1::Reply)> = BTreeMap::new();
        for (n, r) in m.recipients.iter().enumerate() {
            let given = envelope.and_then(|e| e.recipients.get(n));
            let destination = envelope.map(|e| routing::destination(e, n)).unwrap_or_default();
            let domain = destination_domain(&destination);
            match r.state() {
                State::Waiting | State::Held => {
                    let held = r.state() == State::Held;
                    let due_ms = at.now.steady_ms.saturating_add(at.left(domain, r, release));
                    if let Some(reply) = &r.last_reply {
                        let latest = last.entry(destination.clone()).or_insert((0, reply));
                        if latest.0 < r.last_attempt_ms {
                            *latest = (r.last_attempt_ms, reply);
                        }
                    }
                    let expires = expires_at(&at.gaps, &m.record, r, || (at.tls_lifetime)(domain));
                    let expires_ms = at.now.steady_at(expires);
                    let item = waiting.entry(destination).or_insert(NewItem { due_ms, expires_ms, held, ..whole });
                    item.uneven |= (item.due_ms, item.held) != (due_ms, held);
                    // A held recipient is never leased, so its time counts only if all are held.
                    (item.held, item.due_ms) = (item.held, item.due_ms).min((held, due_ms));
                    item.expires_ms = item.expires_ms.min(expires_ms);
                    if matches!(item.trouble, Trouble::None | Trouble::AwaitsRecipient) {
                        item.trouble = troubles::of(&m.record, n, r);
                    }
                    item.bloom_filter = item.bloom_filter.with_recipient(given.map_or("", |g| g.mailbox.as_str()));
                }
                State::Leased if mutant!(OffersLeased) => {
                    waiting.entry(destination).or_insert(whole);
                }
                State::Leased => {
                    let same = |k: &&TrackedLease| k.epoch == r.epoch && k.until_ms == r.lease_until_ms;
                    // Give a newly seen or renewed lease a full duration from now. Its holder began
                    // counting earlier, so it stops first.
                    let end = if mutant!(EndsLeaseByWallClock) {
                        at.now.steady_at(r.lease_until_ms)
                    } else {
                        at.now.steady_ms.saturating_add(at.lease_ms)
                    };
                    let known = before.iter().find(same).copied().unwrap_or(TrackedLease {
                        epoch: r.epoch,
                        until_ms: r.lease_until_ms,
                        end,
                    });
                    let mail = Mail { destination: &destination, sender: &sender, traits };
                    self.scheduler.leased_for(mail, m.id, known.epoch, known.end);
                    if !leases.iter().any(|k| k.epoch == known.epoch) {
                        leases.push(known);
                    }
                }
                _ => {}
            }
        }
        if !leases.is_empty() {
            shard.leases.insert(m.id, leases);
        }
        for (destination, item) in &waiting {
            self.scheduler.upsert(NewItem { destination, ..*item });
        }
        for (destination, (at_ms, reply)) in last {
            self.scheduler.record_error(&destination, at_ms, || last_error(reply, at_ms));
        }
    }

    pub(crate) fn reserve(
        &mut self,
        id: MessageId,
        mail: Mail<'_>,
        relay: &str,
        now_ms: u64,
        limits: &impl Limits,
    ) -> bool {
        let group = id.shard().group();
        let Some(shard) = self.shards.get_mut(&group) else {
            return false;
        };
        // Do not reserve for a repeated enqueue of a known message. It produces no effect, so
        // nothing would clear the reservation.
        let known = !mutant!(ReservesForKnownMessage) && (shard.pending.contains(&id) || self.scheduler.knows(id));
        if shard.building.is_some() || shard.reserved.contains_key(&id) || known {
            return false;
        }
        let taken = self.scheduler.reserve(id, mail, relay, now_ms, limits);
        if taken {
            shard.reserved.insert(id, mail.destination.to_owned());
        }
        taken
    }

    /// Cancels a reservation and refunds its credit, which the relay will not return since it never
    /// learnt of a lease. This holds even if the lease was committed: the relay could learn of it
    /// only through another enqueue, which spends another credit.
    pub(crate) fn unreserve(&mut self, id: MessageId, relay: &str) {
        let group = id.shard().group();
        let shard = self.shards.get_mut(&group);
        // The reservation is already gone if the enqueue's effect consumed it, or if the shard is
        // no longer led here.
        if shard.is_some_and(|s| s.reserved.remove(&id).is_some()) {
            self.scheduler.remove(id);
        }
        self.credit(relay, None, 1);
    }
}
