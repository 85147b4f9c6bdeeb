//! Answers to an offer.
use crate::{Hash, hex, plain, sha256, statement};
use aws_lc_rs::signature::{
    ED25519, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey, VerificationAlgorithm,
};
use data_encoding::{BASE64, HEXLOWER};
use std::collections::BTreeMap;

const HEAD: &str = "sealane-answer/v1";

/// A domain accepts for its users, by its standing policy. It signs with a DKIM key, because DNS
/// says whose that is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DomainAnswer {
    /// [`super::Offer::id`].
    pub offer: Hash,
    /// The domain of the key.
    pub domain: String,
    /// Where its record is: `selector._domainkey.domain`.
    pub selector: String,
    /// `p=` of the record, decoded (RFC 6376 section 3.6.1).
    pub key: Vec<u8>,
}

impl DomainAnswer {
    /// What is signed: with RSA and SHA-256, or with Ed25519 over the SHA-256, as RFC 8463 section
    /// 3 has it.
    pub fn unsigned(&self) -> String {
        let (offer, key) = (hex(&self.offer), BASE64.encode(&self.key));
        let names = [&self.domain, &self.selector].map(|name| plain(name, &[]));
        let [domain, selector] = names;
        format!(
            "{HEAD}\noffer: {offer}\nanswer: accept\ndomain: {domain}\nselector: {selector}\nkey: {key}\n"
        )
    }

    /// The whole answer.
    pub fn signed(&self, signature: &[u8]) -> String {
        let signature = BASE64.encode(signature);
        format!("{}signature: {signature}\n", self.unsigned())
    }

    /// `None`: it is none, or not signed with the key that it names.
    pub fn parse(text: &str) -> Option<Self> {
        let said: BTreeMap<&str, &str> = statement::lines(text).collect();
        let base64 = |name: &str| BASE64.decode(said.get(name)?.as_bytes()).ok();
        let offer = HEXLOWER.decode(said.get("offer")?.as_bytes()).ok()?;
        let answer = Self {
            offer: offer.try_into().ok()?,
            domain: said.get("domain")?.to_string(),
            selector: said.get("selector")?.to_string(),
            key: base64("key")?,
        };
        let (signature, signed) = (base64("signature")?, answer.unsigned());
        let hash = sha256(signed.as_bytes());
        let (algorithm, octets): (&'static dyn VerificationAlgorithm, &[u8]) =
            match answer.key.len() {
                32 => (&ED25519, &hash),
                _ => (&RSA_PKCS1_2048_8192_SHA256, signed.as_bytes()),
            };
        let key = UnparsedPublicKey::new(algorithm, &answer.key);
        key.verify(octets, &signature).ok()?;
        (answer.signed(&signature) == text).then_some(answer)
    }

    /// Whether the domain may speak for an address: its own, or one of a domain below it.
    pub fn speaks_for(&self, address: &str) -> bool {
        let domain = address.rsplit_once('@').map_or("", |(_, domain)| domain);
        let (domain, own) = (
            domain.to_ascii_lowercase(),
            self.domain.to_ascii_lowercase(),
        );
        let above = domain.strip_suffix(&own);
        !own.is_empty() && above.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    }
}

/// What a person wrote in reply to an offer: whether it accepts. `None`: it does not say, or does
/// not say what.
pub fn word(text: &str, offer: &Hash) -> Option<bool> {
    verb(text).filter(|_| has_number(text, offer))
}

/// Whether there is the number of the offer, perhaps in the quoted part, where programs leave it.
pub fn has_number(text: &str, offer: &Hash) -> bool {
    let solid: String = text
        .chars()
        .filter(|c| !c.is_whitespace() && *c != '>')
        .collect();
    solid.to_ascii_lowercase().contains(&hex(offer))
}

/// The word that accepts or refuses. It stands alone on a line that is not quoted.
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
