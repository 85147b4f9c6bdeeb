//! Prepares the content that leaves, in these stages:
//!
//! | stage | when | what it does |
//! |---|---|---|
//! | decrypt | once for an attempt | decrypts mail with the keys that its recipients are entitled to |
//! | inspect | once | shows decrypted content to hooks and rules, which may edit or quarantine it |
//! | learn | once | takes the author's certificate from signed mail for a domain that learns |
//! | protect | once | signs and encrypts other content, as the plan and the present policy ask |
//! | verify | once | checks that the result is ciphertext where it has to be, and makes a [`Prepared`] |
//! | re-encode | for each hop | converts the content to 7 bits if necessary |
//! | trace | for each hop | writes our trace field over the content in that form |
//! | sign | for each hop | adds the DKIM signatures, or the ARC seal that a route asks for |
//!
//! Our own mail may get a new author in place of the first four. The last three are those of a [`form::Form`], which
//! only a `Prepared` can start.
pub(super) mod decrypt;
pub(super) mod form;
pub(super) mod rewrite;
mod seal;
pub(super) mod signing;
pub(super) mod survey;
pub(super) mod trace;

use super::{
    engine::{DeliveryEngine, Ended},
    send::converse::Ending,
};
use crate::{
    accept::with_author,
    protection::{OutboundMessage, Protector},
    queue::lease::{ControlPlane, Deferral, HopFailure, Lease, LeaseClock, RecipientOutcome},
};
use decrypt::Opened;
use rewrite::Protected;
use sealane_content::MAX_MESSAGE_BYTES;
use sealane_policy::{PolicySnapshot, ProtectionRule};
use sealane_runtime::blocking;
use sealane_wire::v1::{self, Omission};
use signing::DkimSignatures;
use std::{collections::BTreeMap, sync::Arc};

/// A lease whose content has been checked against its plan. Nothing else is sent.
#[derive(Debug)]
pub(crate) struct Prepared<'a> {
    queued: &'a Lease,
    /// The lease with the content that this relay has made, if the queue's copy is not what is sent.
    rewritten: Option<Box<Lease>>,
    /// The DKIM-Signature fields for the content before any re-encoding, if they exist already.
    signatures: Option<DkimSignatures>,
    /// What was done for each recipient, by its number. One without an entry gets the content as it is.
    handling: BTreeMap<u32, v1::Handling>,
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
                    HopFailure::own((4, 3, 0), "the message has not passed its checks yet").for_all(&lease.envelope);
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
    /// Checks that `content` may go to the recipients of `queued`, with this `handling` on record for them, in their
    /// order. Content that has not been read is `None`.
    fn verify(
        protector: &Protector,
        policy: &PolicySnapshot,
        queued: &'a Lease,
        content: Option<&[u8]>,
        handling: Vec<v1::Handling>,
    ) -> Result<Self, Unprepared> {
        if queued.plan.is_some() || policy.protections().any() {
            protector
                .check_leaving(policy, queued.key.id, &queued.mail(), content, &handling)
                .map_err(rewrite::failure)?;
        }
        let handling = queued.envelope.recipients.iter().map(|r| r.number).zip(handling).collect();
        Ok(Self { queued, rewritten: None, signatures: None, handling })
    }

    /// Adopts the DKIM-Signature `fields` of the queue's copy, if that copy is what is sent.
    pub(crate) fn with_signatures(mut self, fields: Option<DkimSignatures>) -> Self {
        self.signatures = fields.filter(|_| self.lease().content.made.is_none());
        self
    }

    /// Returns what was done to the content for the recipient with this number, apart from DKIM.
    fn handling(&self, number: u32) -> v1::Handling {
        let mut handling = self.handling.get(&number).cloned().unwrap_or_default();
        let was_planned = self.queued.plan.as_ref().is_some_and(|plan| !plan.protecting_domain.is_empty());
        if was_planned && handling == v1::Handling::default() {
            handling.set_no_signature(Omission::NotAsked);
            handling.set_no_encryption(Omission::NotAsked);
        }
        handling
    }

    pub(crate) fn lease(&self) -> &Lease {
        self.rewritten.as_deref().unwrap_or(self.queued)
    }
}

/// Returns the Protection document that learns from this message, which has to be incoming mail of its domain.
fn learning_rule<'a>(lease: &Lease, policy: &'a PolicySnapshot) -> Option<&'a ProtectionRule> {
    let envelope = &lease.envelope;
    let is_incoming = !lease.may_be_protected() && !envelope.own && policy.domains().serves(&envelope.destination);
    let rule = policy.protections().of(&envelope.destination)?;
    (is_incoming && rule.document().learning.is_some()).then_some(rule)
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
        let mut outbound = OutboundMessage::new(policy, &lease.mail());
        let size = usize::try_from(lease.content.size).unwrap_or(usize::MAX);
        if outbound.is_some() && size > MAX_MESSAGE_BYTES {
            return Err(rewrite::too_long().into());
        }
        if let Some(author) = lease.envelope.new_sender.as_ref().filter(|_| lease.envelope.own) {
            return Box::pin(self.with_author(lease, clock, policy, author)).await;
        }
        let decrypts = decrypt::applies(lease, policy);
        let learning = learning_rule(lease, policy).filter(|_| size <= MAX_MESSAGE_BYTES);
        if outbound.is_none() && !decrypts && learning.is_none() {
            return Prepared::verify(&self.protector, policy, lease, None, Vec::new());
        }
        let reservation = self.protector.reserve(size).ok_or(Ending::NoMemory)?;
        let is_needed = outbound.is_some() || !lease.inner_signature_rules().is_empty();
        let Some(message) = self.whole(lease, clock, is_needed).await? else {
            return Prepared::verify(&self.protector, policy, lease, None, Vec::new());
        };
        self.wait_for_trace_key(lease).await;

        let opened = if decrypts {
            Box::pin(self.decrypt(lease, policy, message)).await?
        } else {
            Opened::Unchanged(message, None)
        };
        let mut learnt = String::new();
        if let Some(rule) = learning {
            let (Opened::Unchanged(message, _) | Opened::Decrypted(message, _)) = &opened;
            learnt = Box::pin(self.protector.learn(policy, rule, message)).await;
        }
        let (message, decryption, is_decrypted) = match opened {
            Opened::Unchanged(message, record) => (message, record, false),
            Opened::Decrypted(plain, record) => (plain, Some(record), true),
        };
        // An archive outside is still owed its encryption, now for its own key. The way to a served domain ends here.
        if is_decrypted && policy.domains().serves(&lease.envelope.destination) {
            outbound = outbound.filter(|outbound| outbound.plan.is_signature_asked);
            outbound.iter_mut().flat_map(|outbound| &mut outbound.recipients).for_each(|r| r.is_own_mailbox = true);
        }
        let Protected { bytes, is_rewritten, mut handling } = match outbound {
            Some(outbound) => self.protect(lease, policy, outbound, message).await?,
            None => Protected { bytes: message, is_rewritten: false, handling: Vec::new() },
        };
        handling.resize(lease.envelope.recipients.len(), v1::Handling::default());
        for record in &mut handling {
            record.decryption = decryption.clone().map(Box::new);
            record.learning.clone_from(&learnt);
        }
        let mut prepared = Prepared::verify(&self.protector, policy, lease, Some(&bytes), handling)?;
        if is_rewritten || is_decrypted {
            let made = blocking::in_place(|| self.rewritten(lease, bytes, reservation))?;
            prepared.rewritten = Some(Box::new(made));
        }
        Ok(prepared)
    }

    /// Prepares mail that the cluster has written, and to which a Flow rule has given this `author`.
    async fn with_author<'a>(
        &self,
        lease: &'a Lease,
        clock: &LeaseClock,
        policy: &PolicySnapshot,
        author: &str,
    ) -> Result<Prepared<'a>, Unprepared> {
        let size = usize::try_from(lease.content.size).unwrap_or(usize::MAX);
        let reservation = self.protector.reserve(size).ok_or(Ending::NoMemory)?;
        let message = self.whole(lease, clock, true).await?.ok_or_else(rewrite::unavailable)?;
        let made = blocking::if_large(size, || self.rewritten(lease, with_author(message, author), reservation))?;
        let verified = Prepared::verify(&self.protector, policy, lease, None, Vec::new())?;
        Ok(Prepared { rewritten: Some(Box::new(made)), ..verified })
    }
}
