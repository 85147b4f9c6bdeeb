//! The S/MIME certificates of recipients, and the choice among those of one mailbox.
use super::{ProtectError, enveloped, error};
use crate::{
    Trust, address,
    certificate::{Certificate, KeyUsage},
    keys::PublicKey,
    revocations::{self, Status},
    saved,
};
use aws_lc_rs::digest::{SHA256, digest};
use rustls_pki_types::{CertificateDer, pem::PemObject};
use std::{cmp::Reverse, collections::BTreeSet};

/// The mailbox that stands for everybody of a domain (RFC 3183 section 4.1).
pub(super) const DOMAIN_AUTHORITY: &str = "domain-confidentiality-authority@";

/// Returns the SHA-256 of a certificate in DER.
pub fn certificate_fingerprint(der: &[u8]) -> Vec<u8> {
    digest(&SHA256, der).as_ref().to_vec()
}

/// Certificates to encrypt for. Whoever gave them vouches for them, so issuers are not checked.
#[derive(Debug, Clone, Default)]
pub struct Recipients(Vec<Recipient>);

#[derive(Debug, Clone)]
struct Recipient {
    certificate: Certificate,
    /// `None` if the certificate is not for encryption.
    suitability: Option<Suitability>,
    is_revoked: bool,
}

/// How clearly a certificate is meant for encrypted mail, the best first (RFC 8550 section 4.4).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Suitability {
    /// Its keyUsage allows encryption.
    Stated,
    /// It has no keyUsage.
    Unrestricted,
    /// It allows encryption, but for another purpose, such as logging in.
    OtherPurpose,
}

impl Recipient {
    /// Also returns why mail cannot be encrypted for the key, if that is so.
    fn new(certificate: Certificate) -> (Self, Result<(), ProtectError>) {
        let supported = enveloped::check(&certificate.der);
        let key = PublicKey::from_spki(&certificate.public_key_info);
        let usage = match key {
            Ok(PublicKey::Ec(..)) => KeyUsage::KeyAgreement,
            _ => KeyUsage::KeyEncipherment,
        };
        let suitability = if !certificate.allows(usage) {
            let encrypts_data = certificate.allows(KeyUsage::DataEncipherment);
            encrypts_data.then_some(Suitability::OtherPurpose)
        } else if !certificate.is_for_mail() {
            Some(Suitability::OtherPurpose)
        } else if certificate.extensions.key_usage.is_some() {
            Some(Suitability::Stated)
        } else {
            Some(Suitability::Unrestricted)
        };
        let recipient = Self { certificate, suitability: suitability.filter(|_| supported.is_ok()), is_revoked: false };
        (recipient, supported)
    }

    fn has_address(&self, wanted: &str) -> bool {
        self.certificate.addresses.iter().any(|known| address::is_same(known, wanted))
    }
}

/// Whether a certificate is meant for encrypted mail, and has a key to which that can be written.
pub(crate) fn is_for_encryption(certificate: &Certificate) -> bool {
    let suitability = Recipient::new(certificate.clone()).0.suitability;
    suitability.is_some_and(|is| is < Suitability::OtherPurpose)
}

impl FromIterator<Self> for Recipients {
    fn from_iter<I: IntoIterator<Item = Self>>(all: I) -> Self {
        Self(all.into_iter().flat_map(|some| some.0).collect())
    }
}

impl Recipients {
    /// Marks the certificates that a CRL of `trust` lists. Whoever gave the lists vouches for them too.
    pub fn revoke(&mut self, trust: &Trust) {
        for recipient in &mut self.0 {
            let status = revocations::status(&trust.revocations, &recipient.certificate, &[]);
            recipient.is_revoked |= matches!(status, Status::Revoked);
        }
    }

    /// Returns the fingerprints of the certificates that [`Self::revoke`] has marked.
    pub fn revoked(&self) -> impl Iterator<Item = Vec<u8>> {
        self.0.iter().filter(|r| r.is_revoked).map(|r| certificate_fingerprint(&r.certificate.der))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads certificates from PEM, in any order. The file may also hold the recipients' signing
    /// certificates and those of their issuers, as a signed message does.
    ///
    /// # Errors
    ///
    /// A certificate is damaged, names no mailbox, or has a key that is not supported while its
    /// mailbox has no other certificate.
    pub fn from_pem(pem: &[u8]) -> Result<Self, ProtectError> {
        let mut all = Vec::new();
        let mut unsupported = Vec::new();
        let mut issuer = None;
        for (number, der) in (1..).zip(CertificateDer::pem_slice_iter(&saved::pem(pem))) {
            let Ok(der) = der else {
                return error(format!("certificate {number} is damaged"));
            };
            let Ok(certificate) = Certificate::parse(&der) else {
                return error(format!("certificate {number} cannot be read"));
            };
            let is_issuer = certificate.is_ca();
            let Some(address) = certificate.addresses.first().cloned() else {
                let why = format!("certificate {number} names no mail address");
                if !is_issuer {
                    return error(why);
                }
                issuer.get_or_insert(why);
                continue;
            };
            let (recipient, supported) = Recipient::new(certificate);
            let Err(why) = supported else {
                all.push(recipient);
                continue;
            };
            let why = format!("certificate {number}, {address}: {why}");
            if is_issuer && !recipient.certificate.allows(KeyUsage::DigitalSignature) {
                issuer.get_or_insert(why);
            } else {
                unsupported.push((address, why));
            }
        }
        for (address, why) in unsupported {
            let replaces = |r: &Recipient| r.suitability.is_some() && r.has_address(&address);
            if !all.iter().any(replaces) {
                return error(why);
            }
        }
        match issuer {
            Some(why) if all.is_empty() => error(why),
            _ => Ok(Self(all)),
        }
    }

    /// Takes a certificate that another source, such as signed DNS, assigns to `mailbox`.
    pub fn discovered(mailbox: &str, der: &[u8]) -> Result<Self, ProtectError> {
        let Ok(mut certificate) = Certificate::parse(der) else {
            return error("the certificate cannot be read");
        };
        certificate.addresses = vec![mailbox.to_owned()];
        let (recipient, supported) = Recipient::new(certificate);
        supported?;
        if recipient.suitability.is_none() {
            return error("its keyUsage lacks keyEncipherment, so it is not for encryption");
        }
        Ok(Self(vec![recipient]))
    }

    /// Whether there is a certificate for a mailbox, usable or not.
    pub fn names(&self, mailbox: &str) -> bool {
        self.of(mailbox).next().is_some()
    }

    /// Whether an encryption certificate for a mailbox has expired by `now`.
    pub fn has_expired(&self, mailbox: &str, now: u64) -> bool {
        let now = i64::try_from(now).unwrap_or(i64::MAX);
        self.of(mailbox).any(|r| r.suitability.is_some() && r.certificate.not_after < now)
    }

    fn of(&self, mailbox: &str) -> impl Iterator<Item = &Recipient> {
        let of_domain = format!("{DOMAIN_AUTHORITY}{}", address::domain(mailbox));
        self.0.iter().filter(move |r| r.has_address(mailbox) || r.has_address(&of_domain))
    }

    /// Returns the mailboxes, in lower case, that have certificates but none for encryption, not
    /// even one of their domain. [`Self::find`] never has a key for them.
    pub fn signing_only(&self) -> Vec<String> {
        let addresses = |is_for_encryption: bool| -> BTreeSet<String> {
            let all = self.0.iter().filter(|r| r.suitability.is_some() == is_for_encryption);
            // An issuer's certificate may have an address, but it is not listed to get mail.
            let all = all.filter(|r| is_for_encryption || !r.certificate.allows(KeyUsage::KeyCertSign));
            let all = all.flat_map(|r| &r.certificate.addresses);
            all.map(|address| address.to_lowercase()).collect()
        };
        let served = addresses(true);
        let has_key = |mailbox: &String| {
            let of_domain = format!("{DOMAIN_AUTHORITY}{}", address::domain(mailbox));
            served.contains(mailbox) || served.contains(&of_domain)
        };
        addresses(false).into_iter().filter(|mailbox| !has_key(mailbox)).collect()
    }

    /// Returns the encryption certificate of a mailbox, or else of its domain, that is valid at
    /// `now` (seconds since 1970) and not revoked. Among equally suitable ones the newest counts.
    pub fn find(&self, mailbox: &str, now: u64) -> Option<&[u8]> {
        let now = i64::try_from(now).unwrap_or(i64::MAX);
        let best = |address: &str| {
            let usable = self.0.iter().filter(|r| {
                let validity = r.certificate.not_before..=r.certificate.not_after;
                r.suitability.is_some() && !r.is_revoked && validity.contains(&now) && r.has_address(address)
            });
            usable.min_by_key(|r| (r.suitability, Reverse((r.certificate.not_before, r.certificate.not_after))))
        };
        let of_domain = || best(&format!("{DOMAIN_AUTHORITY}{}", address::domain(mailbox)));
        let found = best(mailbox).or_else(of_domain)?;
        Some(&found.certificate.der)
    }
}
