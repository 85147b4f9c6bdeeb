//! In which form content goes out: as it came, or in lines of 7 bits; and signed, or not.
use super::{Courier, progress::Progress};
use crate::delivery::{
    ControlPlane, Lease, LeaseClock,
    converse::{Content, Ending},
    metrics::UnsignedCause,
    signing::may_be_signed,
    survey::survey,
    trace::TraceUpdate,
};
use bytes::Bytes;
use sealane_policy::PolicySnapshot;
use sealane_seven_bit::{Obstacle, Plan};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// How long an attempt waits for the trace key, which a relay fetches when it starts.
const TRACE_KEY_TIMEOUT: Duration = Duration::from_secs(2);

static NONE: Bytes = Bytes::new();

/// The form of one message, for the hops of one attempt.
#[derive(Debug)]
pub(super) struct Form {
    /// It is to be in lines of 7 bits, if that breaks nothing.
    wanted: bool,
    /// Whether it can be; `None`: nobody looked yet.
    found: Option<Result<Plan, Obstacle>>,
    /// Whether the converted content was signed, and the DKIM-Signature fields; `None`: not made
    /// yet.
    signatures: Option<(bool, Result<Bytes, UnsignedCause>)>,
    /// The same for the trace field.
    trace: Option<(bool, Option<TraceUpdate>)>,
}

impl Form {
    /// Lines that are too long may be folded or refused anywhere on the way. An address in another
    /// script would be lost in a header of 7 bits.
    pub(super) fn new(lease: &Lease) -> Self {
        Self {
            wanted: lease.long_lines && !lease.smtputf8,
            found: None,
            signatures: None,
            trace: None,
        }
    }

    /// How to write it, if not as it came.
    pub(super) fn plan(&self) -> Option<&Plan> {
        self.found.as_ref()?.as_ref().ok()
    }

    /// Fields that go before it.
    pub(super) fn signatures(&self) -> &Bytes {
        match &self.signatures {
            Some((_, Ok(fields))) => fields,
            _ => &NONE,
        }
    }

    /// What replaces its trace field.
    pub(super) fn trace(&self) -> Option<&TraceUpdate> {
        self.trace.as_ref()?.1.as_ref()
    }

    /// Why it lacks the signature that it should have.
    pub(super) fn unsigned(&self) -> Option<UnsignedCause> {
        self.signatures.as_ref()?.1.as_ref().err().copied()
    }

    /// Somebody looked at the content, which took time.
    pub(super) fn was_read(&self) -> bool {
        self.found.is_some() || self.signatures.is_some()
    }
}

impl<C: ControlPlane> Courier<C> {
    /// Before each hop: looks at the content if it is to be converted or signed. No connection
    /// waits meanwhile.
    pub(super) async fn settle(
        &self,
        form: &mut Form,
        progress: &mut Progress<'_>,
        clock: &LeaseClock,
    ) -> Result<(), Ending> {
        let last_resort = progress.wants_seven_bit();
        form.wanted |= last_resort || self.is_signed_as_text(progress.lease());
        if progress.hops().is_empty() && !last_resort {
            return Ok(());
        }
        if form.wanted {
            self.convert(form, last_resort, progress, clock).await?;
        }
        if progress.hops().is_empty() {
            return Ok(());
        }
        self.update_trace(form, progress.lease(), clock).await?;
        self.sign(form, progress.lease(), clock).await
    }

    /// Whether binary content has to become text, for what is signed is text (RFC 6376 section
    /// 5.3).
    fn is_signed_as_text(&self, lease: &Lease) -> bool {
        let signed = |policy: &Arc<PolicySnapshot>| may_be_signed(lease, policy);
        lease.binary && !lease.smtputf8 && self.policy.borrow().as_ref().is_some_and(signed)
    }

    async fn convert(
        &self,
        form: &mut Form,
        last_resort: bool,
        progress: &mut Progress<'_>,
        clock: &LeaseClock,
    ) -> Result<(), Ending> {
        let found = match form.found.take() {
            Some(found) => found,
            None => {
                let content = self.content(None, clock);
                // Boxed: few attempts carry its state.
                Box::pin(survey(progress.lease(), &content)).await?
            }
        };
        if last_resort {
            match &found {
                Ok(_) => progress.turn_back(),
                Err(obstacle) => progress.cannot_convert(*obstacle),
            }
        }
        form.found = Some(found);
        Ok(())
    }

    /// Prepares a trace field that covers the content in its present form.
    async fn update_trace(
        &self,
        form: &mut Form,
        lease: &Lease,
        clock: &LeaseClock,
    ) -> Result<(), Ending> {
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
    pub(in crate::delivery) async fn wait_for_trace_key(&self, lease: &Lease) {
        let key = self.protector.trace_key();
        if lease.relay_trace.is_some() && key.borrow().is_none() {
            let mut key = key.clone();
            let _ = Box::pin(timeout(TRACE_KEY_TIMEOUT, key.changed())).await;
        }
    }

    /// Signatures are for what is sent: another form needs others.
    async fn sign(&self, form: &mut Form, lease: &Lease, clock: &LeaseClock) -> Result<(), Ending> {
        let converted = form.plan().is_some();
        if form
            .signatures
            .as_ref()
            .is_some_and(|(of, _)| *of == converted)
        {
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

    /// To be read, not sent.
    fn content<'a>(&'a self, plan: Option<&'a Plan>, clock: &'a LeaseClock) -> Content<'a, C> {
        Content {
            control: &self.control,
            clock,
            options: &self.options,
            plan,
            trace: None,
            fields: &NONE,
            mailboxes: false,
        }
    }
}
