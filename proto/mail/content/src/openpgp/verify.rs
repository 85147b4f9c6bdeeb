//! The result of signatures over content.
use super::{
    ACCEPTED_KEYS, Certificate, MAX_SIGNATURES,
    key::Key,
    packets::Packets,
    signature::{SignaturePacket, hash_name},
};
use crate::{Signature, Signed, smime::Context};
use data_encoding::HEXUPPER;
use pgp::{
    crypto::hash::HashAlgorithm,
    packet::{SignatureType, SignatureVersion},
    types::Tag,
};
use sealane_types::DAY_SECONDS;

/// Seconds that the clock of a sender may be ahead.
const MAX_CLOCK_SKEW: u64 = DAY_SECONDS;

/// Verifies all signature packets in `block` over `content`.
pub(super) fn verify(content: &[u8], block: &[u8], context: Context<'_>) -> Signature {
    let mut packets = Packets::of_message(block);
    let mut results = Vec::new();
    for packet in packets.by_ref() {
        if packet.tag() != Tag::Signature || results.len() == MAX_SIGNATURES {
            let why = "there is more than signatures in the signature";
            return Signature::new(Signed::Permerror, why);
        }
        let signature = SignaturePacket::parse(&packet)
            .filter(|s| matches!(s.0.version(), SignatureVersion::V4 | SignatureVersion::V6));
        results.push(match signature {
            Some(signature) => verify_one(content, &signature, context),
            None => Signature::new(Signed::Neutral, "the signature has a form that is not known"),
        });
    }
    Signature::all(results)
        .filter(|_| packets.is_finished())
        .unwrap_or_else(|| Signature::new(Signed::Permerror, "the signature cannot be read"))
}

fn verify_one(content: &[u8], signature: &SignaturePacket, context: Context<'_>) -> Signature {
    let Some(SignatureType::Binary | SignatureType::Text) = signature.0.typ() else {
        let why = "the signature is not one over a document";
        return Signature::new(Signed::Permerror, why);
    };
    let Some(issuer) = signature.issuers().next() else {
        return Signature::new(Signed::Neutral, "the signature does not name its key");
    };
    // One subkey can be part of several certificates.
    let results = context.trust.keys.iter().filter_map(|certificate| {
        let subkeys = certificate.subkeys.values().map(|subkey| &subkey.key);
        let mut keys = std::iter::once(&certificate.primary).chain(subkeys);
        let key = keys.find(|key| key.identifiers().contains(&issuer))?;
        signature.may_be_by(key).then_some(())?;
        verify_with(content, signature, certificate, key, context)
    });
    Signature::all(results.collect()).unwrap_or_else(|| {
        let why = format!("the signer's key {} is not known", HEXUPPER.encode(issuer));
        Signature::new(Signed::Neutral, why)
    })
}

/// `None`: `key` stands in the certificate without a binding signature.
fn verify_with(
    content: &[u8],
    signature: &SignaturePacket,
    certificate: &Certificate,
    key: &Key,
    context: Context<'_>,
) -> Option<Signature> {
    let policy = |why: String| Some(Signature::new(Signed::Policy, why).by(certificate.name()));
    let Some(bound) = certificate.keys().into_iter().find(|bound| bound.key.identifiers() == key.identifiers()) else {
        let why = certificate.refusal()?;
        return policy(format!("the signer's key is not accepted: {why}"));
    };
    if let Some(why) = refusal(signature, key) {
        return policy(format!("the signature is not accepted: {why}"));
    }
    if signature.0.verify(key, content).is_err() {
        let why = "the content was changed, or the signature is forged";
        return Some(Signature::new(Signed::Fail, why));
    }
    let created = signature.created();
    let now = context.now;
    if let Err(why) = bound.may_sign(created, now) {
        return policy(why.to_owned());
    }
    if created > now + MAX_CLOCK_SKEW || signature.expires().is_some_and(|end| end <= now) {
        return policy("the signature is expired or not valid yet".to_owned());
    }
    match owner(certificate, context) {
        Ok(owner) => Some(Signature::new(Signed::Pass, "the signature holds").by(owner)),
        Err(why) => policy(why),
    }
}

/// Why a signature over content proves nothing, whether it verifies or not.
fn refusal(signature: &SignaturePacket, key: &Key) -> Option<String> {
    use HashAlgorithm::{Sha256, Sha384, Sha512};
    if signature.has_unknown_critical_subpacket() {
        return Some("it has a condition that is not understood".to_owned());
    }
    if !matches!(signature.hash(), Sha256 | Sha384 | Sha512) {
        let name = hash_name(signature.hash());
        return Some(format!("it is made with {name}, and SHA-256, SHA-384 or SHA-512 is needed"));
    }
    let algorithm = key.refused_algorithm()?;
    Some(format!("its key uses {algorithm}, and {ACCEPTED_KEYS}"))
}

/// The valid address of the certificate that may sign for the sender, or why there is none.
fn owner<'a>(certificate: &'a Certificate, context: Context<'_>) -> Result<&'a str, String> {
    let sender = context.sender.map_err(|why| format!("the signature holds, but {why}"))?;
    let mut why = format!("the key is not that of {sender}, the author of the message");
    if let Some(refusal) = certificate.refusal() {
        why = format!("{why}: {refusal}");
    }
    for owner in certificate.owners() {
        if !context.trust.signer.accepts(owner.address, sender) {
            continue;
        }
        let state = match (owner.is_revoked, owner.is_expired(context.now)) {
            (false, false) => return Ok(owner.address),
            (true, _) => "revoked",
            (false, true) => "expired",
        };
        why = format!("the user ID {} of the signer's key is {state}", owner.address);
    }
    Err(why)
}
