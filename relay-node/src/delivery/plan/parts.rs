//! The delivery of a lease whose recipients cannot share a transaction, because Flow rules have
//! given some of them another route or added them as copies, because only some get an SRS sender, an
//! encrypted blind copy, or the message decrypted.
use super::{directories, flow, srs};
use crate::{
    delivery::{
        engine::{DeliveryEngine, Ended},
        report::ledger::Ledger,
    },
    letters::certified::Acceptance,
    queue::lease::{ControlPlane, Lease, LeaseClock, RecipientOutcome},
};
use sealane_runtime::world;
use std::slice;

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Returns the parts of a lease, or `None` if it stays whole. Recipients that directories settle are
    /// reported here, and are in no part.
    pub(crate) async fn parts(
        &self,
        lease: &Lease,
        clock: &LeaseClock,
        ledger: &Ledger,
    ) -> Result<Option<Vec<Lease>>, Ended> {
        if directories::is_complete(lease) {
            let parts = self.split(lease, clock).await?;
            return Ok(Some(parts).filter(|parts| !parts.is_empty()));
        }
        let policy = self.current_policy().await?;
        let rest = Box::pin(self.ask_directories(lease, &policy, ledger)).await;
        if rest.envelope.recipients.is_empty() {
            return Ok(Some(Vec::new()));
        }
        let parts = Box::pin(self.split(&rest, clock)).await?;
        Ok(Some(if parts.is_empty() { vec![rest] } else { parts }))
    }

    /// Returns no parts for a lease that stays whole.
    async fn split(&self, lease: &Lease, clock: &LeaseClock) -> Result<Vec<Lease>, Ended> {
        let mut parts = flow::parts(lease);
        if !lease.srs.is_empty() {
            let policy = self.current_policy().await?;
            let now = world::now_ms();
            let whole = slice::from_ref(lease);
            let routed = if parts.is_empty() { whole } else { &parts };
            let split = |part| srs::parts(part, &policy, now);
            parts = routed.iter().flat_map(split).collect();
        }
        if lease.envelope.recipients.len() > 1 {
            let policy = self.current_policy().await?;
            if policy.protections().any() && lease.may_be_protected() {
                parts = Box::pin(self.split_by_content(lease, parts, clock, &policy)).await?;
            }
            if policy.decrypting().next().is_some() || !lease.inner_signature_rules().is_empty() {
                parts = Box::pin(self.split_by_keys(lease, parts, clock, &policy)).await?;
            }
        }
        Ok(parts)
    }

    /// Makes an attempt for each part of the lease in turn. It reports all parts but the last, whose
    /// result it returns as [`Self::attempt_with_acceptance`] does.
    pub(crate) async fn attempt_in_parts(
        &self,
        lease: &Lease,
        clock: &LeaseClock,
        ledger: &Ledger,
    ) -> Result<(Vec<RecipientOutcome>, Option<Box<Acceptance>>), Ended> {
        let (parts, last) = match self.parts(lease, clock, ledger).await? {
            None => (Vec::new(), None),
            Some(mut parts) => match parts.pop() {
                None => return Ok((Vec::new(), None)),
                last => (parts, last),
            },
        };
        for part in &parts {
            let attempt = Box::pin(self.attempt_with_acceptance(part, clock, ledger));
            let (outcomes, acceptance) = attempt.await?;
            if let Some(acceptance) = acceptance {
                Box::pin(self.certifier.queue_acceptance(&acceptance)).await;
            }
            self.report_outcomes(part, outcomes, ledger).await;
        }
        let last = last.as_ref().unwrap_or(lease);
        self.attempt_with_acceptance(last, clock, ledger).await
    }
}
