//! What a next hop is told before the content, and what decides which next hop that is.
use sealane_types::{DomainName, Mailbox, Notify, Returned, ReversePath};
use sealane_wire::v1;
use std::sync::Arc;

/// A sender, and recipients in one domain. A lease has one, and so has a callout.
#[derive(Debug, Clone)]
pub struct Envelope {
    /// The domain that all recipients share.
    pub destination: DomainName,
    /// The envelope sender, for MAIL FROM.
    pub reverse_path: ReversePath,
    /// The address that replaces `reverse_path` in MAIL FROM: an SRS address, or the one that a Flow rule has given our
    /// own mail.
    pub(crate) new_sender: Option<String>,
    /// The recipients to deliver to. There is at least one.
    pub recipients: Vec<LeasedRecipient>,
    pub parameters: Parameters,
    /// The name of the submitter, or empty if the message came from another server.
    pub submitter: String,
    /// Whether this cluster generated the message itself, as it does a DSN or a TLS report.
    pub own: bool,
    /// The routes, copies and author that Flow rules chose. `None` if they chose none.
    pub(crate) flow: Option<Arc<v1::FlowDelivery>>,
}

/// What the sender has asked for with the parameters of MAIL.
#[derive(Debug, Clone, Default)]
pub struct Parameters {
    /// REQUIRETLS (RFC 8689): every hop must use verified TLS.
    pub require_tls: bool,
    /// Whether the sender asked with `TLS-Required: No` to ignore the recipient domain's TLS policy
    /// (RFC 8689).
    pub tls_optional: bool,
    /// Whether an address or the header has non-ASCII characters (RFC 6531).
    pub smtputf8: bool,
    /// The earliest delivery time in Unix milliseconds, or 0 for none (RFC 4865).
    pub(crate) release_at_ms: u64,
    /// The delivery deadline from the BY parameter (RFC 2852).
    pub deliver_by: Option<v1::DeliverBy>,
    /// MT-PRIORITY (RFC 6710).
    pub priority: i8,
    /// ENVID (RFC 3461), decoded. Empty if the sender gave none.
    pub envid: String,
    /// RET (RFC 3461): how much of the message a bounce includes.
    pub returned: Option<Returned>,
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
        address.eq_ignore_ascii_case(alias) || address.eq_ignore_ascii_case(&self.mailbox.to_string())
    }
}

impl Envelope {
    /// Returns the envelope of a callout to `mailbox`, or `None` if that has no domain. It has the
    /// null sender, which every server must accept (RFC 5321 section 6.1).
    pub(crate) fn for_callout(mailbox: Mailbox) -> Option<Self> {
        Some(Self {
            destination: mailbox.domain()?.clone(),
            reverse_path: ReversePath::NULL,
            new_sender: None,
            parameters: Parameters { smtputf8: mailbox.is_international(), ..Parameters::default() },
            recipients: vec![LeasedRecipient {
                number: 0,
                mailbox,
                attempts: 0,
                notify: Notify::UNSPECIFIED,
                orcpt: String::new(),
                awaits_pickup: false,
                is_released: false,
            }],
            submitter: String::new(),
            own: false,
            flow: None,
        })
    }

    /// Returns the route that a Flow rule chose for the recipient with this number.
    pub(crate) fn route_of(&self, recipient: u32) -> Option<&v1::FlowRoute> {
        self.flow.as_ref()?.route_of(recipient)
    }

    /// The number of this attempt, from 1.
    pub fn attempt(&self) -> u32 {
        self.recipients.iter().map(|r| r.attempts).max().unwrap_or(0).saturating_add(1)
    }
}
