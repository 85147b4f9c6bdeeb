//! The callouts of `sealane doctor --tenant`.
use super::DeliveryEngine;
use crate::queue::lease::{ControlPlane, OutcomeKind};
use sealane_types::{Mailbox, classifier::without_recipient, sanitize};
use sealane_wire::v1::{self, tested_recipient::Outcome};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

const CALLOUT_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_REPLY_BYTES: usize = 300;

/// Asks for a known and an unknown recipient whenever a test begins. It runs until it is dropped.
pub(super) async fn answer<C: ControlPlane>(engine: Arc<DeliveryEngine<C>>) {
    let watch = &engine.acceptor.tenants;
    let mut tests = watch.tests();
    loop {
        let test = tests.borrow_and_update().clone();
        if let Some(test) = test
            && let Some(domain) = test.mailbox.domain()
            && let Ok(nobody) = Mailbox::parse(&format!("sealane-test-{:x}@{domain}", test.result.id))
        {
            let known = engine.test_recipient(&test.mailbox).await;
            let unknown = engine.test_recipient(&nobody).await;
            watch.record(test.result.id, |result| {
                result.known = Some(known);
                result.unknown = Some(unknown);
            });
        }
        if tests.changed().await.is_err() {
            return;
        }
    }
}

impl<C: ControlPlane> DeliveryEngine<C> {
    pub(super) async fn test_recipient(&self, mailbox: &Mailbox) -> v1::TestedRecipient {
        let asked = timeout(CALLOUT_TIMEOUT, self.callout_outcome(mailbox.clone())).await;
        let found = match asked.unwrap_or_else(|_| Err("no answer in time".to_owned())) {
            Ok(found) => found,
            Err(reply) => return v1::TestedRecipient { reply, ..Default::default() },
        };
        let outcome = match found.kind {
            OutcomeKind::Delivered => Outcome::Accepted,
            _ if found.login_caused => Outcome::RelayRefused,
            OutcomeKind::Failed if found.reply.code != 0 => Outcome::Rejected,
            OutcomeKind::Failed | OutcomeKind::Deferred => Outcome::Unspecified,
        };
        let reply = if found.reply.code == 0 { found.reply.text } else { found.reply.to_string() };
        let reply = without_recipient(&reply.replace('\n', " "), &mailbox.to_string());
        let tls = found.tls.unwrap_or_default();
        v1::TestedRecipient {
            outcome: outcome.into(),
            remote: found.remote,
            reply: sanitize(reply.as_bytes(), MAX_REPLY_BYTES),
            verification: tls.verification,
            root: tls.root.map(Arc::unwrap_or_clone).unwrap_or_default(),
        }
    }
}
