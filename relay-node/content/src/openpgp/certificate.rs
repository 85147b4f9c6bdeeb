//! Keys with their owners, as `gpg --export` writes them (RFC 9580 section 10.1). What a key says
//! of itself counts only with its own signature.
use super::{
    key::Key,
    packet::{self, Packet, Reader},
    signature::{
        CERTIFICATION_REVOCATION, DIRECT_KEY, KEY_REVOCATION, PRIMARY_KEY_BINDING, SUBKEY_BINDING,
        SUBKEY_REVOCATION, SignaturePacket,
    },
};
use crate::{
    armor::{self, PUBLIC_KEY},
    keys::Checked,
};

/// Signatures of one key that are checked; those of strangers are not, and do not count.
const MOST_SIGNATURES: usize = 1000;

#[derive(Debug, Clone)]
pub(crate) struct Certificate {
    /// Addresses.
    pub(crate) owners: Vec<String>,
    pub(crate) signers: Vec<SigningKey>,
    /// Its owner wants content in chunks, with a tag for each (RFC 9580 section 5.13.2).
    pub(crate) asks_for_chunks: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct SigningKey {
    pub(crate) key: Key,
    /// The primary key's end is the end of its subkeys.
    expires: Option<u64>,
    is_revoked: bool,
    is_for_documents: bool,
    pub(crate) is_for_encryption: bool,
}

impl SigningKey {
    /// Whether it could make a signature at `created` that counts at `now`.
    pub(crate) fn may_sign(&self, created: u64, now: u64) -> Result<(), &'static str> {
        if self.is_revoked {
            return Err("the signer's key is revoked");
        }
        if !self.is_for_documents {
            return Err("the signer's key is not for documents");
        }
        if self.expires.is_some_and(|end| end <= now) {
            return Err("the signer's key is expired");
        }
        if created < self.key.created {
            return Err("the signature is older than its key");
        }
        Ok(())
    }

    /// Whether mail may be encrypted for it at `now`, if its algorithm can.
    pub(crate) fn may_encrypt(&self, now: u64) -> bool {
        self.is_for_encryption && !self.is_revoked && self.expires.is_none_or(|end| now < end)
    }
}

impl Certificate {
    /// For people: its first address, or the number of the key.
    pub(crate) fn name(&self) -> String {
        let owner = self.owners.first().cloned();
        let number = || self.signers.first().map(|s| s.key.name());
        owner.or_else(number).unwrap_or_default()
    }

    /// When none of its keys can sign any more, in seconds since 1970; `None`: that is not known.
    /// What is revoked has ended.
    pub(crate) fn ends(&self) -> Option<u64> {
        let signers = self.signers.iter().filter(|s| !s.is_revoked);
        let ends = signers.filter(|s| s.is_for_documents).map(|s| s.expires);
        let ends: Option<Vec<u64>> = ends.collect();
        ends?.into_iter().max()
    }
}

/// A key, name or subkey, and the signatures behind it.
struct Component<'a> {
    packet: Packet<'a>,
    signatures: Vec<Packet<'a>>,
}

/// Armored or not. `Err` says why there is no key.
pub(crate) fn read_keys(file: &[u8]) -> Result<Vec<Certificate>, &'static str> {
    const NONE: &str = "has no OpenPGP key: it needs what gpg --export --armor writes";
    let blocks = if file.first().is_some_and(|b| b & 0x80 != 0) {
        vec![file.to_vec()]
    } else {
        armor::decode(file, PUBLIC_KEY).ok_or("has a block that is damaged or cut off")?
    };
    let mut certificates = Vec::new();
    for block in &blocks {
        let mut packets = Reader(block);
        let mut components: Vec<Component<'_>> = Vec::new();
        while let Some(packet) = packets.next() {
            match packet.tag {
                packet::SIGNATURE => {
                    if let Some(last) = components.last_mut() {
                        last.signatures.push(packet);
                    }
                }
                packet::PUBLIC_KEY => {
                    certificates.extend(certificate(&components));
                    components = vec![Component::new(packet)];
                }
                _ => components.push(Component::new(packet)),
            }
        }
        if !packets.0.is_empty() {
            return Err("has a key that is damaged or cut off");
        }
        certificates.extend(certificate(&components));
    }
    if certificates.is_empty() {
        return Err(NONE);
    }
    Ok(certificates)
}

impl<'a> Component<'a> {
    fn new(packet: Packet<'a>) -> Self {
        Self {
            packet,
            signatures: Vec::new(),
        }
    }

    /// The signatures of `primary` over this component that hold, the latest first.
    fn own(&self, primary: &Key) -> Vec<SignaturePacket<'_>> {
        let covered = match self.packet.tag {
            packet::PUBLIC_KEY => Vec::new(),
            packet::USER_ID => {
                let length = u32::try_from(self.packet.body.len()).unwrap_or(u32::MAX);
                let mut covered = vec![0xb4];
                covered.extend(length.to_be_bytes());
                covered.extend_from_slice(&self.packet.body);
                covered
            }
            packet::PUBLIC_SUBKEY => match Key::parse(&self.packet.body) {
                Some(key) => key.hashed,
                None => return Vec::new(),
            },
            _ => return Vec::new(),
        };
        let signatures = self.signatures.iter();
        let mut own: Vec<_> = signatures
            .filter_map(|packet| SignaturePacket::parse(&packet.body))
            .filter(|signature| signature.may_be_by(primary))
            .take(MOST_SIGNATURES)
            .filter(|s| s.verify(primary, &[&primary.hashed, &covered]) == Checked::Holds)
            .collect();
        own.sort_by_key(|signature| std::cmp::Reverse(signature.created));
        own
    }
}

fn certificate(components: &[Component<'_>]) -> Option<Certificate> {
    let (first, others) = components.split_first()?;
    let primary =
        Key::parse(&first.packet.body).filter(|_| first.packet.tag == packet::PUBLIC_KEY)?;
    let direct = first.own(&primary);
    let is_revoked = direct.iter().any(|s| s.kind == KEY_REVOCATION);
    let mut owners = Vec::new();
    let mut descriptions: Vec<_> = direct
        .into_iter()
        .filter(|s| s.kind == DIRECT_KEY)
        .collect();
    let mut subkeys = Vec::new();
    for component in others {
        let own = component.own(&primary);
        match component.packet.tag {
            packet::USER_ID => {
                let revoked = own.iter().any(|s| s.kind == CERTIFICATION_REVOCATION);
                let certified = own.into_iter().find(|s| (0x10..=0x13).contains(&s.kind));
                if let Some(certification) = certified.filter(|_| !revoked) {
                    descriptions.push(certification);
                    owners.extend(address(&component.packet.body));
                }
            }
            packet::PUBLIC_SUBKEY => subkeys.extend(subkey(component, &own, &primary)),
            _ => {}
        }
    }
    descriptions.retain(SignaturePacket::describes_key);
    let latest = descriptions.iter().max_by_key(|s| s.created);
    let expires = latest
        .and_then(|s| s.key_lifetime)
        .map(|n| primary.created + n);
    let asks_for_chunks = latest.is_some_and(|s| s.asks_for_chunks());
    for signer in &mut subkeys {
        signer.is_revoked |= is_revoked;
        signer.expires = [signer.expires, expires].into_iter().flatten().min();
    }
    let mut signers = vec![SigningKey {
        key: primary,
        expires,
        is_revoked,
        is_for_documents: latest.is_none_or(SignaturePacket::lets_sign),
        is_for_encryption: latest.is_none_or(SignaturePacket::lets_encrypt),
    }];
    signers.extend(subkeys);
    Some(Certificate {
        owners,
        signers,
        asks_for_chunks,
    })
}

/// A subkey that may sign: it has to agree, or somebody could call another's key his own (RFC 9580
/// section 5.2.1.9).
fn subkey(
    component: &Component<'_>,
    own: &[SignaturePacket<'_>],
    primary: &Key,
) -> Option<SigningKey> {
    let key = Key::parse(&component.packet.body)?;
    let binding = own.iter().find(|s| s.kind == SUBKEY_BINDING)?;
    let agrees = binding
        .embedded
        .and_then(SignaturePacket::parse)
        .filter(|s| s.kind == PRIMARY_KEY_BINDING)
        .is_some_and(|s| s.verify(&key, &[&primary.hashed, &key.hashed]) == Checked::Holds);
    Some(SigningKey {
        expires: binding.key_lifetime.map(|n| key.created + n),
        is_revoked: own.iter().any(|s| s.kind == SUBKEY_REVOCATION),
        is_for_documents: agrees && binding.lets_sign(),
        is_for_encryption: binding.lets_encrypt(),
        key,
    })
}

/// `Name <user@domain>` or `user@domain`.
fn address(name: &[u8]) -> Option<String> {
    let name = std::str::from_utf8(name).ok()?.trim();
    let address = match (name.strip_suffix('>'), name.rfind('<')) {
        (Some(name), Some(at)) => name.get(at + 1..)?,
        _ => name,
    };
    let odd = |c: char| c.is_whitespace() || c.is_control() || matches!(c, '<' | '>');
    (address.contains('@') && !address.contains(odd)).then(|| address.to_owned())
}
