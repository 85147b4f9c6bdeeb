//! Digests by the names that signatures give them.
use crate::oid;
use aws_lc_rs::digest;

/// What a signature was made over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hash {
    Sha256,
    Sha384,
    Sha512,
    /// Others can make another content with the same digest, or nobody uses it: it proves nothing
    /// here.
    Refused(&'static str),
}

impl Hash {
    /// By its object identifier, or that of an algorithm that names it.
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
