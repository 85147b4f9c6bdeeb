//! Prepares the content that leaves, in these stages:
//!
//! | stage | when | what it does |
//! |---|---|---|
//! | decrypt | once for an attempt | decrypts mail for a domain with `decrypt` |
//! | inspect | once | shows decrypted content to hooks and rules, which may edit or quarantine it |
//! | protect | once | signs and encrypts other content, as the plan and the present policy ask |
//! | verify | once | compares the result with the plan, and makes a [`Prepared`] |
//! | re-encode | for each hop | converts the content to 7 bits if necessary |
//! | trace | for each hop | writes our trace field over the content in that form |
//! | sign | for each hop | adds the DKIM signatures |
//!
//! The last three are those of a [`form::Form`], which only a `Prepared` can start.
pub(super) mod form;
pub(super) mod rewrite;
pub(super) mod signing;
pub(super) mod survey;
pub(super) mod trace;

use super::{
    engine::{DeliveryEngine, Ended},
    send::converse::Ending,
};
use crate::{
    protection::OutboundMessage,
    queue::lease::{ControlPlane, Deferral, HopFailure, Lease, LeaseClock, RecipientOutcome},
};
use bytes::Bytes;
use sealane_content::MAX_MESSAGE_BYTES;
use sealane_policy::PolicySnapshot;
use sealane_runtime::blocking;
use std::sync::Arc;

/// A lease whose content has been checked against its plan. Nothing else is sent.
#[derive(Debug)]
pub(crate) struct Prepared<'a> {
    queued: &'a Lease,
    /// The lease with the content that this relay has made, if the queue's copy is not what is sent.
    rewritten: Option<Box<Lease>>,
    /// The DKIM-Signature fields for the content before any re-encoding, if they exist already.
    signatures: Option<Bytes>,
}

/// Why a lease cannot be prepared.
#[derive(Debug)]
pub(crate) enum Unprepared {
    Ended(Box<Ending>),
    /// Hooks or rules have refused or deferred the decrypted content.
    Inspected(Deferral),
}

impl From<Ending> for Unprepared {
    fn from(ending: Ending) -> Self {
        Self::Ended(Box::new(ending))
    }
}

impl Unprepared {
    /// Returns the outcomes of the lease's recipients, unless the attempt ends without any.
    pub(crate) fn outcomes(self, lease: &Lease) -> Result<Vec<RecipientOutcome>, Ended> {
        match self {
            Self::Inspected(deferral) => {
                let mut outcomes =
                    HopFailure::own((4, 3, 0), "the message has not passed its checks yet")
                        .for_all(&lease.envelope);
                for outcome in &mut outcomes {
                    outcome.deferral = deferral.clone();
                }
                Ok(outcomes)
            }
            Self::Ended(ending) => match *ending {
                Ending::Refused(failure) => Ok(failure.for_all(&lease.envelope)),
                Ending::LeaseOver => Err(Ended::LeaseLost),
                _ => Err(Ended::NotStarted),
            },
        }
    }
}

impl<'a> Prepared<'a> {
    /// Checks that content which is or is not encrypted may go to the recipients of `queued`. The
    /// earlier stages ensure that, so only a defect fails here.
    fn verify(queued: &'a Lease, is_encrypted: bool) -> Result<Self, Unprepared> {
        let mut numbers = queued.envelope.recipients.iter().map(|r| r.number);
        if let Some(plan) = queued.plan.as_ref().filter(|_| !is_encrypted)
            && numbers.any(|number| plan.requires_encryption(number))
        {
            tracing::error!(message_id = %queued.key.id, "content lacks the encryption of its plan, and is not sent");
            return Err(rewrite::unavailable().into());
        }
        Ok(Self {
            queued,
            rewritten: None,
            signatures: None,
        })
    }

    /// Adopts the DKIM-Signature `fields` of the queue's copy, if that copy is what is sent.
    pub(crate) fn with_signatures(mut self, fields: Option<Bytes>) -> Self {
        self.signatures = fields.filter(|_| self.lease().content.made.is_none());
        self
    }

    pub(crate) fn lease(&self) -> &Lease {
        self.rewritten.as_deref().unwrap_or(self.queued)
    }
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Runs the stages that do not depend on the next hop. This comes before a connection is taken, so
    /// that none is kept waiting.
    pub(crate) async fn prepare<'a>(
        &self,
        lease: &'a Lease,
        clock: &LeaseClock,
        policy: &Arc<PolicySnapshot>,
    ) -> Result<Prepared<'a>, Unprepared> {
        let outbound = OutboundMessage::new(policy, &lease.mail());
        let size = usize::try_from(lease.content.size).unwrap_or(usize::MAX);
        if outbound.is_some() && size > MAX_MESSAGE_BYTES {
            return Err(rewrite::too_long().into());
        }
        // A message that is too large to decrypt is delivered as it is, since an outside sender knows
        // nothing of our decryption.
        let decrypts = policy.decrypts(&lease.envelope.destination) && size <= MAX_MESSAGE_BYTES;
        if outbound.is_none() && !decrypts {
            return Prepared::verify(lease, false);
        }
        let reservation = self.protector.reserve(size).ok_or(Ending::NoMemory)?;
        let Some(message) = self.whole(lease, clock, outbound.is_some()).await? else {
            return Prepared::verify(lease, false);
        };
        self.wait_for_trace_key(lease).await;

        let (message, decrypted) = match decrypts {
            true => self.decrypt(lease, policy, message).await?,
            false => (message, None),
        };
        let (rewrite, is_encrypted) = match (decrypted, outbound) {
            // The plan is for the way to the recipient's domain, which ends here.
            (Some(plain), _) => (
                Some(self.inspect(lease, policy, message, plain).await?),
                true,
            ),
            (None, Some(outbound)) => self.protect(lease, policy, outbound, message).await?,
            (None, None) => (None, false),
        };
        let mut prepared = Prepared::verify(lease, is_encrypted)?;
        if let Some(rewrite) = rewrite {
            let made = blocking::in_place(|| self.rewritten(lease, rewrite, reservation))?;
            prepared.rewritten = Some(Box::new(made));
        }
        Ok(prepared)
    }
}
