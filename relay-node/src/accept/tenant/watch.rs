//! What this relay has seen of tenants' providers, for `sealane doctor`.
use crate::accept::envelope::Envelope;
use sealane_policy::{TenantFields, TenantOrigin};
use sealane_types::Mailbox;
use sealane_wire::v1::{self, tested_message::Judgement};
use std::{
    net::IpAddr,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{sync::watch, time::Instant};

/// How long an untrusted provider is reported. Its other hosts may have other certificates, so a success ends nothing.
const UNTRUSTED_LIFETIME: Duration = Duration::from_secs(3600);
const MAX_TESTED_MESSAGES: usize = 4;

/// A test that an administrator has asked for, with its results so far.
#[derive(Debug, Clone)]
pub(crate) struct RunningTest {
    pub(crate) mailbox: Mailbox,
    pub(crate) result: v1::TenantTestResult,
}

#[derive(Debug, Default)]
pub(crate) struct TenantWatch {
    /// The latest host in a provider's networks whose certificate did not verify, and when it came.
    untrusted: Mutex<Option<(Instant, v1::UntrustedProvider)>>,
    /// Receivers are notified when a test begins or ends, and not of its results.
    test: watch::Sender<Option<RunningTest>>,
}

impl TenantWatch {
    fn lock(&self) -> MutexGuard<'_, Option<(Instant, v1::UntrustedProvider)>> {
        self.untrusted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn untrusted_provider(&self) -> Option<v1::UntrustedProvider> {
        self.lock().clone().filter(|(at, _)| at.elapsed() < UNTRUSTED_LIFETIME).map(|(_, provider)| provider)
    }

    /// Begins the test that the control plane has `asked` for, unless it is running. `None` ends a test.
    pub(crate) fn follow(&self, asked: Option<&v1::TenantTest>) {
        self.test.send_if_modified(|running| {
            let is_other = running.as_ref().map(|test| test.result.id) != asked.map(|test| test.id);
            if is_other {
                *running = asked.and_then(|asked| {
                    let result = v1::TenantTestResult { id: asked.id, ..Default::default() };
                    Some(RunningTest { mailbox: Mailbox::parse(&asked.mailbox).ok()?, result })
                });
            }
            is_other
        });
    }

    pub(crate) fn tests(&self) -> watch::Receiver<Option<RunningTest>> {
        self.test.subscribe()
    }

    pub(crate) fn result(&self) -> Option<v1::TenantTestResult> {
        self.test.borrow().as_ref().map(|test| test.result.clone())
    }

    /// Changes the results of the test with this `id`, if it is still running.
    pub(crate) fn record(&self, id: u64, change: impl FnOnce(&mut v1::TenantTestResult)) {
        self.test.send_if_modified(|running| {
            if let Some(test) = running.as_mut().filter(|test| test.result.id == id) {
                change(&mut test.result);
            }
            false
        });
    }

    /// Notes the MAIL command of a client that has not proved to be a provider.
    pub(super) fn note_other_client(&self, envelope: &Envelope) {
        let Envelope { client, policy, .. } = envelope;
        let unverified = client.as_unverified_provider(policy);
        if let Some(((names, root), address)) = unverified.zip(client.ip())
            && let Some(submitter) = policy.tenants().suspected_at(names, address)
        {
            let provider = v1::UntrustedProvider { submitter: submitter.to_owned(), root: root.to_owned() };
            *self.lock() = Some((Instant::now(), provider));
        }
        // Strangers forge the mailbox's address too, and would end the test.
        let is_plausible = |address: &IpAddr| unverified.is_some() || policy.tenants().has_provider_at(*address);
        if let Some(address) = client.as_provider().and_then(|client| client.address).filter(is_plausible) {
            self.note_message(envelope, None, || {
                let reason = match unverified {
                    Some((_, root)) => format!("the certificate of {address} does not verify: its root is {root:?}"),
                    None => format!("{address} has shown no certificate with the provider's name"),
                };
                (Judgement::NoProvider, reason)
            });
        }
    }

    /// Notes the header of a provider's message. It has no `fields` if it is too long or ambiguous.
    pub(super) fn note_header(&self, envelope: &Envelope, fields: Option<&TenantFields>) {
        self.note_message(envelope, fields, || {
            let (judgement, reason) = match fields {
                Some(fields) => judge(envelope, fields),
                None => (Judgement::NoTenant, "its header is too long, or has a bare CR or LF"),
            };
            (judgement, reason.to_owned())
        });
    }

    /// Adds a message to the running test, if it is from the test's mailbox.
    fn note_message(
        &self,
        envelope: &Envelope,
        fields: Option<&TenantFields>,
        judge: impl FnOnce() -> (Judgement, String),
    ) {
        let Some((id, mailbox)) = self.test.borrow().as_ref().map(|test| (test.result.id, test.mailbox.clone())) else {
            return;
        };
        let domains = envelope.policy.domains();
        let author = fields.and_then(TenantFields::author);
        let mut senders = envelope.reverse_path.mailbox().into_iter().chain(&author);
        if senders.any(|sender| domains.identity(sender) == domains.identity(&mailbox)) {
            let (judgement, reason) = judge();
            let stamps = fields.map(TenantFields::describe).unwrap_or_default();
            self.record(id, |result| {
                result.messages.push(v1::TestedMessage { judgement: judgement.into(), reason, stamps });
                result.messages.truncate(MAX_TESTED_MESSAGES);
            });
        }
    }
}

fn judge(Envelope { client, policy, reverse_path, .. }: &Envelope, fields: &TenantFields) -> (Judgement, &'static str) {
    let Some(name) = client.as_provider().and_then(|client| policy.tenants().identify(client, fields)) else {
        return (Judgement::NoTenant, "it lacks the id or the secret of the Submitter");
    };
    match policy.tenant_origin(name, reverse_path, fields) {
        Some(TenantOrigin::Forwarded(reason)) => (Judgement::Forwarded, reason),
        Some(TenantOrigin::AutomaticReply) => (Judgement::AutomaticReply, ""),
        _ if policy.may_be_forwarded(name, reverse_path) => (Judgement::Forwarded, "its sender is not within senders"),
        _ => (Judgement::Own, ""),
    }
}
