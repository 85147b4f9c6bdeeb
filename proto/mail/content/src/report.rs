//! Reads the reports that arrive by mail: DSNs (RFC 3464, RFC 6533) and feedback reports (RFC 5965).
//! Both are a `multipart/report` (RFC 6522) of a text, the report's fields and the returned message.
//!
//! Anybody can write a report. This module only says what one claims.
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use crate::mime::Entity;
use sealane_message::{Event, Header, Scanner};
use sealane_types::{EnhancedStatus, Mailbox, classifier::without_recipient, sanitize};
use std::{borrow::Cow, iter};

/// Maximum bytes of a body that are read. Only the header of the returned message matters, and the
/// parts in front of it rarely have more than 50 KiB.
const MAX_BODY_BYTES: usize = 256 << 10;
/// Maximum bytes of the message's Content-Type field.
const MAX_CONTENT_TYPE_BYTES: usize = 2 << 10;
/// Maximum number of parts that are read. A report has three.
const MAX_PARTS: usize = 8;
/// Maximum number of a DSN's groups of fields that are read. Each recipient has one.
const MAX_GROUPS: usize = 100;
/// Maximum bytes of a reply's text, as for the replies of next hops.
const MAX_TEXT_BYTES: usize = 512;
/// Maximum bytes of a host's name, or of a Feedback-Type.
const MAX_NAME_BYTES: usize = 255;

/// The words with which the text for people blames a full mailbox.
const FULL_MAILBOX: [&str; 4] = ["quota", "disk space", "mailbox full", "mailbox is full"];

/// What a report claims.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// The recipients for which a DSN has `Action: failed`.
    pub failures: Vec<Failure>,
    /// The Feedback-Type of a feedback report, in lower case. Empty for a DSN.
    pub feedback_type: String,
    /// The header of the message that the report is about. Empty if the report does not return it.
    pub returned_header: Vec<u8>,
}

/// The failure of one recipient. All texts but the address are printable ASCII.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The Final-Recipient.
    pub recipient: Mailbox,
    /// The code of the SMTP reply that Diagnostic-Code quotes, or 0 if it quotes none.
    pub code: u32,
    /// The enhanced status, such as "5.1.1". Empty if there is no valid one.
    pub enhanced: String,
    /// The rest of Diagnostic-Code, with a remark if the text for people contradicts the status.
    pub text: String,
    /// The Remote-MTA, or empty.
    pub remote: String,
}

/// Keeps the start of a streaming message if it is a report, and nothing of other mail.
#[derive(Debug, Default)]
pub struct Collector {
    scanner: Scanner,
    /// The first Content-Type field.
    content_type: Vec<u8>,
    is_in_content_type: bool,
    /// The boundary, once the header has ended and has declared a report.
    boundary: Option<String>,
    body: Vec<u8>,
}

impl Collector {
    /// Reads the next bytes of the message, whose lines end in CRLF.
    pub fn push(&mut self, chunk: &[u8]) {
        let was_in_header = !self.scanner.is_terminated();
        let field = &mut self.content_type;
        let is_inside = &mut self.is_in_content_type;
        let body = self.scanner.push(chunk, |event| match event {
            Event::Name(name) => {
                *is_inside = field.is_empty() && name.eq_ignore_ascii_case(b"Content-Type");
                if *is_inside {
                    field.extend_from_slice(b"Content-Type:");
                }
            }
            Event::Value(value) if *is_inside => append(field, value, MAX_CONTENT_TYPE_BYTES),
            Event::Value(_) | Event::End => {}
        });
        if was_in_header && self.scanner.is_terminated() {
            self.boundary = report_boundary(&self.content_type);
        }
        if self.boundary.is_some() {
            append(&mut self.body, body, MAX_BODY_BYTES);
        }
    }

    /// Returns how many bytes of the body are kept, which is at most 256 KiB.
    pub fn kept_bytes(&self) -> usize {
        self.body.len()
    }

    /// Ends the message. Returns `None` unless it is a DSN of a failure, or a feedback report.
    pub fn finish(self) -> Option<Report> {
        let boundary = self.boundary?;
        // The closing delimiter is missing if the body was cut, here or by the reporter.
        let closing = format!("\r\n--{boundary}--\r\n");
        let raw = [b"\r\n".as_slice(), self.body.as_slice(), closing.as_bytes()].concat();
        let mut report = Report::default();
        let parts = Entity::parse(&raw).parts(&boundary)?;
        for part in parts.iter().take(MAX_PARTS) {
            report.read_part(&Entity::parse(part));
        }
        report.note_contradiction(&Entity::parse(parts.first()?));
        let claims_something = !report.failures.is_empty() || !report.feedback_type.is_empty();
        claims_something.then_some(report)
    }
}

impl Report {
    /// Adds a remark to the failures that blame the address, if the text for people blames a full
    /// mailbox. Some servers give every failure of local delivery the status of an unknown user.
    fn note_contradiction(&mut self, explanation: &Entity<'_>) {
        let content = explanation.decoded().unwrap_or_default();
        let content = String::from_utf8_lossy(&content);
        // Only the report about a single recipient can count, so one pass over the text is enough.
        let content = match self.failures.as_slice() {
            [only] => without_recipient(&content, only.recipient.as_given()),
            _ => content.to_ascii_lowercase(),
        };
        let Some(words) = FULL_MAILBOX.iter().find(|words| content.contains(**words)) else {
            return;
        };
        // In quotes, the words could be taken for the recipient's local part.
        let remark = format!(" (the DSN also says: {words})");
        for failure in &mut self.failures {
            if failure.enhanced.starts_with("5.1.") {
                failure.text.truncate(MAX_TEXT_BYTES - remark.len());
                failure.text.push_str(&remark);
            }
        }
    }

    fn read_part(&mut self, part: &Entity<'_>) {
        let Ok(content_type) = part.content_type() else {
            return;
        };
        // The last part may have been cut in the middle of its transfer encoding.
        let content = part.decoded().unwrap_or(Cow::Borrowed(part.body));
        let content = content.trim_ascii_start();
        match content_type.kind.as_str() {
            "message/delivery-status" | "message/global-delivery-status" => {
                self.failures = groups(content).filter_map(|g| failure(&g)).collect();
            }
            "message/feedback-report" => {
                let named = text(&Header::parse(content), "Feedback-Type");
                self.feedback_type = sanitize(first_word(&named).as_bytes(), MAX_NAME_BYTES);
                self.feedback_type.make_ascii_lowercase();
            }
            "message/rfc822" | "text/rfc822-headers" | "message/global" | "message/global-headers" => {
                self.returned_header = Header::parse(content).as_bytes().to_vec();
            }
            _ => {}
        }
    }
}

/// Appends as much of `bytes` as keeps `buffer` within `max` bytes.
fn append(buffer: &mut Vec<u8>, bytes: &[u8], max: usize) {
    let (fitting, _) = bytes.split_at(bytes.len().min(max.saturating_sub(buffer.len())));
    buffer.extend_from_slice(fitting);
}

fn report_boundary(field: &[u8]) -> Option<String> {
    let content_type = Entity::parse(field).content_type().ok()?;
    let boundary = content_type.parameter("boundary")?;
    (content_type.kind == "multipart/report").then(|| boundary.to_owned())
}

/// Splits the fields of a DSN at their empty lines (RFC 3464 section 2.1).
fn groups(mut rest: &[u8]) -> impl Iterator<Item = Header<'_>> {
    let all = iter::from_fn(move || {
        let group = (!rest.is_empty()).then(|| Header::parse(rest))?;
        rest = group.body();
        Some(group)
    });
    all.take(MAX_GROUPS)
}

fn text(fields: &Header<'_>, name: &str) -> String {
    fields.first(name).map(|f| f.text()).unwrap_or_default()
}

/// Returns a value without the comment that may follow it.
fn first_word(value: &str) -> &str {
    value.split([' ', '\t', '(']).next().unwrap_or_default()
}

/// Returns a value without its type, such as `rfc822;` or `smtp;`.
fn untyped(value: &str) -> &str {
    let is_type = |name: &str| !name.trim().contains(' ');
    match value.split_once(';') {
        Some((name, rest)) if is_type(name) => rest.trim(),
        _ => value,
    }
}

/// Reads the fields of one recipient (RFC 3464 section 2.3), unless they report something else than
/// a failure.
fn failure(fields: &Header<'_>) -> Option<Failure> {
    if !first_word(&text(fields, "Action")).eq_ignore_ascii_case("failed") {
        return None;
    }
    let recipient = text(fields, "Final-Recipient");
    let recipient = Mailbox::parse(untyped(&recipient).trim_matches(['<', '>'])).ok()?;
    let diagnostic = text(fields, "Diagnostic-Code");
    let status = text(fields, "Status");
    let (code, quoted, rest) = split_reply(untyped(&diagnostic));
    let status = first_word(&status).parse::<EnhancedStatus>().ok();
    // Status is often just 5.0.0, so the quoted status comes first. It must not hide that Status
    // blames the state of the mailbox, or a policy.
    let enhanced = match status {
        Some(EnhancedStatus(_, 2 | 7, _)) => status,
        _ => quoted.or(status),
    };
    let remote = text(fields, "Remote-MTA");
    Some(Failure {
        recipient,
        code,
        enhanced: enhanced.map(|e| e.to_string()).unwrap_or_default(),
        text: sanitize(rest.replace('\t', " ").as_bytes(), MAX_TEXT_BYTES),
        remote: sanitize(untyped(&remote).as_bytes(), MAX_NAME_BYTES),
    })
}

/// Splits a quoted reply into its code, its enhanced status and its text. The code is 0 if there is
/// none.
fn split_reply(reply: &str) -> (u32, Option<EnhancedStatus>, &str) {
    let (first, rest) = reply.split_once([' ', '-']).unwrap_or((reply, ""));
    let (code, rest) = match first.parse::<u32>() {
        Ok(code @ 200..=599) => (code, rest.trim_start()),
        _ => (0, reply),
    };
    let (first, after) = rest.split_once(' ').unwrap_or((rest, ""));
    match first.parse::<EnhancedStatus>() {
        Ok(status) => (code, Some(status), after.trim_start()),
        Err(()) => (code, None, rest),
    }
}
