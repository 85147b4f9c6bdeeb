//! The OpenPGP keys of recipients.
use super::{ProtectError, error, recipients::DOMAIN_AUTHORITY};
use crate::{
    address::{domain, is_same},
    openpgp::{Certificate, Origin, RecipientKey, add_keys},
    saved,
};

/// Keys of recipients. Whoever gave them vouches for them: no certification is checked.
#[derive(Debug, Clone, Default)]
pub struct Keyring(Vec<Certificate>);

impl Keyring {
    /// Reads keys that the operator gave, as `gpg --export` writes them, armored or not. Each key
    /// has to name a mailbox and be able to encrypt.
    pub fn read(file: &[u8]) -> Result<Self, ProtectError> {
        Self::read_from(file, Origin::Operator)
    }

    /// Like [`Keyring::read`], for keys from DNS or a Web Key Directory. Their self-signatures may
    /// not use SHA-1, and there may be fewer of them.
    pub fn read_discovered(file: &[u8]) -> Result<Self, ProtectError> {
        Self::read_from(file, Origin::Discovered)
    }

    fn read_from(file: &[u8], origin: Origin) -> Result<Self, ProtectError> {
        let mut certificates = Vec::new();
        add_keys(&mut certificates, &saved::text(file), origin).or_else(error)?;
        for (number, certificate) in (1..).zip(&certificates) {
            let has_owner = !certificate.owners().is_empty();
            if has_owner && RecipientKey::of(certificate, None).is_some() {
                continue;
            }
            let name = certificate.name();
            return error(match certificate.refusal() {
                Some(why) => format!("OpenPGP key {number}, {name}: {why}"),
                None if has_owner => format!(
                    "OpenPGP key {number}, {name}: mail can be encrypted only for RSA with 2048 bits or more, \
                     Curve25519, P-256, P-384 or P-521, so its owner has to add such a subkey"
                ),
                None => format!("OpenPGP key {number} names no mail address"),
            });
        }
        Ok(Self(certificates))
    }

    /// The keys for a mailbox: its own before those of its domain (RFC 7929 section 5.3). A revoked
    /// user ID does not count, and with `now` neither does an expired one.
    fn of(&self, mailbox: &str, now: Option<u64>) -> impl Iterator<Item = &Certificate> {
        let domain = domain(mailbox);
        let names = [mailbox.to_owned(), format!("{DOMAIN_AUTHORITY}{domain}"), format!("*@{domain}")];
        names.into_iter().flat_map(move |name| {
            self.0.iter().filter(move |certificate| {
                certificate.owners().iter().any(|owner| {
                    is_same(owner.address, &name) && !owner.is_revoked && !now.is_some_and(|now| owner.is_expired(now))
                })
            })
        })
    }

    /// Returns each key's owner and its fingerprint, with its expiry in seconds since 1970 if it has one.
    pub fn list(&self) -> impl Iterator<Item = (String, Vec<u8>, Option<u64>)> {
        self.0.iter().filter_map(|key| {
            let owner = key.owners().first()?.address.to_lowercase();
            Some((owner, RecipientKey::of(key, None)?.fingerprint().to_vec(), key.ends()))
        })
    }

    /// Whether [`Self::find`] could return the key with this fingerprint at `now`, for any of its owners.
    pub fn is_usable(&self, fingerprint: &[u8], now: u64) -> bool {
        let has_owner =
            |key: &&Certificate| key.owners().iter().any(|owner| !owner.is_revoked && !owner.is_expired(now));
        let mut usable = self.0.iter().filter(has_owner).filter_map(|key| RecipientKey::of(key, Some(now)));
        usable.any(|key| key.fingerprint() == fingerprint)
    }

    /// Whether there is a key for a mailbox, valid or not.
    pub fn names(&self, mailbox: &str) -> bool {
        self.of(mailbox, None).next().is_some()
    }

    /// The key that is valid for a mailbox at `now`, in seconds since 1970.
    pub fn find(&self, mailbox: &str, now: u64) -> Option<RecipientKey> {
        self.of(mailbox, Some(now)).find_map(|certificate| RecipientKey::of(certificate, Some(now)))
    }
}
