//! A lease from the control plane, validated and converted from its wire form. Delivery, certified
//! delivery and pick-up all work on leases, and answer them with outcomes.
mod body;
mod clock;
mod control;
mod envelope;
mod result;

pub use clock::LeaseClock;
pub use control::{Body, BodyError, ControlPlane, Renewal};
pub use envelope::{Envelope, LeasedRecipient, Parameters};
pub(crate) use result::HopFailure;
pub use result::{Deferral, DeliveryResult, OutcomeKind, RecipientOutcome};

use crate::protection::RewrittenContent;
use sealane_policy::{FinalRecipient, Mail};
use sealane_types::{DomainName, MAX_RECIPIENTS, Mailbox, MessageId, Notify, Returned, ReversePath, TraceContext};
use sealane_wire::{
    BodyCheck, FieldError, message_id,
    v1::{self, CertifiedMail},
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// The identity of a lease. Its epoch fences off earlier holders.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LeaseKey {
    /// The id of the leased message.
    pub id: MessageId,
    /// The Raft log index of the entry that granted the lease.
    pub epoch: u64,
}

/// The right and duty to deliver one message to recipients of one destination.
#[derive(Debug, Clone)]
pub struct Lease {
    /// The identity of the lease.
    pub key: LeaseKey,
    /// The duration of the lease, measured from when it was received.
    pub length: Duration,
    /// The provider against whose limits the control plane counts the lease, or an empty name for
    /// none. `None` if the lease must not be returned for a wrong assumption.
    pub(crate) assumed_provider: Option<String>,
    /// The tracing context of the span in which the message was accepted.
    pub trace: TraceContext,
    pub envelope: Envelope,
    pub content: ContentFacts,
    /// What acceptance has decided about the message. `None` if there was nothing to store.
    pub(crate) plan: Option<Arc<v1::DeliveryPlan>>,
    /// The unresolved recipients of the plan, also those of other leases. An older control plane names none.
    pub(crate) unresolved: Vec<FinalRecipient>,
    /// How the message arrived. `None` for our own mail, and if the control plane is of an older version.
    pub(crate) arrival: Option<Arc<v1::EntryRecord>>,
    /// The recipients of the message that get an SRS address as their sender.
    pub(crate) srs: Vec<v1::SrsForward>,
    /// The message's role in certified delivery, if any.
    pub certified: CertifiedMail,
    /// Whether a certified message can be answered only with a signature, so that it gets no link.
    pub(crate) needs_signature: bool,
}

/// What is known of a message's content without reading it.
#[derive(Debug, Clone, Default)]
pub struct ContentFacts {
    /// The size in bytes.
    pub size: u64,
    /// Whether it has bytes above 127 (RFC 6152).
    pub eight_bit: bool,
    /// Whether it is binary (RFC 3030 section 3), and so need not consist of CRLF-terminated lines.
    pub binary: bool,
    /// Whether it has lines of more than 998 bytes.
    pub long_lines: bool,
    /// Whether its header already has an MT-Priority field (RFC 6758).
    pub priority_in_header: bool,
    /// The hashes of the content as it was accepted. `None` if the message has no signed trace, if
    /// this relay rewrote its content, or if the control plane is of an older version.
    pub(crate) relay_trace: Option<v1::RelayTrace>,
    /// What the queue's copy must match. It is empty if the control plane is of an older version.
    pub(crate) check: BodyCheck,
    /// The signed, encrypted or decrypted content that is sent instead of the queue's copy.
    pub(crate) made: Option<Arc<RewrittenContent>>,
}

impl Lease {
    /// Whether the message is a submission or an answer from the pick-up page. No other mail is signed or encrypted.
    pub(crate) fn may_be_protected(&self) -> bool {
        !self.envelope.submitter.is_empty() || self.plan.as_ref().is_some_and(|plan| plan.is_pickup_answer)
    }

    /// Returns how a mail that is sent on behalf of this message names it. The mail for a copy names no
    /// sender, because whoever sees only the sender's mail must not learn of copies.
    pub(crate) fn letter_mail(&self, recipient: u32, kind: v1::LetterMailKind) -> v1::LetterMail {
        let mut mail = v1::LetterMail {
            message: self.key.id.as_bytes().to_vec().into(),
            recipient,
            kind: kind.into(),
            ..Default::default()
        };
        if !self.envelope.flow.as_ref().is_some_and(|flow| flow.is_copy(recipient)) {
            let replaced = self.arrival.as_ref().and_then(|e| e.original_sender());
            mail.sender = replaced.map_or_else(|| self.envelope.reverse_path.to_string(), str::to_owned);
            mail.submitter.clone_from(&self.envelope.submitter);
        }
        mail
    }

    /// Returns whether the message takes part in certified delivery, and so must pass the certifier
    /// before it is relayed.
    pub(crate) fn is_certified(&self) -> bool {
        self.certified != CertifiedMail::Unspecified
    }

    /// Describes the message to the planner.
    pub(crate) fn mail(&self) -> Mail<'_> {
        let recipients =
            self.envelope.recipients.iter().map(|r| FinalRecipient::new(r.number, r.mailbox.clone(), &r.orcpt));
        Mail {
            stored: self.plan.as_deref(),
            ..Mail::new(&self.envelope.submitter, &self.envelope.reverse_path, recipients.collect())
        }
    }

    /// Returns the names of the Content rules that ask for the inner signature for any of the recipients.
    pub(crate) fn inner_signature_rules(&self) -> BTreeSet<&str> {
        let plan = self.plan.iter().filter(|plan| !plan.inner_signatures.is_empty());
        let numbers = || self.envelope.recipients.iter().map(|r| r.number);
        plan.flat_map(|plan| numbers().flat_map(|number| plan.inner_signature_rules(number))).collect()
    }

    /// Returns the same lease for some of its recipients.
    pub(crate) fn with_recipients(&self, recipients: Vec<LeasedRecipient>) -> Self {
        let mut lease = self.clone();
        lease.envelope.recipients = recipients;
        lease
    }
}

impl TryFrom<v1::Lease> for Lease {
    type Error = FieldError;
    fn try_from(l: v1::Lease) -> Result<Self, FieldError> {
        let certified = l.certified();
        let key = LeaseKey { id: message_id("lease.id", &l.id)?, epoch: l.epoch };
        if l.recipients.is_empty() || l.recipients.len() > MAX_RECIPIENTS {
            return Err(FieldError::new("lease.recipients", "empty or too many"));
        }
        let recipients = l
            .recipients
            .into_iter()
            .map(|r| {
                let mailbox = Mailbox::parse(&r.mailbox).map_err(|e| FieldError::new("lease.recipients.mailbox", e))?;
                Ok(LeasedRecipient {
                    number: r.recipient,
                    mailbox,
                    attempts: r.attempts,
                    notify: Notify::from_bits(r.notify),
                    orcpt: r.orcpt,
                    awaits_pickup: r.awaits_pickup,
                    is_released: r.is_released,
                })
            })
            .collect::<Result<Vec<LeasedRecipient>, _>>()?;
        let reverse_path = ReversePath::parse(&l.reverse_path).map_err(|e| FieldError::new("lease.reverse_path", e))?;
        // Only the addresses in this lease can require SMTPUTF8. Recipients at other destinations
        // do not.
        let sender = reverse_path.mailbox();
        let mut addresses = recipients.iter().map(|r| &r.mailbox).chain(sender);
        let smtputf8 = l.smtputf8 || addresses.any(Mailbox::is_international);
        let unresolved = l.plan.iter().flat_map(|plan| &plan.unresolved).zip(&l.unresolved_mailboxes);
        let unresolved = unresolved
            .filter_map(|(number, mailbox)| Some(FinalRecipient::new(*number, Mailbox::parse(mailbox).ok()?, "")))
            .collect();
        let flow = l.flow.as_ref().filter(|flow| l.own && !flow.author.is_empty());
        let new_sender = flow.map(|flow| flow.author.clone());
        let parameters = Parameters {
            require_tls: l.require_tls,
            tls_optional: l.tls_optional && !l.require_tls,
            smtputf8,
            release_at_ms: l.release_at_ms,
            deliver_by: l.deliver_by,
            priority: i8::try_from(l.priority).unwrap_or(0),
            envid: l.envid,
            returned: match v1::DsnReturn::try_from(l.dsn_return) {
                Ok(v1::DsnReturn::Full) => Some(Returned::Full),
                Ok(v1::DsnReturn::Headers) => Some(Returned::Headers),
                Ok(v1::DsnReturn::Unspecified) | Err(_) => None,
            },
        };
        Ok(Self {
            key,
            length: Duration::from_millis(l.lease_ms),
            assumed_provider: (!l.provider_is_settled).then_some(l.provider),
            trace: l.trace.map(Into::into).unwrap_or_default(),
            envelope: Envelope {
                destination: DomainName::parse(&l.destination).map_err(|e| FieldError::new("lease.destination", e))?,
                reverse_path,
                new_sender,
                recipients,
                parameters,
                submitter: l.submitter,
                own: l.own,
                flow: l.flow.map(Arc::from),
            },
            content: ContentFacts {
                size: l.size,
                eight_bit: l.body_type == v1::BodyType::BodyType8bitmime as i32,
                binary: l.binary,
                long_lines: l.long_lines,
                priority_in_header: l.priority_in_header,
                relay_trace: l.relay_trace,
                check: BodyCheck { crc32c: l.crc32c, sha256: l.sha256 },
                made: None,
            },
            plan: l.plan.map(Arc::from),
            unresolved,
            arrival: l.arrival.map(Arc::from),
            srs: l.srs,
            certified,
            needs_signature: l.needs_signature,
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_lease_flags_long_lines_and_eight_bit_content() {
        let lease = |long_lines, body_type: v1::BodyType| {
            let recipient = v1::LeasedRecipient { mailbox: "bob@dest.example".into(), ..Default::default() };
            let lease = Lease::try_from(v1::Lease {
                id: vec![1; 16].into(),
                destination: "dest.example".into(),
                recipients: vec![recipient],
                body_type: body_type.into(),
                long_lines,
                ..Default::default()
            });
            let lease = lease.unwrap();
            (lease.content.long_lines, lease.content.eight_bit)
        };
        let seven = v1::BodyType::BodyType7bit;
        let eight = v1::BodyType::BodyType8bitmime;
        assert_eq!(lease(true, seven), (true, false));
        assert_eq!(lease(false, eight), (false, true));
    }

    #[test]
    fn only_the_addresses_of_a_lease_and_the_header_need_smtputf8() {
        for (mailbox, reverse_path, header, expected) in [
            ("bob@dest.example", "", false, false),
            ("bob@dest.example", "", true, true),
            ("j\u{fc}rgen@dest.example", "", false, true),
            ("bob@dest.example", "j\u{fc}rgen@a.example", false, true),
        ] {
            let lease = Lease::try_from(v1::Lease {
                id: vec![1; 16].into(),
                destination: "dest.example".into(),
                reverse_path: reverse_path.into(),
                recipients: vec![v1::LeasedRecipient { mailbox: mailbox.into(), ..Default::default() }],
                smtputf8: header,
                ..Default::default()
            });
            assert_eq!(lease.unwrap().envelope.parameters.smtputf8, expected, "{mailbox}");
        }
    }
}
