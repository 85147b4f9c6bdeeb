//! The running Raft instance of one group. It normally lives as long as the process, but is
//! replaced when a replica is emptied.
use super::{
    cluster_version::PeerVersions,
    disk_space::Volumes,
    effect_feed::EffectFeed,
    groups::GroupsConfig,
    log_store::LogStore,
    network::{Connections, NetworkFactory},
    replica_sync::ReplicaSync,
    retention::Retention,
    state_machine::{EffectBatch, Missed, StateMachine},
    types::TypeConfig,
};
use openraft::{Config, Raft, SnapshotPolicy, async_runtime::WatchReceiver};
use sealane_runtime::blocking;
use sealane_store::GroupStore;
use sealane_types::GroupId;
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::sync::{mpsc, watch};

fn millis(d: Duration) -> u64 {
    u64::try_from(d.as_millis()).unwrap_or(u64::MAX)
}

/// The factory for this node's Raft instances, with the configuration and channels that they share.
#[derive(Debug)]
pub(super) struct InstanceFactory {
    node_id: u64,
    config: Arc<Config>,
    connections: Arc<Connections>,
    effects: mpsc::Sender<EffectBatch>,
    missed: watch::Sender<Missed>,
    /// Signalled when the vote, the role, the leader or the membership of any instance changes.
    pub(super) role_changes: watch::Sender<()>,
}

/// A running Raft instance, and the flag that stops its state machine.
#[derive(Debug, Clone)]
pub(super) struct Instance {
    pub(super) raft: Raft<TypeConfig, StateMachine>,
    pub(super) feed: Arc<EffectFeed>,
    retired: Arc<Mutex<bool>>,
}

impl InstanceFactory {
    pub(super) fn new(
        config: &GroupsConfig,
        effects: mpsc::Sender<EffectBatch>,
        missed: watch::Sender<Missed>,
    ) -> anyhow::Result<Self> {
        let raft = Config {
            cluster_name: config.cluster_id.clone(),
            heartbeat_interval: millis(config.heartbeat),
            election_timeout_min: millis(config.election_min),
            election_timeout_max: millis(config.election_max),
            snapshot_policy: SnapshotPolicy::Never,
            // Disable automatic purging; `Group::compact` triggers it explicitly.
            max_in_snapshot_log_to_keep: u64::MAX / 2,
            max_payload_entries: 256,
            enable_pre_vote: Some(true),
            enable_leader_restore: Some(false),
            allow_log_reversion: None,
            // Elections stay off until the registry has been checked; see `Group::may_elect`.
            enable_elect: false,
            ..Config::default()
        };
        Ok(Self {
            node_id: config.node_id,
            config: Arc::new(raft.validate()?),
            connections: Connections::new(config.cluster_id.clone(), config.node_id, config.identity.clone()),
            effects,
            missed,
            role_changes: watch::Sender::default(),
        })
    }

    /// Returns the record of which volumes are full.
    pub(super) fn volumes(&self) -> &Arc<Volumes> {
        &self.connections.volumes
    }

    /// Returns the record of the cluster versions that the peers support.
    pub(super) fn peer_versions(&self) -> Arc<PeerVersions> {
        self.connections.peer_versions.clone()
    }

    /// Starts a group's Raft instance from its stored state.
    pub(super) async fn start(
        &self,
        id: GroupId,
        store: &GroupStore,
        retention: &Arc<Retention>,
        sync: &Arc<ReplicaSync>,
    ) -> anyhow::Result<Instance> {
        let retired = Arc::new(Mutex::new(false));
        let machine = StateMachine::new(
            id,
            store.clone(),
            self.effects.clone(),
            self.missed.clone(),
            retention.clone(),
            retired.clone(),
        )?;
        let feed = machine.feed.clone();
        let raft = Raft::new(
            self.node_id,
            self.config.clone(),
            NetworkFactory::new(self.connections.clone(), id, store.clone(), retention.clone(), sync.clone()),
            LogStore::new(store.clone()),
            machine,
        )
        .await?;
        let mut role = raft.server_metrics();
        let role_changes = self.role_changes.clone();
        // The task ends with the instance.
        tokio::spawn(async move {
            while role.changed().await.is_ok() {
                role_changes.send_replace(());
            }
        });
        Ok(Instance { raft, feed, retired })
    }
}

impl Instance {
    /// Stops the instance permanently. After this returns, it no longer writes to the store.
    pub(super) async fn retire(&self) -> anyhow::Result<()> {
        self.raft.shutdown().await?;
        // openraft does not wait for its state machine, so set the flag that makes it refuse
        // further writes. Taking the lock waits for a snapshot installation, which may take
        // minutes.
        blocking::in_place(|| *self.retired.lock().expect("no panic while held") = true);
        Ok(())
    }
}
