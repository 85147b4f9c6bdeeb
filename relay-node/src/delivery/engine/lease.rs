//! The life of a lease in this relay: it is renewed while an attempt runs, and ends with a delivery
//! result or is returned.
use super::{DeliveryEngine, Ended};
use crate::{
    delivery::{
        report::{account, ledger::Ledger},
        send::login,
    },
    letters::pickup::hide_links,
    queue::lease::{ControlPlane, DeliveryResult, Lease, LeaseClock, RecipientOutcome, Renewal},
};
use sealane_runtime::{
    panics::{Scope, contain},
    telemetry,
};
use sealane_wire::v1;
use std::pin::pin;
use tokio::time::Instant;
use tracing::{Instrument, Span};

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Works on a lease until every recipient is reported, or the lease is lost. The lease is
    /// renewed every third of its length meanwhile. After a panic, the recipients that were not
    /// delivered are deferred.
    ///
    /// # Cancel safety
    /// Cancelling drops the connection. If the final dot had been sent, its outcome is lost: the
    /// lease expires, and the message may be delivered twice.
    pub async fn deliver(&self, lease: Lease, clock: LeaseClock) {
        self.metrics.attempt();
        let span = account::span(&lease);
        telemetry::set_parent(&span, &lease.trace);
        let ledger = Ledger::default();
        let work = pin!(async {
            let mut renewals = pin!(self.renew_lease(&lease, &clock));
            let outcomes = tokio::select! {
                outcomes = self.attempt_in_parts(&lease, &clock, &ledger) => outcomes,
                ended = &mut renewals => Err(ended),
            };
            match outcomes {
                Ok((recipients, None)) => self.report_outcomes(&lease, recipients, &ledger).await,
                Ok((recipients, Some(acceptance))) => {
                    let accepting = self.accept_and_report(&lease, &clock, &ledger, renewals, recipients, &acceptance);
                    Box::pin(accepting).await;
                }
                Err(Ended::NotStarted) => {
                    Span::current().record("outcome", "given back");
                    self.metrics.gave_back();
                    self.control.give_back(lease.key, None).await;
                }
                Err(Ended::Elsewhere(spent)) => {
                    Span::current().record("outcome", "given back: its address warms up");
                    self.metrics.gave_back();
                    self.control.give_back(lease.key, Some(spent)).await;
                }
                Err(Ended::OtherProvider(provider)) => {
                    Span::current().record("outcome", "given back: it has another provider");
                    self.control.correct_provider(lease.key, provider);
                }
                Err(Ended::LeaseLost) => {
                    self.metrics.lease_lost();
                    Span::current().record("outcome", "lease lost");
                    tracing::warn!(
                        message_id = %lease.key.id,
                        epoch = lease.key.epoch,
                        "lease lost, attempt ends before the content was sent"
                    );
                    // A lease that has expired can no longer be renewed, but may still be recorded
                    // as ours. Return it, so that the message is retried promptly. If another relay
                    // holds it by now, our old epoch is rejected.
                    self.control.give_back(lease.key, None).await;
                }
            }
        });
        async {
            if contain(Scope::Delivery, work).await.is_err() {
                // If reporting panics too, the lease simply expires.
                let reporting = Box::pin(self.report_panic(&lease, &ledger));
                let _ = contain(Scope::Delivery, reporting).await;
            }
        }
        .instrument(span)
        .await;
    }

    /// Reports the recipients that an attempt left open when it panicked.
    async fn report_panic(&self, lease: &Lease, ledger: &Ledger) {
        let key = lease.key;
        let recipients = ledger.outcomes_after_panic(lease);
        if !recipients.is_empty() {
            account::settle(lease, &recipients, &self.metrics);
            self.control.report(DeliveryResult { key, recipients }).await;
        }
    }

    /// Counts and logs outcomes, if there are any, and reports them to the control plane.
    pub(crate) async fn report_outcomes(&self, lease: &Lease, mut recipients: Vec<RecipientOutcome>, ledger: &Ledger) {
        if recipients.is_empty() {
            return;
        }
        if lease.certified == v1::CertifiedMail::Request {
            let policy = self.policy.borrow().clone();
            if let Some(policy) = policy {
                Box::pin(self.certifier.keep_undelivered(lease, &mut recipients, &policy)).await;
            }
        }
        let report = self.account(lease, recipients);
        ledger.note_reported(&report.recipients);
        self.control.report(report).await;
    }

    /// Counts and logs outcomes, and returns them as a delivery result.
    pub(super) fn account(&self, lease: &Lease, mut recipients: Vec<RecipientOutcome>) -> DeliveryResult {
        if let Some(policy) = &*self.policy.borrow() {
            login::explain(&mut recipients, policy, lease);
        }
        if lease.envelope.own {
            for outcome in &mut recipients {
                outcome.reply.text = hide_links(&outcome.reply.text);
            }
        }
        account::settle(lease, &recipients, &self.metrics);
        let key = lease.key;
        DeliveryResult { key, recipients }
    }

    /// Renews the lease periodically. Returns only if the lease is lost before a final dot was
    /// sent.
    async fn renew_lease(&self, lease: &Lease, clock: &LeaseClock) -> Ended {
        let pause = lease.length / 3;
        loop {
            tokio::time::sleep(pause).await;
            let asked = Instant::now();
            match tokio::time::timeout(pause, self.control.renew(lease.key)).await {
                Ok(Renewal::Renewed(length)) => clock.renewed(asked, length),
                Ok(Renewal::Lost) => {
                    if clock.lost() {
                        return Ended::LeaseLost;
                    }
                    std::future::pending::<()>().await;
                }
                Ok(Renewal::Unknown) | Err(_) => {}
            }
        }
    }
}
