//! Builds delivery status notifications (DSNs): bounces, delay notices and relay notices. A DSN is
//! a `multipart/report` (RFC 6522) with an explanation, a `message/delivery-status` part (RFC
//! 3464), and the original message or its header.
//!
//! The crate is pure: time and ids are arguments, and the same arguments give the same bytes.
//!
//! A DSN that is rejected is lost, because it cannot bounce itself. DSNs are therefore 7-bit text,
//! which every host accepts. The two exceptions are a sender with a non-ASCII address, and an 8-bit
//! message that the sender asked to have returned in full. Text from remote peers is reduced to
//! printable ASCII. Every line ends with CRLF and is shorter than 998 bytes.
#![forbid(unsafe_code)]

mod address;
mod explain;
mod header;
mod status;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use bytes::Bytes;
use jiff::Timestamp;
use sealane_records::{
    Origin,
    v1::{self, CertifiedMail},
};
use sealane_types::{CHUNK_SIZE, MessageId, sanitize};
use sealane_wording::Style;

/// Maximum number of recipients in one DSN. With this limit a DSN fits into one Raft log entry,
/// however long its diagnostics are.
pub const MAX_RECIPIENTS: usize = 400;
/// Maximum length of a generated line, in bytes.
const LINE_LIMIT: usize = 900;

/// The event that a DSN reports for a recipient.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disposition {
    /// Delivery failed permanently.
    Refused,
    /// The message expired in the queue.
    Expired,
    /// An administrator bounced the message.
    BouncedByAdmin,
    /// The message was relayed to a host that does not support DSNs (RFC 3461 section 5.2.2).
    Relayed,
    /// Delivery is delayed, and will be retried until this time, in milliseconds since the Unix
    /// epoch.
    Delayed(u64),
}

impl Disposition {
    fn is_failure(self) -> bool {
        matches!(self, Disposition::Refused | Disposition::Expired | Disposition::BouncedByAdmin)
    }
}

/// What became of the message for one recipient.
#[derive(Debug, Clone, Copy)]
pub struct Outcome<'a> {
    /// The recipient, as given in the envelope.
    pub recipient: &'a v1::Recipient,
    /// The reply or local error of the last attempt, if there was one.
    pub reply: Option<&'a v1::Reply>,
    /// The event to report.
    pub end: Disposition,
    /// For a delay, the policy document whose requirement the remote host did not meet, such as
    /// "Destination/far.example". Empty if there is none.
    pub rule: &'a str,
    /// Number of delivery attempts so far.
    pub attempts: u32,
    /// When the last attempt ended, in milliseconds since the Unix epoch. 0 if unknown, or if there
    /// was no attempt.
    pub last_attempt_ms: u64,
    /// For the delay of a certified message, the deadline of its offer in milliseconds since the Unix
    /// epoch, if it is known.
    pub answer_by_ms: Option<u64>,
}

/// The input from which a DSN is built.
#[derive(Debug, Clone, Copy)]
pub struct Dsn<'a> {
    /// Queue id of the DSN itself.
    pub id: MessageId,
    /// Queue id of the original message.
    pub original_id: MessageId,
    /// Envelope and entry record of the original message. The DSN is sent to its reverse-path.
    pub record: &'a v1::MessageRecord,
    /// The recipients to report on: at least one, and at most [`MAX_RECIPIENTS`].
    pub outcomes: &'a [Outcome<'a>],
    /// The beginning of the original message, which contains its header.
    pub original_header: &'a [u8],
    /// The whole original message, if the sender asked for it with `RET=FULL` (RFC 3461 section
    /// 4.3). If it does not fit, only the header is returned.
    pub original: Option<&'a [u8]>,
    /// Our host name, for the Reporting-MTA field.
    pub reporting_mta: &'a str,
    /// The style of the sender's domain.
    pub style: &'a Style,
    /// The current time, in milliseconds since the Unix epoch.
    pub now_ms: u64,
}

impl Dsn<'_> {
    /// Whether the message is the offer of a certified message that this cluster holds. The offers
    /// of other clusters pass through as ordinary mail.
    fn is_about_own_offer(&self) -> bool {
        let envelope = self.record.envelope.as_ref();
        let entry = self.record.entry.as_ref();
        envelope.is_some_and(|e| e.certified() == CertifiedMail::Offer)
            && entry.and_then(v1::EntryRecord::origin) == Some(Origin::Letter)
    }
}

/// A DSN that is ready to be enqueued.
#[derive(Debug, Clone)]
pub struct BuiltDsn {
    /// The envelope, with a null reverse-path and the original sender as its only recipient.
    pub envelope: v1::Envelope,
    /// The content of the DSN, including its header.
    pub body: Bytes,
}

/// Formats a Unix time in milliseconds as an RFC 5322 date in UTC (section 3.3).
fn date(ms: u64) -> String {
    let at =
        i64::try_from(ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or(Timestamp::UNIX_EPOCH);
    at.strftime("%a, %d %b %Y %H:%M:%S +0000").to_string()
}

/// Appends `text` as one line of printable ASCII, truncated to `LINE_LIMIT` and ended with CRLF.
fn line(out: &mut String, text: &str) {
    out.push_str(&sanitize(text.as_bytes(), LINE_LIMIT));
    out.push_str("\r\n");
}

/// Builds the envelope and the content of a DSN.
pub fn build(r: &Dsn<'_>) -> BuiltDsn {
    let envelope = r.record.envelope.as_ref();
    let reverse_path = envelope.map_or("", |e| e.reverse_path.as_str());
    let host = r.reporting_mta;
    // `=_` cannot occur in quoted-printable text, which makes it a safe boundary (RFC 2045 section
    // 6.7).
    let boundary = format!("=_{}", r.id);
    let mut out = String::new();
    let explanation = explain::explanation(r);
    out.push_str(&explanation.from_field);
    out.push_str(&address::to(reverse_path));
    out.push_str(&explanation.subject_field);
    line(&mut out, &format!("Date: {}", date(r.now_ms)));
    line(&mut out, &format!("Message-ID: <{}@{host}>", r.id));
    line(&mut out, "Auto-Submitted: auto-replied");
    line(&mut out, "MIME-Version: 1.0");
    let kind = "Content-Type: multipart/report; report-type=delivery-status;";
    line(&mut out, kind);
    line(&mut out, &format!(" boundary=\"{boundary}\""));
    line(&mut out, "");
    line(&mut out, &format!("--{boundary}"));
    out.push_str(&explanation.part);
    line(&mut out, "");
    line(&mut out, &format!("--{boundary}"));
    status::part(&mut out, r);
    line(&mut out, "");
    line(&mut out, &format!("--{boundary}"));
    let room = CHUNK_SIZE.saturating_sub(out.len() + LINE_LIMIT);
    let mut body = match r.original.filter(|whole| whole.len() <= room) {
        Some(whole) => {
            line(&mut out, "Content-Type: message/rfc822");
            if !whole.is_ascii() {
                line(&mut out, "Content-Transfer-Encoding: 8bit");
            }
            line(&mut out, "");
            [out.as_bytes(), whole].concat()
        }
        None => {
            header::part(&mut out, r);
            out.into_bytes()
        }
    };
    body.extend_from_slice(format!("\r\n--{boundary}--\r\n").as_bytes());
    let body_type = if body.is_ascii() { v1::BodyType::BodyType7bit } else { v1::BodyType::BodyType8bitmime };
    // The relay that delivers the bounce of an offer ends that offer, as it does for a remote host's.
    let has_failed = r.outcomes.iter().any(|o| o.end.is_failure());
    let certified =
        if has_failed && r.is_about_own_offer() { CertifiedMail::Answer } else { CertifiedMail::Unspecified };
    BuiltDsn {
        envelope: v1::Envelope {
            reverse_path: String::new(),
            recipients: vec![v1::Recipient {
                mailbox: reverse_path.to_owned(),
                orcpt: String::new(),
                ..Default::default()
            }],
            body_type: body_type.into(),
            // The DSN of a REQUIRETLS message must be sent with REQUIRETLS too (RFC 8689 section
            // 5).
            require_tls: envelope.is_some_and(|e| e.require_tls),
            smtputf8: !reverse_path.is_ascii(),
            // A DSN inherits the priority of the original message (RFC 6710 section 4.6).
            priority: envelope.map_or(0, |e| e.priority),
            certified: certified.into(),
            ..Default::default()
        },
        body: body.into(),
    }
}
