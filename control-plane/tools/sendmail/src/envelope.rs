//! What is known about a message besides its content.
use crate::compose::Call;
use sealane_message::{BROKEN_LINE_FIELD, Fields, Header, broken_line_refusal};
use sealane_smtp::client::{Needs, Recipient, RecipientOutcome, Transaction};
use sealane_types::{Mailbox, Notify, Returned};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A user id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Uid(pub(crate) u32);

impl Uid {
    pub(crate) const ROOT: Self = Self(0);
}

/// A local account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct User {
    pub(crate) uid: Uid,
    pub(crate) name: String,
}

/// The random id of a message, which is written as 16 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SpoolId(pub(crate) u64);

impl SpoolId {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let id = Self(u64::from_str_radix(text, 16).ok()?);
        (id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for SpoolId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The DSN parameters of RFC 3461, as the caller wrote them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Dsn {
    pub(crate) notify: Option<String>,
    pub(crate) ret: Option<String>,
    pub(crate) envid: Option<String>,
}

/// A recipient that a relay has refused permanently, or a text in quotation marks that did not get as far.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Refusal {
    pub(crate) recipient: String,
    pub(crate) reply: String,
}

impl Refusal {
    /// Describes the refusal of something that the caller has written, in a form that is safe to print.
    pub(crate) fn of_text(text: &str, reply: &str) -> Self {
        Self { recipient: quoted(text), reply: reply.to_owned() }
    }
}

/// Returns the start of a caller's text in quotation marks, with its control characters escaped.
pub(crate) fn quoted(text: &str) -> String {
    format!("{:?}", &text[..text.floor_char_boundary(Mailbox::MAX_BYTES)])
}

/// Whose mail a message is, which decides the login for it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Origin {
    /// Its account has written it.
    #[default]
    Written,
    /// Its account is a forwarder.
    Forwarded,
}

impl Origin {
    fn is_written(&self) -> bool {
        *self == Self::Written
    }
}

/// A call from which no message could be composed. Nothing in it has been checked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Uncomposed {
    pub(crate) call: Call,
    /// Whether it came while the configuration was invalid, so that the next service composes it unasked.
    pub(crate) is_postponed: bool,
}

/// The owner and the sender of a message, and the recipients for which no relay has accepted it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Envelope {
    pub(crate) owner: User,
    /// When the message was composed, in seconds since 1970.
    pub(crate) arrived_s: i64,
    /// The reverse-path, which is empty for `<>`.
    pub(crate) sender: String,
    pub(crate) pending: Vec<String>,
    pub(crate) refused: Vec<Refusal>,
    pub(crate) dsn: Dsn,
    /// Whether this is our notice about a refused message. Its own refusal causes no further notice.
    pub(crate) is_notice: bool,
    #[serde(default, skip_serializing_if = "Origin::is_written")]
    pub(crate) origin: Origin,
    /// If this is present, no recipient is pending, and the content is the caller's input.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) uncomposed: Option<Box<Uncomposed>>,
}

/// A message in the spool. All lines of its content end in CRLF, unless it is uncomposed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Message {
    pub(crate) envelope: Envelope,
    pub(crate) content: Vec<u8>,
}

/// What one attempt has achieved.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Attempt {
    /// The relay's reply to the content, if it has accepted any recipient.
    pub(crate) accepted: Option<String>,
    pub(crate) refused: Vec<Refusal>,
    /// Why recipients are still pending, if any are.
    pub(crate) deferred: Option<String>,
}

impl Envelope {
    /// Creates an envelope from `<>` without recipients.
    pub(crate) fn new(owner: User, arrived_s: i64) -> Self {
        Self {
            owner,
            arrived_s,
            sender: String::new(),
            pending: Vec::new(),
            refused: Vec::new(),
            dsn: Dsn::default(),
            is_notice: false,
            origin: Origin::Written,
            uncomposed: None,
        }
    }

    pub(crate) fn is_postponed(&self) -> bool {
        self.uncomposed.as_ref().is_some_and(|kept| kept.is_postponed)
    }

    /// Records why an uncomposed message has failed again.
    pub(crate) fn stay_refused(&mut self, reason: &str) {
        if let Some(kept) = &mut self.uncomposed {
            kept.is_postponed = false;
            self.refused.iter_mut().for_each(|refusal| reason.clone_into(&mut refusal.reply));
        }
    }

    /// Makes the refused recipients pending again, except for those that are no addresses.
    pub(crate) fn retry(&mut self) {
        let is_address = |refusal: &mut Refusal| Mailbox::parse(&refusal.recipient).is_ok_and(|m| m.domain().is_some());
        self.pending.extend(self.refused.extract_if(.., is_address).map(|refusal| refusal.recipient));
    }

    /// Applies the outcomes of a transaction, which are in the order of the pending recipients.
    pub(crate) fn record(&mut self, outcomes: Vec<RecipientOutcome>) -> Attempt {
        let mut attempt = Attempt::default();
        let mut outcomes = outcomes.into_iter();
        for recipient in std::mem::take(&mut self.pending) {
            match outcomes.next() {
                Some(RecipientOutcome::Delivered(reply)) => {
                    attempt.accepted = Some(reply.to_string());
                }
                Some(RecipientOutcome::Failed(why)) if why.permanent => {
                    let reply = describe(&why.reply);
                    attempt.refused.push(Refusal { recipient, reply });
                }
                Some(RecipientOutcome::Failed(why)) => {
                    attempt.deferred = Some(describe(&why.reply));
                    self.pending.push(recipient);
                }
                None => self.pending.push(recipient),
            }
        }
        self.refused.extend_from_slice(&attempt.refused);
        attempt
    }
}

/// Returns a reply as one line. One that the session has made itself has no code.
pub(crate) fn describe(reply: &sealane_types::Reply) -> String {
    match reply.code {
        0 => reply.text.clone(),
        _ => reply.to_string(),
    }
}

impl Message {
    /// Wraps a call and its input, which are kept for this reason.
    pub(crate) fn uncomposed(owner: User, arrived_s: i64, kept: Uncomposed, input: Vec<u8>, reason: &str) -> Self {
        let call = &kept.call;
        let mut refusal = Refusal::of_text(&call.recipients.join(" "), reason);
        if call.recipients.is_empty() {
            "the recipients in its header".clone_into(&mut refusal.recipient);
        }
        let envelope = Envelope {
            sender: call.sender.as_deref().map_or_else(|| owner.name.clone(), quoted),
            refused: vec![refusal],
            uncomposed: Some(Box::new(kept)),
            ..Envelope::new(owner, arrived_s)
        };
        Self { envelope, content: input }
    }

    /// Returns why the message must not be submitted, if its repair has moved a Bcc field into the body. A relay would
    /// refuse it too, unless it has cluster version 18.
    pub(crate) fn refusal(&self) -> Option<String> {
        let header = Header::parse(&self.content);
        let line =
            header.first(BROKEN_LINE_FIELD).filter(|_| self.envelope.origin.is_written())?.text().parse().ok()?;
        Fields::new(header.body()).any(|field| field.is_bcc()).then(|| broken_line_refusal(line, "the Bcc field"))
    }

    /// Returns the transaction for the pending recipients.
    pub(crate) fn transaction(&self) -> Transaction {
        let Envelope { sender, pending, dsn, .. } = &self.envelope;
        let notify = dsn.notify.as_deref().and_then(Notify::parse);
        let recipient = |address: &String| Recipient {
            address: address.clone(),
            notify: notify.unwrap_or_default(),
            orcpt: String::new(),
        };
        Transaction {
            reverse_path: sender.clone(),
            recipients: pending.iter().map(recipient).collect(),
            needs: Needs {
                size: self.content.len() as u64,
                eight_bit: !self.content.is_ascii(),
                // A subject in UTF-8 alone does not ask for it, because mail to hosts without SMTPUTF8 would bounce.
                smtputf8: pending.iter().chain([sender]).any(|a| !a.is_ascii()),
                ..Needs::default()
            },
            envid: dsn.envid.clone().unwrap_or_default(),
            returned: dsn.ret.as_deref().and_then(Returned::parse),
            ..Transaction::default()
        }
    }
}
