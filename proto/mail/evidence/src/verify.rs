//! Reads a message's hops from its header, and verifies the signed ones.
use crate::{
    Keys, PublicKey,
    cover::{Coverage, Covered, is_displayed},
    field,
};
use data_encoding::BASE64;
use memchr::memchr_iter;
use sealane_message::{Field, Fields};
use sealane_mutants::mutant;
use std::collections::BTreeMap;

/// Maximum number of trusted trace fields whose hashes are checked, since each costs a pass over
/// the message. Relays reject mail with more hops anyway.
const MAX_SIGNED_HOPS: usize = 100;

/// The verification result of one hop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// The signature is valid, and covers everything that a mail program displays.
    Verified,
    /// The signature is valid, but covers only part of the message. The rest may have been changed.
    Partial,
    /// The hop is not signed by a trusted key, so it may or may not be true.
    Claimed,
    /// The field names a trusted key, but its signature is invalid or the message does not match
    /// it.
    Broken,
}

impl Status {
    /// Returns the status's name, which is stable across versions.
    pub fn word(self) -> &'static str {
        match self {
            Status::Verified => "verified",
            Status::Partial => "partial",
            Status::Claimed => "claimed",
            Status::Broken => "broken",
        }
    }
}

/// A server that the message passed through, according to its header.
#[derive(Debug, Clone)]
pub struct Hop {
    /// The verification result.
    pub status: Status,
    /// The reason why the hop is not fully verified. Empty if it is.
    pub why: String,
    /// The signer's key id, as "name+1a2b3c4d". Empty if the hop has no trace field.
    pub signer: String,
    /// The tags of the trace field, as described in docs/evidence.md.
    pub tags: BTreeMap<String, String>,
    /// The value of the hop's Received field. Empty if there is none.
    pub received: String,
}

/// The verification results of all hops of a message.
#[derive(Debug, Clone)]
pub struct Verdict {
    /// The hops in header order, so the most recent comes first.
    pub hops: Vec<Hop>,
}

impl Verdict {
    /// Returns the worst status of the hops whose keys are trusted, or `Claimed` if there is none.
    pub fn status(&self) -> Status {
        let worst_first = [Status::Broken, Status::Partial, Status::Verified];
        let occurs = |status: &Status| self.hops.iter().any(|hop| hop.status == *status);
        let worst = worst_first.into_iter().find(occurs);
        worst.unwrap_or(Status::Claimed)
    }
}

/// Whether `copy` is the message `id` as a relay sent it, by the trace field that the relay signed over it.
/// This holds also if the relay has signed, encrypted or re-encoded the content.
pub fn is_sent_copy(copy: &[u8], id: &str, keys: &Keys) -> bool {
    let is_own = |hop: &Hop| hop.tags.get("id").is_some_and(|own| own == id);
    verify(copy, keys).hops.iter().any(|hop| hop.status == Status::Verified && is_own(hop))
}

/// Verifies the trace fields of a message with CRLF line ends, offline.
pub fn verify(message: &[u8], keys: &Keys) -> Verdict {
    let mut hops: Vec<Hop> = Vec::new();
    let mut after_received = false;
    let mut signed_hops = 0;
    // Once set, this is the reason why all trusted trace fields further down count as broken.
    let mut objection = None;
    let mut fields = Fields::new(message);
    while let Some(field) = fields.next() {
        objection = objection.or_else(|| objection_to(&field));
        if field.is("Received") {
            hops.push(Hop {
                status: Status::Claimed,
                why: "nobody signed it".to_owned(),
                signer: String::new(),
                tags: BTreeMap::new(),
                received: words(field.value()),
            });
        } else if field.is(field::NAME) {
            let value = field::strip_white_space(field.value());
            let mut hop = check(&value, fields.rest(), objection.as_deref(), keys);
            signed_hops += usize::from(hop.status != Status::Claimed);
            if signed_hops == MAX_SIGNED_HOPS {
                objection = Some(format!("{MAX_SIGNED_HOPS} signed hops stand above it"));
            }
            // A relay writes its trace field directly below its Received field, so they are one
            // hop.
            if after_received && let Some(received) = hops.pop() {
                hop.received = received.received;
            }
            hops.push(hop);
        }
        after_received = field.is("Received");
    }
    Verdict { hops }
}

/// Returns why `field` must not stand above a trace field, whose signature does not cover it.
fn objection_to(field: &Field<'_>) -> Option<String> {
    if mutant!(VerifiesForgedTrace) {
        return None;
    }
    if is_displayed(field.name()) {
        let name = String::from_utf8_lossy(field.name());
        return Some(format!("a {name} field was added above it"));
    }
    is_malformed(field).then(|| "a malformed line was added above it".to_owned())
}

/// Whether `field` has a defect that makes some mail programs begin another field, or the body.
pub fn is_malformed(field: &Field<'_>) -> bool {
    let raw = field.raw();
    field.is_malformed()
        || raw.get(field.name().len()) != Some(&b':')
        || memchr_iter(b'\r', raw).any(|at| raw.get(at + 1) != Some(&b'\n'))
}

fn words(value: &[u8]) -> String {
    let text = String::from_utf8_lossy(value);
    text.split_ascii_whitespace().collect::<Vec<_>>().join(" ")
}

fn check(value: &str, below: &[u8], objection: Option<&str>, keys: &Keys) -> Hop {
    let tags: BTreeMap<String, String> = value
        .split(';')
        .filter_map(|tag| tag.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let signer = tags.get("k").cloned().unwrap_or_default();
    let (status, why) = match keys.find(&signer) {
        None if signer.is_empty() => (Status::Claimed, "names no key".to_owned()),
        None => (Status::Claimed, format!("no key of {signer} is given")),
        Some(key) => match verify_field(value, &tags, below, objection, key) {
            Ok(None) => (Status::Verified, String::new()),
            Ok(Some(gap)) => (Status::Partial, gap),
            Err(why) => (Status::Broken, why.to_owned()),
        },
    };
    Hop { status, why, signer, tags, received: String::new() }
}

/// Verifies a trace field. Returns a description of what a valid field leaves uncovered, if
/// anything, or an error that says why the field is broken.
fn verify_field<'a>(
    value: &str,
    tags: &BTreeMap<String, String>,
    below: &[u8],
    objection: Option<&'a str>,
    key: &PublicKey,
) -> Result<Option<String>, &'a str> {
    let is_signed = field::signed(value).is_some_and(|(text, signature)| {
        let signature = BASE64.decode(signature.as_bytes());
        signature.is_ok_and(|signature| key.verify(&text, &signature))
    });
    if !is_signed {
        return Err("the signature is wrong: the field was changed or forged");
    }
    let tag = |name: &str| tags.get(name).map_or("", String::as_str);
    if tag("v") != "1" {
        return Err("a newer version wrote it: update sealane");
    }
    if let Some(objection) = objection {
        return Err(objection);
    }
    let signed = Covered::from_field(value).ok_or("does not say what it covers")?;
    let found = Covered::within(below, signed.coverage);
    if found.trace_fields != signed.trace_fields {
        return Err("a Received or Relay-Trace field below it was changed, added or removed");
    }
    if found.content != signed.content {
        return Err("From, To, Subject or another field of the content was changed, added or removed");
    }
    if !found.has_body_of(&signed) {
        return Err("the body was changed");
    }
    let has_same_header = found.has_header_of(&signed);
    if signed.extra.is_some() && !has_same_header {
        return Err("Content-Disposition, Bcc, a similar field or a malformed line was changed");
    }
    Ok(match signed.coverage {
        Coverage::Nothing => Some("covers the session only, and nothing of the message".to_owned()),
        Coverage::First(bytes) => Some(format!("covers only the first {bytes} bytes of the body")),
        Coverage::All if !has_same_header => {
            Some("does not cover Content-Disposition, Bcc, a similar field or a malformed line".into())
        }
        Coverage::All => None,
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
