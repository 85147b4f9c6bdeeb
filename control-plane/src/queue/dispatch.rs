//! The dispatcher, which leases due mail to relays. Each node has one delivery index for all shards
//! that it leads.
//!
//! ```text
//!  effects of apply ─► changed ids ─► read the state again ─┐
//!  new leadership ─► build: the shard's messages, in pages ─┤► Scheduler
//!  enqueue of a relay that would deliver at once ─ reserve ─┤    │ next()
//!  relay credits ───────────────────────────────────────────┘    ▼
//!                              LeaseOp proposed, granted ─► Lease event to the relay   (grant.rs)
//! ```
//!
//! The index is only a cache of the replicated state: if it is wrong, the state machine merely
//! refuses a lease. The dispatcher's task and the relays' streams share it under one lock, which is
//! never held across an await or a write.
mod braked;
mod build;
mod capabilities;
mod failing_routes;
mod grant;
mod incarnations;
mod index;
mod providers;
pub(crate) mod reasons;
mod reported_holds;
mod revoke;
mod routing;
mod rules;
mod sender;
mod stalls;
mod summary;
mod supply;
mod suspects;
mod troubles;
mod verdict;
mod watchdog;
mod watched;
mod words;

pub(crate) use braked::BrakedMail;
pub(crate) use incarnations::StreamEnd;
pub(crate) use suspects::DeathLimit;

use crate::{
    metrics::Metrics,
    policy_view::PolicyView,
    raft::{EffectBatch, Groups, Missed},
};
use capabilities::Capabilities;
use grant::Grant;
use incarnations::Incarnations;
use index::{Index, Relay, RelayInfo, TimeContext};
use reported_holds::ReportedHolds;
use rules::Holds;
use sealane_runtime::clock::{Gaps, Now};
use sealane_scheduler::{Limits as _, Mail, SenderKey, retry_at};
use sealane_state_machine::{Effect, queries};
use sealane_types::{GroupId, MessageId};
use sealane_wire::{
    gates,
    v1::{self, recipient_record::State, reply::Origin},
};
use std::{
    sync::{Arc, Mutex, MutexGuard, atomic::AtomicU64},
    time::Duration,
};
use tokio::sync::{Notify, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Interval between checks for time-driven work, such as due retries and expired leases, while mail moves.
const TICK: Duration = Duration::from_millis(50);
/// Interval at which leadership, limits and queue metrics are refreshed, while mail moves.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of messages leased in one entry.
const BATCH: usize = 128;
/// Grace period before an expired lease is revoked, in milliseconds, since the relay's clock may
/// run slightly slower. A lease is timed on this node's monotonic clock, from when the node
/// proposed or first saw it.
const LEASE_GRACE_MS: u64 = 2_000;
/// Number of leases granted per connection that a destination allows, so that no connection idles
/// while its next lease is committed. On a busy node most of these leases are waiting for a commit,
/// not for a connection.
const LEASES_PER_CONNECTION: u32 = 16;

/// How far the wall clock may move against the monotonic one before the indexes are rebuilt, in
/// milliseconds. It exceeds what the comparison with the other nodes' clocks adds and takes away.
const MAX_CLOCK_DRIFT_MS: u64 = 15_000;

/// Pause before retrying an expiry that was not recorded.
const EXPIRE_AGAIN: Duration = Duration::from_secs(5);

/// The sending side of a relay's Deliver stream.
pub(crate) type Events = mpsc::Sender<Result<v1::DeliverEvent, Status>>;

/// A cloneable handle to the node's dispatcher.
#[derive(Debug, Clone)]
pub(crate) struct Dispatch(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    groups: Arc<Groups>,
    policy: PolicyView,
    metrics: Arc<Metrics>,
    lease: Duration,
    /// `None` if the deaths of relays are not counted.
    death_limit: Option<DeathLimit>,
    incarnations: Mutex<Incarnations>,
    index: Mutex<Index>,
    holds: Mutex<Arc<Holds>>,
    /// Locked before `holds`.
    reported_holds: Mutex<ReportedHolds>,
    capabilities: Mutex<Arc<Capabilities>>,
    /// The number of kept bounces at the last count, and of those kept since.
    kept_bounces: AtomicU64,
    /// Wakes the dispatcher's task when more work may be assignable.
    work: Notify,
    /// Wakes the token supply task when a destination may need rate tokens.
    short: Notify,
}

/// Returns when a recipient will be bounced if nothing changes, in Unix milliseconds. That is the
/// message's expiry time, or the end of the shorter TLS lifetime if its last attempt failed on TLS.
/// A held recipient always has the full lifetime. An operator may have extended or ended either.
pub(crate) fn expires_at(
    gaps: &Gaps,
    m: &v1::MessageRecord,
    r: &v1::RecipientRecord,
    tls_lifetime_ms: impl FnOnce() -> u64,
) -> u64 {
    let last = r.last_reply.as_ref().map(v1::Reply::effective_origin);
    if last != Some(Origin::Tls) || r.state() == State::Held {
        return m.steered_expiry(r, gaps.expiry(m));
    }
    let short = gaps.after(m.begins_at_ms(), tls_lifetime_ms());
    m.steered_expiry(r, gaps.expiry(m).min(short))
}

/// Returns the term for which a shard should be indexed, or `None` to drop its index.
///
/// An existing index (term `known`) is kept while this node has only `lately` led in that term and
/// its quorum is slow to answer. Rebuilding the index of a long queue after each hiccup would keep
/// an overloaded machine overloaded.
fn followed(known: Option<u64>, leading: Option<u64>, lately: Option<u64>) -> Option<u64> {
    leading.or(lately.filter(|_| lately == known))
}

/// Returns the groups whose count of missed effect batches has changed.
fn changed_groups(before: &Missed, now: &Missed) -> Vec<GroupId> {
    let grew = now.iter().filter(|(g, n)| before.get(g) != Some(n));
    grew.map(|(g, _)| *g).collect()
}

/// The component that bounces expired messages.
pub(crate) trait Expire: Send + Sync + 'static {
    /// Bounces the expired recipients of a message. Returns `false` if that was not recorded.
    fn expire(&self, id: MessageId) -> impl Future<Output = bool> + Send;
}

impl Dispatch {
    pub(crate) fn new(
        groups: Arc<Groups>,
        policy: PolicyView,
        metrics: Arc<Metrics>,
        lease: Duration,
        death_limit: Option<DeathLimit>,
    ) -> Self {
        Self(Arc::new(Shared {
            groups,
            policy,
            metrics,
            lease,
            death_limit,
            incarnations: Mutex::default(),
            index: Mutex::default(),
            holds: Mutex::default(),
            reported_holds: Mutex::default(),
            capabilities: Mutex::default(),
            kept_bounces: AtomicU64::new(0),
            work: Notify::new(),
            short: Notify::new(),
        }))
    }

    fn now(&self) -> Now {
        self.0.groups.clock().now()
    }

    fn gaps(&self) -> Gaps {
        self.0.groups.clock().gaps()
    }

    /// Returns the time of the monotonic clock that the index uses, in milliseconds.
    fn steady_ms(&self) -> u64 {
        self.0.groups.clock().steady_ms()
    }

    fn lease_ms(&self) -> u64 {
        u64::try_from(self.0.lease.as_millis()).unwrap_or(u64::MAX)
    }

    /// Calls `read` with the current time and policy, which are needed to interpret stored
    /// timestamps.
    fn at<T>(&self, read: impl FnOnce(&TimeContext<'_>) -> T) -> T {
        let policy = self.0.policy.current().parsed;
        let longest = |destination: &str, attempts: u32| match attempts {
            0 => 0,
            n => retry_at(&policy.retry(destination).delays_ms, n, 0, 999),
        };
        read(&TimeContext {
            now: self.now(),
            gaps: self.gaps(),
            lease_ms: self.lease_ms(),
            death_limit: self.0.death_limit,
            longest: &longest,
            tls_lifetime: &|destination| policy.retry(destination).tls_lifetime_ms,
        })
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        self.0.index.lock().expect("no panic while held")
    }

    /// Returns the shards whose index is complete, each with a lower bound on its message ids.
    pub(crate) fn led(&self) -> Vec<(GroupId, Option<MessageId>)> {
        let index = self.index();
        index.built_shards().into_iter().map(|group| (group, index.floor(group))).collect()
    }

    /// Returns the relays that have a delivery stream to this node.
    pub(crate) fn relays(&self) -> Vec<RelayInfo> {
        self.index().relays()
    }

    // ---- from delivery streams

    pub(crate) fn joined(&self, name: &str, session: u64, version: u32, events: Events) {
        self.learn_version(name, session, version);
        let relay = Relay { session, events, since_ms: self.now().wall_ms, clock_sample: None, displaced: Vec::new() };
        let relays = self.index().joined(name, relay);
        self.0.metrics.relays(relays);
        if self.incarnations().running(name) > 1 {
            tracing::warn!(
                relay = name,
                "two relays seem to run under this name, and only the later one delivers: give each its own"
            );
        }
    }

    pub(crate) fn left(&self, name: &str, session: u64) {
        self.forget_capabilities(name, session);
        let relays = self.index().left(name, session);
        self.0.metrics.relays(relays);
    }

    /// Records a sample of a relay's clock: `sent_ms` is its reading when it sent the frame just
    /// received, or 0 if it sent none.
    pub(crate) fn clock_sample(&self, name: &str, session: u64, sent_ms: u64) {
        if sent_ms > 0 {
            let received = self.steady_ms();
            self.index().clock_sample(name, session, (sent_ms, received));
        }
    }

    /// Adds credit for `leases` more leases to a relay. A value of 0 withdraws all of its credit.
    pub(crate) fn credit(&self, name: &str, session: u64, leases: u32) {
        self.index().credit(name, Some(session), leases);
        self.0.work.notify_one();
    }

    /// Tells the scheduler that a relay returned these leases because it got no connection slot for
    /// their destinations.
    pub(crate) fn no_connection_slot(&self, leases: &[(MessageId, u64)]) {
        let now = self.steady_ms();
        let rules = self.rules();
        let mut index = self.index();
        for (id, epoch) in leases {
            index.scheduler.no_connection_slot(*id, *epoch, now, &rules);
        }
    }

    // ---- from submit streams

    /// Reserves a lease for a message that `relay` is enqueuing and could deliver at once. On
    /// `true`, the caller proposes the enqueue with a lease, and must call [`Self::unreserve`]
    /// unless the relay is told of that lease. Bulk mail gets no reservation, so that it leaves
    /// credit for other mail.
    pub(crate) fn reserve(&self, id: MessageId, envelope: &v1::Envelope, entry: &v1::EntryRecord, relay: &str) -> bool {
        let submitter = &entry.submitter;
        let Some(destination) = routing::only_destination(envelope) else {
            return false;
        };
        let rules = self.rules();
        let sender = &SenderKey::of_submitter(submitter);
        if rules.policy.submitters().is_bulk(submitter) || !rules.suits(relay, &destination, sender) {
            return false;
        }
        let mail = Mail { destination: &destination, sender, traits: routing::traits(envelope, submitter) };
        // The lease could go to one relay of a name, and use up the credit of the other.
        let mut index = self.index();
        !index.has_namesakes(relay)
            && index.brakes.holding(Some(entry)).is_none()
            && index.reserve(id, mail, relay, self.steady_ms(), &rules)
    }

    /// Cancels a reservation whose lease the relay was not told of, because it was not committed or
    /// the outcome is unknown.
    pub(crate) fn unreserve(&self, id: MessageId, relay: &str) {
        self.index().unreserve(id, relay);
        // Reload the message: another enqueue of it may have been applied, and its effect was
        // ignored during the reservation.
        self.reread(id.shard().group(), vec![id]);
        self.0.work.notify_one();
    }

    // ---- the task

    /// Keeps the index current and assigns leases, until `stop`.
    pub(crate) async fn run(
        self,
        expire: Arc<impl Expire>,
        mut effects: mpsc::Receiver<EffectBatch>,
        mut missed: watch::Receiver<Missed>,
        stop: CancellationToken,
    ) {
        let mut ticks = self.0.groups.metronome().poll(TICK);
        let mut looks = self.0.groups.metronome().poll(POLL_INTERVAL);
        let mut role_changes = self.0.groups.role_changes();
        let mut batches = Vec::new();
        let mut known = Missed::new();
        let mut doubt_changes = self.0.groups.clock().doubt_changes();
        let mut converted_at = self.now();
        self.refresh_holds();
        self.follow_policy();
        loop {
            let mut is_activity = true;
            tokio::select! {
                () = stop.cancelled() => return,
                n = effects.recv_many(&mut batches, 64) => {
                    if n == 0 { return; }
                    batches.drain(..).for_each(|b| self.effects(b));
                }
                () = self.0.work.notified() => {}
                Ok(()) = role_changes.changed() => {}
                Ok(()) = missed.changed() => {
                    let now = missed.borrow_and_update().clone();
                    self.missed(&changed_groups(&known, &now));
                    known = now;
                }
                Ok(()) = doubt_changes.changed() => {
                    if self.0.groups.clock().confirmed_ms().is_ok() {
                        converted_at = self.follow_clock();
                    }
                }
                () = looks.tick() => {
                    is_activity = false;
                    let now = self.now();
                    if converted_at.wall_at(now.steady_ms).abs_diff(now.wall_ms) > MAX_CLOCK_DRIFT_MS {
                        converted_at = self.follow_clock();
                    }
                    self.follow_policy();
                    self.expire_reported_holds();
                    self.follow_leadership();
                    self.index().scheduler.limits_changed();
                }
                () = ticks.tick() => {
                    is_activity = false;
                    self.expire(&expire);
                }
            }
            if is_activity {
                ticks.note_activity();
                looks.note_activity();
            }
            self.assign();
        }
    }

    /// Recovers from lost effects of these groups, by reloading group 0's state or dropping a
    /// shard's index for a rebuild.
    fn missed(&self, groups: &[GroupId]) {
        for group in groups {
            if *group == GroupId::META {
                self.0.policy.refresh();
                self.0.groups.refresh_registry();
                self.0.groups.refresh_revocations();
                self.refresh_holds();
            } else if self.index().term(*group).is_some() {
                tracing::info!(shard = %group, "too much changed at once: rebuilding the delivery index");
                self.index().forget(*group);
            }
        }
    }

    /// Drops every index for a rebuild after a step of the wall clock, because its deadlines were converted
    /// from the stored ones by the old time. Returns the new time.
    fn follow_clock(&self) -> Now {
        let now = self.now();
        let mut index = self.index();
        for shard in index.led() {
            index.forget(shard);
        }
        now
    }

    fn effects(&self, batch: EffectBatch) {
        if batch.group == GroupId::META {
            if batch.effects.contains(&Effect::Nodes) {
                self.0.groups.refresh_registry();
            }
            if batch.effects.contains(&Effect::Revocations) {
                self.0.groups.refresh_revocations();
            }
            if batch.effects.contains(&Effect::Holds) {
                self.refresh_holds();
            }
            self.0.policy.refresh();
            return;
        }
        let lease_end = self.steady_ms().saturating_add(self.lease_ms());
        let again = self.index().effects(&batch, lease_end);
        self.reread(batch.group, again);
    }

    /// Reloads messages from the state, and updates their entries in the index.
    fn reread(&self, group: GroupId, ids: Vec<MessageId>) {
        let Some(g) = self.0.groups.group(group).filter(|_| !ids.is_empty()) else {
            return;
        };
        let reader = g.store().reader();
        self.at(|at| {
            for id in ids {
                // Read under the index lock, so that the effects of any later entry reach the index
                // after this update.
                let mut index = self.index();
                match queries::message(&reader, id) {
                    Ok(m) => index.replace(id, m.as_ref(), at),
                    Err(e) => tracing::error!(message_id = %id, error = %e, "message unreadable"),
                }
            }
        });
    }

    /// Builds the index of each shard that this node has begun to lead, drops those of the others,
    /// and updates the queue metrics.
    fn follow_leadership(&self) {
        for group in self.0.groups.iter().filter(|g| g.id() != GroupId::META) {
            let known = self.index().term(group.id());
            let term = followed(known, group.leading(), group.led_lately());
            if let Some(build) = self.index().follow(group.id(), term) {
                tokio::spawn(self.clone().build(group.clone(), build));
            }
            if term.is_none() {
                self.0.metrics.shard(group.id().0, None);
            }
        }
        let now = self.now().wall_ms;
        let led = self.index().led();
        for id in led {
            let Some(group) = self.0.groups.group(id) else {
                continue;
            };
            let floor = self.index().search(id);
            let reader = group.store().reader();
            let depth = queries::count(&reader);
            let oldest = match depth {
                Ok(0) => Ok(None),
                _ => queries::oldest(&reader, floor),
            };
            let depth = depth.unwrap_or(0);
            if let Ok(oldest) = oldest {
                self.index().searched(id, oldest);
            }
            let oldest = oldest.ok().flatten();
            let age = oldest.map_or(0, |at| now.saturating_sub(at.time_ms()));
            self.0.metrics.shard(id.0, Some((depth, Duration::from_millis(age))));
        }
    }

    /// Revokes expired leases, and bounces expired messages.
    fn expire(&self, expire: &Arc<impl Expire>) {
        let now = self.steady_ms();
        let (leases, messages) = self.index().expired(now, LEASE_GRACE_MS, BATCH);
        for (group, leases) in leases {
            let group = self.0.groups.group(group);
            // While the quorum is slow, the relays' reports are waiting for it too. A revocation
            // would get into the log ahead of them.
            let Some(group) = group.filter(|g| g.leads().is_some()) else {
                continue;
            };
            self.0.metrics.lease_expired(leases.len() as u64);
            tracing::info!(shard = %group.id(), leases = leases.len(), "taking back leases of a silent relay");
            tokio::spawn(self.clone().revoke(group, leases));
        }
        for id in messages {
            let expire = expire.clone();
            let dispatch = self.clone();
            tokio::spawn(async move {
                if !expire.expire(id).await {
                    // Back off: the shard cannot commit right now, or its time is still behind our
                    // clock.
                    tokio::time::sleep(EXPIRE_AGAIN).await;
                }
                dispatch.settled(id.shard().group(), vec![id], "", 0);
            });
        }
    }

    /// Finishes a proposal about these messages: returns unused credits to the relay, and reloads
    /// the messages, whose effects were ignored while they were pending.
    fn settled(&self, group: GroupId, ids: Vec<MessageId>, relay: &str, unused_credits: u32) {
        {
            let mut index = self.index();
            index.credit(relay, None, unused_credits);
            index.settle(group, &ids);
        }
        self.reread(group, ids);
        self.0.work.notify_one();
    }

    fn assign(&self) {
        let rules = self.rules();
        let (retried, grants) = {
            let mut index = self.index();
            let retried = index.relays_to_tell_of_retry();
            (retried, index.assign(self.steady_ms(), BATCH, &rules))
        };
        // The event precedes the leases of the retried mail. It is only a hint, so a full stream may drop it.
        for (relay, events) in retried {
            if rules.capabilities.version(&relay) >= gates::RETRIED_EVENT {
                let frame = Some(v1::deliver_event::Frame::Retried(v1::Retried {}));
                let _ = events.try_send(Ok(v1::DeliverEvent { frame }));
            }
        }
        let more = grants.len() >= BATCH;
        if self.index().scheduler.is_short() {
            self.0.short.notify_one();
        }
        for batch in grants {
            let Some(group) = self.0.groups.group(batch.group) else {
                continue;
            };
            let grant = Grant { dispatch: self.clone(), group, batch };
            tokio::spawn(grant.run());
        }
        if more {
            self.0.work.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_quorum_neither_drops_nor_builds_an_index() {
        assert_eq!(followed(Some(3), None, Some(3)), Some(3));
        // A slow quorum never starts an index, nor carries one into another term.
        assert_eq!(followed(None, None, Some(3)), None);
        assert_eq!(followed(Some(2), None, Some(3)), None);
        assert_eq!(followed(Some(2), Some(3), Some(3)), Some(3));
        assert_eq!(followed(Some(3), None, None), None);
    }

    #[test]
    fn only_the_shard_that_changed_unseen_is_read_again() {
        let before = Missed::from([(GroupId(1), 2), (GroupId(2), 1)]);
        let now = Missed::from([(GroupId(1), 2), (GroupId(2), 2), (GroupId(3), 1)]);
        assert_eq!(changed_groups(&before, &now), [GroupId(2), GroupId(3)]);
        assert!(changed_groups(&now, &now).is_empty());
    }
}
