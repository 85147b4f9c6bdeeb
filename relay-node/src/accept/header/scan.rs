//! A streaming scan of a message's header. It counts hops (RFC 5321 section 6.3), and finds the
//! Message-ID, the fields that a submission may lack, and those that affect transport.
#[cfg(test)]
mod tests;

use sealane_evidence::certified::{FIELD as OFFER_FIELD, OFFER_ID_PREFIX};
use sealane_message::{Event, Scanner};
use sealane_types::message_id_field;
use sealane_wire::v1::CertifiedMail;

/// The maximum number of bytes kept of a field value. It leaves room for a Message-ID with folding
/// and a comment.
const MAX_VALUE_BYTES: usize = 1000;
/// The same for a list of addresses.
pub(super) const MAX_LIST_BYTES: usize = 4000;

/// The fields that are looked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Field {
    Received,
    RelayTrace,
    Date,
    MessageId,
    DkimSignature,
    TlsRequired,
    Priority,
    InReplyTo,
    CertifiedOffer,
    Traceparent,
    Subject,
    From,
    To,
    ContentType,
}

const NAMES: [(&str, Field); 14] = [
    ("Received", Field::Received),
    (sealane_evidence::field::NAME, Field::RelayTrace),
    ("Date", Field::Date),
    ("Message-ID", Field::MessageId),
    ("DKIM-Signature", Field::DkimSignature),
    ("TLS-Required", Field::TlsRequired),
    ("MT-Priority", Field::Priority),
    ("In-Reply-To", Field::InReplyTo),
    (OFFER_FIELD, Field::CertifiedOffer),
    ("traceparent", Field::Traceparent),
    ("Subject", Field::Subject),
    ("From", Field::From),
    ("To", Field::To),
    ("Content-Type", Field::ContentType),
];

/// The state of the scan for one message. It ignores everything after the empty line that ends the
/// header.
#[derive(Debug)]
pub(crate) struct HeaderScan {
    scanner: Scanner,
    found: Found,
    is_eight_bit: bool,
    /// How many of the bytes that were fed last belong to the header.
    pub(super) last_header_bytes: usize,
}

#[derive(Debug, Default)]
struct Found {
    counts: [u32; NAMES.len()],
    /// The start of the first Message-ID's value.
    message_id: Vec<u8>,
    /// The start of the first traceparent field's value.
    traceparent: Vec<u8>,
    /// The start of the first Subject's value. `None` unless subjects are kept.
    subject: Option<Vec<u8>>,
    /// The start of the first From field's value.
    from: Vec<u8>,
    /// The start of the first To field's value. `None` unless it is asked for.
    to: Option<Vec<u8>>,
    /// The transport options found in the fields before the current one.
    options: TransportOptions,
    /// The field that is being read, if its value matters.
    current: Option<Field>,
    /// The start of the current field's value, unless it is kept in one of the members above.
    value: Vec<u8>,
}

/// The transport options that header fields set.
#[derive(Debug, Clone, Copy, Default)]
struct TransportOptions {
    is_tls_optional: bool,
    priority: Option<i8>,
    certified: CertifiedMail,
    is_signed: bool,
}

impl HeaderScan {
    pub(crate) fn new() -> Self {
        Self { scanner: Scanner::default(), found: Found::default(), is_eight_bit: false, last_header_bytes: 0 }
    }

    /// Keeps the subject too. This must be called before the first bytes are fed.
    pub(crate) fn keep_subject(&mut self) {
        self.found.subject = Some(Vec::new());
    }

    /// Returns the start of the first Subject's value as it was written, if subjects are kept.
    pub(crate) fn subject(&self) -> Option<&[u8]> {
        self.found.subject.as_deref()
    }

    /// Returns the start of the first From field's value as it was written.
    pub(crate) fn author(&self) -> &[u8] {
        &self.found.from
    }

    /// Keeps the To field too. This must be called before the first bytes are fed.
    pub(super) fn keep_to(&mut self) {
        self.found.to = Some(Vec::new());
    }

    /// Returns the start of the first To field's value as it was written, if it is kept.
    pub(super) fn to(&self) -> Option<&[u8]> {
        self.found.to.as_deref()
    }

    /// Reads the next bytes of the message.
    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        let body = self.scanner.push(bytes, |event| self.found.record(event));
        let (header, _) = bytes.split_at(bytes.len() - body.len());
        self.is_eight_bit |= !header.is_ascii();
        self.last_header_bytes = header.len();
    }

    /// Returns the first Message-ID as [`message_id_field`] normalizes it, or an empty string if
    /// none has been seen.
    pub(crate) fn message_id(&self) -> String {
        message_id_field(&self.found.message_id)
    }

    /// Returns the value of the first traceparent field (W3C Trace Context), or an empty string.
    pub(crate) fn traceparent(&self) -> &str {
        str::from_utf8(self.found.traceparent.trim_ascii()).unwrap_or_default()
    }

    /// Returns how often `field` has occurred so far.
    pub(crate) fn count(&self, field: Field) -> u32 {
        self.found.counts[field as usize]
    }

    /// Whether the empty line was seen: no more fields come.
    pub(crate) fn is_over(&self) -> bool {
        self.scanner.is_terminated()
    }

    /// Whether the header has bytes above 127 (RFC 6532).
    pub(crate) fn is_eight_bit(&self) -> bool {
        self.is_eight_bit
    }

    /// Whether there is `TLS-Required: No` (RFC 8689 section 3).
    pub(crate) fn is_tls_optional(&self) -> bool {
        self.found.options().is_tls_optional
    }

    /// Returns the value of the first valid `MT-Priority` field (RFC 6758).
    pub(crate) fn priority(&self) -> Option<i8> {
        self.found.options().priority
    }

    /// Whether the Content-Type is one that a signed message has. No signature is checked.
    pub(crate) fn is_signed(&self) -> bool {
        self.found.options().is_signed
    }

    /// Returns whether the message is an offer of certified delivery, an answer to one, or neither.
    pub(crate) fn certified(&self) -> CertifiedMail {
        self.found.options().certified
    }
}

impl Found {
    fn record(&mut self, event: Event<'_>) {
        match event {
            Event::Name(name) => self.begin_field(name),
            Event::Value(bytes) => {
                let kept = match self.current {
                    None => return,
                    Some(Field::MessageId) => &mut self.message_id,
                    Some(Field::Traceparent) => &mut self.traceparent,
                    Some(Field::Subject) => self.subject.get_or_insert_default(),
                    Some(Field::From) => &mut self.from,
                    Some(Field::To) => self.to.get_or_insert_default(),
                    Some(_) => &mut self.value,
                };
                let room = match self.current {
                    Some(Field::From | Field::To) => MAX_LIST_BYTES - kept.len(),
                    _ => MAX_VALUE_BYTES - kept.len(),
                };
                kept.extend_from_slice(bytes.get(..room).unwrap_or(bytes));
            }
            Event::End => {}
        }
    }

    fn begin_field(&mut self, name: &[u8]) {
        self.options = self.options();
        self.current = None;
        self.value.clear();
        let is_named = |(known, _): &&(&str, Field)| name.eq_ignore_ascii_case(known.as_bytes());
        let Some(&(_, field)) = NAMES.iter().find(is_named) else {
            return;
        };
        let count = &mut self.counts[field as usize];
        *count = count.saturating_add(1);
        self.current = match field {
            Field::Received | Field::RelayTrace | Field::Date | Field::DkimSignature => None,
            Field::MessageId | Field::Traceparent | Field::Subject | Field::From if *count > 1 => None,
            Field::Subject if self.subject.is_none() => None,
            Field::To if *count > 1 || self.to.is_none() => None,
            _ => Some(field),
        };
    }

    /// Returns the transport options, including that of the current field, which may be the last
    /// one of the message.
    fn options(&self) -> TransportOptions {
        let mut options = self.options;
        let value = self.value.trim_ascii();
        let is_undecided = options.certified == CertifiedMail::Unspecified;
        match self.current {
            Some(Field::TlsRequired) => options.is_tls_optional |= value.eq_ignore_ascii_case(b"No"),
            Some(Field::Priority) => options.priority = options.priority.or_else(|| priority(value)),
            Some(Field::ContentType) => options.is_signed |= is_signed_type(value),
            Some(Field::CertifiedOffer) if is_undecided => options.certified = CertifiedMail::Offer,
            Some(Field::InReplyTo) if is_undecided && names_offer(value) => {
                options.certified = CertifiedMail::Answer;
            }
            _ => {}
        }
        options
    }
}

/// Whether the value of In-Reply-To begins with the Message-ID of an offer.
fn names_offer(value: &[u8]) -> bool {
    let id = value.strip_prefix(b"<");
    id.is_some_and(|id| id.starts_with(OFFER_ID_PREFIX.as_bytes()))
}

fn is_signed_type(value: &[u8]) -> bool {
    let types = ["multipart/signed", "application/pkcs7-mime", "application/x-pkcs7-mime"];
    types
        .into_iter()
        .map(str::as_bytes)
        .any(|kind| value.get(..kind.len()).is_some_and(|start| start.eq_ignore_ascii_case(kind)))
}

/// Parses an MT-Priority value: a number from -9 to 9, optionally followed by a comment.
fn priority(value: &[u8]) -> Option<i8> {
    let mut words = value.split(|b| b.is_ascii_whitespace() || *b == b'(');
    let number = std::str::from_utf8(words.find(|word| !word.is_empty())?).ok()?;
    number.parse().ok().filter(|n| (-9..=9).contains(n))
}
