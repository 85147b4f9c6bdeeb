//! Reads files of keys, as `gpg --export` writes them (RFC 9580 section 10.1).
//!
//! All copies of a key are merged, so the order of copies and revocations does not matter.
use super::{
    certificate::{self, Certificate, Subkey},
    damaged::{self, BlockStart},
    key::Key,
    packets::{Packets, RawPacket},
    self_signature::{self, Component, Origin, is_unverifiable},
    signature::SignaturePacket,
};
use crate::armor::{self, KeyBlock, PUBLIC_KEY, SIGNATURE};
use pgp::{
    packet::{SignatureType, UserId},
    types::{KeyDetails, Tag},
};
use std::collections::BTreeMap;

/// Keys, user IDs and self-signatures of one file. Each may cost a public key operation.
/// Certifications by other keys are not verified, and do not count.
const MAX_OPERATOR_CHECKS: usize = 100_000;
/// A signature counts with the [`Key::cost`] of its key here, because an outsider chose its size.
const MAX_DISCOVERED_CHECKS: usize = 1000;
/// Bytes of a user ID. Each of its signatures hashes it again.
const MAX_USER_ID_BYTES: usize = 2048;

const NO_KEY: &str = "has no OpenPGP key: it needs what gpg --export --armor writes";
const UNKNOWN_KEY: &str = "has no OpenPGP key that can be read: version 4 or 6 is needed";
const DSA_KEY: &str = "has only an OpenPGP key with DSA, which is not accepted";
const ONLY_REVOCATION: &str = "has a revocation but not its OpenPGP key: put both into the same file";
const TOO_MANY: &str =
    "has too many keys and self-signatures: export fewer keys, with gpg --export-options export-minimal";

/// Reads the keys of a file that the operator gave, armored or not. `Err` completes a sentence that
/// begins with the name of the file.
pub(crate) fn read_keys(file: &[u8]) -> Result<Vec<Certificate>, &'static str> {
    let mut certificates = Vec::new();
    add_keys(&mut certificates, file, Origin::Operator)?;
    Ok(certificates)
}

/// Merges the keys and revocations of a file into `certificates`.
pub(crate) fn add_keys(certificates: &mut Vec<Certificate>, file: &[u8], origin: Origin) -> Result<(), &'static str> {
    let mut reader = KeyReader::new(certificates, origin);
    for block in armor::key_blocks(file, PUBLIC_KEY) {
        let start = reader.read_public(&block)?;
        if start.is_some_and(|start| start != BlockStart::Revocation) {
            return Err(if block.is_intact {
                "has a key that is damaged or cut off"
            } else {
                "has a block that is damaged or cut off"
            });
        }
    }
    if !armor::is_binary(file) {
        // Some programs label a revocation certificate as a signature.
        for block in armor::key_blocks(file, SIGNATURE) {
            reader.read_public(&block)?;
        }
    }
    reader.finish()
}

/// Whether `bytes` are whole packets that begin with a key or a signature. Nothing is verified.
pub(crate) fn is_key_data(bytes: &[u8]) -> bool {
    let mut packets = Packets::of_key_file(bytes);
    let has_start = packets.next().is_some_and(|first| {
        matches!(first.tag(), Tag::PublicKey | Tag::SecretKey | Tag::Signature)
            && matches!(*first.body, [3..=6, ..])
            && first.header.packet_length().maybe_len().is_some()
    });
    has_start && {
        packets.by_ref().for_each(drop);
        packets.is_finished()
    }
}

/// A key revocation. It is applied at the end, because the revoked or the revoking key may come later.
struct Revocation {
    signature: SignaturePacket,
    /// The certificate that it follows.
    follows: Option<usize>,
    /// Whether no key precedes it in its block, as in a revocation certificate.
    is_alone: bool,
}

/// The state between the packets of a key file.
pub(super) struct KeyReader<'a> {
    certificates: &'a mut Vec<Certificate>,
    origin: Origin,
    /// The index in `certificates` for the fingerprint and the key ID of each primary key.
    index: BTreeMap<Vec<u8>, usize>,
    /// The certificate that the next packet belongs to, and the component within it.
    current: Option<usize>,
    component: Component,
    /// Whether the current block has had a primary key.
    block_has_key: bool,
    revocations: Vec<Revocation>,
    /// The bytes of revocation certificates that cannot be parsed.
    unreadable: Vec<Vec<u8>>,
    checks_left: usize,
    /// The error for the file, until something in it has been used.
    error: Option<&'static str>,
}

impl<'a> KeyReader<'a> {
    pub(super) fn new(certificates: &'a mut Vec<Certificate>, origin: Origin) -> Self {
        let index = certificates.iter().enumerate().flat_map(|(at, known)| {
            let identifiers = known.primary.identifiers();
            identifiers.map(|identifier| (identifier.to_vec(), at))
        });
        Self {
            index: index.collect(),
            certificates,
            origin,
            current: None,
            component: Component::Ignored,
            block_has_key: false,
            revocations: Vec::new(),
            unreadable: Vec::new(),
            checks_left: match origin {
                Origin::Operator => MAX_OPERATOR_CHECKS,
                Origin::Discovered => MAX_DISCOVERED_CHECKS,
            },
            error: Some(NO_KEY),
        }
    }

    /// Reads a block of public keys or revocations. If it is damaged, returns how it begins.
    pub(super) fn read_public(&mut self, block: &KeyBlock) -> Result<Option<BlockStart>, &'static str> {
        self.block_has_key = false;
        let mut packets = Packets::of_key_file(&block.bytes);
        for packet in packets.by_ref() {
            match packet.tag() {
                // The signatures that follow are not about the public key before it.
                Tag::SecretKey => (self.current, self.block_has_key) = (None, true),
                _ => self.read(&packet)?,
            }
        }
        if block.is_intact && packets.is_finished() {
            return Ok(None);
        }
        let start = BlockStart::of(&block.bytes);
        if start != BlockStart::Other {
            self.unreadable.push(block.bytes.to_vec());
        }
        Ok(Some(start))
    }

    /// Reads the next packet. Of a secret key it takes the public fields.
    pub(super) fn read(&mut self, packet: &RawPacket<'_>) -> Result<(), &'static str> {
        // Parsing a DSA key (algorithm 17) takes an exponentiation whose size the key chooses.
        let is_skipped = self.origin == Origin::Discovered && matches!(*packet.body, [4 | 6, _, _, _, _, 17, ..]);
        let key = || Key::read(&mut packet.bounded_body().filter(|_| !is_skipped)?);
        match packet.tag() {
            Tag::Signature => return self.signature(packet),
            Tag::Trust | Tag::Marker | Tag::Padding => {}
            Tag::PublicKey | Tag::SecretKey => {
                self.count_check()?;
                self.error = self.error.and(Some(if is_skipped { DSA_KEY } else { UNKNOWN_KEY }));
                self.block_has_key = true;
                self.current = key().map(|key| self.primary(key));
                self.component = Component::Primary;
            }
            Tag::PublicSubkey | Tag::SecretSubkey => {
                self.count_check()?;
                let subkey = key().and_then(|key| self.subkey(key));
                self.component = subkey.unwrap_or(Component::Ignored);
            }
            Tag::UserId => {
                self.count_check()?;
                self.component = self.user_id(packet).unwrap_or(Component::Ignored);
            }
            _ => self.component = Component::Ignored,
        }
        Ok(())
    }

    /// Applies the key revocations.
    pub(super) fn finish(mut self) -> Result<(), &'static str> {
        for revocation in std::mem::take(&mut self.revocations) {
            self.revoke(&revocation)?;
        }
        let mut revokes_all = false;
        for bytes in &self.unreadable {
            let mut named = damaged::key_ids(bytes).filter_map(|id| self.index.get(id)).peekable();
            revokes_all |= named.peek().is_none();
            for at in named {
                self.certificates[*at].is_revoked = true;
                self.error = None;
            }
        }
        // A revocation whose key is not known may be for any of them.
        for certificate in self.certificates.iter_mut() {
            certificate.is_revoked |= revokes_all;
        }
        self.error.map_or(Ok(()), Err)
    }

    fn revoke(&mut self, revocation: &Revocation) -> Result<(), &'static str> {
        let signature = &revocation.signature;
        let follows = revocation.follows;
        let named = signature.issuers().find_map(|id| self.index.get(id));
        let Some(issuer) = named.copied().or(follows) else {
            self.error = self.error.and(Some(ONLY_REVOCATION));
            return Ok(());
        };
        let revoker = self.certificates[issuer].primary.clone();
        if !signature.may_be_by(&revoker) {
            return Ok(());
        }
        self.error = None;
        self.count_cost(revoker.cost())?;
        let verifies = |key: &Key| signature.0.verify_key_third_party(key, &revoker).is_ok();
        if verifies(&revoker) {
            self.certificates[issuer].is_revoked = true;
            return Ok(());
        }
        let [fingerprint, _] = revoker.identifiers();
        let designating = follows.filter(|at| {
            let revokers = &self.certificates[*at].revokers;
            revokers.iter().any(|known| known == fingerprint)
        });
        if let Some(at) = designating {
            self.count_cost(revoker.cost())?;
            let other = &mut self.certificates[at];
            if verifies(&other.primary) {
                other.is_revoked = true;
                return Ok(());
            }
            other.is_revoked |= is_unverifiable(signature) && !revocation.is_alone;
        }
        // Without verification, a packet in one key's export must not revoke another key.
        let is_in_place = revocation.is_alone || follows == Some(issuer);
        self.certificates[issuer].is_revoked |= is_in_place && is_unverifiable(signature);
        Ok(())
    }

    /// A file beyond the limit is refused as a whole: its rest might hold a revocation.
    fn count_check(&mut self) -> Result<(), &'static str> {
        self.checks_left = self.checks_left.checked_sub(1).ok_or(TOO_MANY)?;
        Ok(())
    }

    /// Counts the rest of a check that costs more than one, if the key was discovered.
    fn count_cost(&mut self, cost: usize) -> Result<(), &'static str> {
        if self.origin == Origin::Discovered {
            let rest = cost.saturating_sub(1);
            self.checks_left = self.checks_left.checked_sub(rest).ok_or(TOO_MANY)?;
        }
        Ok(())
    }

    fn certificate(&mut self) -> Option<&mut Certificate> {
        self.certificates.get_mut(self.current?)
    }

    /// Returns the index of the key's certificate, which may be known from an earlier copy.
    fn primary(&mut self, key: Key) -> usize {
        self.error = None;
        if let Some(at) = self.index.get(key.fingerprint().as_bytes()) {
            return *at;
        }
        let at = self.certificates.len();
        let identifiers = key.identifiers();
        self.index.extend(identifiers.map(|id| (id.to_vec(), at)));
        self.certificates.push(Certificate::new(key));
        at
    }

    fn subkey(&mut self, key: Key) -> Option<Component> {
        let fingerprint = key.fingerprint().as_bytes().to_vec();
        let entry = self.certificate()?.subkeys.entry(fingerprint);
        entry.or_insert_with(|| Subkey { key: key.clone(), binding: None, is_revoked: false });
        Some(Component::Subkey(key))
    }

    fn user_id(&mut self, packet: &RawPacket<'_>) -> Option<Component> {
        (packet.body.len() <= MAX_USER_ID_BYTES).then_some(())?;
        let id = UserId::try_from_reader(packet.header, &*packet.body).ok()?;
        let user_ids = &mut self.certificate()?.user_ids;
        let position = user_ids.len();
        let entry = user_ids.entry(id.id().to_vec());
        entry.or_insert_with(|| certificate::UserId {
            position,
            address: certificate::address(id.id()),
            binding: None,
            revoked: None,
        });
        Some(Component::UserId(id))
    }

    fn signature(&mut self, packet: &RawPacket<'_>) -> Result<(), &'static str> {
        let Some(signature) = SignaturePacket::parse(packet) else {
            self.unreadable_signature(packet);
            return Ok(());
        };
        if signature.0.typ() == Some(SignatureType::KeyRevocation) {
            self.revocations.push(Revocation { signature, follows: self.current, is_alone: !self.block_has_key });
            return self.count_check();
        }
        let Some(at) = self.current else {
            return Ok(());
        };
        let primary = &self.certificates[at].primary;
        if signature.may_be_by(primary) && primary.refused_algorithm().is_none() {
            // A subkey's binding may hold a signature by the subkey.
            let cost = match &self.component {
                Component::Subkey(key) => primary.cost() + key.cost(),
                _ => primary.cost(),
            };
            self.count_check()?;
            self.count_cost(cost)?;
            let certificate = &mut self.certificates[at];
            self_signature::apply(certificate, &self.component, &signature, self.origin);
        }
        Ok(())
    }

    /// Handles a signature that cannot be parsed. If its type says that it is a revocation, what it
    /// revokes must not stay valid.
    fn unreadable_signature(&mut self, packet: &RawPacket<'_>) -> Option<()> {
        let signature_type = damaged::signature_type(&packet.body)?;
        if signature_type == SignatureType::KeyRevocation && !self.block_has_key {
            self.unreadable.push(packet.body.to_vec());
            return Some(());
        }
        let certificate = self.certificates.get_mut(self.current?)?;
        match (&self.component, signature_type) {
            (_, SignatureType::KeyRevocation) => certificate.is_revoked = true,
            (Component::Subkey(key), SignatureType::SubkeyRevocation) => {
                let subkey = certificate.subkeys.get_mut(key.fingerprint().as_bytes())?;
                subkey.is_revoked = true;
            }
            (Component::UserId(id), SignatureType::CertRevocation) => {
                // Other keys revoke their own certifications with the same type.
                let [_, own] = certificate.primary.identifiers();
                damaged::key_ids(&packet.body).find(|id| *id == own)?;
                // Its time is not known, so no certification is newer.
                certificate.user_ids.get_mut(id.id())?.revoked = Some(u64::MAX);
            }
            _ => {}
        }
        Some(())
    }
}
