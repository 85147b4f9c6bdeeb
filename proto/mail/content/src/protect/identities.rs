//! The S/MIME keys of a domain and its users: which one signs a message, and which may decrypt it.
use super::{
    DecryptionKey, ProtectError, SigningKey,
    decrypted::{smime_object, with_plaintext},
    decryption_key,
    pkcs12::certificate_pem,
    signer::{addresses, read_certificates},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::OnceLock,
};
use x509_parser::{certificate::X509Certificate, prelude::FromDer};
use zeroize::Zeroizing;

/// The local parts that mark a certificate as the whole domain's (RFC 3183 sections 3.1.1 and 4.1).
pub const DOMAIN_AUTHORITIES: [&str; 2] = ["domain-signing-authority", "domain-confidentiality-authority"];

/// The size of a message times the number of users' keys that are tried on it. Each try decrypts
/// the whole message.
const MAX_DECRYPTED_BYTES: usize = 1 << 30;

/// A certificate with its private key, ready to sign and, if its type allows that, to decrypt.
#[derive(Debug)]
pub struct Identity {
    signing: SigningKey,
    decryption: Option<DecryptionKey>,
}

impl Identity {
    /// Reads PEM as [`SigningKey::from_pem`] does.
    pub fn from_pem(certificates: &[u8], key: &[u8]) -> Result<Self, ProtectError> {
        let signing = SigningKey::from_pem(certificates, key)?;
        let own = certificate_pem(signing.certificate());
        Ok(Self { decryption: DecryptionKey::from_pem(own.as_bytes(), key).ok(), signing })
    }

    /// Returns the mail addresses in the key's own certificate, in lower case.
    pub fn addresses(&self) -> &[String] {
        &self.signing.own.addresses
    }

    /// Whether mail can be decrypted with the key.
    pub fn can_decrypt(&self) -> bool {
        self.decryption.is_some()
    }

    fn decrypting_certificate(&self) -> Option<&[u8]> {
        let decrypts = self.can_decrypt() && self.signing.own.is_for_encryption;
        decrypts.then(|| self.signing.certificate())
    }

    /// Returns the plaintext of a CMS object.
    fn open(&self, object: &[u8]) -> Option<Vec<u8>> {
        decryption_key::open(object, self.decryption.as_ref()?)
    }
}

/// Returns the mail addresses in all certificates of a PEM text, in lower case.
pub fn certified_addresses(certificates: &[u8]) -> Result<Vec<String>, ProtectError> {
    let all = read_certificates(certificates)?;
    let parsed = all.iter().flat_map(|der| X509Certificate::from_der(der));
    Ok(parsed.flat_map(|(_, parsed)| addresses(&parsed)).collect())
}

/// All S/MIME identities of one domain.
///
/// Callers name a person by a list of addresses in lower case, the most specific first, such as
/// `ann+bills@law.example` and `ann@law.example`.
#[derive(Debug)]
pub struct Identities {
    /// The identity of the whole domain, whatever its certificate names.
    default: Option<Identity>,
    /// The addresses of [`DOMAIN_AUTHORITIES`] in this domain.
    authorities: [String; 2],
    users: Vec<UserEntry>,
    /// Positions in `users`, by the addresses in any certificate of the entry.
    by_address: BTreeMap<String, Vec<usize>>,
}

/// A user's key, which is parsed on first use. Checking an RSA key is slow, and a domain may have
/// thousands.
struct UserEntry {
    certificates: Vec<u8>,
    key: Zeroizing<Vec<u8>>,
    parsed: OnceLock<Result<Identity, ProtectError>>,
}

impl fmt::Debug for UserEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UserEntry(..)")
    }
}

impl Identities {
    /// Takes the domain's default identity, if it has one.
    pub fn new(domain: &str, default: Option<Identity>) -> Self {
        Self {
            default,
            authorities: DOMAIN_AUTHORITIES.map(|local_part| format!("{local_part}@{domain}")),
            users: Vec::new(),
            by_address: BTreeMap::new(),
        }
    }

    /// Adds a key in PEM that serves the addresses in its certificate.
    pub fn add_user(&mut self, certificates: &[u8], key: &[u8]) -> Result<(), ProtectError> {
        for address in certified_addresses(certificates)? {
            let positions = self.by_address.entry(address).or_default();
            positions.push(self.users.len());
            // Many certificates have an address both in the subject and as an alternative name.
            positions.dedup();
        }
        self.users.push(UserEntry {
            certificates: certificates.to_vec(),
            key: Zeroizing::new(key.to_vec()),
            parsed: OnceLock::new(),
        });
        Ok(())
    }

    /// Returns the identities whose own certificate has this address. An issuer's may have it too,
    /// and that does not count.
    fn of(&self, address: &str) -> Result<Vec<&Identity>, ProtectError> {
        let mut found = Vec::new();
        for position in self.by_address.get(address).into_iter().flatten() {
            let entry = &self.users[*position];
            let parse = || Identity::from_pem(&entry.certificates, &entry.key);
            let identity = entry.parsed.get_or_init(parse).as_ref();
            found.push(identity.map_err(Clone::clone)?);
        }
        found.retain(|identity| identity.addresses().iter().any(|own| own == address));
        Ok(found)
    }

    /// Returns the key that signs mail from `author`: the author's own, or else the domain's.
    ///
    /// Of several own certificates, the newest that is valid at `now` is chosen. If none is valid,
    /// one is returned all the same, so that [`SigningKey::check_signing`] reports it instead of the
    /// mail leaving with another signature.
    pub fn signer(&self, author: &[String], now: u64) -> Result<Option<&SigningKey>, ProtectError> {
        let best = |addresses: &[String]| {
            for address in addresses {
                let keys =
                    self.of(address)?.into_iter().map(|found| &found.signing).filter(|key| key.own.is_for_signing);
                let best = keys.max_by_key(|key| (key.check_signing(now).is_ok(), key.own.validity));
                if best.is_some() {
                    return Ok(best);
                }
            }
            Ok(None)
        };
        match (best(author)?, &self.default) {
            (Some(own), _) => Ok(Some(own)),
            (None, Some(default)) => Ok(Some(&default.signing)),
            (None, None) => best(&self.authorities),
        }
    }

    /// Returns the newest key of `author` that is valid at `now`, and to which mail can be encrypted.
    pub fn for_encryption(&self, author: &[String], now: u64) -> Option<&SigningKey> {
        let own = author.iter().flat_map(|address| self.of(address).unwrap_or_default());
        let usable = own.filter(|own| own.can_decrypt()).map(|own| &own.signing);
        let usable = usable.filter(|key| key.own.is_for_encryption && key.check_signing(now).is_ok());
        usable.max_by_key(|key| key.own.validity)
    }

    /// Returns the certificates in DER whose keys decrypt for a user with these `addresses`.
    pub fn decrypting_for_user<'a>(&'a self, addresses: &'a [String]) -> impl Iterator<Item = &'a [u8]> {
        self.all_of(addresses).filter_map(Identity::decrypting_certificate)
    }

    /// Returns the certificates in DER whose keys decrypt for the whole domain.
    pub fn decrypting_for_domain(&self) -> impl Iterator<Item = &[u8]> {
        let all = self.default.iter().chain(self.all_of(&self.authorities));
        all.filter_map(Identity::decrypting_certificate)
    }

    /// Decrypts an S/MIME message with a key of the whole domain. Returns `None` if none opens it.
    pub fn decrypt_for_domain(&self, message: &[u8]) -> Option<Vec<u8>> {
        let object = smime_object(message)?;
        let mut of_domain = self.default.iter().chain(self.all_of(&self.authorities));
        with_plaintext(message, &of_domain.find_map(|identity| identity.open(&object))?)
    }

    /// Decrypts an S/MIME message of which all `recipients` will get the same copy. Returns `None`
    /// if it has to stay encrypted.
    ///
    /// Each recipient needs a key of their own that yields the same plaintext. It is not enough that
    /// the message lists a recipient: anybody can add an entry for their own certificate to a message
    /// that was encrypted for another.
    pub fn decrypt_for_users(&self, message: &[u8], recipients: &[Vec<String>]) -> Option<Vec<u8>> {
        self.decrypt_within(message, recipients, MAX_DECRYPTED_BYTES)
    }

    pub(crate) fn decrypt_within(
        &self,
        message: &[u8],
        recipients: &[Vec<String>],
        max_bytes: usize,
    ) -> Option<Vec<u8>> {
        let object = smime_object(message)?;
        let mut tries = 0..max_bytes / message.len().max(1);
        let mut plaintext: Option<Vec<u8>> = None;
        for recipient in recipients.iter().collect::<BTreeSet<_>>() {
            let mut keys = self.all_of(recipient).zip(&mut tries);
            let own = keys.find_map(|(identity, _)| identity.open(&object))?;
            // Compare the raw plaintext. The finished message lacks most inner header lines, so two
            // different plaintexts can give the same one. Whether it is decrypted would then tell one
            // recipient if the CBC padding is valid under another's key.
            if plaintext.is_some_and(|other| other != own) {
                return None;
            }
            plaintext = Some(own);
        }
        with_plaintext(message, &plaintext?)
    }

    /// Returns the usable identities of these addresses. Expired ones still decrypt.
    fn all_of<'a>(&'a self, addresses: &'a [String]) -> impl Iterator<Item = &'a Identity> {
        addresses.iter().flat_map(|address| self.of(address).unwrap_or_default())
    }
}
