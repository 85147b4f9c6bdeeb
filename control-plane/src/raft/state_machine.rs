//! openraft's state machine on [`sealane_state_machine::apply`] and [`sealane_store`].
//!
//! Each run of entries is committed in one write batch, together with the applied position. The
//! batch is not synced, because the log entries that produced it precede it in the same WAL. A
//! snapshot is only a log position; the state is read when it is sent.
use super::{
    codec,
    effect_feed::EffectFeed,
    log_store::io_error,
    retention::Retention,
    types::{Answer, Entry, LogId, SnapshotMeta, StoredMembership, TypeConfig},
};
use futures_util::{FutureExt, Stream, StreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    storage::{ApplyResponder, EntryResponder, RaftStateMachine},
};
use sealane_runtime::blocking;
use sealane_state_machine::Effect;
use sealane_store::{Applied, GroupStore, StagedSnapshot};
use sealane_types::GroupId;
use sealane_wire::v1;
use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex},
};
use tokio::sync::{mpsc, watch};

/// Maximum number of entries applied in one write batch.
const BATCH: usize = 256;

/// What applying a run of entries changed, in log order.
#[derive(Debug)]
pub struct EffectBatch {
    /// The group that applied the entries.
    pub group: GroupId,
    /// The log index of the run's last entry.
    pub applied: u64,
    /// The changes that the entries made.
    pub effects: Vec<Effect>,
}

/// For each group, how often its effects were not published, because the channel was full or a
/// snapshot was installed. When a count changes, consumers must reload that group's state.
pub type Missed = BTreeMap<GroupId, u64>;

/// The data of a snapshot: the store to read it from when sending, or the staged file after
/// receipt.
#[derive(Debug)]
pub(super) enum SnapshotData {
    Outgoing(GroupStore),
    Incoming(StagedSnapshot),
}

fn stopped() -> io::Error {
    io::Error::other("this instance was stopped")
}

type Pinned = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>;

/// The state machine of one group.
#[derive(Debug)]
pub(super) struct StateMachine {
    group: GroupId,
    store: GroupStore,
    applied: Applied,
    effects: mpsc::Sender<EffectBatch>,
    missed: watch::Sender<Missed>,
    /// The effects for the search index.
    pub(super) feed: Arc<EffectFeed>,
    /// The log retention state, which receives the leader's [`Effect::Settled`] announcements.
    retention: Arc<Retention>,
    /// Whether another instance has taken over the store. The lock is held while this one writes.
    retired: Arc<Mutex<bool>>,
}

impl StateMachine {
    pub(super) fn new(
        group: GroupId,
        store: GroupStore,
        effects: mpsc::Sender<EffectBatch>,
        missed: watch::Sender<Missed>,
        retention: Arc<Retention>,
        retired: Arc<Mutex<bool>>,
    ) -> io::Result<Self> {
        let applied = store.applied().map_err(io_error)?;
        Ok(Self { group, store, applied, effects, missed, feed: Arc::default(), retention, retired })
    }

    fn publish(&self, effects: Vec<Effect>) {
        let Some(last) = self.applied.last else {
            return;
        };
        if !effects.is_empty() {
            let batch = EffectBatch { group: self.group, applied: last.index, effects };
            if self.effects.try_send(batch).is_err() {
                self.missed();
            }
        }
    }

    fn missed(&self) {
        self.missed.send_modify(|all| *all.entry(self.group).or_default() += 1);
    }

    /// Applies a run of entries in one write batch. Returns their replies, in order, and their
    /// effects.
    fn apply_run(&mut self, run: &[Entry]) -> io::Result<(Vec<Answer>, Vec<Effect>)> {
        let retired = self.retired.lock().expect("no panic while held");
        if *retired {
            return Err(stopped());
        }
        let mut txn = self.store.transaction();
        let mut applied = self.applied.clone();
        let mut answers = Vec::with_capacity(run.len());
        let mut effects = Vec::new();
        for entry in run {
            let answer = match &entry.payload {
                EntryPayload::Blank => v1::CommandReply::default(),
                EntryPayload::Membership(m) => {
                    applied.membership_at = Some(codec::position(&entry.log_id));
                    applied.membership = codec::membership_bytes(m);
                    v1::CommandReply::default()
                }
                EntryPayload::Normal(p) => sealane_state_machine::apply(
                    &mut txn,
                    self.group,
                    entry.log_id.index,
                    &p.header,
                    p.body.len(),
                    &mut effects,
                )
                .map_err(io::Error::other)?,
            };
            applied.last = Some(codec::position(&entry.log_id));
            answers.push(Answer(answer));
        }
        txn.set_applied(applied.clone());
        txn.commit().map_err(io_error)?;
        self.applied = applied;
        self.feed.add(&effects);
        effects.retain(|e| match e {
            Effect::Refused(_) | Effect::Forgotten(_) => false,
            Effect::Settled(index) => {
                self.retention.settle(*index);
                false
            }
            _ => true,
        });
        Ok((answers, effects))
    }

    fn current_snapshot(&self) -> io::Result<Option<Pinned>> {
        if self.applied.last.is_none() {
            return Ok(None);
        }
        let meta = SnapshotMeta {
            last_log_id: self.applied.last.map(codec::log_id),
            last_membership: codec::stored_membership(&self.applied)?,
        };
        // The state is pinned only when the snapshot is sent, so what is sent may be newer than
        // this position.
        Ok(Some(Pinned { meta, snapshot: SnapshotData::Outgoing(self.store.clone()) }))
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied.last.map(codec::log_id), codec::stored_membership(&self.applied)?))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut run: Vec<Entry> = Vec::new();
        let mut responders: Vec<Option<ApplyResponder<TypeConfig>>> = Vec::new();
        let mut ended = false;
        while !ended {
            let mut next = entries.next().await;
            loop {
                match next {
                    None => {
                        ended = true;
                        break;
                    }
                    Some(item) => {
                        let (entry, responder) = item?;
                        run.push(entry);
                        responders.push(responder);
                    }
                }
                if run.len() >= BATCH {
                    break;
                }
                match entries.next().now_or_never() {
                    Some(n) => next = n,
                    None => break,
                }
            }
            if run.is_empty() {
                continue;
            }
            let (answers, effects) = if run.iter().any(codec::is_long) {
                blocking::in_place(|| self.apply_run(&run))?
            } else {
                self.apply_run(&run)?
            };
            run.clear();
            self.publish(effects);
            for (responder, answer) in responders.drain(..).zip(answers) {
                if let Some(r) = responder {
                    r.send(answer);
                }
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder(self.current_snapshot())
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), io::Error> {
        let SnapshotData::Incoming(staged) = snapshot else {
            return Err(io::Error::other("a snapshot of this node was offered to itself"));
        };
        let applied = Applied {
            last: meta.last_log_id.as_ref().map(codec::position),
            membership_at: meta.last_membership.log_id().as_ref().map(codec::position),
            membership: codec::membership_bytes(meta.last_membership.membership()),
        };
        blocking::in_place(|| {
            let retired = self.retired.lock().expect("no panic while held");
            if *retired {
                return Err(stopped());
            }
            self.store.install(staged, applied.clone()).map_err(io_error)
        })?;
        self.applied = applied;
        // A snapshot may have changed anything, so make the consumers reload the group.
        self.missed();
        self.feed.interrupt();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Pinned>, io::Error> {
        self.current_snapshot()
    }
}

/// Holds the position that `get_snapshot_builder` saw.
#[derive(Debug)]
pub(super) struct SnapshotBuilder(io::Result<Option<Pinned>>);

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Pinned, io::Error> {
        match std::mem::replace(&mut self.0, Ok(None)) {
            Ok(Some(s)) => Ok(s),
            Ok(None) => Err(io::Error::other("nothing is applied yet")),
            Err(e) => Err(e),
        }
    }
}
