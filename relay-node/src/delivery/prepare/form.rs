//! Decides the form in which content is sent: unchanged or re-encoded to 7 bits, and with which
//! signatures.
use super::{
    Prepared,
    seal::{self, Seal},
    signing::{DkimSignatures, may_be_signed},
    survey::survey,
    trace::TraceUpdate,
};
use crate::{
    accept::LoopMarks,
    delivery::{
        engine::{DeliveryEngine, progress::Progress},
        report::metrics::UnsignedCause,
        send::converse::{Content, Ending},
    },
    queue::lease::{ControlPlane, Lease, LeaseClock, RecipientOutcome},
};
use bytes::Bytes;
use sealane_policy::{Destination, PolicySnapshot};
use sealane_seven_bit::{ConversionError, Plan};
use sealane_wire::v1::{self, Omission};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// How long an attempt waits for the trace key, which a relay fetches when it starts.
const TRACE_KEY_TIMEOUT: Duration = Duration::from_secs(2);

static NONE: Bytes = Bytes::new();

/// The outgoing form of one message. It is computed on demand and reused across the hops of an
/// attempt.
#[derive(Debug)]
pub(crate) struct Form {
    /// Whether the content should be re-encoded to 7-bit lines, provided that this is safe.
    wanted: bool,
    /// The plan for re-encoding, or the obstacle to it. `None` until the content has been surveyed.
    found: Option<Result<Plan, ConversionError>>,
    /// The DKIM-Signature fields, with a flag for whether they cover the re-encoded content. `None`
    /// until the message has been signed.
    signatures: Option<(bool, Result<DkimSignatures, UnsignedCause>)>,
    /// The replacement trace field, with a flag for whether it covers the re-encoded content.
    /// `None` until it has been prepared.
    trace: Option<(bool, Option<TraceUpdate>)>,
    /// The domain that has to seal the message, if the route names one and the message is incoming mail.
    sealing_domain: Option<String>,
    /// The ARC set, with a flag like that of `signatures`.
    seal: Option<(bool, Result<Seal, Omission>)>,
    /// The field that detects a loop, if the route leads to a tenant. It is empty until it has been made.
    loop_mark: Option<String>,
}

impl Form {
    /// Creates the initial form. Content with overlong lines is re-encoded, because any later
    /// server might fold or reject them. SMTPUTF8 messages never are, because their addresses have
    /// no 7-bit form.
    pub(crate) fn new(prepared: &Prepared<'_>, destination: &Destination) -> Self {
        let lease = prepared.lease();
        Self {
            wanted: lease.content.long_lines && !lease.envelope.parameters.smtputf8,
            found: None,
            signatures: prepared.signatures.clone().map(|fields| (false, Ok(fields))),
            trace: None,
            sealing_domain: destination.seal().filter(|_| seal::is_incoming(lease)).map(str::to_owned),
            seal: None,
            loop_mark: destination.leads_to_tenant().then(String::new),
        }
    }

    /// Returns the plan for re-encoding the content, or `None` if it is sent unchanged.
    pub(crate) fn plan(&self) -> Option<&Plan> {
        self.found.as_ref()?.as_ref().ok()
    }

    /// Returns the fields to prepend, which may be empty: the ARC set, the DKIM signatures and the loop mark.
    pub(crate) fn fields(&self) -> Bytes {
        let signatures = match &self.signatures {
            Some((_, Ok(signatures))) => &signatures.fields,
            _ => &NONE,
        };
        let seal = match &self.seal {
            Some((_, Ok(seal))) => seal.fields.as_str(),
            _ => "",
        };
        match (seal, self.loop_mark.as_deref().unwrap_or_default()) {
            ("", "") => signatures.clone(),
            (seal, mark) => [seal.as_bytes(), signatures, mark.as_bytes()].concat().into(),
        }
    }

    /// Returns the replacement for the stored trace field, if there is one.
    pub(crate) fn trace(&self) -> Option<&TraceUpdate> {
        self.trace.as_ref()?.1.as_ref()
    }

    /// Returns the reason why the message lacks a DKIM signature that it should have.
    pub(crate) fn unsigned(&self) -> Option<UnsignedCause> {
        self.signatures.as_ref()?.1.as_ref().err().copied()
    }

    /// Returns all that was done to the content in this form, for the recipient with this number.
    pub(crate) fn handling(&self, prepared: &Prepared<'_>, number: u32) -> v1::Handling {
        let mut handling = prepared.handling(number);
        let envelope = &prepared.lease().envelope;
        match self.signatures.as_ref().map(|(_, signed)| signed) {
            Some(Ok(signatures)) if !signatures.keys.is_empty() => handling.dkim_keys.clone_from(&signatures.keys),
            Some(Err(UnsignedCause::SenderNotAllowed))
                if prepared.lease().plan.as_ref().is_some_and(|plan| plan.forwarded) =>
            {
                handling.set_no_dkim(Omission::Forwarded)
            }
            Some(Err(cause)) => handling.set_no_dkim(omission(*cause)),
            _ if envelope.own || prepared.lease().may_be_protected() => handling.set_no_dkim(Omission::NoDkimKey),
            _ => handling.set_no_dkim(Omission::NotSubmitted),
        }
        match &self.seal {
            Some((_, Ok(seal))) => handling.arc_key.clone_from(&seal.key),
            Some((_, Err(omission))) => handling.set_no_arc(*omission),
            None => {}
        }
        handling
    }

    /// Records in the outcome of a transaction that the next hop was offered this form.
    pub(crate) fn note(&self, prepared: &Prepared<'_>, outcome: &mut RecipientOutcome) {
        let handling = self.handling(prepared, outcome.number);
        outcome.protection = handling.summary();
        outcome.handling = Some(Box::new(handling));
    }

    /// Returns whether the content has been read for re-encoding or signing, which takes time.
    pub(crate) fn was_read(&self) -> bool {
        self.found.is_some() || self.signatures.is_some() || self.seal.is_some()
    }
}

fn omission(cause: UnsignedCause) -> Omission {
    match cause {
        UnsignedCause::NoFromAddress => Omission::NoAuthor,
        UnsignedCause::SeveralFromFields => Omission::SeveralFromFields,
        UnsignedCause::InvalidFromDomain => Omission::InvalidFromDomain,
        UnsignedCause::SenderNotAllowed => Omission::AuthorNotAllowed,
        UnsignedCause::HeaderTooLong => Omission::HeaderTooLong,
        UnsignedCause::BinaryContent => Omission::BinaryContent,
        UnsignedCause::UnusableKey => Omission::UnusableDkimKey,
    }
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Prepares the form for the next hop, reading the content if it must be re-encoded or signed.
    /// This runs before a connection is taken, so that none is kept waiting.
    pub(crate) async fn settle(
        &self,
        form: &mut Form,
        lease: &Lease,
        progress: &mut Progress<'_>,
        clock: &LeaseClock,
    ) -> Result<(), Ending> {
        let last_resort = progress.wants_seven_bit();
        form.wanted |= last_resort || self.is_signed_as_text(form, lease);
        if progress.hops().is_empty() && !last_resort {
            return Ok(());
        }
        if form.wanted {
            self.convert(form, lease, last_resort, progress, clock).await?;
        }
        if progress.hops().is_empty() {
            return Ok(());
        }
        self.update_trace(form, lease, clock).await?;
        self.sign(form, lease, clock).await
    }

    /// Returns whether binary content must be re-encoded because it may get a DKIM signature or a seal, which
    /// requires text (RFC 6376 section 5.3).
    fn is_signed_as_text(&self, form: &Form, lease: &Lease) -> bool {
        let signed = |policy: &Arc<PolicySnapshot>| may_be_signed(lease, policy);
        lease.content.binary
            && !lease.envelope.parameters.smtputf8
            && (form.sealing_domain.is_some() || self.policy.borrow().as_ref().is_some_and(signed))
    }

    async fn convert(
        &self,
        form: &mut Form,
        lease: &Lease,
        last_resort: bool,
        progress: &mut Progress<'_>,
        clock: &LeaseClock,
    ) -> Result<(), Ending> {
        let found = match form.found.take() {
            Some(found) => found,
            None => {
                let content = self.content(None, clock);
                // The future is boxed, so that this rare step does not enlarge the future of every
                // attempt.
                Box::pin(survey(lease, &content)).await?
            }
        };
        if last_resort {
            match &found {
                Ok(_) => progress.retry_seven_bit_hops(),
                Err(obstacle) => progress.cannot_convert(*obstacle),
            }
        }
        form.found = Some(found);
        Ok(())
    }

    /// Prepares a trace field that covers the content in its present form.
    async fn update_trace(&self, form: &mut Form, lease: &Lease, clock: &LeaseClock) -> Result<(), Ending> {
        let converted = form.plan().is_some();
        if form.trace.as_ref().is_some_and(|(of, _)| *of == converted) {
            return Ok(());
        }
        self.wait_for_trace_key(lease).await;
        let key = self.protector.trace_key().borrow().clone();
        let update = match (key, form.plan()) {
            (None, _) => None,
            (Some(key), None) => TraceUpdate::of_record(key, lease),
            (Some(key), Some(plan)) => {
                let content = self.content(None, clock);
                Box::pin(TraceUpdate::of_re_encoded(key, lease, &content, plan)).await?
            }
        };
        form.trace = Some((converted, update));
        Ok(())
    }

    /// Waits for the trace key if the message has a signed trace. After the timeout the message
    /// leaves with its stored field, because mail matters more than its evidence.
    pub(super) async fn wait_for_trace_key(&self, lease: &Lease) {
        let key = self.protector.trace_key();
        if lease.content.relay_trace.is_some() && key.borrow().is_none() {
            let mut key = key.clone();
            let _ = Box::pin(timeout(TRACE_KEY_TIMEOUT, key.changed())).await;
        }
    }

    /// Makes the DKIM signatures for the content in its present form. Signatures cover the bytes
    /// that are sent, so they are made again after re-encoding.
    pub(crate) async fn sign(&self, form: &mut Form, lease: &Lease, clock: &LeaseClock) -> Result<(), Ending> {
        if form.sealing_domain.is_some() || form.loop_mark.is_some() {
            Box::pin(self.add_route_fields(form, lease, clock)).await?;
        }
        let converted = form.plan().is_some();
        if form.signatures.as_ref().is_some_and(|(of, _)| *of == converted) {
            return Ok(());
        }
        let policy = self.policy.borrow().clone();
        let Some(policy) = policy.filter(|p| may_be_signed(lease, p)) else {
            return Ok(());
        };
        let content = self.content(form.plan(), clock);
        let fields = Box::pin(self.signing.sign(lease, &content, &policy)).await?;
        form.signatures = Some((converted, fields));
        Ok(())
    }

    /// Makes the loop mark and the seal that the route asks for.
    async fn add_route_fields(&self, form: &mut Form, lease: &Lease, clock: &LeaseClock) -> Result<(), Ending> {
        let key = self.protector.trace_key().borrow().clone();
        let policy = self.policy.borrow().clone();
        if let (Some(mark), Some(key)) = (form.loop_mark.as_mut().filter(|mark| mark.is_empty()), key) {
            *mark = LoopMarks::field(&key, lease.key.id, lease.envelope.recipients.iter().map(|r| &r.mailbox));
        }
        let converted = form.plan().is_some();
        if let (Some(domain), Some(policy)) = (&form.sealing_domain, policy)
            && form.seal.as_ref().is_none_or(|(of, _)| *of != converted)
        {
            let content = self.content(form.plan(), clock);
            let seal = self.signing.seal(lease, &content, &policy, (domain, self.acceptor.hostname())).await?;
            form.seal = Some((converted, seal));
        }
        Ok(())
    }

    /// Returns a `Content` for reading the message locally, without a trace update or added fields.
    fn content<'a>(&'a self, plan: Option<&'a Plan>, clock: &'a LeaseClock) -> Content<'a, C> {
        Content { control: &self.control, clock, options: &self.options, plan, trace: None, fields: &NONE }
    }
}
