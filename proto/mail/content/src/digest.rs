//! Digest algorithms by their object identifiers.
use crate::oid;
use aws_lc_rs::digest;

/// The digest algorithm of a signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hash {
    Sha256,
    Sha384,
    Sha512,
    /// The name of a digest for which collisions can be computed.
    Refused(&'static str),
}

impl Hash {
    pub(crate) fn by_oid(id: &[u8]) -> Option<Self> {
        Some(match id {
            oid::SHA256 => Hash::Sha256,
            oid::SHA384 => Hash::Sha384,
            oid::SHA512 => Hash::Sha512,
            oid::SHA1 => Hash::Refused("SHA-1"),
            oid::MD5 => Hash::Refused("MD5"),
            oid::MD2 => Hash::Refused("MD2"),
            _ => return None,
        })
    }

    pub(crate) fn algorithm(self) -> Result<&'static digest::Algorithm, &'static str> {
        match self {
            Hash::Sha256 => Ok(&digest::SHA256),
            Hash::Sha384 => Ok(&digest::SHA384),
            Hash::Sha512 => Ok(&digest::SHA512),
            Hash::Refused(name) => Err(name),
        }
    }
}

/// Returns a digest for the mask generation function MGF1. That needs no collision resistance, so
/// more are accepted than for a signature.
pub(crate) fn for_mask(id: &[u8]) -> Option<&'static digest::Algorithm> {
    Some(match id.strip_prefix(oid::NIST_DIGESTS) {
        Some([1]) => &digest::SHA256,
        Some([2]) => &digest::SHA384,
        Some([3]) => &digest::SHA512,
        Some([4]) => &digest::SHA224,
        Some([6]) => &digest::SHA512_256,
        Some([8]) => &digest::SHA3_256,
        Some([9]) => &digest::SHA3_384,
        Some([10]) => &digest::SHA3_512,
        _ if id == oid::SHA1 => &digest::SHA1_FOR_LEGACY_USE_ONLY,
        _ => return None,
    })
}

/// Names a digest that is not accepted, for a reason.
pub(crate) fn name(id: &[u8]) -> String {
    let name = match (id.strip_prefix(oid::NIST_DIGESTS), Hash::by_oid(id)) {
        (_, Some(Hash::Refused(name))) => name,
        (Some([4]), _) => "SHA-224",
        (Some([5]), _) => "SHA-512/224",
        (Some([6]), _) => "SHA-512/256",
        (Some([7]), _) => "SHA3-224",
        (Some([8..=10]), _) => "SHA-3",
        _ => return format!("the digest {}", oid::dotted(id)),
    };
    name.to_owned()
}
