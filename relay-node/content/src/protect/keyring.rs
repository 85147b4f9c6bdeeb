//! OpenPGP keys of those who get encrypted mail.
use super::{ProtectError, error, recipients::FOR_ALL};
use crate::{
    address::{domain, is_same},
    openpgp::{Certificate, RecipientKey, read_keys},
    saved,
};

/// Who gave the keys answers for them.
#[derive(Debug, Clone, Default)]
pub struct Keyring(Vec<Certificate>);

impl Keyring {
    /// From what `gpg --export` writes, armored or not. Each key has to name a mailbox, and to be
    /// one for encryption.
    pub fn read(file: &[u8]) -> Result<Self, ProtectError> {
        let certificates = read_keys(&saved::text(file)).or_else(error)?;
        for (number, certificate) in certificates.iter().enumerate() {
            let number = number + 1;
            let Some(owner) = certificate.owners.first() else {
                return error(format!("OpenPGP key {number} names no mail address"));
            };
            if RecipientKey::of(certificate, None).is_none() {
                return error(format!(
                    "OpenPGP key {number}, {owner}: mail can be encrypted for RSA, Curve25519 and P-256, and for version 4 only"
                ));
            }
        }
        Ok(Self(certificates))
    }

    /// Those with a name for a mailbox: its own before those of its domain (RFC 7929 section 5.3).
    fn of(&self, mailbox: &str) -> impl Iterator<Item = &Certificate> {
        let domain = domain(mailbox);
        let names = [
            mailbox.to_owned(),
            format!("{FOR_ALL}{domain}"),
            format!("*@{domain}"),
        ];
        names.into_iter().flat_map(move |name| {
            let all = self.0.iter();
            all.filter(move |c| c.owners.iter().any(|owner| is_same(owner, &name)))
        })
    }

    /// Whether there is one for a mailbox, valid or not.
    pub fn names(&self, mailbox: &str) -> bool {
        self.of(mailbox).next().is_some()
    }

    /// The key that is valid now for a mailbox.
    pub fn find(&self, mailbox: &str, now: u64) -> Option<RecipientKey> {
        self.of(mailbox)
            .find_map(|c| RecipientKey::of(c, Some(now)))
    }
}
