//! A lease from the control plane, validated and converted from its wire form. Delivery, certified
//! delivery and pick-up all work on leases, and answer them with outcomes.
mod clock;
mod control;
mod result;

pub use clock::LeaseClock;
pub use control::{Body, BodyError, ControlPlane, Renewal};
pub(crate) use result::HopFailure;
pub use result::{Deferral, DeliveryResult, OutcomeKind, RecipientOutcome};

use crate::protection::RewrittenContent;
use sealane_policy::{FinalRecipient, Mail};
use sealane_types::{
    DomainName, MAX_RECIPIENTS, Mailbox, MessageId, Notify, Returned, ReversePath, TraceContext,
};
use sealane_wire::{
    FieldError, message_id,
    v1::{self, CertifiedMail},
};
use std::{sync::Arc, time::Duration};

/// A placeholder id on shard 1 that no real message has, for the synthetic leases of callouts.
const NO_MESSAGE: [u8; 16] = [1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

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
    /// The domain that all recipients share.
    pub destination: DomainName,
    /// The envelope sender, for MAIL FROM.
    pub reverse_path: ReversePath,
    /// Whether the content has bytes above 127 (RFC 6152).
    pub eight_bit: bool,
    /// Whether the content is binary (RFC 3030 section 3), and so need not consist of
    /// CRLF-terminated lines.
    pub binary: bool,
    /// Whether the content has lines of more than 998 bytes.
    pub long_lines: bool,
    /// The delivery deadline from the BY parameter (RFC 2852).
    pub deliver_by: Option<v1::DeliverBy>,
    /// MT-PRIORITY (RFC 6710).
    pub priority: i8,
    /// Whether the message's header already has an MT-Priority field (RFC 6758).
    pub priority_in_header: bool,
    /// REQUIRETLS (RFC 8689): every hop must use verified TLS.
    pub require_tls: bool,
    /// Whether the sender asked with `TLS-Required: No` to ignore the recipient domain's TLS policy
    /// (RFC 8689).
    pub tls_optional: bool,
    /// Whether an address or the header has non-ASCII characters (RFC 6531).
    pub smtputf8: bool,
    /// ENVID (RFC 3461), decoded. Empty if the sender gave none.
    pub envid: String,
    /// RET (RFC 3461): how much of the message a bounce includes.
    pub returned: Option<Returned>,
    /// The recipients to deliver to. There is at least one.
    pub recipients: Vec<LeasedRecipient>,
    /// The size of the content, in bytes.
    pub size: u64,
    /// The tracing context of the span in which the message was accepted.
    pub trace: TraceContext,
    /// The name of the submitter, or empty if the message came from another server.
    pub submitter: String,
    /// Whether this cluster generated the message itself, as it does a DSN or a TLS report.
    pub own: bool,
    /// The hashes of the content as it was accepted. `None` if the message has no signed trace, if
    /// this relay rewrote its content, or if the control plane is of an older version.
    pub(crate) relay_trace: Option<v1::RelayTrace>,
    /// The signed, encrypted or decrypted content that is sent instead of the queue's copy.
    pub(crate) made: Option<Arc<RewrittenContent>>,
    /// The routes, copies and author that Flow rules chose. `None` if they chose none.
    pub(crate) flow: Option<Arc<v1::FlowDelivery>>,
    /// What acceptance has decided about the message. `None` if there was nothing to store.
    pub(crate) plan: Option<Arc<v1::DeliveryPlan>>,
    /// How the message arrived. `None` for our own mail, and if the control plane is of an older version.
    pub(crate) arrival: Option<Arc<v1::EntryRecord>>,
    /// The recipients of the message that get an SRS address as their sender.
    pub(crate) srs: Vec<v1::SrsForward>,
    /// The SRS address that replaces `reverse_path` in MAIL FROM, for a part of such recipients.
    pub(crate) srs_sender: Option<String>,
    /// The message's role in certified delivery, if any.
    pub certified: CertifiedMail,
    /// Whether a certified message can be answered only with a signature, so that it gets no link.
    pub(crate) needs_signature: bool,
    /// The earliest delivery time in Unix milliseconds, or 0 for none (RFC 4865).
    pub(crate) release_at_ms: u64,
    /// The provider against whose limits the control plane counts the lease, or an empty name for
    /// none. `None` if the lease must not be returned for a wrong assumption.
    pub(crate) assumed_provider: Option<String>,
    /// Whether this is the synthetic lease of a callout, which has no message.
    pub(crate) is_callout: bool,
}

/// One recipient of a lease.
#[derive(Debug, Clone)]
pub struct LeasedRecipient {
    /// The recipient's index in the message's envelope.
    pub number: u32,
    /// The address, for RCPT TO.
    pub mailbox: Mailbox,
    /// The number of earlier delivery attempts for this recipient.
    pub attempts: u32,
    /// NOTIFY (RFC 3461): the events for which the sender wants a DSN.
    pub notify: Notify,
    /// ORCPT (RFC 3461) as the sender gave it, or else the alias that expanded to this mailbox.
    /// Empty if there is neither.
    pub orcpt: String,
    /// Whether an earlier attempt kept the message for this recipient to pick up.
    pub awaits_pickup: bool,
    /// Whether an operator has released the message from quarantine for this recipient.
    pub is_released: bool,
}

impl LeasedRecipient {
    /// Whether `address` is this mailbox, or the alias that led to it.
    pub(crate) fn is_named(&self, address: &str) -> bool {
        let alias = self.orcpt.strip_prefix("rfc822;").unwrap_or_default();
        address.eq_ignore_ascii_case(alias)
            || address.eq_ignore_ascii_case(&self.mailbox.to_string())
    }
}

impl Lease {
    /// Returns the route that a Flow rule chose for the recipient with this number.
    pub(crate) fn route_of(&self, recipient: u32) -> Option<&v1::FlowRoute> {
        self.flow.as_ref()?.route_of(recipient)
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
        if !self
            .flow
            .as_ref()
            .is_some_and(|flow| flow.is_copy(recipient))
        {
            let replaced = self.arrival.as_ref().and_then(|e| e.original_sender());
            mail.sender = replaced.map_or_else(|| self.reverse_path.to_string(), str::to_owned);
            mail.submitter.clone_from(&self.submitter);
        }
        mail
    }

    /// Creates the synthetic lease for a callout to `mailbox`, or returns `None` if that has no
    /// domain. It uses the null sender, which every server must accept (RFC 5321 section 6.1).
    pub(crate) fn for_callout(mailbox: Mailbox, length: Duration) -> Option<Self> {
        Some(Self {
            key: LeaseKey {
                id: MessageId::from_slice(&NO_MESSAGE).ok()?,
                epoch: 0,
            },
            length,
            destination: mailbox.domain()?.clone(),
            reverse_path: ReversePath::NULL,
            eight_bit: false,
            binary: false,
            long_lines: false,
            deliver_by: None,
            priority: 0,
            priority_in_header: false,
            require_tls: false,
            tls_optional: false,
            smtputf8: mailbox.is_international(),
            envid: String::new(),
            returned: None,
            recipients: vec![LeasedRecipient {
                number: 0,
                mailbox,
                attempts: 0,
                notify: Notify::UNSPECIFIED,
                orcpt: String::new(),
                awaits_pickup: false,
                is_released: false,
            }],
            size: 0,
            trace: TraceContext::default(),
            submitter: String::new(),
            own: false,
            relay_trace: None,
            made: None,
            flow: None,
            plan: None,
            arrival: None,
            srs: Vec::new(),
            srs_sender: None,
            certified: CertifiedMail::Unspecified,
            needs_signature: false,
            release_at_ms: 0,
            assumed_provider: None,
            is_callout: true,
        })
    }

    /// Returns whether the message takes part in certified delivery, and so must pass the certifier
    /// before it is relayed.
    pub(crate) fn is_certified(&self) -> bool {
        self.certified != CertifiedMail::Unspecified
    }

    /// Describes the message to the planner.
    pub(crate) fn mail(&self) -> Mail<'_> {
        let recipients = self.recipients.iter();
        let recipients =
            recipients.map(|r| FinalRecipient::new(r.number, r.mailbox.clone(), &r.orcpt));
        Mail {
            stored: self.plan.as_deref(),
            ..Mail::new(&self.submitter, &self.reverse_path, recipients.collect())
        }
    }

    /// Returns the same lease for some of its recipients.
    pub(crate) fn with_recipients(&self, recipients: Vec<LeasedRecipient>) -> Self {
        Self {
            recipients,
            ..self.clone()
        }
    }

    /// The number of this attempt, from 1.
    pub fn attempt(&self) -> u32 {
        self.recipients
            .iter()
            .map(|r| r.attempts)
            .max()
            .unwrap_or(0)
            .saturating_add(1)
    }
}

impl TryFrom<v1::Lease> for Lease {
    type Error = FieldError;
    fn try_from(l: v1::Lease) -> Result<Self, FieldError> {
        let certified = l.certified();
        let key = LeaseKey {
            id: message_id("lease.id", &l.id)?,
            epoch: l.epoch,
        };
        if l.recipients.is_empty() || l.recipients.len() > MAX_RECIPIENTS {
            return Err(FieldError::new("lease.recipients", "empty or too many"));
        }
        let recipients = l
            .recipients
            .into_iter()
            .map(|r| {
                let mailbox = Mailbox::parse(&r.mailbox)
                    .map_err(|e| FieldError::new("lease.recipients.mailbox", e))?;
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
        let reverse_path = ReversePath::parse(&l.reverse_path)
            .map_err(|e| FieldError::new("lease.reverse_path", e))?;
        // Only the addresses in this lease can require SMTPUTF8. Recipients at other destinations
        // do not.
        let sender = reverse_path.mailbox();
        let mut addresses = recipients.iter().map(|r| &r.mailbox).chain(sender);
        let smtputf8 = l.smtputf8 || addresses.any(Mailbox::is_international);
        Ok(Self {
            certified,
            needs_signature: l.needs_signature,
            release_at_ms: l.release_at_ms,
            key,
            length: Duration::from_millis(l.lease_ms),
            destination: DomainName::parse(&l.destination)
                .map_err(|e| FieldError::new("lease.destination", e))?,
            reverse_path,
            eight_bit: l.body_type == v1::BodyType::BodyType8bitmime as i32,
            binary: l.binary,
            deliver_by: l.deliver_by,
            priority: i8::try_from(l.priority).unwrap_or(0),
            priority_in_header: l.priority_in_header,
            long_lines: l.long_lines,
            require_tls: l.require_tls,
            tls_optional: l.tls_optional && !l.require_tls,
            smtputf8,
            returned: match v1::DsnReturn::try_from(l.dsn_return) {
                Ok(v1::DsnReturn::Full) => Some(Returned::Full),
                Ok(v1::DsnReturn::Headers) => Some(Returned::Headers),
                Ok(v1::DsnReturn::Unspecified) | Err(_) => None,
            },
            envid: l.envid,
            recipients,
            size: l.size,
            trace: l.trace.map(Into::into).unwrap_or_default(),
            submitter: l.submitter,
            own: l.own,
            relay_trace: l.relay_trace,
            made: None,
            flow: l.flow.map(Arc::from),
            plan: l.plan.map(Arc::from),
            arrival: l.arrival.map(Arc::from),
            srs: l.srs,
            srs_sender: None,
            assumed_provider: (!l.provider_is_settled).then_some(l.provider),
            is_callout: false,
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
            let recipient = v1::LeasedRecipient {
                mailbox: "bob@dest.example".into(),
                ..Default::default()
            };
            let lease = Lease::try_from(v1::Lease {
                id: vec![1; 16].into(),
                destination: "dest.example".into(),
                recipients: vec![recipient],
                body_type: body_type.into(),
                long_lines,
                ..Default::default()
            });
            let lease = lease.unwrap();
            (lease.long_lines, lease.eight_bit)
        };
        let (seven, eight) = (v1::BodyType::BodyType7bit, v1::BodyType::BodyType8bitmime);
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
                recipients: vec![v1::LeasedRecipient {
                    mailbox: mailbox.into(),
                    ..Default::default()
                }],
                smtputf8: header,
                ..Default::default()
            });
            assert_eq!(lease.unwrap().smtputf8, expected, "{mailbox}");
        }
    }
}
