//! The delivery index: the dispatcher's in-memory view of the scheduler, the shards that this node
//! leads, and the connected relays.
//!
//! All times in the index are on the monotonic clock. Stored times come from the leaders' wall
//! clocks, and are converted when a message is read ([`TimeContext`]). Setting the wall clock
//! afterwards therefore changes no retry or lease deadline.
use super::{Events, expires_at, failing_routes::last_error, routing, sender, suspects::Isolation};
use crate::raft::EffectBatch;
use bytes::Bytes;
use sealane_mutants::mutant;
use sealane_runtime::clock::{Gaps, Now};
use sealane_scheduler::{
    BloomFilter, Candidates, Limits, Mail, NewItem, Scheduler, WaitState, WorkItem,
    destination_domain,
};
use sealane_state::{Effect, queries::StoredMessage};
use sealane_types::{GroupId, MessageId, ShardId};
use sealane_wire::v1::{self, recipient_record::State};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// How long the best sample of a relay's clock is kept before a worse one may replace it, in
/// milliseconds.
const CLOCK_SAMPLE_LIFETIME_MS: u64 = 120_000;

/// A connected relay, for `sealane node list`.
#[derive(Debug, Clone)]
pub(crate) struct RelayInfo {
    pub(crate) name: String,
    pub(crate) since_ms: u64,
}

#[derive(Debug)]
pub(super) struct Relay {
    pub(super) session: u64,
    pub(super) events: Events,
    pub(super) since_ms: u64,
    /// A sample of the relay's clock: its reading when it sent a frame, and our monotonic time of
    /// receipt, in milliseconds.
    pub(super) clock_sample: Option<(u64, u64)>,
}

/// The current time and policy, with which stored wall-clock times are converted to monotonic
/// deadlines.
pub(super) struct TimeContext<'a> {
    pub(super) now: Now,
    pub(super) gaps: Gaps,
    /// The duration of a lease in milliseconds, which is the same on all nodes.
    pub(super) lease_ms: u64,
    /// Returns the longest retry delay for a destination after a given number of attempts, in
    /// milliseconds.
    pub(super) longest: &'a dyn Fn(&str, u32) -> u64,
    /// Returns how long mail for a destination is retried while TLS fails, in milliseconds.
    pub(super) tls_lifetime: &'a dyn Fn(&str) -> u64,
}

impl TimeContext<'_> {
    /// Returns the longest plausible wait for a recipient, in milliseconds: its retry delay or,
    /// before the first attempt, the time until the release that the sender requested.
    fn longest(&self, destination: &str, r: &v1::RecipientRecord, release_at_ms: u64) -> u64 {
        match r.attempts {
            0 => release_at_ms.saturating_sub(self.now.wall_ms),
            n => (self.longest)(destination, n),
        }
    }

    /// Returns a recipient's remaining wait in milliseconds. It is capped at `longest`, in case a
    /// wrong clock stored a due time far in the future.
    fn left(&self, destination: &str, r: &v1::RecipientRecord, release_at_ms: u64) -> u64 {
        let left = r.due_ms.saturating_sub(self.now.wall_ms);
        left.min(self.longest(destination, r, release_at_ms))
    }

    /// Returns whether a recipient may be included in an attempt now: it is due, or its due time is
    /// implausibly far ahead.
    pub(super) fn is_attemptable(
        &self,
        destination: &str,
        r: &v1::RecipientRecord,
        release_at_ms: u64,
    ) -> bool {
        let left = r.due_ms.saturating_sub(self.now.wall_ms);
        left == 0 || left > self.longest(destination, r, release_at_ms)
    }
}

/// A lease that the index tracks. `end` is its deadline on the monotonic clock; the stored deadline
/// `until_ms` serves only to detect a renewal.
#[derive(Debug, Clone, Copy)]
struct TrackedLease {
    epoch: u64,
    until_ms: u64,
    end: u64,
}

/// An expired lease that is to be revoked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LeaseToRevoke {
    pub(super) id: MessageId,
    pub(super) epoch: u64,
    pub(super) until_ms: u64,
}

impl LeaseToRevoke {
    pub(super) fn reference(&self) -> v1::LeaseRef {
        v1::LeaseRef {
            id: Bytes::copy_from_slice(self.id.as_bytes()),
            epoch: self.epoch,
            until_ms: self.until_ms,
        }
    }
}

#[derive(Debug, Default)]
struct Shard {
    term: u64,
    /// The number of the build that created this index. The term cannot identify it, because a
    /// shard may be rebuilt within one term.
    build: u64,
    /// The messages that changed or were reloaded during the build. The build skips them, because it
    /// reads without the lock and its copy may be older. `None` once the build is complete.
    building: Option<HashSet<MessageId>>,
    /// The messages with a proposed lease or expiry. Their effects are ignored until the proposal
    /// has finished.
    pending: HashSet<MessageId>,
    /// The messages whose enqueue is proposed with a lease, each with its destination.
    reserved: HashMap<MessageId, String>,
    /// The messages that an operator asked to retry now. Reloading one ends the back-off of its
    /// destinations.
    retried: HashSet<MessageId>,
    /// The active leases that this node knows of.
    leases: HashMap<MessageId, Vec<TrackedLease>>,
    /// A lower bound on the shard's message ids, at which scans start. An id from a relay with a
    /// slow clock lowers it.
    floor: Option<MessageId>,
    /// The lowest id that changed since the current search for the oldest message began. The search
    /// may have missed it.
    since: Option<MessageId>,
}

impl Shard {
    fn exclude_from_build(&mut self, id: MessageId) {
        if let Some(changed) = &mut self.building {
            changed.insert(id);
        }
    }
}

/// A message id that sorts after all real ones, used as the floor of an empty shard.
const MAX_MESSAGE_ID: [u8; 16] = [u8::MAX; 16];

/// The number of an index build that [`Index::follow`] asks its caller to run.
#[derive(Debug, Clone, Copy)]
pub(super) struct Build(u64);

/// The work items for one relay and shard, which are leased in one log entry.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) group: GroupId,
    pub(super) relay: String,
    pub(super) events: Events,
    /// The sample of the relay's clock, as in [`Relay`].
    pub(super) clock_sample: Option<(u64, u64)>,
    pub(super) items: Vec<WorkItem>,
}

#[derive(Debug, Default)]
pub(super) struct Index {
    pub(super) scheduler: Scheduler,
    pub(super) stalls: super::stalls::Stalls,
    /// The revision of the policy whose providers, routes and bulk submitters the scheduler has.
    pub(super) policy_revision: u64,
    shards: BTreeMap<GroupId, Shard>,
    /// The number of builds started so far.
    builds: u64,
    relays: HashMap<String, Relay>,
    isolation: Isolation,
    /// Whether an operator has asked for a retry of which the relays have not been told yet.
    has_retry: bool,
}

impl Index {
    // ---- relays

    pub(super) fn relays(&self) -> Vec<RelayInfo> {
        let mut all: Vec<RelayInfo> = self
            .relays
            .iter()
            .map(|(name, r)| RelayInfo {
                name: name.clone(),
                since_ms: r.since_ms,
            })
            .collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// Registers a relay without credit, and returns the number of connected relays.
    pub(super) fn joined(&mut self, name: &str, relay: Relay) -> usize {
        self.scheduler.worker(name, 0);
        self.relays.insert(name.to_owned(), relay);
        self.relays.len()
    }

    pub(super) fn left(&mut self, name: &str, session: u64) -> usize {
        if self.relays.get(name).is_some_and(|r| r.session == session) {
            self.relays.remove(name);
            self.scheduler.worker_gone(name);
        }
        self.relays.len()
    }

    pub(super) fn clock_sample(&mut self, name: &str, session: u64, clock_sample: (u64, u64)) {
        let Some(r) = self.relays.get_mut(name).filter(|r| r.session == session) else {
            return;
        };
        // Keep the sample with the lowest transit delay, which is the most accurate, but replace
        // old ones because clocks drift.
        let better = r.clock_sample.is_none_or(|(sent, received)| {
            let old = clock_sample.1.saturating_sub(received) > CLOCK_SAMPLE_LIFETIME_MS;
            old || clock_sample.0.saturating_add(received) >= sent.saturating_add(clock_sample.1)
        });
        if better {
            r.clock_sample = Some(clock_sample);
        }
    }

    pub(super) fn credit(&mut self, name: &str, session: Option<u64>, leases: u32) {
        let known = self.relays.get(name);
        if known.is_none_or(|r| session.is_some_and(|s| s != r.session)) {
            return;
        }
        let credits = match (session, leases) {
            // A relay that is draining withdraws all of its credit.
            (Some(_), 0) => 0,
            _ => self.scheduler.credits(name).saturating_add(leases),
        };
        self.scheduler.worker(name, credits);
    }

    // ---- shards

    /// Sets the term in which this node leads a shard, or `None` if it does not. A change drops the
    /// shard's index, and a new term returns the build to run.
    pub(super) fn follow(&mut self, group: GroupId, term: Option<u64>) -> Option<Build> {
        if self.term(group) == term {
            return None;
        }
        self.forget(group);
        let term = term?;
        self.builds += 1;
        let shard = Shard {
            term,
            build: self.builds,
            building: Some(HashSet::new()),
            ..Shard::default()
        };
        self.shards.insert(group, shard);
        Some(Build(self.builds))
    }

    pub(super) fn led(&self) -> Vec<GroupId> {
        self.shards.keys().copied().collect()
    }

    /// Returns the shards whose index is complete.
    pub(super) fn built_shards(&self) -> Vec<GroupId> {
        let built = self.shards.iter().filter(|(_, s)| s.building.is_none());
        built.map(|(group, _)| *group).collect()
    }

    /// Returns the messages that may match a search; see [`Scheduler::search`]. Returns `None` if
    /// the shard's index is not complete.
    pub(super) fn candidates(
        &self,
        group: GroupId,
        wanted: &BloomFilter,
        destination: &str,
        now_ms: u64,
    ) -> Option<Vec<Candidates>> {
        let shard = self.shards.get(&group).filter(|s| s.building.is_none())?;
        let mut all = (self.scheduler).search(ShardId::new(group.0)?, wanted, destination, now_ms);
        all.push(Candidates {
            destination: String::new(),
            wait_state: WaitState::Unknown,
            ids: shard.pending.iter().copied().collect(),
        });
        Some(all)
    }

    /// Returns whether the message is scheduled, pending or reserved, so that it will be acted on.
    pub(super) fn knows(&self, id: MessageId) -> bool {
        self.scheduler.knows(id)
            || self
                .shards
                .get(&id.shard().group())
                .is_some_and(|s| s.pending.contains(&id) || s.reserved.contains_key(&id))
    }

    /// Returns the term for which the shard is indexed.
    pub(super) fn term(&self, group: GroupId) -> Option<u64> {
        self.shards.get(&group).map(|s| s.term)
    }

    pub(super) fn forget(&mut self, group: GroupId) {
        self.shards.remove(&group);
        if let Some(shard) = ShardId::new(group.0) {
            self.scheduler.drop_shard(shard);
        }
    }

    /// Adds one page of messages from a build. Returns `false` if that build has been superseded.
    pub(super) fn page(
        &mut self,
        group: GroupId,
        build: Build,
        page: &[StoredMessage],
        at: &TimeContext<'_>,
    ) -> bool {
        let shard = self.shards.get(&group).filter(|s| s.build == build.0);
        let Some(changed) = shard.and_then(|s| s.building.as_ref()) else {
            return false;
        };
        let unchanged: Vec<_> = page.iter().filter(|m| !changed.contains(&m.id)).collect();
        for m in unchanged {
            self.insert(m, at);
        }
        true
    }

    /// Marks a build as complete, unless it has been superseded.
    pub(super) fn built(&mut self, group: GroupId, build: Build) {
        if let Some(shard) = self.shards.get_mut(&group).filter(|s| s.build == build.0) {
            shard.building = None;
        }
    }

    /// Returns a lower bound on the shard's message ids.
    pub(super) fn floor(&self, group: GroupId) -> Option<MessageId> {
        self.shards.get(&group).and_then(|s| s.floor)
    }

    /// Begins a search for the shard's oldest message, and returns the id at which to start. The
    /// caller must read the state after this call. Only one search may run at a time.
    pub(super) fn search(&mut self, group: GroupId) -> Option<MessageId> {
        let s = self.shards.get_mut(&group)?;
        s.since = None;
        s.floor
    }

    /// Ends the search, and raises the floor to `oldest` (`None` for an empty shard), so that later
    /// scans skip the tombstones before it.
    pub(super) fn searched(&mut self, group: GroupId, oldest: Option<MessageId>) {
        if let Some(s) = self.shards.get_mut(&group) {
            let found = oldest.or(MessageId::from_slice(&MAX_MESSAGE_ID).ok());
            s.floor = found.into_iter().chain(s.since).min();
        }
    }

    // ---- messages

    /// Applies a batch of effects to the index, and returns the messages that must be reloaded from
    /// the state. Leases granted with an enqueue in this batch end at `lease_end`.
    pub(super) fn effects(&mut self, batch: &EffectBatch, lease_end: u64) -> Vec<MessageId> {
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
                Effect::Leased {
                    epoch, until_ms, ..
                } => match shard.reserved.remove(&id) {
                    Some(destination) => {
                        let known = TrackedLease {
                            epoch: *epoch,
                            until_ms: *until_ms,
                            end: lease_end,
                        };
                        shard.leases.insert(id, vec![known]);
                        self.scheduler.leased(id, &destination, *epoch, lease_end);
                    }
                    None => drop(again.insert(id)),
                },
                Effect::Gone(_) => {
                    shard.reserved.remove(&id);
                    shard.leases.remove(&id);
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
    pub(super) fn replace(
        &mut self,
        id: MessageId,
        m: Option<&StoredMessage>,
        at: &TimeContext<'_>,
    ) {
        let Some(shard) = self.shards.get_mut(&id.shard().group()) else {
            return;
        };
        if shard.pending.contains(&id) || shard.reserved.contains_key(&id) {
            return;
        }
        shard.exclude_from_build(id);
        self.scheduler.remove(id);
        let retried = shard.retried.remove(&id);
        let Some(m) = m else {
            shard.leases.remove(&id);
            return;
        };
        self.insert(m, at);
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
        let (sender, release) = (sender::key(m), m.record.release_at_ms());
        let traits = routing::traits(envelope, &sender.submitter);
        for (n, r) in m.recipients.iter().enumerate() {
            let destination = routing::destination(envelope, n);
            let domain = destination_domain(&destination);
            if r.state() == State::Waiting && at.is_attemptable(domain, r, release) {
                self.scheduler.lift_pauses(Mail {
                    destination: &destination,
                    sender: &sender,
                    traits,
                });
            }
        }
    }

    /// Adds a message to the scheduler, with one item per destination that has unsettled
    /// recipients.
    fn insert(&mut self, m: &StoredMessage, at: &TimeContext<'_>) {
        let Some(shard) = self.shards.get_mut(&m.id.shard().group()) else {
            return;
        };
        let before = shard.leases.remove(&m.id).unwrap_or_default();
        let mut leases: Vec<TrackedLease> = Vec::new();
        let envelope = m.record.envelope.as_ref();
        let release = m.record.release_at_ms();
        let priority = envelope.map_or(0, |e| e.priority);
        let first = m.recipients.iter().all(|r| r.attempts == 0);
        let entry = m.record.entry.as_ref();
        let sender = sender::key(m);
        let traits = envelope
            .map(|e| routing::traits(e, &sender.submitter))
            .unwrap_or_default();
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
        };
        let mut waiting: BTreeMap<String, NewItem<'_>> = BTreeMap::new();
        let mut last: BTreeMap<String, (u64, &v1::Reply)> = BTreeMap::new();
        for (n, r) in m.recipients.iter().enumerate() {
            let given = envelope.and_then(|e| e.recipients.get(n));
            let destination = envelope
                .map(|e| routing::destination(e, n))
                .unwrap_or_default();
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
                    let item = waiting.entry(destination).or_insert(NewItem {
                        due_ms,
                        expires_ms,
                        held,
                        ..whole
                    });
                    item.uneven |= (item.due_ms, item.held) != (due_ms, held);
                    // A held recipient is never leased, so its time counts only if all are held.
                    (item.held, item.due_ms) = (item.held, item.due_ms).min((held, due_ms));
                    item.expires_ms = item.expires_ms.min(expires_ms);
                    item.bloom_filter = item
                        .bloom_filter
                        .with_recipient(given.map_or("", |g| g.mailbox.as_str()));
                }
                State::Leased if mutant!(OffersLeased) => {
                    waiting.entry(destination).or_insert(whole);
                }
                State::Leased => {
                    let same =
                        |k: &&TrackedLease| k.epoch == r.epoch && k.until_ms == r.lease_until_ms;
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
                    let mail = Mail {
                        destination: &destination,
                        sender: &sender,
                        traits,
                    };
                    (self.scheduler).leased_for(mail, m.id, known.epoch, known.end);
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
            self.scheduler.upsert(NewItem {
                destination,
                ..*item
            });
        }
        for (destination, (at_ms, reply)) in last {
            (self.scheduler).record_error(&destination, at_ms, || last_error(reply, at_ms));
        }
    }

    pub(super) fn reserve(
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
        let known = !mutant!(ReservesForKnownMessage)
            && (shard.pending.contains(&id) || self.scheduler.knows(id));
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
    pub(super) fn unreserve(&mut self, id: MessageId, relay: &str) {
        let group = id.shard().group();
        let shard = self.shards.get_mut(&group);
        // The reservation is already gone if the enqueue's effect consumed it, or if the shard is
        // no longer led here.
        if shard.is_some_and(|s| s.reserved.remove(&id).is_some()) {
            self.scheduler.remove(id);
        }
        self.credit(relay, None, 1);
    }

    // ---- work

    /// Returns each relay's name and stream, if an operator has asked for a retry since the last call.
    pub(super) fn relays_to_tell_of_retry(&mut self) -> Vec<(String, Events)> {
        if !std::mem::take(&mut self.has_retry) {
            return Vec::new();
        }
        let relays = self.relays.iter();
        relays
            .map(|(name, r)| (name.clone(), r.events.clone()))
            .collect()
    }

    pub(super) fn assign(&mut self, now_ms: u64, max: usize, limits: &impl Limits) -> Vec<Batch> {
        let mut out = Vec::new();
        let shards = &self.shards;
        self.isolation.expire(now_ms, |id| {
            let shard = shards.get(&id.shard().group());
            shard.is_some_and(|s| s.pending.contains(&id) || s.leases.contains_key(&id))
        });
        let limits = self.isolation.limits(limits, now_ms);
        for a in self.scheduler.next(now_ms, max, &limits) {
            let Some(relay) = self.relays.get(&a.worker) else {
                continue;
            };
            let mut by_group: BTreeMap<GroupId, Vec<WorkItem>> = BTreeMap::new();
            for item in a.items {
                let group = item.id.shard().group();
                if let Some(shard) = self.shards.get_mut(&group) {
                    shard.pending.insert(item.id);
                }
                by_group.entry(group).or_default().push(item);
            }
            for (group, items) in by_group {
                for items in rounds(items) {
                    out.push(Batch {
                        group,
                        relay: a.worker.clone(),
                        events: relay.events.clone(),
                        clock_sample: relay.clock_sample,
                        items,
                    });
                }
            }
        }
        out
    }

    /// Records committed leases that end at `end`, so that their messages need not be reloaded.
    pub(super) fn granted(
        &mut self,
        group: GroupId,
        items: &[WorkItem],
        epoch: u64,
        until_ms: u64,
        end: u64,
    ) {
        for item in items {
            if let Some(shard) = self.shards.get_mut(&group) {
                shard.pending.remove(&item.id);
                let known = TrackedLease {
                    epoch,
                    until_ms,
                    end,
                };
                shard.leases.entry(item.id).or_default().push(known);
                // Do this only while the shard is indexed. For a dropped shard, nothing would ever
                // remove the item.
                self.scheduler
                    .leased(item.id, &item.destination, epoch, end);
            }
        }
    }

    pub(super) fn settle(&mut self, group: GroupId, ids: &[MessageId]) {
        if let Some(shard) = self.shards.get_mut(&group) {
            for id in ids {
                shard.pending.remove(id);
            }
        }
    }

    /// Returns the expired leases by shard, and the expired messages, which it marks as pending.
    pub(super) fn expired(
        &mut self,
        now_ms: u64,
        grace_ms: u64,
        max: usize,
    ) -> (BTreeMap<GroupId, Vec<LeaseToRevoke>>, Vec<MessageId>) {
        let mut leases: BTreeMap<GroupId, Vec<LeaseToRevoke>> = BTreeMap::new();
        for l in self
            .scheduler
            .expired_leases(now_ms.saturating_sub(grace_ms), max)
        {
            let group = l.id.shard().group();
            let known = self.shards.get(&group).and_then(|s| s.leases.get(&l.id));
            let known = known.and_then(|all| all.iter().find(|k| k.epoch == l.epoch));
            if let Some(k) = known {
                leases.entry(group).or_default().push(LeaseToRevoke {
                    id: l.id,
                    epoch: l.epoch,
                    until_ms: k.until_ms,
                });
            }
        }
        let messages = self.scheduler.expired_messages(now_ms, max);
        for id in &messages {
            if let Some(shard) = self.shards.get_mut(&id.shard().group()) {
                shard.pending.insert(*id);
            }
        }
        (leases, messages)
    }
}

/// Splits items into batches that each contain a message at most once, so that a message id and an
/// epoch identify one lease.
fn rounds(items: Vec<WorkItem>) -> Vec<Vec<WorkItem>> {
    let mut out: Vec<(HashSet<MessageId>, Vec<WorkItem>)> = Vec::new();
    for item in items {
        match out.iter_mut().find(|(seen, _)| !seen.contains(&item.id)) {
            Some((seen, part)) => {
                seen.insert(item.id);
                part.push(item);
            }
            None => out.push((HashSet::from([item.id]), vec![item])),
        }
    }
    out.into_iter().map(|(_, part)| part).collect()
}

#[cfg(test)]
mod tests;
