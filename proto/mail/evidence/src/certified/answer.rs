//! Answers to a certified-delivery offer, from a domain or from a person.
use crate::{Hash, hex, plain, sha256, statement};
use aws_lc_rs::signature::{ED25519, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey, VerificationAlgorithm};
use data_encoding::{BASE64, HEXLOWER};
use sealane_types::is_within;
use std::collections::BTreeMap;

const HEAD: &str = "sealane-answer/v1";

/// An automatic acceptance of an offer by the recipient's domain. It is signed with a DKIM key,
/// because DNS ties that key to the domain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DomainAnswer {
    /// The [`super::Offer::id`] of the accepted offer.
    pub offer: Hash,
    /// The domain that owns the key.
    pub domain: String,
    /// The DKIM selector. The key's record is at `selector._domainkey.domain`.
    pub selector: String,
    /// The public key: the decoded `p=` tag of the DKIM record (RFC 6376 section 3.6.1).
    pub key: Vec<u8>,
}

impl DomainAnswer {
    /// Returns the signing input. It is signed with RSA and SHA-256, or with Ed25519 over its
    /// SHA-256 hash as in RFC 8463 section 3.
    pub fn unsigned(&self) -> String {
        let offer = hex(&self.offer);
        let key = BASE64.encode(&self.key);
        let names = [&self.domain, &self.selector].map(|name| plain(name, &[]));
        let [domain, selector] = names;
        format!("{HEAD}\noffer: {offer}\nanswer: accept\ndomain: {domain}\nselector: {selector}\nkey: {key}\n")
    }

    /// Returns the complete answer: the signing input followed by the signature line.
    pub fn signed(&self, signature: &[u8]) -> String {
        let signature = BASE64.encode(signature);
        format!("{}signature: {signature}\n", self.unsigned())
    }

    /// Parses an answer. Returns `None` if it is malformed or not signed by the key that it
    /// contains.
    pub fn parse(text: &str) -> Option<Self> {
        let tags: BTreeMap<&str, &str> = statement::lines(text).collect();
        let base64 = |name: &str| BASE64.decode(tags.get(name)?.as_bytes()).ok();
        let offer = HEXLOWER.decode(tags.get("offer")?.as_bytes()).ok()?;
        let answer = Self {
            offer: offer.try_into().ok()?,
            domain: tags.get("domain")?.to_string(),
            selector: tags.get("selector")?.to_string(),
            key: base64("key")?,
        };
        let signature = base64("signature")?;
        let signed = answer.unsigned();
        let hash = sha256(signed.as_bytes());
        let (algorithm, bytes): (&'static dyn VerificationAlgorithm, &[u8]) = match answer.key.len() {
            32 => (&ED25519, &hash),
            _ => (&RSA_PKCS1_2048_8192_SHA256, signed.as_bytes()),
        };
        let key = UnparsedPublicKey::new(algorithm, &answer.key);
        key.verify(bytes, &signature).ok()?;
        (answer.signed(&signature) == text).then_some(answer)
    }

    /// Whether the domain may answer for `address`, which must be in it or in one of its
    /// subdomains.
    pub fn speaks_for(&self, address: &str) -> bool {
        let domain = address.rsplit_once('@').map_or("", |(_, domain)| domain);
        let domain = domain.to_ascii_lowercase();
        let own = self.domain.to_ascii_lowercase();
        !own.is_empty() && is_within(&domain, &own)
    }
}

/// Reads a person's reply to an offer: `true` to accept, `false` to refuse. Returns `None` if the
/// reply lacks either the keyword or the offer's id.
pub fn word(text: &str, offer: &Hash) -> Option<bool> {
    verb(text).filter(|_| has_offer_id(text, offer))
}

/// Whether `text` contains the offer's id. White space and `>` are ignored, because the id is
/// usually in the quoted part of a reply.
pub fn has_offer_id(text: &str, offer: &Hash) -> bool {
    let solid: String = text.chars().filter(|c| !c.is_whitespace() && *c != '>').collect();
    solid.to_ascii_lowercase().contains(&hex(offer))
}

/// Finds the first unquoted line that is just "accept" (`true`) or "refuse" (`false`).
pub fn verb(text: &str) -> Option<bool> {
    text.lines().find_map(|line| {
        let line = line.trim().trim_end_matches(['.', '!']);
        match line.to_ascii_lowercase().as_str() {
            "accept" => Some(true),
            "refuse" => Some(false),
            _ => None,
        }
    })
}
