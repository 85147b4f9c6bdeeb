//! What our policy asks of a signature packet (RFC 9580 section 5.2).
use super::{key::Key, packets::RawPacket, subpackets};
use pgp::{
    crypto::hash::HashAlgorithm,
    packet::{Signature, SignatureConfig, SignatureType, SubpacketData, SubpacketType},
    types::KeyDetails,
};

/// A signature of a known version that has a creation time (section 5.2.3.11).
#[derive(Debug)]
pub(super) struct SignaturePacket(pub(super) Signature);

impl SignaturePacket {
    pub(super) fn parse(packet: &RawPacket<'_>) -> Option<Self> {
        Self::new(subpackets::parse_signature(packet.bounded_body()?)?)
    }

    /// The signature by which a subkey confirms its binding (section 5.2.3.34).
    pub(super) fn back_signature(&self) -> Option<Self> {
        if let Some(embedded) = self.0.embedded_signature() {
            return Self::new(embedded.clone());
        }
        let config = self.0.config()?;
        let mut all = config.hashed_subpackets().chain(config.unhashed_subpackets());
        let opaque = all.find_map(|subpacket| match &subpacket.data {
            SubpacketData::Other(id, body) => {
                (SubpacketType::from_u8(*id).0 == SubpacketType::EmbeddedSignature).then_some(body)
            }
            _ => None,
        })?;
        Self::new(subpackets::parse_signature(opaque)?).filter(|back| back.0.typ() == Some(SignatureType::KeyBinding))
    }

    fn new(signature: Signature) -> Option<Self> {
        signature.created().map(|_| Self(signature))
    }

    /// The creation time, in seconds since 1970.
    pub(super) fn created(&self) -> u64 {
        self.0.created().map_or(0, |time| time.as_secs().into())
    }

    /// When the signature itself expires (section 5.2.3.18), in seconds since 1970.
    pub(super) fn expires(&self) -> Option<u64> {
        let lifetime = self.0.signature_expiration_time()?.as_secs()?;
        Some(self.created() + u64::from(lifetime))
    }

    pub(super) fn hash(&self) -> HashAlgorithm {
        self.0.hash_alg().unwrap_or(HashAlgorithm::None)
    }

    /// The fingerprints, then the key IDs, by which the signature names its key. They are hints.
    pub(super) fn issuers(&self) -> impl Iterator<Item = &[u8]> {
        let fingerprints = self.0.issuer_fingerprint().into_iter();
        let ids = self.0.issuer_key_id().into_iter();
        fingerprints.map(|fingerprint| fingerprint.as_bytes()).chain(ids.map(|id| id.as_ref()))
    }

    /// Whether the signature has the algorithm of `key`, and names either no key or this one.
    pub(super) fn may_be_by(&self, key: &Key) -> bool {
        self.0.config().map(|config| config.pub_alg) == Some(key.algorithm())
            && (self.issuers().next().is_none() || self.issuers().any(|id| key.identifiers().contains(&id)))
    }

    /// The subpackets that the signature covers.
    pub(super) fn hashed(&self) -> impl Iterator<Item = &SubpacketData> {
        let subpackets = self.0.config().into_iter().flat_map(SignatureConfig::hashed_subpackets);
        subpackets.map(|subpacket| &subpacket.data)
    }

    /// Whether a subpacket is critical and not understood (section 5.2.3.7). We know no notation.
    pub(super) fn has_unknown_critical_subpacket(&self) -> bool {
        let mut subpackets = self.0.config().into_iter().flat_map(SignatureConfig::hashed_subpackets);
        subpackets.any(|subpacket| {
            subpacket.is_critical
                && matches!(
                    subpacket.data,
                    SubpacketData::Notation(_) | SubpacketData::Experimental(..) | SubpacketData::Other(..)
                )
        })
    }
}

/// The name of a digest, for people.
pub(super) fn hash_name(hash: HashAlgorithm) -> String {
    match hash {
        HashAlgorithm::Md5 => "MD5".to_owned(),
        HashAlgorithm::Sha1 => "SHA-1".to_owned(),
        HashAlgorithm::Ripemd160 => "RIPEMD-160".to_owned(),
        HashAlgorithm::Sha224 => "SHA-224".to_owned(),
        HashAlgorithm::Sha3_256 | HashAlgorithm::Sha3_512 => "SHA-3".to_owned(),
        other => format!("digest {}", u8::from(other)),
    }
}

/// The `micalg` parameter of `multipart/signed` for a digest (RFC 3156 section 5).
pub(super) fn micalg(hash: HashAlgorithm) -> String {
    format!("pgp-{hash}").to_ascii_lowercase()
}
