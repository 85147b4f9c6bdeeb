//! Mails that programs write to each other and to people: a text to read, and files.
use super::{Offer, parse_tx};
use crate::{field, hex, plain};
use data_encoding::{BASE64, BASE64_MIME_PERMISSIVE};
use memchr::memmem::find;
use sealane_message::Header;
use sealane_types::MessageId;
use std::fmt::Write as _;

/// The field that an offer has, for relays on the way.
pub const FIELD: &str = "Certified-Offer";
/// How the Message-ID of an offer begins. An answer names it in In-Reply-To.
pub const ANSWERS: &str = "certified.";

/// The name of the file with the signed offer, and of that with the sealed message.
const OFFER: &str = "offer.txt";
const SEALED: &str = "message.sealed";
/// No base64 and no text of ours has it.
const BOUNDARY: &str = "=_sealane";
/// Octets of a line with 76 characters.
const LINE: usize = 57;

/// A mail in 7 bits.
#[derive(Debug, Clone, Default)]
pub struct Letter {
    /// Names and values, in their order.
    pub fields: Vec<(&'static str, String)>,
    /// For people, with LF.
    pub text: String,
    /// Names and contents.
    pub files: Vec<(&'static str, Vec<u8>)>,
}

impl Letter {
    /// What brings an offer to its recipient. `note` is the signed one.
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

    /// As it is sent.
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
            for line in content.chunks(LINE) {
                out.push_str(&BASE64.encode(line));
                out.push_str("\r\n");
            }
        }
        let _ = write!(out, "\r\n--{BOUNDARY}--\r\n");
        out
    }

    /// The signed offer and the sealed message of a mail that brings them.
    pub fn read(mail: &[u8]) -> Option<(String, Vec<u8>)> {
        let note = String::from_utf8(attachment(mail, OFFER)?).ok()?;
        Some((note, attachment(mail, SEALED)?))
    }
}

/// The content of a file in a mail that this module wrote, even if a mail program saved it anew.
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

/// The delivery whose offer a mail answers.
pub fn answered(mail: &[u8]) -> Option<(MessageId, u32)> {
    let reply = Header::parse(mail).first("In-Reply-To")?;
    let named = field::squeeze(reply.value());
    let named = named.strip_prefix('<')?.strip_prefix(ANSWERS)?;
    parse_tx(named.split_once('@')?.0)
}
