//! Verifies what a key states about itself, and records it in its [`Certificate`].
use super::{
    certificate::{Binding, Certificate},
    key::Key,
    signature::SignaturePacket,
};
use pgp::{
    crypto::hash::HashAlgorithm,
    packet::{SignatureType, SubpacketData, UserId},
    types::{KeyDetails, Tag},
};

/// Where a key comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The operator gave it, and vouches for all that is in the file.
    Operator,
    /// The relay found it in DNS or in a Web Key Directory.
    Discovered,
}

impl Origin {
    /// Whether a self-signature may use this digest. Many older keys have SHA-1. A collision could
    /// add a user ID or subkey to such a key, but not to the copy that the operator gave.
    fn accepts(self, hash: HashAlgorithm) -> bool {
        match hash {
            HashAlgorithm::Sha1 | HashAlgorithm::Ripemd160 => self == Origin::Operator,
            HashAlgorithm::Md5 => false,
            hash => hash.digest_size().is_some(),
        }
    }
}

/// The packet that a signature follows in a key file.
#[derive(Debug)]
pub(super) enum Component {
    Primary,
    UserId(UserId),
    Subkey(Key),
    /// A photo, or a packet that cannot be read.
    Ignored,
}

/// Whether a revocation counts. Its digest does not matter: ignoring it is the greater risk. For the
/// same reason it also counts if it cannot be verified at all.
fn revokes(signature: &SignaturePacket, verify: impl FnOnce() -> pgp::errors::Result<()>) -> bool {
    is_unverifiable(signature) || verify().is_ok()
}

/// Whether a signature may fail verification although it is genuine.
pub(super) fn is_unverifiable(signature: &SignaturePacket) -> bool {
    signature.hash().digest_size().is_none() || signature.has_unknown_critical_subpacket()
}

/// Records a signature of the primary key over `component`, if it is valid.
pub(super) fn apply(
    certificate: &mut Certificate,
    component: &Component,
    signature: &SignaturePacket,
    origin: Origin,
) -> Option<()> {
    use SignatureType::{
        CertCasual, CertGeneric, CertPersona, CertPositive, CertRevocation, SubkeyBinding, SubkeyRevocation,
    };
    let primary = &certificate.primary;
    let packet = &signature.0;
    let mut is_accepted = |signature: &SignaturePacket| {
        let accepts_hash = origin.accepts(signature.hash());
        if !accepts_hash {
            certificate.refused_hash = Some(signature.hash());
        }
        accepts_hash && !signature.has_unknown_critical_subpacket()
    };
    let is_newest =
        |current: &Option<Binding>| current.as_ref().is_none_or(|binding| binding.created <= signature.created());
    match (component, packet.typ()?) {
        (_, SignatureType::Key) => {
            (is_accepted(signature) && packet.verify_key(primary).is_ok()).then_some(())?;
            let revokers = signature.hashed().filter_map(|subpacket| match subpacket {
                SubpacketData::RevocationKey(revoker) => Some(revoker.fingerprint.to_vec()),
                _ => None,
            });
            certificate.revokers.extend(revokers);
            let binding = binding(signature);
            if binding.describes_key() && is_newest(&certificate.direct) {
                certificate.direct = Some(binding);
            }
        }
        (Component::UserId(id), CertGeneric | CertPersona | CertCasual | CertPositive) => {
            let user_id = certificate.user_ids.get_mut(id.id())?;
            (is_newest(&user_id.binding) && is_accepted(signature)).then_some(())?;
            packet.verify_certification(primary, Tag::UserId, id).ok()?;
            user_id.binding = Some(binding(signature));
        }
        (Component::UserId(id), CertRevocation) => {
            let user_id = certificate.user_ids.get_mut(id.id())?;
            let verify = || packet.verify_certification(primary, Tag::UserId, id);
            if revokes(signature, verify) {
                user_id.revoked = user_id.revoked.max(Some(signature.created()));
            }
        }
        (Component::Subkey(key), SubkeyBinding) => {
            let subkey = certificate.subkeys.get_mut(key.fingerprint().as_bytes())?;
            (is_newest(&subkey.binding) && is_accepted(signature)).then_some(())?;
            packet.verify_subkey_binding(primary, key).ok()?;
            let back = signature
                .back_signature()
                .filter(|back| is_accepted(back) && back.0.verify_primary_key_binding(key, primary).is_ok());
            let back_expires = back.as_ref().and_then(SignaturePacket::expires);
            subkey.binding = Some(Binding {
                expires: signature.expires().into_iter().chain(back_expires).min(),
                is_cross_certified: back.is_some(),
                ..binding(signature)
            });
        }
        (Component::Subkey(key), SubkeyRevocation) => {
            let subkey = certificate.subkeys.get_mut(key.fingerprint().as_bytes())?;
            subkey.is_revoked |= revokes(signature, || packet.verify_subkey_binding(primary, key));
        }
        _ => {}
    }
    Some(())
}

fn binding(signature: &SignaturePacket) -> Binding {
    let lifetime = signature.0.key_expiration_time();
    Binding {
        created: signature.created(),
        expires: signature.expires(),
        key_lifetime: lifetime.and_then(|time| time.as_secs()).map(u64::from),
        flags: signature.hashed().find_map(|subpacket| match subpacket {
            SubpacketData::KeyFlags(flags) => Some(flags.clone()),
            _ => None,
        }),
        reads_seipd_v2: signature.0.features().is_some_and(|f| f.seipd_v2()),
        is_cross_certified: false,
    }
}
