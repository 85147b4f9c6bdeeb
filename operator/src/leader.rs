//! Leader election with a `coordination.k8s.io` Lease, so that only one operator acts at a time. A
//! process that loses the Lease exits, which aborts everything that it had begun.
mod election;

pub(crate) use election::LeaseTiming;

use crate::cli::LeaseName;
use election::{Election, LeaseAction, ObservedLease};
use k8s_openapi::{
    api::coordination::v1::{Lease, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta},
};
use kube::{Api, Client, ResourceExt, api::PostParams};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Timeout for one attempt to acquire or release the Lease.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The error for a Lease that could not be renewed in time.
#[derive(Debug, thiserror::Error)]
#[error(
    "the lease {lease} could not be renewed within {deadline:?}: another operator may act now, so this process exits"
)]
pub(crate) struct Lost {
    lease: String,
    deadline: Duration,
}

/// This process's side of the election, first as a candidate and then as the leader.
pub(crate) struct Leader {
    api: Api<Lease>,
    name: String,
    election: Election,
    began: Instant,
}

impl std::fmt::Debug for Leader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Leader({})", self.election.identity())
    }
}

impl Leader {
    /// Creates a candidate. `identity` must be unique among all processes that ever run.
    pub(crate) fn new(client: Client, lease: &LeaseName, identity: String, timing: LeaseTiming) -> Self {
        Self {
            api: Api::namespaced(client, &lease.namespace),
            name: lease.name.clone(),
            election: Election::new(identity, timing),
            began: Instant::now(),
        }
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Waits until this process leads.
    ///
    /// # Cancel safety
    ///
    /// If the Lease had just been acquired, it expires by itself.
    pub(crate) async fn acquire(&mut self, mut on_contact: impl FnMut()) {
        let mut held = String::new();
        loop {
            match timeout(ATTEMPT_TIMEOUT, self.step()).await {
                Ok(Ok(holder)) => {
                    on_contact();
                    if self.election.leads(self.now()) {
                        return tracing::info!(lease = %self.name, "this process is the leader");
                    }
                    if holder != held {
                        tracing::info!(lease = %self.name, %holder, "waiting for the lease");
                        held = holder;
                    }
                }
                Ok(Err(e)) => {
                    tracing::warn!(lease = %self.name, error = %e, "the lease cannot be read or written");
                }
                Err(_) => tracing::warn!(lease = %self.name, "the request for the lease timed out"),
            }
            sleep(self.election.timing().pause).await;
        }
    }

    /// Keeps renewing the Lease, and returns when renewals have failed for too long.
    ///
    /// # Cancel safety
    ///
    /// Completed renewals stay valid. Call this again, or call [`Leader::release`].
    pub(crate) async fn keep(&mut self) -> Lost {
        loop {
            let left = self.election.left(self.now());
            match timeout(left, self.step()).await {
                Ok(Ok(_)) => {}
                Ok(Err(e)) => tracing::warn!(lease = %self.name, error = %e, "renewal failed"),
                Err(_) => tracing::warn!(lease = %self.name, "the request for the lease timed out"),
            }
            if !self.election.leads(self.now()) {
                return Lost { lease: self.name.clone(), deadline: self.election.timing().deadline };
            }
            let pause = self.election.timing().pause;
            sleep(pause.min(self.election.left(self.now()))).await;
        }
    }

    /// Releases the Lease, so that a successor can start at once. Call it only after all passes
    /// have ended.
    pub(crate) async fn release(mut self) {
        let free = async {
            let Some(mut lease) = self.api.get_opt(&self.name).await? else {
                return Ok(());
            };
            if self.election.decide(Some(&observed_lease(&lease)), self.now()) != LeaseAction::Renew {
                return Ok(());
            }
            if let Some(spec) = &mut lease.spec {
                spec.holder_identity = Some(String::new());
            }
            let written = self.api.replace(&self.name, &PostParams::default(), &lease).await;
            written.map(drop)
        };
        match timeout(ATTEMPT_TIMEOUT, free).await {
            Ok(Ok(())) => {}
            Ok(Err(e)) => {
                tracing::info!(error = %e, "the lease was not released, and will expire")
            }
            Err(_) => tracing::info!("the lease was not released in time, and will expire"),
        }
    }

    /// Reads the Lease once, and creates, takes or renews it if the rules allow. Returns the
    /// holder.
    async fn step(&mut self) -> kube::Result<String> {
        let asked = self.now();
        let lease = self.api.get_opt(&self.name).await?;
        let observed_lease = lease.as_ref().map(observed_lease);
        let identity = self.election.identity().to_owned();
        let post = PostParams::default();
        let written = match (self.election.decide(observed_lease.as_ref(), asked), lease) {
            (LeaseAction::Wait, _) => {
                return Ok(observed_lease.map(|s| s.holder).unwrap_or_default());
            }
            (LeaseAction::Renew, Some(mut lease)) => {
                self.fill(&mut lease, false);
                self.api.replace(&self.name, &post, &lease).await
            }
            (_, Some(mut lease)) => {
                self.fill(&mut lease, true);
                self.api.replace(&self.name, &post, &lease).await
            }
            (_, None) => {
                let mut lease = Lease {
                    metadata: ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() },
                    spec: None,
                };
                self.fill(&mut lease, true);
                self.api.create(&post, &lease).await
            }
        };
        match written {
            Ok(_) => {
                self.election.wrote(asked);
                Ok(identity)
            }
            // Another process wrote first. The next read shows which.
            Err(kube::Error::Api(s)) if s.is_conflict() || s.is_already_exists() => Ok(String::new()),
            Err(e) => Err(e),
        }
    }

    /// Sets this process as the holder. The resource version is kept, so that the write fails if
    /// another process wrote first.
    fn fill(&self, lease: &mut Lease, taken: bool) {
        let now = MicroTime(jiff::Timestamp::now());
        let spec = lease.spec.get_or_insert_with(LeaseSpec::default);
        spec.holder_identity = Some(self.election.identity().to_owned());
        spec.lease_duration_seconds = i32::try_from(self.election.timing().length.as_secs()).ok();
        if taken {
            spec.acquire_time = Some(now.clone());
            spec.lease_transitions = Some(spec.lease_transitions.unwrap_or(0).saturating_add(1));
        }
        spec.renew_time = Some(now);
    }
}

fn observed_lease(lease: &Lease) -> ObservedLease {
    let spec = lease.spec.clone().unwrap_or_default();
    let length = spec
        .lease_duration_seconds
        .and_then(|s| u64::try_from(s).ok())
        .map_or(LeaseTiming::default().length, Duration::from_secs);
    ObservedLease {
        holder: spec.holder_identity.unwrap_or_default(),
        version: lease.resource_version().unwrap_or_default(),
        length,
    }
}

#[cfg(test)]
#[path = "leader/tests.rs"]
mod tests;
