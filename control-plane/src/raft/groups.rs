//! All Raft groups of one control-plane node.
mod group;

pub use group::{Committed, ProposeError};

use super::{
    batcher::{self, ProposalBatcher},
    cluster_version::{self, PeerVersions},
    disk_space::Volumes,
    instance::{Instance, InstanceFactory},
    metronome::Metronome,
    replica_sync::ReplicaSync,
    retention::Retention,
    state_machine::{EffectBatch, Missed, StateMachine},
    ticker,
    types::TypeConfig,
};
use crate::registry::Registry;
use openraft::Raft;
use sealane_runtime::{blocking, clock::Clock, identity::Identity};
use sealane_store::{GroupStore, Store};
use sealane_types::GroupId;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, RwLock, Weak, atomic::AtomicU32},
    time::Duration,
};
use tokio::sync::{mpsc, watch};

/// The configuration that all Raft groups of a node share.
#[derive(Debug)]
pub struct GroupsConfig {
    /// The cluster's id. Every RPC carries it, and requests from other clusters are refused.
    pub cluster_id: String,
    /// This node's id.
    pub node_id: u64,
    /// The number of queue shards. The groups are numbered `0..=shards`.
    pub shards: u32,
    /// The replication factor when this node joined, used until group 0's state is available. A
    /// group with fewer voters can commit, but accepts no mail.
    pub replicas: u32,
    /// The workload identity for mutual TLS with the peers.
    pub identity: Identity,
    /// Interval between a leader's heartbeats.
    pub heartbeat: Duration,
    /// Lower bound of the randomised election timeout.
    pub election_min: Duration,
    /// Upper bound of the randomised election timeout.
    pub election_max: Duration,
    /// Maximum number of applied entries that each group keeps for lagging members. Entries that
    /// all members have are purged at once.
    pub keep_entries: u64,
    /// Maximum size of the entries kept for lagging members, in bytes.
    pub keep_bytes: u64,
    /// The clock that timestamps proposals.
    pub clock: Arc<Clock>,
}

#[derive(Debug)]
pub(super) struct RaftGroup {
    pub(super) id: GroupId,
    batcher: ProposalBatcher,
    instance: RwLock<Instance>,
    pub(super) store: GroupStore,
    pub(super) retention: Arc<Retention>,
    pub(super) sync: Arc<ReplicaSync>,
    /// When this node last accepted an append or heartbeat from a leader.
    leader_contact: Mutex<Option<tokio::time::Instant>>,
    /// The highest cluster version that the group's log is known to need; see [`cluster_version`].
    pub(super) version: AtomicU32,
}

impl RaftGroup {
    fn new(
        id: GroupId,
        instance: Instance,
        store: GroupStore,
        retention: Arc<Retention>,
        sync: Arc<ReplicaSync>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|group: &Weak<Self>| {
            let group = group.clone();
            Self {
                id,
                batcher: ProposalBatcher::new(batcher::BATCH_TIMEOUT, move |proposal, responder| {
                    let raft = group.upgrade().map(|g| g.raft());
                    async move {
                        if let Some(raft) = raft {
                            // A stopped Raft drops the responder, which tells the proposer.
                            let _ = raft.client_write_ff(proposal, Some(responder)).await;
                        }
                    }
                }),
                instance: RwLock::new(instance),
                store,
                retention,
                sync,
                leader_contact: Mutex::default(),
                version: AtomicU32::default(),
            }
        })
    }

    /// Records that this node has just heard from a valid leader.
    pub(super) fn note_leader(&self) {
        let now = tokio::time::Instant::now();
        *self.leader_contact.lock().unwrap_or_else(PoisonError::into_inner) = Some(now);
    }

    /// Returns whether this node has heard from a leader within the last `silence`.
    pub(super) fn leader_contact_within(&self, silence: Duration) -> bool {
        let leader_contact = self.leader_contact.lock().unwrap_or_else(PoisonError::into_inner);
        leader_contact.is_some_and(|at| at.elapsed() < silence)
    }

    pub(super) fn raft(&self) -> Raft<TypeConfig, StateMachine> {
        let instance = self.instance.read().unwrap_or_else(PoisonError::into_inner);
        instance.raft.clone()
    }
    fn instance(&self) -> Instance {
        let instance = self.instance.read().unwrap_or_else(PoisonError::into_inner);
        instance.clone()
    }
}

/// All groups of this node.
#[derive(Debug)]
pub struct Groups {
    pub(super) factory: InstanceFactory,
    pub(super) config: GroupsConfig,
    groups: BTreeMap<GroupId, Arc<RaftGroup>>,
    /// The node registry from the local replica of the metadata group, updated by
    /// [`Self::refresh_registry`].
    pub(super) registry: watch::Sender<Arc<Registry>>,
    /// Whether a peer has reported that this node was removed from the cluster.
    pub(super) expelled: watch::Sender<bool>,
    metronome: Metronome,
}

/// A handle to one Raft group on this node, for proposing commands and inspecting its state.
#[derive(Debug, Clone)]
pub struct Group {
    pub(super) inner: Arc<RaftGroup>,
    pub(super) replicas: u32,
    pub(super) node_id: u64,
    pub(super) election_max: Duration,
    pub(super) peer_versions: Arc<PeerVersions>,
    pub(super) volumes: Arc<Volumes>,
    pub(super) keep_entries: u64,
    pub(super) keep_bytes: u64,
    clock: Arc<Clock>,
}

impl Groups {
    /// Opens every group and starts its Raft instance.
    ///
    /// `effects` receives the changes made by applied entries. When it is full, the group's counter
    /// in `missed` is incremented instead, and the consumer must reload that group's state.
    pub async fn start(
        config: GroupsConfig,
        store: &Store,
        effects: mpsc::Sender<EffectBatch>,
        missed: watch::Sender<Missed>,
    ) -> anyhow::Result<Arc<Self>> {
        let factory = InstanceFactory::new(&config, effects, missed)?;
        let metronome = Metronome::start();
        let mut groups = BTreeMap::new();
        for id in (0..=config.shards).map(GroupId) {
            let group_store = store.group(id);
            cluster_version::check(id, &group_store)?;
            let retention = Arc::default();
            let sync = Arc::default();
            let instance = factory.start(id, &group_store, &retention, &sync).await?;
            groups.insert(id, RaftGroup::new(id, instance, group_store, retention, sync));
        }
        let registry = Registry::read(&store.group(GroupId::META))?;
        crate::revocations::enforce(&store.group(GroupId::META), &config.identity)?;
        let all = Arc::new(Self {
            factory,
            config,
            groups,
            registry: watch::Sender::new(Arc::new(registry)),
            expelled: watch::Sender::new(false),
            metronome,
        });
        for id in all.groups.keys() {
            tokio::spawn(ticker::run(Arc::downgrade(&all), *id, metronome, all.config.heartbeat));
        }
        Ok(all)
    }

    /// Makes this node the first and only voter of every group that was never initialized.
    pub async fn initialize(&self, address: &str, name: &str) -> anyhow::Result<()> {
        let me = super::types::Peer { address: address.to_owned(), name: name.to_owned() };
        for group in self.groups.values() {
            if !group.raft().is_initialized().await? {
                group.raft().initialize(BTreeMap::from([(self.config.node_id, me.clone())])).await?;
            }
        }
        Ok(())
    }

    /// Returns the time base of the node's periodic tasks.
    pub(crate) fn metronome(&self) -> Metronome {
        self.metronome
    }

    /// Returns a signal for every change of a group's leader or members. A new leader
    /// [leads](Group::leads) only a moment later, and one that loses its quorum gives no signal.
    pub(crate) fn role_changes(&self) -> watch::Receiver<()> {
        self.factory.role_changes.subscribe()
    }

    /// Returns this node's id.
    pub fn node_id(&self) -> u64 {
        self.config.node_id
    }
    /// Returns the node's clock, which is checked against its peers' clocks.
    pub(crate) fn clock(&self) -> &Clock {
        &self.config.clock
    }

    /// Like [`Self::clock`], but returns an owned handle.
    pub(crate) fn shared_clock(&self) -> Arc<Clock> {
        self.config.clock.clone()
    }
    /// Returns whether this node's clock may be used to expire mail: it has been compared with the
    /// peers' clocks, or there are no peers.
    pub(crate) fn may_expire(&self) -> bool {
        let registry = self.registry();
        let me = self.config.node_id;
        let mut others = registry.nodes.keys();
        self.config.clock.is_compared() || others.all(|n| *n == me || registry.refused(*n))
    }
    /// Returns the cluster's id.
    pub fn cluster_id(&self) -> &str {
        &self.config.cluster_id
    }
    /// Number of queue shards.
    pub fn shards(&self) -> u32 {
        self.config.shards
    }
    /// Returns the replication factor: the number of voters that each group should have.
    pub fn replicas(&self) -> u32 {
        let registry = self.registry.borrow();
        let cluster = registry.cluster.as_ref();
        cluster.map_or(self.config.replicas, |c| c.replicas)
    }
    /// Returns the number of voters that a group needs in order to accept mail.
    pub(crate) fn needed_replicas(&self) -> u32 {
        let known = self.registry.borrow().needed_replicas();
        known.unwrap_or(self.config.replicas)
    }

    pub(super) fn raft_group(&self, id: GroupId) -> Option<&RaftGroup> {
        self.groups.get(&id).map(AsRef::as_ref)
    }

    /// Like `raft_group`, but returns an owned handle.
    pub(super) fn shared_group(&self, id: GroupId) -> Option<Arc<RaftGroup>> {
        self.groups.get(&id).cloned()
    }

    /// Returns the group with this id, if it exists.
    pub fn group(&self, id: GroupId) -> Option<Group> {
        self.groups.get(&id).map(|inner| Group {
            inner: inner.clone(),
            replicas: self.needed_replicas(),
            node_id: self.config.node_id,
            election_max: self.config.election_max,
            peer_versions: self.factory.peer_versions(),
            volumes: self.factory.volumes().clone(),
            keep_entries: self.config.keep_entries,
            keep_bytes: self.config.keep_bytes,
            clock: self.config.clock.clone(),
        })
    }

    /// The metadata group.
    pub fn meta(&self) -> Group {
        self.group(GroupId::META).expect("group 0 always exists")
    }

    /// Every group, in order.
    pub fn iter(&self) -> impl Iterator<Item = Group> + '_ {
        self.groups.keys().filter_map(|id| self.group(*id))
    }

    /// Stops this node's replica of a group, and deletes its data if `may` then resolves to true.
    /// Restarts the group's Raft instance in either case, and returns whether the data was deleted.
    pub(crate) async fn forget(&self, id: GroupId, may: impl Future<Output = bool>) -> anyhow::Result<bool> {
        let Some(group) = self.groups.get(&id) else {
            return Ok(false);
        };
        group.instance().retire().await?;
        let yes = may.await;
        if yes {
            blocking::in_place(|| group.store.forget())?;
            group.retention.forget();
        }
        let new = self.factory.start(id, &group.store, &group.retention, &group.sync).await?;
        *group.instance.write().unwrap_or_else(PoisonError::into_inner) = new;
        Ok(yes)
    }

    /// Transfers the leadership of every group to a caught-up voter, waits up to `limit` for that,
    /// and then stops all groups.
    pub async fn shutdown(&self, limit: Duration) {
        let deadline = tokio::time::Instant::now() + limit;
        loop {
            let led: Vec<Group> = self.iter().filter(Group::is_leader).collect();
            let alone = led.iter().all(|g| g.view().voters.len() < 2);
            if led.is_empty() || alone || tokio::time::Instant::now() >= deadline {
                break;
            }
            for group in led {
                if let Some(to) = group.most_caught_up_peer() {
                    group.transfer_to(to).await;
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        for group in self.groups.values() {
            if let Err(e) = group.raft().shutdown().await {
                tracing::warn!(group = %group.id, error = %e, "raft did not stop cleanly");
            }
        }
    }
}
