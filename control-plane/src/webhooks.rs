//! Posts the events of the shards that this node leads to the webhooks of the policy.
//!
//! ```text
//!  group 0 ──► Supervisor ──► a Sender for each shard and webhook ──► Endpoint ──HTTPS──►
//!                                │  ▲
//!                       progress ▼  │ events
//!                               the shard
//! ```
//!
//! `sealane-webhook` decides what is sent and when. Mail never waits for anything here.
//!
//! It may import `raft`, `policy_view` and `metrics`.
mod endpoint;
mod sender;

pub(crate) use endpoint::Endpoint;

use crate::{
    metrics::Metrics,
    policy_view::PolicyView,
    raft::{Group, Groups},
};
use bytes::Bytes;
use sealane_runtime::blocking;
use sealane_state_machine::{TableError, history::webhooks, queries};
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer};
use sender::Sender;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// Interval at which changes of the policy and of leadership are noticed.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(500);
/// The same while there is no webhook and the policy does not change. Such a round only finds the
/// progress of a removed webhook that an earlier leader has left behind.
const IDLE_INTERVAL: Duration = Duration::from_secs(600);
/// Timeout for one log entry, so that a shard without a quorum holds nothing up for long.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps a sender running for each webhook in each shard that this node leads, until `stop`.
pub(crate) async fn run(
    groups: Arc<Groups>,
    policy: PolicyView,
    metrics: Arc<Metrics>,
    hostname: String,
    stop: CancellationToken,
) {
    let mut policy_changes = policy.subscribe();
    let mut supervisor = Supervisor {
        groups,
        metrics,
        hostname,
        policy_revision: 0,
        endpoints: BTreeMap::new(),
        senders: BTreeMap::new(),
    };
    let reconcile = async {
        loop {
            sleep(RECONCILE_INTERVAL).await;
            match supervisor.reconcile().await {
                Ok(Activity::Busy) => {}
                Ok(Activity::Idle) => {
                    let _elapsed = timeout(IDLE_INTERVAL, policy_changes.changed()).await;
                }
                Err(e) => tracing::warn!(error = %e, "the state of webhooks cannot be read"),
            }
        }
    };
    stop.run_until_cancelled(reconcile).await;
    supervisor.senders.values().for_each(|s| s.stop.cancel());
    for sender in supervisor.senders.into_values() {
        let _ended = sender.task.await;
    }
}

/// Whether a round has found a webhook, or anything that one has left behind.
enum Activity {
    Busy,
    Idle,
}

struct Supervisor {
    groups: Arc<Groups>,
    metrics: Arc<Metrics>,
    hostname: String,
    /// The revision at which `endpoints` was read.
    policy_revision: u64,
    /// The webhooks of the policy, by name.
    endpoints: BTreeMap<String, Arc<Endpoint>>,
    /// The senders, by shard and name of the webhook.
    senders: BTreeMap<(GroupId, String), RunningSender>,
}

struct RunningSender {
    endpoint: Arc<Endpoint>,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Supervisor {
    async fn reconcile(&mut self) -> Result<Activity, TableError> {
        let shards = self.groups.iter().filter(|g| g.id() != GroupId::META);
        let led: Vec<(Group, u64)> = shards.filter_map(|shard| shard.leads().map(|term| (shard, term))).collect();
        let orphans = blocking::in_place(|| {
            self.read_policy()?;
            self.update_gauges(&led)?;
            self.orphans(&led)
        })?;
        // A sender that is still listed may have committed its progress after `orphans` was read.
        let is_idle = self.endpoints.is_empty() && self.senders.is_empty() && orphans.is_empty();
        if is_idle {
            return Ok(Activity::Idle);
        }
        self.stop_outdated_senders();
        for (shard, term) in &led {
            self.start_senders(shard, *term);
        }
        for (shard, name) in orphans {
            let op =
                Op::RemoveWebhookProgress(v1::RemoveWebhookProgressOp { name, policy_revision: self.policy_revision });
            if !propose(&shard, op).await {
                break;
            }
        }
        Ok(Activity::Busy)
    }

    /// Updates `endpoints`. An unchanged webhook keeps its endpoint, and with it its senders.
    fn read_policy(&mut self) -> Result<(), TableError> {
        let meta = self.groups.meta().store().reader();
        if queries::policy_revision(&meta)? == self.policy_revision {
            return Ok(());
        }
        let (revision, configured) = webhooks::configured(&meta)?;
        let mut before = std::mem::take(&mut self.endpoints);
        for webhook in configured {
            let name = webhook.document.name.clone();
            let unchanged = before.remove(&name).filter(|old| old.webhook == webhook);
            let endpoint = unchanged.unwrap_or_else(|| Arc::new(Endpoint::new(webhook, &self.hostname)));
            self.metrics.webhooks.add(&name);
            self.endpoints.insert(name, endpoint);
        }
        for name in before.keys() {
            self.metrics.webhooks.remove(name);
        }
        self.policy_revision = revision;
        Ok(())
    }

    fn update_gauges(&self, led: &[(Group, u64)]) -> Result<(), TableError> {
        let now_ms = self.groups.clock().wall_ms();
        for (name, endpoint) in &self.endpoints {
            let mut backlog = 0;
            let mut oldest_age_ms = 0;
            for (shard, _) in led {
                let state = webhooks::state(&shard.store().reader(), &endpoint.webhook, now_ms)?;
                let state = state.unwrap_or_default();
                backlog += state.backlog;
                oldest_age_ms = state.oldest_age_ms.max(oldest_age_ms);
            }
            self.metrics.webhooks.backlog(name, backlog, oldest_age_ms);
        }
        Ok(())
    }

    /// Returns the shard and name of all progress whose webhook has left the policy.
    fn orphans(&self, led: &[(Group, u64)]) -> Result<Vec<(Group, String)>, TableError> {
        let mut orphans = Vec::new();
        for (shard, _) in led {
            for (name, progress) in webhooks::all_progress(&shard.store().reader())? {
                // A later revision means that our replica of group 0 has yet to learn of the webhook.
                if progress.revision <= self.policy_revision && !self.endpoints.contains_key(&name) {
                    orphans.push((shard.clone(), name));
                }
            }
        }
        Ok(orphans)
    }

    /// Stops the senders of changed and removed webhooks. Each stays listed until it has committed
    /// its progress and ended, so that its successor repeats as little as possible.
    fn stop_outdated_senders(&mut self) {
        self.senders.retain(|_, sender| !sender.task.is_finished());
        for ((_, name), sender) in &self.senders {
            let current = self.endpoints.get(name);
            if current.is_none_or(|current| !Arc::ptr_eq(current, &sender.endpoint)) {
                sender.stop.cancel();
            }
        }
    }

    fn start_senders(&mut self, shard: &Group, term: u64) {
        for (name, endpoint) in &self.endpoints {
            let start = || {
                let stop = CancellationToken::new();
                let sender = Sender {
                    groups: self.groups.clone(),
                    shard: shard.clone(),
                    term,
                    endpoint: endpoint.clone(),
                    metrics: self.metrics.clone(),
                };
                RunningSender { endpoint: endpoint.clone(), task: tokio::spawn(sender.run(stop.clone())), stop }
            };
            let key = (shard.id(), name.clone());
            self.senders.entry(key).or_insert_with(start);
        }
    }
}

/// Proposes a command, and returns whether it is known to have taken effect.
async fn propose(shard: &Group, op: Op) -> bool {
    let proposal = Box::pin(shard.propose(op, Bytes::new()));
    match timeout(PROPOSE_TIMEOUT, proposal).await {
        Ok(Ok(committed)) => matches!(committed.reply.result, Some(Answer::Counted(_))),
        _ => false,
    }
}
