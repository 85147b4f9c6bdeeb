//! Compares somebody's copy of a message with the hashes in a statement or a receipt. Both try the same
//! readings of the file, and cover the same parts of a message as a trace field does.
use crate::{Attachment, Statement};
use jiff::{Timestamp, fmt::rfc2822, tz::TimeZone};
use sealane_content::{Manifest, as_sent};
use sealane_evidence::{Covered, Hasher, certified::Finding, field, hex, is_malformed, is_sent_copy};
use sealane_message::{Field, Header};
use std::borrow::Cow;

/// What a copy has in common with the message that the server accepted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Whether it has the same header fields that a reader sees, such as From, To, Subject and Date.
    pub header: bool,
    /// Whether it has the same body, byte for byte, with all attachments.
    pub body: bool,
    /// Whether `header` holds only without the copy's Bcc fields, which a relay removes.
    pub without_bcc: bool,
    /// Whether `header` holds only with the Date or Message-ID field that a relay adds.
    pub with_added_fields: bool,
    /// Whether it is the form in which the relay sent the message, after it had signed, encrypted, decrypted or
    /// re-encoded it. The copy's own trace field shows that, and its attachments are not compared.
    pub is_as_sent: bool,
    /// Whether it has the recorded subject. `None` if subjects were not recorded.
    pub subject: Option<bool>,
    /// The recorded attachments, each with whether the copy has a file of that name and content.
    pub attachments: Vec<(Attachment, bool)>,
    /// The names of the copy's other attachments, if the recorded list is complete.
    pub other_attachments: Vec<String>,
}

impl Comparison {
    /// Whether the copy is the message.
    pub fn is_same(&self) -> bool {
        self.header && self.body
    }
}

/// Why a copy cannot be compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CopyError {
    /// The file does not begin with a header.
    #[error("it is not a mail message: save it as .eml, with all header fields")]
    NotAMessage,
    /// The statement has no hashes of the whole message.
    #[error(
        "the proof has no hashes of the whole message to compare it with, for example because a \
         helpdesk or a role with limits asked for it, its relay had no key yet, or the cluster was restored \
         from a backup"
    )]
    NoHashes,
}

/// Compares `file`, a message as a mail program has saved it, with the message of `statement`.
pub fn compare(statement: &Statement, file: &[u8]) -> Result<Comparison, CopyError> {
    let copy = as_sent(file);
    let header = Header::parse(&copy);
    if header.fields().next().is_none_or(|f| f.is_malformed()) {
        return Err(CopyError::NotAMessage);
    }
    let trace = statement.message.get("relay-trace");
    let signed = Covered::from_field(trace).filter(Covered::is_whole);
    let signed = signed.ok_or(CopyError::NoHashes)?;

    let body = bodies(&header, file).any(|body| hashes(b"", &body).has_body_of(&signed));
    let edits = header_match(statement, &header, &signed);
    let (without_bcc, with_added_fields) = edits.unwrap_or_default();

    let id = statement.message.get("id");
    let keys = statement.trace_keys();
    if !(body && edits.is_some()) && wholes(&header, file).any(|copy| is_sent_copy(&copy, id, &keys)) {
        return Ok(Comparison { header: true, body: true, is_as_sent: true, ..Default::default() });
    }

    let own = Manifest::of(&copy);
    let mut files: Vec<_> = own.attachments.into_iter().map(|file| (file.name, hex(&file.sha256))).collect();
    let mut attachments = Vec::new();
    for recorded in statement.attachments() {
        let at = files.iter().position(|(name, hash)| *name == recorded.name && *hash == recorded.sha256);
        let found = at.map(|at| files.remove(at));
        attachments.push((recorded, found.is_some()));
    }
    let extent = statement.message.get("attachments");
    if extent != "complete" {
        files.clear();
    }
    Ok(Comparison {
        header: edits.is_some(),
        body,
        without_bcc,
        with_added_fields,
        is_as_sent: false,
        subject: (!extent.is_empty()).then(|| own.subject == statement.message.get("subject")),
        attachments,
        other_attachments: files.into_iter().map(|(name, _)| name).collect(),
    })
}

/// What a receipt does not prove of a copy that matches it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReceiptMatch {
    /// Whether the copy matches only without its Bcc fields, which a relay removes.
    pub without_bcc: bool,
    /// See [`Finding::has_unproven_fields`].
    pub has_unproven_fields: bool,
    /// See [`Comparison::is_as_sent`].
    pub is_as_sent: bool,
}

/// Compares `file`, a message as a mail program has saved it, with the message of a receipt. Returns
/// `None` if it is another message, or if the receipt lacks the key.
pub fn compare_receipt(receipt: &Finding, file: &[u8]) -> Option<ReceiptMatch> {
    let copy = as_sent(file);
    let header = Header::parse(&copy);
    for body in bodies(&header, file) {
        for (without_bcc, fields) in headers(&header) {
            let message = [&fields[..], b"\r\n", &body].concat();
            if receipt.is_about(&message)? {
                return Some(ReceiptMatch {
                    without_bcc,
                    has_unproven_fields: receipt.has_unproven_fields(&message),
                    is_as_sent: false,
                });
            }
        }
    }
    let is_as_sent = wholes(&header, file).any(|copy| receipt.is_sent_as(&copy));
    is_as_sent.then(|| ReceiptMatch { is_as_sent, ..Default::default() })
}

/// Returns the message with each of its [`bodies`].
fn wholes<'a>(header: &'a Header<'a>, file: &'a [u8]) -> impl Iterator<Item = Vec<u8>> {
    bodies(header, file).map(|body| [header.as_bytes(), b"\r\n", &body].concat())
}

/// Returns what the body may have been before it was saved as `file`, whose converted header is `header`.
fn bodies<'a>(header: &Header<'a>, file: &'a [u8]) -> impl Iterator<Item = Cow<'a, [u8]>> {
    let body = header.body();
    // Binary content has line ends that `as_sent` must not convert.
    let as_saved = [body, Header::parse(file).body()].map(Cow::Borrowed);
    let from_mbox = std::iter::once_with(move || Cow::Owned(unquoted(body)));
    as_saved.into_iter().chain(from_mbox)
}

/// Returns the header as it is, and with `true` as it is without Bcc.
fn headers(header: &Header<'_>) -> [(bool, Vec<u8>); 2] {
    let is_blind = |f: &Field<'_>| (f.is("Bcc") || f.is("Resent-Bcc")) && !is_malformed(f);
    let visible = header.fields().filter(|f| !is_blind(f));
    let visible = visible.flat_map(|f| f.raw()).copied().collect();
    [(false, header.as_bytes().to_vec()), (true, visible)]
}

fn hashes(fields: &[u8], body: &[u8]) -> Covered {
    let mut hasher = Hasher::default();
    hasher.push(fields);
    hasher.push(b"\r\n");
    hasher.push(body);
    hasher.finish()
}

/// Removes the `>` that an mbox file puts in front of lines that begin with "From " (RFC 4155
/// appendix A).
fn unquoted(body: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(body.len());
    for line in body.split_inclusive(|b| *b == b'\n') {
        let quotes = line.iter().take_while(|b| **b == b'>').count();
        let is_quoted = quotes > 0 && line[quotes..].starts_with(b"From ");
        out.extend_from_slice(&line[usize::from(is_quoted)..]);
    }
    out
}

/// Tries the header with each combination of the edits that a relay makes to a submission. Returns
/// whether Bcc had to be removed and whether fields had to be added, or `None` if none matches.
fn header_match(statement: &Statement, header: &Header<'_>, signed: &Covered) -> Option<(bool, bool)> {
    // The relay reads its clock for the Date field just before it does for the trace field.
    let [now, earlier] = [0, 1].map(|seconds| added_fields(statement, header, seconds));
    for added in [String::new(), now, earlier] {
        for (without_bcc, fields) in headers(header) {
            if hashes(&[added.as_bytes(), &fields].concat(), b"").has_header_of(signed) {
                return Some((without_bcc, !added.is_empty()));
            }
        }
    }
    None
}

/// Returns the fields that a relay adds to a submission with this header, if it does so `earlier`
/// seconds before the time in the trace field.
fn added_fields(statement: &Statement, header: &Header<'_>, earlier: i64) -> String {
    let date = || {
        let at: i64 = field::tag(statement.message.get("relay-trace"), "t")?.parse().ok()?;
        let at = Timestamp::from_second(at.checked_sub(earlier)?).ok()?;
        rfc2822::to_string(&at.to_zoned(TimeZone::UTC)).ok()
    };
    let mut fields = String::new();
    if header.first("Date").is_none() {
        fields = format!("Date: {}\r\n", date().unwrap_or_default());
    }
    if header.first("Message-ID").is_none() {
        let id = statement.message.get("message-id");
        fields = format!("{fields}Message-ID: <{id}>\r\n");
    }
    fields
}
