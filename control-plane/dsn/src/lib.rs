//! Builds reports to senders, of failures above all: `multipart/report` of RFC 6522 with
//! `message/delivery-status` of RFC 3464 and the header of the original.
//!
//! Pure: time and ids are arguments; the same arguments give the same octets. A report is 7-bit
//! text, whatever it is about, so that no host refuses it for its octets: a report has no report.
//! There are two exceptions: a sender whose address is not ASCII, and one who wants the message
//! back and wrote it in 8 bits. Everything that came from a peer is reduced to printable ASCII,
//! every line ends with CRLF and stays below 998 octets.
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
use sealane_records::v1;
use sealane_types::{CHUNK_SIZE, MessageId, sanitize};

/// Recipients of one report at most: then it fits one log entry, whatever there is to say of them.
pub const RECIPIENTS: usize = 400;
/// Longest line that is written.
const LINE_LIMIT: usize = 900;

/// How the matter stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// Failed: the last word was final.
    Refused,
    /// Failed: its time ran out.
    Expired,
    /// Failed: an administrator returned it.
    Returned,
    /// A host took it that reports nothing itself (RFC 3461 section 5.2.2).
    Relayed,
    /// It is tried again until then, milliseconds since the epoch.
    Delayed(u64),
}

impl End {
    fn is_failure(self) -> bool {
        matches!(self, End::Refused | End::Expired | End::Returned)
    }
}

/// What became of the message for one recipient.
#[derive(Debug, Clone, Copy)]
pub struct Outcome<'a> {
    /// As in the envelope.
    pub recipient: &'a v1::Recipient,
    /// The last word about it.
    pub reply: Option<&'a v1::Reply>,
    /// What follows from it.
    pub end: End,
    /// Delayed: who asked for what the host did not do, such as "Destination/far.example"; empty:
    /// nobody in particular.
    pub rule: &'a str,
    /// So many were made.
    pub attempts: u32,
    /// When the last attempt ended, milliseconds since the epoch; 0: not known, or there was none.
    pub last_attempt_ms: u64,
}

/// What a report is about.
#[derive(Debug, Clone, Copy)]
pub struct Report<'a> {
    /// Id of the report itself.
    pub id: MessageId,
    /// Id of the message that it is about.
    pub original_id: MessageId,
    /// Envelope and entry of that message; its reverse-path receives the report.
    pub record: &'a v1::MessageRecord,
    /// At least one, at most [`RECIPIENTS`].
    pub outcomes: &'a [Outcome<'a>],
    /// The first octets of the message, header included.
    pub original_header: &'a [u8],
    /// All of it, if the sender wants it back (RFC 3461 section 4.3). It is left out where there is
    /// no room for it.
    pub original: Option<&'a [u8]>,
    /// Reporting-MTA.
    pub reporting_mta: &'a str,
    /// Milliseconds since the epoch.
    pub now_ms: u64,
}

/// A report, ready to be enqueued.
#[derive(Debug, Clone)]
pub struct Built {
    /// Null reverse-path, one recipient.
    pub envelope: v1::Envelope,
    /// The message.
    pub body: Bytes,
}

/// RFC 5322 section 3.3 date in UTC.
fn date(ms: u64) -> String {
    let at = i64::try_from(ms)
        .ok()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok())
        .unwrap_or(Timestamp::UNIX_EPOCH);
    at.strftime("%a, %d %b %Y %H:%M:%S +0000").to_string()
}

/// One CRLF line, cut at the limit.
fn line(out: &mut String, text: &str) {
    out.push_str(&sanitize(text.as_bytes(), LINE_LIMIT));
    out.push_str("\r\n");
}

/// By the worst that the report tells.
fn subject(r: &Report<'_>) -> &'static str {
    let any = |is: fn(End) -> bool| r.outcomes.iter().any(|o| is(o.end));
    if any(End::is_failure) {
        "Undelivered Mail Returned to Sender"
    } else if any(|end| end != End::Relayed) {
        "Delayed Mail (still being retried)"
    } else {
        "Mail Relayed Successfully"
    }
}

/// Builds the report.
pub fn build(r: &Report<'_>) -> Built {
    let envelope = r.record.envelope.as_ref();
    let reverse_path = envelope.map_or("", |e| e.reverse_path.as_str());
    let host = r.reporting_mta;
    // No quoted-printable text has this (RFC 2045 section 6.7).
    let boundary = format!("=_{}", r.id);
    let mut out = String::new();
    let from = format!("From: Mail Delivery System <MAILER-DAEMON@{host}>");
    line(&mut out, &from);
    out.push_str(&address::to(reverse_path));
    line(&mut out, &format!("Subject: {}", subject(r)));
    line(&mut out, &format!("Date: {}", date(r.now_ms)));
    line(&mut out, &format!("Message-ID: <{}@{host}>", r.id));
    line(&mut out, "Auto-Submitted: auto-replied");
    line(&mut out, "MIME-Version: 1.0");
    let kind = "Content-Type: multipart/report; report-type=delivery-status;";
    line(&mut out, kind);
    line(&mut out, &format!(" boundary=\"{boundary}\""));
    let parts: [fn(&mut String, &Report<'_>); 2] = [explain::part, status::part];
    for part in parts {
        line(&mut out, "");
        line(&mut out, &format!("--{boundary}"));
        part(&mut out, r);
    }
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
    let body_type = if body.is_ascii() {
        v1::BodyType::BodyType7bit
    } else {
        v1::BodyType::BodyType8bitmime
    };
    Built {
        envelope: v1::Envelope {
            reverse_path: String::new(),
            recipients: vec![v1::Recipient {
                mailbox: reverse_path.to_owned(),
                orcpt: String::new(),
                ..Default::default()
            }],
            body_type: body_type.into(),
            // What protects a message protects what is said of it (RFC 8689 section 5).
            require_tls: envelope.is_some_and(|e| e.require_tls),
            smtputf8: !reverse_path.is_ascii(),
            // RFC 6710 section 4.6.
            priority: envelope.map_or(0, |e| e.priority),
            ..Default::default()
        },
        body: body.into(),
    }
}
