//! What programs read in the mails that carry offers and answers. `sealane-wording` writes them.
use super::parse_tx;
use crate::field;
use data_encoding::BASE64_MIME_PERMISSIVE;
use memchr::memmem::find;
use sealane_message::Header;
use sealane_types::MessageId;

/// The header field that marks a mail as an offer, so that relays can recognise it.
pub const FIELD: &str = "Certified-Offer";
/// The prefix of an offer's Message-ID. An answer cites that id in In-Reply-To.
pub const OFFER_ID_PREFIX: &str = "certified.";
/// The file name of the attachment with the signed offer.
pub const OFFER_FILE: &str = "offer.txt";
/// The file name of the attachment with the encrypted message.
pub const SEALED_FILE: &str = "message.sealed";

/// Extracts the signed offer and the encrypted message from an offer mail.
pub fn read_offer(mail: &[u8]) -> Option<(String, Vec<u8>)> {
    let note = String::from_utf8(attachment(mail, OFFER_FILE)?).ok()?;
    Some((note, attachment(mail, SEALED_FILE)?))
}

/// Returns the decoded attachment `name` of a mail that Sealane wrote. It tolerates the changes
/// that mail programs make when they save a message.
pub fn attachment(mail: &[u8], name: &str) -> Option<Vec<u8>> {
    // The Subject may contain anything, so the search begins behind the header.
    let mail = Header::parse(mail).body();
    let quoted = format!("name=\"{name}\"");
    let named = find(mail, quoted.as_bytes());
    let named = named.or_else(|| find(mail, format!("name={name}").as_bytes()))?;
    let rest = mail.get(named..)?;
    let begins = [&b"\r\n\r\n"[..], b"\n\n"];
    let at = begins.iter().filter_map(|mark| find(rest, mark)).min()?;
    let body = rest.get(at..)?;
    let end = find(body, b"\n--").unwrap_or(body.len());
    BASE64_MIME_PERMISSIVE.decode(body.get(..end)?.trim_ascii()).ok()
}

/// Returns the message id and recipient index of the offer that `mail` replies to.
pub fn answered(mail: &[u8]) -> Option<(MessageId, u32)> {
    let reply = Header::parse(mail).first("In-Reply-To")?;
    let named = field::strip_white_space(reply.value());
    let named = named.strip_prefix('<')?.strip_prefix(OFFER_ID_PREFIX)?;
    parse_tx(named.split_once('@')?.0)
}
