//! An S/MIME signing key with its certificates.
use super::{
    Format, ProtectError, error,
    format::{object_id as id, sequence, with_sha256},
    issuer_and_serial, public_key_info,
};
use crate::{
    ber,
    certificate::{self, Certificate},
    dates::day,
    digest::Hash,
    keys::{Padding, PublicKey, Verification},
    oid, printable, saved,
};
use aws_lc_rs::{
    digest::digest,
    rand::SystemRandom,
    rsa::KeyPair as RsaKeyPair,
    signature::{
        ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair, Ed25519KeyPair, RSA_PKCS1_SHA256,
        RSA_PSS_SHA256,
    },
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use std::fmt;
use x509_parser::{certificate::X509Certificate, prelude::FromDer};
use zeroize::Zeroizing;

/// A private key with its certificate and those of its issuers.
pub struct SigningKey {
    /// In DER. The key's own certificate is the first.
    certificates: Vec<Vec<u8>>,
    issuer_and_serial: Vec<u8>,
    pub(super) own: SigningCertificate,
    key: PrivateKey,
}

/// What the certificate of a signing key says.
#[derive(Debug)]
pub struct SigningCertificate {
    /// The first address in the certificate, or else its subject, for error messages.
    owner: String,
    /// The mail addresses in the certificate, in lower case.
    pub addresses: Vec<String>,
    /// `notBefore` and `notAfter`, in seconds since 1970.
    pub validity: (i64, i64),
    /// Whether the key usage extensions allow signatures on mail.
    pub is_for_signing: bool,
    /// Whether they allow encrypted mail, and the key is of a type for that.
    pub is_for_encryption: bool,
    /// The SHA-256 of the certificate.
    pub fingerprint: Vec<u8>,
}

impl SigningCertificate {
    /// Finds the certificate without its key: it is the first that has issued none of the others.
    pub fn from_pem(certificates: &[u8]) -> Result<Self, ProtectError> {
        let all = read_certificates(certificates)?;
        let all: Vec<_> = all.iter().flat_map(|der| X509Certificate::from_der(der)).map(|(_, parsed)| parsed).collect();
        let is_issuer = |one: &X509Certificate<'_>| {
            all.iter().any(|other| other.issuer() == one.subject() && other.subject() != one.subject())
        };
        match all.iter().find(|one| !is_issuer(one)) {
            Some(own) => Ok(Self::of(own)),
            None => error("the certificate cannot be read"),
        }
    }

    fn of(parsed: &X509Certificate<'_>) -> Self {
        let addresses = addresses(parsed);
        let validity = parsed.validity();
        let owner = addresses.first().cloned();
        Self {
            owner: printable(&owner.unwrap_or_else(|| parsed.subject().to_string())),
            addresses,
            validity: (validity.not_before.timestamp(), validity.not_after.timestamp()),
            is_for_signing: is_for_signing(parsed),
            is_for_encryption: Certificate::parse(parsed.as_raw()).is_ok_and(|own| super::is_for_encryption(&own)),
            fingerprint: super::certificate_fingerprint(parsed.as_raw()),
        }
    }

    /// Reads each certificate of a PEM text that has a mail address.
    pub fn all(certificates: &[u8]) -> Vec<Self> {
        let all = read_certificates(certificates).unwrap_or_default();
        let parsed = all.iter().flat_map(|der| X509Certificate::from_der(der));
        parsed.map(|(_, parsed)| Self::of(&parsed)).filter(|own| !own.addresses.is_empty()).collect()
    }

    /// Fails if the certificate is not valid at `now`, in seconds since 1970.
    pub fn check_signing(&self, now: u64) -> Result<(), ProtectError> {
        let now = i64::try_from(now).unwrap_or(i64::MAX);
        let why = match self.validity {
            (from, _) if now < from => format!("is not valid before {}", day(from)),
            (_, until) if now > until => format!("expired on {}", day(until)),
            _ => return Ok(()),
        };
        error(format!("the certificate of {} {why}", self.owner))
    }
}

/// aws-lc overwrites the secret numbers when it frees a key.
enum PrivateKey {
    Rsa(Box<RsaKeyPair>),
    P256(EcdsaKeyPair),
    P384(EcdsaKeyPair),
    Ed25519(Box<Ed25519KeyPair>),
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey(..)")
    }
}

impl SigningKey {
    /// Reads a private key and certificates from PEM. The certificates may be in any order. No error
    /// message contains a part of the key.
    pub fn from_pem(certificates: &[u8], key: &[u8]) -> Result<Self, ProtectError> {
        let certificates = read_certificates(certificates)?;
        match PrivateKeyDer::from_pem_slice(&saved::text(key)) {
            Ok(key) => Self::from_der(certificates, Zeroizing::new(key).secret_der()),
            Err(_) => error("the key is missing or not in PEM; it must not need a password"),
        }
    }

    /// Takes a key in PKCS #8, PKCS #1 or SEC 1. Its certificate is the first that matches it.
    pub(super) fn from_der(mut certificates: Vec<Vec<u8>>, key: &[u8]) -> Result<Self, ProtectError> {
        let key = PrivateKey::from_der(key)?;
        let position = key.find_certificate(&certificates)?;
        certificates[..=position].rotate_right(1);
        let own = &certificates[0];
        let (Ok((_, parsed)), Ok(issuer_and_serial)) = (X509Certificate::from_der(own), issuer_and_serial(own)) else {
            return error("the certificate cannot be read");
        };
        Ok(Self { issuer_and_serial, own: SigningCertificate::of(&parsed), certificates, key })
    }

    /// Returns the key's own certificate in DER.
    pub(super) fn certificate(&self) -> &[u8] {
        &self.certificates[0]
    }

    /// Returns the SHA-256 of the key's own certificate.
    pub fn fingerprint(&self) -> Vec<u8> {
        super::certificate_fingerprint(self.certificate())
    }

    /// Fails if the certificate is not valid at `now`, in seconds since 1970.
    pub fn check_signing(&self, now: u64) -> Result<(), ProtectError> {
        self.own.check_signing(now)
    }

    /// Returns the value of the `micalg` parameter (RFC 8551 section 3.5.3.2).
    pub(super) fn digest_name(&self) -> &'static str {
        match self.key.hash() {
            Hash::Sha384 => "sha-384",
            Hash::Sha512 => "sha-512",
            _ => "sha-256",
        }
    }

    /// Returns a detached SignedData object (RFC 5652 section 5), which names and brings the certificate of
    /// `for_encryption`.
    pub(super) fn sign(
        &self,
        content: &[u8],
        for_encryption: Option<&Self>,
        format: Format,
        now: u64,
    ) -> Result<Vec<u8>, ProtectError> {
        let hash = self.key.hash();
        let algorithm = hash.algorithm().map_err(|name| ProtectError(name.to_owned()))?;
        let digest_id = id(match hash {
            Hash::Sha384 => oid::SHA384,
            Hash::Sha512 => oid::SHA512,
            _ => oid::SHA256,
        });
        let digest_id = sequence(&[&digest_id]);
        let signature_id = match self.key {
            PrivateKey::Rsa(_) if format.rsa_pss => {
                let salt_length = ber::encode(ber::INTEGER, &[32]);
                with_sha256(oid::RSA_PSS, &ber::encode(ber::context(2), &salt_length))
            }
            PrivateKey::Rsa(_) => sequence(&[&id(oid::RSA), ber::NULL]),
            PrivateKey::P256(_) => sequence(&[&id(oid::ECDSA_SHA256)]),
            PrivateKey::P384(_) => sequence(&[&id(oid::ECDSA_SHA384)]),
            PrivateKey::Ed25519(_) => sequence(&[&id(oid::ED25519)]),
        };
        let attribute = |name, value: &[u8]| sequence(&[&id(name), &ber::encode(ber::SET, value)]);
        // The ciphers are in the order of preference (RFC 8551 section 2.5.2). The user's own program may be what
        // decrypts an answer, so GCM is offered only to those who get it.
        let ciphers: Vec<u8> = format
            .aes_gcm
            .then_some(oid::AES_256_GCM)
            .into_iter()
            .chain([oid::AES_256_CBC, oid::AES_128_CBC])
            .flat_map(|cipher| sequence(&[&id(cipher)]))
            .collect();
        let mut attributes = vec![
            attribute(oid::SMIME_CAPABILITIES, &sequence(&[&ciphers])),
            attribute(oid::CONTENT_TYPE, &id(oid::DATA)),
            attribute(oid::SIGNING_TIME, &ber::encode_time(now)),
            attribute(oid::MESSAGE_DIGEST, &ber::encode(ber::OCTET_STRING, digest(algorithm, content).as_ref())),
        ];
        let mut certificates: Vec<&[u8]> = self.certificates.iter().map(Vec::as_slice).collect();
        if let Some(other) = for_encryption {
            let name = &other.issuer_and_serial;
            let tagged = ber::Reader(name).next().and_then(|name| name.retagged(ber::context(0)));
            attributes.extend(tagged.map(|name| attribute(oid::ENCRYPTION_KEY_PREFERENCE, &name)));
            attributes.push(attribute(oid::MICROSOFT_ENCRYPTION_CERTIFICATE, name));
            let new = other.certificates.iter().filter(|der| !self.certificates.contains(der));
            certificates.extend(new.map(Vec::as_slice));
        }
        // DER requires the members of a set to be sorted (X.690 section 11.6).
        attributes.sort();
        let attributes = attributes.concat();
        let signature = self.key.sign(&ber::encode(ber::SET, &attributes), format)?;
        let one = ber::encode(ber::INTEGER, &[1]);
        let signer = sequence(&[
            &one,
            &self.issuer_and_serial,
            &digest_id,
            &ber::encode(ber::context(0), &attributes),
            &signature_id,
            &ber::encode(ber::OCTET_STRING, &signature),
        ]);
        let data = sequence(&[
            &one,
            &ber::encode(ber::SET, &digest_id),
            &sequence(&[&id(oid::DATA)]),
            &ber::encode(ber::context(0), &certificates.concat()),
            &ber::encode(ber::SET, &signer),
        ]);
        Ok(sequence(&[&id(oid::SIGNED_DATA), &ber::encode(ber::context(0), &data)]))
    }
}

impl PrivateKey {
    fn from_der(der: &[u8]) -> Result<Self, ProtectError> {
        let rsa = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der));
        let ecdsa = |algorithm| EcdsaKeyPair::from_private_key_der(algorithm, der);
        rsa.map(|key| Self::Rsa(Box::new(key)))
            .or_else(|_| ecdsa(&ECDSA_P256_SHA256_ASN1_SIGNING).map(Self::P256))
            .or_else(|_| ecdsa(&ECDSA_P384_SHA384_ASN1_SIGNING).map(Self::P384))
            .or_else(|_| Ed25519KeyPair::from_pkcs8(der).map(|key| Self::Ed25519(Box::new(key))))
            .or_else(|_| {
                error(
                    "the key is damaged or of an unsupported type: \
                     use RSA with 2048 to 8192 bits, P-256, P-384 or Ed25519",
                )
            })
    }

    /// Returns the position of the first certificate that verifies a signature of this key.
    fn find_certificate(&self, certificates: &[Vec<u8>]) -> Result<usize, ProtectError> {
        const PROBE: &[u8] = b"test";
        let signature = self.sign(PROBE, Format::default())?;
        let verifies = |certificate: &Vec<u8>| {
            let public = public_key_info(certificate).ok();
            let public = public.and_then(|info| PublicKey::from_spki(info.whole).ok());
            public.is_some_and(|public| {
                public.verify(self.hash(), Padding::Pkcs1, PROBE, &signature) == Verification::Valid
            })
        };
        let position = certificates.iter().position(verifies);
        position.ok_or_else(|| {
            ProtectError::new("the key belongs to none of the certificates: add the one that was issued for it")
        })
    }

    fn hash(&self) -> Hash {
        match self {
            Self::Rsa(_) | Self::P256(_) => Hash::Sha256,
            Self::P384(_) => Hash::Sha384,
            Self::Ed25519(_) => Hash::Sha512,
        }
    }

    fn sign(&self, bytes: &[u8], format: Format) -> Result<Vec<u8>, ProtectError> {
        let random = SystemRandom::new();
        let signature = match self {
            Self::Rsa(key) => {
                let mut signature = vec![0; key.public_modulus_len()];
                let padding = if format.rsa_pss { &RSA_PSS_SHA256 } else { &RSA_PKCS1_SHA256 };
                key.sign(padding, &random, bytes, &mut signature).map(|()| signature)
            }
            Self::P256(key) | Self::P384(key) => key.sign(&random, bytes).map(|s| s.as_ref().to_vec()),
            Self::Ed25519(key) => Ok(key.sign(bytes).as_ref().to_vec()),
        };
        signature.map_err(|_| ProtectError::new("the key failed to sign"))
    }
}

/// Returns the certificates of a PEM text in DER. There is at least one.
pub(super) fn read_certificates(pem: &[u8]) -> Result<Vec<Vec<u8>>, ProtectError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&saved::pem(pem)).collect();
    match all {
        Ok(all) if !all.is_empty() => Ok(all.iter().map(|der| der.to_vec()).collect()),
        _ => error("the certificate is missing or not in PEM"),
    }
}

/// Returns the mail addresses in a certificate, in lower case.
pub(super) fn addresses(parsed: &X509Certificate<'_>) -> Vec<String> {
    let names = certificate::names(parsed);
    names.iter().map(|name| name.to_lowercase()).collect()
}

/// An extension that is absent allows everything (RFC 8550 sections 4.4.2 and 4.4.4).
fn is_for_signing(parsed: &X509Certificate<'_>) -> bool {
    let usage = parsed.key_usage().ok().flatten();
    let purposes = parsed.extended_key_usage().ok().flatten();
    usage.is_none_or(|usage| usage.value.digital_signature() || usage.value.non_repudiation())
        && purposes.is_none_or(|purposes| purposes.value.email_protection || purposes.value.any)
}
