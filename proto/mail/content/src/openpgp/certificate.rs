//! A primary key with its user IDs and subkeys (RFC 9580 section 10.1), and our policy on their
//! expiry and revocation. [`super::key_file`] fills it from verified self-signatures.
use super::key::Key;
use pgp::{
    crypto::hash::HashAlgorithm,
    packet::KeyFlags,
    types::{Fingerprint, KeyDetails, KeyVersion},
};
use sealane_mutants::mutant;
use std::collections::BTreeMap;

/// What all copies of one key state together.
#[derive(Debug, Clone)]
pub(crate) struct Certificate {
    pub(super) primary: Key,
    pub(super) is_revoked: bool,
    /// The newest direct key signature that has key flags or an expiry.
    pub(super) direct: Option<Binding>,
    /// Fingerprints of other keys that may revoke this one (section 5.2.3.23).
    pub(super) revokers: Vec<Vec<u8>>,
    pub(super) user_ids: BTreeMap<Vec<u8>, UserId>,
    /// By fingerprint.
    pub(super) subkeys: BTreeMap<Vec<u8>, Subkey>,
    /// The digest of a self-signature that was ignored because of it.
    pub(super) refused_hash: Option<HashAlgorithm>,
}

/// What a verified self-signature states. Times are in seconds since 1970.
#[derive(Debug, Clone)]
pub(super) struct Binding {
    pub(super) created: u64,
    /// When the self-signature itself expires.
    pub(super) expires: Option<u64>,
    /// Seconds from the creation of the key to its expiry.
    pub(super) key_lifetime: Option<u64>,
    pub(super) flags: Option<KeyFlags>,
    /// Whether the owner's programs read version 2 of the encrypted data packet (section 5.2.3.32).
    pub(super) reads_seipd_v2: bool,
    /// Whether a subkey signed the binding too. Without that, anybody could claim another person's
    /// signing key as a subkey (section 5.2.1.9).
    pub(super) is_cross_certified: bool,
}

#[derive(Debug, Clone)]
pub(super) struct UserId {
    /// The position among the user IDs of the key, in the order of the file.
    pub(super) position: usize,
    pub(super) address: Option<String>,
    /// The newest certification.
    pub(super) binding: Option<Binding>,
    /// The time of the newest revocation.
    pub(super) revoked: Option<u64>,
}

#[derive(Debug, Clone)]
pub(super) struct Subkey {
    pub(super) key: Key,
    /// The newest binding signature.
    pub(super) binding: Option<Binding>,
    pub(super) is_revoked: bool,
}

/// A mail address in a user ID that the key has certified.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Owner<'a> {
    pub(crate) address: &'a str,
    pub(crate) is_revoked: bool,
    expires: Option<u64>,
}

/// A primary key or subkey with what its certificate allows it to do.
#[derive(Debug, Clone)]
pub(super) struct BoundKey {
    pub(super) key: Key,
    /// The fingerprint of the primary key, by which people know a subkey too.
    pub(super) primary: Fingerprint,
    /// A subkey expires with its primary key at the latest.
    expires: Option<u64>,
    is_revoked: bool,
    is_for_signing: bool,
    pub(super) is_for_encryption: bool,
}

impl Binding {
    pub(super) fn describes_key(&self) -> bool {
        self.flags.is_some() || self.key_lifetime.is_some()
    }
}

impl UserId {
    /// A newer certification restores a user ID (section 5.2.1.13).
    fn is_revoked(&self) -> bool {
        let certified = self.binding.as_ref().map(|binding| binding.created);
        self.revoked.is_some() && self.revoked >= certified
    }
}

impl Owner<'_> {
    pub(crate) fn is_expired(&self, now: u64) -> bool {
        self.expires.is_some_and(|end| end <= now)
    }
}

impl BoundKey {
    /// Checks that the key could make a signature at `created` that counts at `now`.
    pub(super) fn may_sign(&self, created: u64, now: u64) -> Result<(), &'static str> {
        if self.is_revoked && !mutant!(PassesRevokedKey) {
            return Err("the signer's key is revoked");
        }
        if !self.is_for_signing {
            return Err("the signer's key is not for documents");
        }
        if self.expires.is_some_and(|end| end <= now) {
            return Err("the signer's key is expired");
        }
        if created < self.key.created() {
            return Err("the signature is older than its key");
        }
        Ok(())
    }

    /// Whether mail may be encrypted for the key at `now`, if its algorithm can encrypt.
    pub(super) fn may_encrypt(&self, now: u64) -> bool {
        self.is_for_encryption && !self.is_revoked && self.expires.is_none_or(|end| now < end)
    }
}

impl Certificate {
    pub(super) fn new(primary: Key) -> Self {
        Self {
            primary,
            is_revoked: false,
            direct: None,
            revokers: Vec::new(),
            user_ids: BTreeMap::new(),
            subkeys: BTreeMap::new(),
            refused_hash: None,
        }
    }

    /// The certified addresses, also the revoked and expired ones, in the order of the file.
    pub(crate) fn owners(&self) -> Vec<Owner<'_>> {
        let mut user_ids: Vec<_> = self.user_ids.values().collect();
        user_ids.sort_by_key(|user_id| user_id.position);
        let owners = user_ids.into_iter().filter_map(|user_id| {
            Some(Owner {
                address: user_id.address.as_deref()?,
                is_revoked: user_id.is_revoked(),
                expires: user_id.binding.as_ref()?.expires,
            })
        });
        owners.collect()
    }

    /// The first address that is not revoked, or else the fingerprint.
    pub(crate) fn name(&self) -> String {
        let owner = self.owners().into_iter().find(|owner| !owner.is_revoked);
        owner.map_or_else(|| self.primary.name(), |owner| owner.address.to_owned())
    }

    /// The reason, with the remedy, why self-signatures of this key were ignored.
    pub(crate) fn refusal(&self) -> Option<String> {
        if let Some(algorithm) = self.primary.refused_algorithm() {
            return Some(format!("its primary key uses {algorithm}, and {}", super::ACCEPTED_KEYS));
        }
        let hash = super::signature::hash_name(self.refused_hash?);
        Some(format!("it has a self-signature with {hash}, which its owner has to renew with SHA-256"))
    }

    /// When its last signing key expires, in seconds since 1970. `None`: one never does, or all
    /// are revoked.
    pub(crate) fn ends(&self) -> Option<u64> {
        let signing = self.keys().into_iter().filter(|key| key.is_for_signing && !key.is_revoked);
        let ends: Option<Vec<u64>> = signing.map(|key| key.expires).collect();
        ends?.into_iter().max()
    }

    pub(super) fn reads_seipd_v2(&self) -> bool {
        let description = self.description(Binding::describes_key);
        description.is_some_and(|binding| binding.reads_seipd_v2)
    }

    /// The primary key, and the subkeys that are bound to it.
    pub(super) fn keys(&self) -> Vec<BoundKey> {
        let primary = self.bound_primary();
        let subkeys = self.subkeys.values().filter_map(|subkey| {
            let binding = subkey.binding.as_ref()?;
            let key_expires = binding.key_lifetime.map(|n| subkey.key.created() + n);
            Some(BoundKey {
                key: subkey.key.clone(),
                primary: self.primary.fingerprint(),
                expires: earliest([key_expires, binding.expires, primary.expires]),
                is_revoked: subkey.is_revoked || self.is_revoked,
                is_for_signing: binding.is_cross_certified && lets_sign(Some(binding)),
                is_for_encryption: lets_encrypt(Some(binding)),
            })
        });
        std::iter::once(primary.clone()).chain(subkeys).collect()
    }

    fn bound_primary(&self) -> BoundKey {
        let description = self.description(Binding::describes_key);
        // Version 6 states its expiry in the direct key signature, which a user ID cannot lift.
        let direct = self.direct.as_ref().filter(|_| self.primary.version() == KeyVersion::V6);
        let lifetime = direct.into_iter().chain(description).find_map(|binding| binding.key_lifetime);
        let key_expires = lifetime.map(|n| self.primary.created() + n);
        // The key is valid for as long as one of its user IDs is.
        let ends: Option<Vec<u64>> = self.certifications().map(|b| b.expires).collect();
        let user_ids_expire = ends.and_then(|ends| ends.into_iter().max());
        let direct_expires = self.direct.as_ref().and_then(|binding| binding.expires);
        let with_flags = self.description(|binding| binding.flags.is_some());
        BoundKey {
            key: self.primary.clone(),
            primary: self.primary.fingerprint(),
            expires: earliest([key_expires, user_ids_expire, direct_expires]),
            is_revoked: self.is_revoked,
            is_for_signing: lets_sign(with_flags),
            is_for_encryption: lets_encrypt(with_flags),
        }
    }

    /// The certifications of the user IDs that are not revoked.
    fn certifications(&self) -> impl Iterator<Item = &Binding> {
        let user_ids = self.user_ids.values().filter(|id| !id.is_revoked());
        user_ids.filter_map(|user_id| user_id.binding.as_ref())
    }

    /// The newest self-signature over the primary key that has the `wanted` information.
    fn description(&self, wanted: fn(&Binding) -> bool) -> Option<&Binding> {
        let all = self.direct.iter().chain(self.certifications());
        all.filter(|binding| wanted(binding)).max_by_key(|binding| binding.created)
    }
}

/// A key without key flags may do all that its algorithm can.
fn lets_sign(binding: Option<&Binding>) -> bool {
    let flags = binding.and_then(|binding| binding.flags.as_ref());
    flags.is_none_or(KeyFlags::sign)
}

fn lets_encrypt(binding: Option<&Binding>) -> bool {
    let flags = binding.and_then(|binding| binding.flags.as_ref());
    flags.is_none_or(|flags| flags.encrypt_comms() || flags.encrypt_storage())
}

fn earliest(times: [Option<u64>; 3]) -> Option<u64> {
    times.into_iter().flatten().min()
}

/// The address in `Name <user@domain>` or `user@domain`.
pub(super) fn address(user_id: &[u8]) -> Option<String> {
    // Old keys have the name in Latin-1.
    let user_id = String::from_utf8_lossy(user_id);
    let user_id = user_id.trim();
    let address = match (user_id.strip_suffix('>'), user_id.rfind('<')) {
        (Some(user_id), Some(at)) => user_id.get(at + 1..)?,
        _ => user_id,
    };
    let is_invalid =
        |c: char| c.is_whitespace() || c.is_control() || matches!(c, '<' | '>' | char::REPLACEMENT_CHARACTER);
    (address.contains('@') && !address.contains(is_invalid)).then(|| address.to_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_newer_user_id_does_not_lift_the_expiry_of_a_version_6_key() {
        let file = include_bytes!("../tests/openpgp/rfc9580-a3");
        let mut certificate = crate::openpgp::read_keys(file).unwrap().remove(0);
        let direct = certificate.direct.as_mut().unwrap();
        let binding = Some(Binding { created: direct.created + 1, ..direct.clone() });
        direct.key_lifetime = Some(1000);
        let user_id = UserId { position: 0, address: None, binding, revoked: None };
        certificate.user_ids.insert(b"Ann".to_vec(), user_id);
        assert_eq!(certificate.ends(), Some(certificate.primary.created() + 1000));
    }
}
