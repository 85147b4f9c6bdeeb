//! What a node contributes to monitoring: it records the identities that call it, and publishes as metrics what
//! `sealane doctor` would find in the queue and in the observations.
//!
//! It may import `members`, `queue`, `raft`, `policy_view` and `metrics`.
use crate::{members::proposer::Proposer, metrics::Metrics, policy_view::PolicyView, queue::dispatch::Dispatch};
use sealane_policy::PolicySnapshot;
use sealane_runtime::blocking;
use sealane_state_machine::queries;
use sealane_types::{DAY_MS, GroupId};
use sealane_wire::{
    IDENTITY_DAYS, gates,
    v1::{self, command::Op, observation::About},
};
use std::{collections::BTreeMap, sync::Arc};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// The shortest lifetime of a certificate that is recorded, in milliseconds. A shorter one is for a single task.
const MIN_LIFETIME_MS: u64 = 14 * DAY_MS;
/// How often the use of an identity is recorded again, in milliseconds.
const REFRESH_MS: u64 = 7 * DAY_MS;
/// How long an identity counts as in use, in milliseconds. That covers a monthly job.
const IN_USE_MS: u64 = 32 * DAY_MS + REFRESH_MS;
/// The lifetime of a renewed identity, in milliseconds.
const LIFETIME_MS: u64 = IDENTITY_DAYS as u64 * DAY_MS;
/// The roles whose identities other checks cover, or that renew themselves.
const OWN_ROLES: [&str; 3] = ["control/", "relay/", "operator/"];

/// Returns the observations in this node's replica, without those of removed routes and of unused or revoked identities.
pub(crate) fn observations(proposer: &Proposer, policy: &PolicySnapshot) -> Result<v1::Observations, Status> {
    let now_ms = proposer.groups.clock().wall_ms();
    let revocations = proposer.identity.revocations().current();
    let mut observations = proposer.groups.meta().read(queries::observations)?;
    let routes = blocking::in_place(|| policy.watched_routes());
    observations.retain(|observation| match &observation.about {
        Some(About::Route(_)) => {
            observation.name == v1::Observation::MX_HOSTS || routes.contains_key(&observation.name)
        }
        Some(About::Identity(identity)) => {
            let not_before_ms = identity.validity.unwrap_or_default().not_before_ms;
            let facts =
                v1::CertificateFacts { identity: observation.name.clone(), not_before_ms, ..Default::default() };
            now_ms.saturating_sub(identity.used_ms) < IN_USE_MS && !revocations.refuses(&facts)
        }
        Some(About::Renewal(renewal)) => {
            let is_revoked = renewal.present.as_ref().is_some_and(|present| revocations.refuses(present));
            // An answer is evidence of a second key for as long as its certificate may be in use.
            let evidence_ms = if renewal.certificate.is_empty() { 0 } else { LIFETIME_MS };
            now_ms < renewal.expires_ms.saturating_add(evidence_ms) && !is_revoked
        }
        Some(About::Authority(authority)) => now_ms.saturating_sub(authority.at_ms) < LIFETIME_MS,
        Some(About::Backup(_) | About::Notices(_)) | None => true,
    });
    Ok(v1::Observations { observations })
}

/// The task that looks at the queue and at the observations.
pub(crate) struct Monitor {
    pub(crate) proposer: Proposer,
    pub(crate) policy: PolicyView,
    pub(crate) dispatch: Dispatch,
    pub(crate) metrics: Arc<Metrics>,
}

impl Monitor {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let looking = async {
            let mut revisions = self.policy.subscribe();
            loop {
                let interval = self.policy.current().parsed.notices().poll_interval();
                let is_changed = revisions.wait_for(|revision| revision.parsed.notices().poll_interval() != interval);
                if matches!(tokio::time::timeout(interval, is_changed).await, Ok(Err(_))) {
                    return;
                }
                if let Err(error) = self.look().await {
                    tracing::debug!(error = error.message(), "observations not updated");
                }
            }
        };
        stop.run_until_cancelled(looking).await;
    }

    async fn look(&self) -> Result<(), Status> {
        let policy = self.policy.current().parsed;
        let now_ms = self.proposer.groups.clock().wall_ms();
        let troubles = blocking::in_place(|| self.dispatch.troubles());
        let known = observations(&self.proposer, &policy)?;
        self.metrics.findings.set_queue(&troubles.overdue_by_cause(), troubles.held_by_cause());
        self.metrics.findings.set_observed(&known, policy.notices(), now_ms);
        if self.proposer.groups.recorded_version() < gates::MONITORING {
            return Ok(());
        }
        for observation in news(self.proposer.identity.revocations().take_used(), &known, now_ms) {
            let op = v1::PutObservationOp { observation: Some(observation), expected_revision: None };
            self.proposer.propose(GroupId::META, Op::PutObservation(Box::new(op))).await?;
        }
        Ok(())
    }
}

/// Returns the observations to store, because these identities have been `used`.
fn news(used: BTreeMap<String, v1::Validity>, known: &v1::Observations, now_ms: u64) -> Vec<v1::Observation> {
    let is_news = |name: &str, validity: &v1::Validity| {
        known.observations.iter().all(|observation| match &observation.about {
            Some(About::Identity(old)) if observation.name == name => {
                let old_end_ms = old.validity.unwrap_or_default().not_after_ms;
                validity.not_after_ms > old_end_ms
                    || (validity.not_after_ms == old_end_ms && now_ms.saturating_sub(old.used_ms) >= REFRESH_MS)
            }
            _ => true,
        })
    };
    used.into_iter()
        .filter(|(name, _)| !OWN_ROLES.iter().any(|role| name.starts_with(role)))
        .filter(|(name, validity)| validity.lifetime_ms() >= MIN_LIFETIME_MS && is_news(name, validity))
        .map(|(name, validity)| {
            let identity = v1::IdentityObservation { validity: Some(validity), used_ms: now_ms };
            v1::Observation::new(&name, About::Identity(identity))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_certificate_of_a_client_is_recorded_and_then_only_weekly() {
        let until =
            |name: &str, days| (name.to_owned(), v1::Validity { not_before_ms: 0, not_after_ms: days * DAY_MS });
        let first = [until("backup/nightly", 365), until("admin/once", 1), until("relay/r1", 365)];
        let known = v1::Observations { observations: news(first.into(), &v1::Observations::default(), 0) };
        assert_eq!(Vec::from_iter(known.identities().map(|(name, _)| name)), ["backup/nightly"]);
        let count = |days, now_ms| news([until("backup/nightly", days)].into(), &known, now_ms).len();
        assert_eq!([count(365, 1), count(365, REFRESH_MS), count(300, REFRESH_MS), count(700, 1)], [0, 1, 0, 1]);
    }
}
