//! The cluster's quota coordinator, which is active on the node that leads group 0.
use crate::{metrics::Metrics, policy_view::PolicyView, raft::Groups};
use sealane_policy::is_host_key;
use sealane_quota::{Coordinator, Limit, QuotaRequest, Timing, VALID_MS};
use sealane_runtime::{grpc, identity::Identity};
use sealane_types::DomainName;
use sealane_wire::v1::{self, queue_client::QueueClient};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::{Status, transport::Channel};

/// Interval at which the leadership of group 0 is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for a request that is passed on to the leader of group 0. A relay waits 700 ms.
const FORWARD_TIMEOUT: Duration = Duration::from_millis(600);
/// Maximum number of destinations in one request.
const MAX_DESTINATIONS: usize = 100_000;
/// The Raft term of the first leader of a newly bootstrapped group.
const FIRST_TERM: u64 = 1;

/// This node's quota coordinator. It grants quotas only while the node leads group 0, and starts
/// afresh in each term.
#[derive(Debug)]
pub(crate) struct LocalCoordinator {
    groups: Arc<Groups>,
    policy: PolicyView,
    metrics: Arc<Metrics>,
    /// The origin of the coordinator's monotonic clock.
    zero: Instant,
    /// The coordinator's state, with the term of group 0 that it belongs to.
    coordinator: Mutex<Option<(u64, Coordinator)>>,
    identity: Identity,
    /// The address of the last leader to which a request was passed on, and the connection to it.
    leader: Mutex<Option<(String, Channel)>>,
}

impl LocalCoordinator {
    pub(crate) fn new(groups: Arc<Groups>, policy: PolicyView, metrics: Arc<Metrics>, identity: Identity) -> Self {
        Self {
            groups,
            policy,
            metrics,
            zero: Instant::now(),
            coordinator: Mutex::default(),
            identity,
            leader: Mutex::default(),
        }
    }

    /// Answers a quota request. If another node leads group 0, the request is passed on to it or
    /// redirected, as it asks.
    pub(crate) async fn answer(&self, mut request: v1::ShareRequest) -> Result<v1::ShareReply, Status> {
        let here = self.grant_quotas(&request)?;
        if here.dealer_address.is_empty() || !std::mem::take(&mut request.forward) {
            return Ok(here);
        }
        let mut client = QueueClient::new(self.channel_to(&here.dealer_address)?);
        match tokio::time::timeout(FORWARD_TIMEOUT, client.deal_shares(request)).await {
            Ok(Ok(reply)) if reply.get_ref().dealer => {
                Ok(v1::ShareReply { dealer_address: here.dealer_address, ..reply.into_inner() })
            }
            _ => {
                *self.leader.lock().expect("no panic while held") = None;
                Ok(here)
            }
        }
    }

    fn channel_to(&self, address: &str) -> Result<Channel, Status> {
        let mut leader = self.leader.lock().expect("no panic while held");
        if let Some((_, channel)) = leader.as_ref().filter(|(known, _)| known == address) {
            return Ok(channel.clone());
        }
        let channel = grpc::channel(address, &self.identity);
        let channel = channel.map_err(|e| Status::unavailable(e.to_string()))?;
        *leader = Some((address.to_owned(), channel.clone()));
        Ok(channel)
    }

    /// Grants a request if this node leads group 0, and otherwise names the leader.
    fn grant_quotas(&self, request: &v1::ShareRequest) -> Result<v1::ShareReply, Status> {
        check(request)?;
        let policy = self.policy.current().parsed;
        let limits = |destination: &str| {
            let l = policy.limits(destination);
            Limit {
                connections: l.connections,
                connections_per_minute: l.connections_per_minute,
                messages_per_minute: l.messages_per_minute,
            }
        };
        let asks = request.needs.iter().map(|n| QuotaRequest { destination: &n.destination, need: n.need() });
        // The session alone names the holder, so that it is the same through whichever node it asks.
        let holder = format!("{:016x}", request.session);
        let mut last = self.coordinator.lock().expect("no panic while held");
        let Some((term, coordinator)) = self.current(&mut last) else {
            return Ok(self.elsewhere());
        };
        let now = self.now_ms();
        let Some(grants) = coordinator.answer(&holder, request.sequence, asks, now, limits) else {
            return Err(Status::aborted("sequence: a later question was answered"));
        };
        self.metrics.quota_request(coordinator.destinations());
        Ok(v1::ShareReply {
            dealer: true,
            dealer_address: String::new(),
            term: *term,
            valid_ms: VALID_MS,
            shares: grants.into_iter().map(Into::into).collect(),
        })
    }

    /// Starts a new coordinator whenever this node becomes leader, until `stop`. A coordinator must
    /// first learn or outwait the quotas that its predecessor granted, so it should not wait for
    /// the first request.
    pub(crate) async fn follow_leadership(self: Arc<Self>, stop: CancellationToken) {
        let mut poll = self.groups.metronome().poll(POLL_INTERVAL);
        let mut role_changes = self.groups.role_changes();
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = poll.tick() => {}
                Ok(()) = role_changes.changed() => poll.note_activity(),
            }
            let mut last = self.coordinator.lock().expect("no panic while held");
            let is_coordinator = self.current(&mut last).is_some();
            self.metrics.coordinator(is_coordinator);
        }
    }

    /// Returns the coordinator for the current term, replacing `last` if that is from an earlier
    /// one. Returns `None` if this node does not lead group 0.
    fn current<'a>(&self, last: &'a mut Option<(u64, Coordinator)>) -> Option<&'a mut (u64, Coordinator)> {
        let meta = self.groups.meta();
        // Keep `last` while the quorum is unconfirmed: this leader may continue in the same term,
        // in which no other node granted quotas.
        let term = meta.leads()?;
        if last.as_ref().is_none_or(|(of, _)| *of != term) {
            tracing::info!(term, "this node is now the quota coordinator");
            let overlap = u64::try_from(meta.overlap().as_millis()).unwrap_or(u64::MAX);
            let timing = Timing::with_overlap(overlap);
            let coordinator = match term {
                // The bootstrap node has no predecessor whose grants it would have to wait out.
                FIRST_TERM => Coordinator::first(self.now_ms(), timing),
                _ => Coordinator::new(self.now_ms(), timing),
            };
            *last = Some((term, coordinator));
        }
        last.as_mut()
    }

    fn elsewhere(&self) -> v1::ShareReply {
        let meta = self.groups.meta();
        let leader = meta.view().leader.filter(|n| *n != self.groups.node_id());
        let address = leader.and_then(|n| meta.members().remove(&n));
        v1::ShareReply { dealer: false, dealer_address: address.unwrap_or_default(), ..v1::ShareReply::default() }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.zero.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

fn check(request: &v1::ShareRequest) -> Result<(), Status> {
    if request.needs.len() > MAX_DESTINATIONS {
        return Err(Status::invalid_argument(format!("needs: more than {MAX_DESTINATIONS}")));
    }
    for need in &request.needs {
        let name = &need.destination;
        let lower = DomainName::parse(name).is_ok_and(|d| d.as_str() == name);
        if !lower && !is_host_key(name) {
            return Err(Status::invalid_argument(
                "needs.destination: neither a lower-case domain nor the host of a route",
            ));
        }
    }
    Ok(())
}
