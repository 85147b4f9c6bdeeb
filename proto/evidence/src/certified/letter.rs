//! The mails that carry offers and answers: a human-readable text with attachments.
use super::{Offer, parse_tx};
use crate::{field, hex, plain};
use data_encoding::{BASE64, BASE64_MIME_PERMISSIVE};
use memchr::memmem::find;
use sealane_message::Header;
use sealane_types::MessageId;
use std::fmt::Write as _;

/// The header field that marks a mail as an offer, so that relays can recognise it.
pub const FIELD: &str = "Certified-Offer";
/// The prefix of an offer's Message-ID. An answer cites that id in In-Reply-To.
pub const OFFER_ID_PREFIX: &str = "certified.";

/// File names of the attachments: the signed offer, and the encrypted message.
const OFFER: &str = "offer.txt";
const SEALED: &str = "message.sealed";
/// The MIME boundary. It cannot occur in Base64 or in our own texts.
const BOUNDARY: &str = "=_sealane";
/// Input bytes per Base64 line of 76 characters.
const BASE64_LINE_BYTES: usize = 57;

/// A 7-bit multipart mail with a text part and attachments.
#[derive(Debug, Clone, Default)]
pub struct Letter {
    /// Header field names and values, in order.
    pub fields: Vec<(&'static str, String)>,
    /// The human-readable text, with LF line ends.
    pub text: String,
    /// File names and contents of the attachments.
    pub files: Vec<(&'static str, Vec<u8>)>,
}

impl Letter {
    /// Builds the mail that carries an offer to its recipient. `note` is the signed offer, and
    /// `sealed` the encrypted message.
    pub fn offer(offer: &Offer, note: &str, sealed: Vec<u8>) -> Self {
        let text = format!(
            "{from} sends you a certified message. You can read it once you have\n\
             confirmed that you got it.\n\n\
             To accept it, reply to this mail with a signature (S/MIME or OpenPGP).\n\
             Write the word ACCEPT on a line of its own, or REFUSE. Leave the rest\n\
             of this mail below. The message then comes by itself.\n\n\
             If you do not answer until {until}, the message\n\
             goes back. Your provider may answer for you: then there is nothing to do.\n\n\
             Number of this offer:\n{id}\n",
            from = plain(&offer.from, &[]),
            until = super::offer::date(offer.answer_by),
            id = hex(&offer.id()),
        );
        Self {
            fields: vec![(FIELD, offer.tx.clone())],
            text,
            files: vec![(OFFER, note.as_bytes().to_vec()), (SEALED, sealed)],
        }
    }

    /// Serialises the mail as MIME, with CRLF line ends.
    pub fn write(&self) -> String {
        let mut out = String::new();
        for (name, value) in &self.fields {
            let _ = write!(out, "{name}: {}\r\n", plain(value, &[]));
        }
        let _ = write!(
            out,
            "MIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=\"{BOUNDARY}\"\r\n\r\n--{BOUNDARY}\r\n\
             Content-Type: text/plain; charset=us-ascii\r\n\r\n{}",
            self.text.replace('\n', "\r\n")
        );
        for (name, content) in &self.files {
            let kind = if name.ends_with(".txt") {
                "text/plain"
            } else {
                "application/octet-stream"
            };
            let _ = write!(
                out,
                "\r\n--{BOUNDARY}\r\nContent-Type: {kind}; name=\"{name}\"\r\nContent-Transfer-Encoding: base64\r\n\
                 Content-Disposition: attachment; filename=\"{name}\"\r\n\r\n"
            );
            for line in content.chunks(BASE64_LINE_BYTES) {
                out.push_str(&BASE64.encode(line));
                out.push_str("\r\n");
            }
        }
        let _ = write!(out, "\r\n--{BOUNDARY}--\r\n");
        out
    }

    /// Extracts the signed offer and the encrypted message from an offer mail.
    pub fn read(mail: &[u8]) -> Option<(String, Vec<u8>)> {
        let note = String::from_utf8(attachment(mail, OFFER)?).ok()?;
        Some((note, attachment(mail, SEALED)?))
    }
}

/// Returns the decoded attachment `name` of a mail that this module wrote. It tolerates the changes
/// that mail programs make when they save a message.
pub fn attachment(mail: &[u8], name: &str) -> Option<Vec<u8>> {
    let quoted = format!("name=\"{name}\"");
    let named = find(mail, quoted.as_bytes());
    let named = named.or_else(|| find(mail, format!("name={name}").as_bytes()))?;
    let rest = mail.get(named..)?;
    let begins = [&b"\r\n\r\n"[..], b"\n\n"];
    let at = begins.iter().filter_map(|mark| find(rest, mark)).min()?;
    let body = rest.get(at..)?;
    let end = find(body, b"\n--").unwrap_or(body.len());
    BASE64_MIME_PERMISSIVE
        .decode(body.get(..end)?.trim_ascii())
        .ok()
}

/// Returns the message id and recipient index of the offer that `mail` replies to.
pub fn answered(mail: &[u8]) -> Option<(MessageId, u32)> {
    let reply = Header::parse(mail).first("In-Reply-To")?;
    let named = field::strip_white_space(reply.value());
    let named = named.strip_prefix('<')?.strip_prefix(OFFER_ID_PREFIX)?;
    parse_tx(named.split_once('@')?.0)
}
