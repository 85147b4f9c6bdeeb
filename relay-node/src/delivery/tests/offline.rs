//! Runs delivery up to the point at which it would open a connection.
use super::bench::{Bench, Setup};
use crate::{
    accept::Acceptor,
    delivery::{engine::first_hop_limits, plan::flow, prepare::form::Form, report::ledger::Ledger},
    protection::Protector,
    queue::lease::{HopFailure, Lease, LeaseClock, RecipientOutcome},
};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use sealane_policy::{Destination, Limits, PolicySnapshot};
use sealane_wire::v1;
use std::sync::{Arc, Mutex};
use tokio::{sync::watch, time::Instant};

/// A delivery engine that sends nothing.
pub(crate) struct OfflineDelivery {
    bench: Bench,
    /// The content that the queue has.
    body: Arc<Mutex<Bytes>>,
}

/// What would be sent in one transaction.
pub(crate) struct Leaving {
    pub(crate) part: Lease,
    pub(crate) content: String,
    /// The route by which it would leave.
    pub(crate) way: Destination,
    /// All limits that it would count against at the first hop.
    pub(crate) limits: Vec<Limits>,
    /// What would be recorded for each recipient of `part`.
    pub(crate) handling: Vec<v1::Handling>,
}

impl OfflineDelivery {
    pub(crate) fn new(acceptor: Arc<Acceptor>, policy: watch::Receiver<Option<Arc<PolicySnapshot>>>) -> Self {
        let body = Arc::<Mutex<Bytes>>::default();
        let queued = body.clone();
        let nowhere = "127.0.0.1:1".parse().unwrap();
        let setup = Setup {
            body: Arc::new(move || stream::iter([Ok(queued.lock().unwrap().clone())]).boxed()),
            ..Setup::route_to(nowhere, &rustls::RootCertStore::empty())
        };
        let mut bench = setup.build();
        bench.engine.policy = policy;
        bench.engine.acceptor = acceptor;
        Self { bench, body }
    }

    pub(crate) fn protector(&self) -> &Protector {
        &self.bench.engine.protector
    }

    /// Returns what would leave for a lease on `body`, and the outcomes of the other recipients.
    pub(crate) async fn deliver(&self, lease: &Lease, body: &Bytes) -> (Vec<Leaving>, Vec<RecipientOutcome>) {
        *self.body.lock().unwrap() = body.clone();
        let engine = &self.bench.engine;
        let policy = engine.policy.borrow().clone().unwrap();
        let clock = LeaseClock::new(Instant::now(), lease.length);
        let parts = engine.parts(lease, &clock, &Ledger::default()).await;
        let mut leaving = Vec::new();
        let mut outcomes = Vec::new();
        for mut part in parts.ok().unwrap().unwrap_or_else(|| vec![lease.clone()]) {
            // Without a URL for pick-up, those who would get a link are deferred.
            let (kept, sent) = engine.divert_to_pickup(&part, &clock, &policy).await.ok().unwrap();
            outcomes.extend(kept);
            part.envelope.recipients = sent;
            if part.envelope.recipients.is_empty() {
                continue;
            }
            let prepared = match engine.prepare(&part, &clock, &policy).await {
                Ok(prepared) => prepared,
                Err(unprepared) => {
                    outcomes.extend(unprepared.outcomes(&part).ok().unwrap());
                    continue;
                }
            };
            let Ok(way) = flow::destination(&policy, &part.envelope) else {
                outcomes.extend(HopFailure::own((4, 3, 5), "the route is gone").for_all(&part.envelope));
                continue;
            };
            let limits = first_hop_limits(&policy, &part.envelope, &way);
            let sent = prepared.lease();
            let mut form = Form::new(&prepared, &way);
            engine.sign(&mut form, sent, &clock).await.unwrap();
            let content = sent.content.made.as_ref().map_or(body, |made| &made.bytes);
            let content = String::from_utf8([&form.fields()[..], content].concat()).unwrap();
            let part = part.clone();
            let handling = part.envelope.recipients.iter().map(|r| form.handling(&prepared, r.number)).collect();
            leaving.push(Leaving { part, content, way, limits, handling });
        }
        let mut reports = self.bench.control.reports.lock().unwrap();
        outcomes.extend(reports.drain(..).flat_map(|report| report.recipients));
        (leaving, outcomes)
    }
}
