//! Reads the way of a message out of its header, and says what of it is proven.
use crate::{
    Hash, Keys,
    field::{self, Covered, Reach},
    hex,
};
use data_encoding::BASE64;
use std::collections::BTreeMap;

/// What is known of a hop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// The relay signed this, and nothing below was changed since.
    Verified,
    /// Somebody wrote it. It may be true.
    Claimed,
    /// It carries the name of a key that is trusted, and it is not what the relay signed, or not of
    /// this message.
    Broken,
}

impl Status {
    /// The same word in every version.
    pub fn word(self) -> &'static str {
        match self {
            Status::Verified => "verified",
            Status::Claimed => "claimed",
            Status::Broken => "broken",
        }
    }
}

/// A server that the message passed, by what its header says.
#[derive(Debug, Clone)]
pub struct Hop {
    /// What is known.
    pub status: Status,
    /// Why it is no more than that; empty if it is verified.
    pub why: String,
    /// Who signed, as "name+1a2b3c4d"; empty if there is no trace field.
    pub signer: String,
    /// What the trace field says, by the names of docs/evidence.md.
    pub says: BTreeMap<String, String>,
    /// The Received field; empty if there is none.
    pub received: String,
}

/// The whole way, the last server first.
#[derive(Debug, Clone)]
pub struct Verdict {
    /// By the order of the header.
    pub hops: Vec<Hop>,
}

impl Verdict {
    /// Verified: all hops whose keys are trusted are. Broken: one of them is. Claimed: there is
    /// none.
    pub fn status(&self) -> Status {
        let some = |status| self.hops.iter().any(|hop| hop.status == status);
        if some(Status::Broken) {
            Status::Broken
        } else if some(Status::Verified) {
            Status::Verified
        } else {
            Status::Claimed
        }
    }
}

/// Checks a message, whose lines end in CRLF. Asks nobody.
pub fn verify(message: &[u8], keys: &Keys) -> Verdict {
    let (header, _) = field::split(message);
    let mut hops: Vec<Hop> = Vec::new();
    let mut behind_received = false;
    for field in field::fields(header) {
        match field.name.as_str() {
            "received" => hops.push(Hop {
                status: Status::Claimed,
                why: "nobody signed it".to_owned(),
                signer: String::new(),
                says: BTreeMap::new(),
                received: words(field.value),
            }),
            "relay-trace" => {
                let below = message.get(field.end..).unwrap_or_default();
                let mut hop = check(&field.squeezed(), below, keys);
                // A relay writes it under its own Received field.
                if behind_received && let Some(received) = hops.pop() {
                    hop.received = received.received;
                }
                hops.push(hop);
            }
            _ => {}
        }
        behind_received = field.name == "received";
    }
    Verdict { hops }
}

fn words(value: &[u8]) -> String {
    let text = String::from_utf8_lossy(value);
    text.split_ascii_whitespace().collect::<Vec<_>>().join(" ")
}

fn check(value: &str, below: &[u8], keys: &Keys) -> Hop {
    let says: BTreeMap<String, String> = value
        .split(';')
        .filter_map(|tag| tag.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let signer = says.get("k").cloned().unwrap_or_default();
    let (status, why) = match keys.find(&signer) {
        None if signer.is_empty() => (Status::Claimed, "names no key".to_owned()),
        None => (Status::Claimed, format!("no key of {signer} is given")),
        Some(key) => match judge(value, &says, below, key) {
            Ok(()) => (Status::Verified, String::new()),
            Err(why) => (Status::Broken, why.to_owned()),
        },
    };
    Hop {
        status,
        why,
        signer,
        says,
        received: String::new(),
    }
}

fn judge(
    value: &str,
    says: &BTreeMap<String, String>,
    below: &[u8],
    key: &crate::PublicKey,
) -> Result<(), &'static str> {
    let is_signed = field::signed(value).is_some_and(|(text, signature)| {
        let signature = BASE64.decode(signature.as_bytes());
        signature.is_ok_and(|signature| key.verify(&text, &signature))
    });
    if !is_signed {
        return Err("the signature is wrong: the field was changed or forged");
    }
    let said = |name: &str| says.get(name).map_or("", String::as_str);
    if said("v") != "1" {
        return Err("a newer version wrote it: update sealane");
    }
    let reach = Reach::parse(said("c")).ok_or("does not say what it covers")?;
    let found = Covered::within(below, reach);
    let differs = |name: &str, hash: &Hash| said(name) != hex(hash);
    if differs("th", &found.way) {
        return Err("a Received or Relay-Trace field below it was changed, added or removed");
    }
    if differs("hh", &found.content) {
        return Err(
            "From, To, Subject or another field of the content was changed, added or removed",
        );
    }
    if differs("bh", &found.body) {
        return Err("the body was changed");
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
