//! The key that a domain signs with.
use super::{ProtectError, error, issuer_and_serial, public_key_info};
use crate::{
    ber, certificate,
    dates::day,
    digest::Hash,
    keys::{Checked, Curve, Padding, PublicKey},
    oid, printable,
};
use aws_lc_rs::{
    digest::digest,
    rand::SystemRandom,
    rsa::KeyPair as RsaKeyPair,
    signature::{
        ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair,
        Ed25519KeyPair, RSA_PKCS1_SHA256,
    },
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use std::fmt;
use x509_parser::{certificate::X509Certificate, prelude::FromDer};

/// A private key with its certificate, and those of its issuers.
pub struct SigningKey {
    certificates: Vec<Vec<u8>>,
    id: Vec<u8>,
    /// Whom the certificate names, for people.
    owner: String,
    /// Seconds since 1970.
    valid: (i64, i64),
    key: Key,
}

enum Key {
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
    /// From PEM: the signer's certificate first, and its private key. No message repeats anything
    /// of the key.
    pub fn from_pem(certificates: &[u8], key: &[u8]) -> Result<Self, ProtectError> {
        let certificates: Result<Vec<_>, _> =
            CertificateDer::pem_slice_iter(certificates).collect();
        let certificates = certificates
            .ok()
            .filter(|all| !all.is_empty())
            .ok_or_else(|| ProtectError("the certificate is missing or not in PEM".to_owned()))?;
        let certificates: Vec<Vec<u8>> = certificates
            .into_iter()
            .map(|c| c.as_ref().to_vec())
            .collect();
        let unreadable = || ProtectError("the certificate cannot be read".to_owned());
        let info = public_key_info(&certificates[0]).map_err(|_| unreadable())?;
        let public = PublicKey::from_spki(info.whole).map_err(|_| unreadable())?;
        let id = issuer_and_serial(&certificates[0]).map_err(|_| unreadable())?;
        let (_, parsed) = X509Certificate::from_der(&certificates[0]).map_err(|_| unreadable())?;
        let owner = certificate::names(&parsed).into_iter().next();
        let owner = printable(&owner.unwrap_or_else(|| parsed.subject().to_string()));
        let validity = parsed.validity();
        let valid = (
            validity.not_before.timestamp(),
            validity.not_after.timestamp(),
        );
        let Ok(private) = PrivateKeyDer::from_pem_slice(key) else {
            return error("the key is missing or not in PEM; it must not need a password");
        };
        let signer = Self {
            certificates,
            id,
            owner,
            valid,
            key: read(&public, &private)?,
        };
        let algorithm = (signer.hash(), Padding::Pkcs1);
        match signer
            .signature(b"test")
            .map(|s| public.verify(algorithm, b"test", &s))
        {
            Ok(Checked::Holds) => Ok(signer),
            Ok(Checked::Refused(why)) => error(format!("the certificate cannot sign: {why}")),
            _ => error("the key is not that of the first certificate"),
        }
    }

    /// Why no recipient would accept its signature at `now`, in seconds since 1970.
    pub fn check_signing(&self, now: u64) -> Result<(), ProtectError> {
        let now = i64::try_from(now).unwrap_or(i64::MAX);
        let why = match self.valid {
            (from, _) if now < from => format!("is not valid before {}", day(from)),
            (_, until) if now > until => format!("expired on {}", day(until)),
            _ => return Ok(()),
        };
        error(format!("the certificate of {} {why}", self.owner))
    }

    fn hash(&self) -> Hash {
        match self.key {
            Key::Rsa(_) | Key::P256(_) => Hash::Sha256,
            Key::P384(_) => Hash::Sha384,
            Key::Ed25519(_) => Hash::Sha512,
        }
    }

    pub(super) fn digest_name(&self) -> &'static str {
        match self.hash() {
            Hash::Sha384 => "sha-384",
            Hash::Sha512 => "sha-512",
            _ => "sha-256",
        }
    }

    fn signature(&self, octets: &[u8]) -> Result<Vec<u8>, ProtectError> {
        let random = SystemRandom::new();
        let signature = match &self.key {
            Key::Rsa(key) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(&RSA_PKCS1_SHA256, &random, octets, &mut signature)
                    .map(|()| signature)
            }
            Key::P256(key) | Key::P384(key) => {
                key.sign(&random, octets).map(|s| s.as_ref().to_vec())
            }
            Key::Ed25519(key) => Ok(key.sign(octets).as_ref().to_vec()),
        };
        signature.map_err(|_| ProtectError("the key does not sign".to_owned()))
    }

    /// A CMS object without the content (RFC 5652 section 5).
    pub(super) fn sign(&self, content: &[u8], now: u64) -> Result<Vec<u8>, ProtectError> {
        let id = |octets| ber::encode(ber::OBJECT_ID, octets);
        let sequence = |parts: &[&[u8]]| ber::encode(ber::SEQUENCE, &parts.concat());
        let hash = self.hash();
        let algorithm = hash
            .algorithm()
            .map_err(|name| ProtectError(name.to_owned()))?;
        let digest_id = id(match hash {
            Hash::Sha384 => oid::SHA384,
            Hash::Sha512 => oid::SHA512,
            _ => oid::SHA256,
        });
        let digest_id = sequence(&[&digest_id]);
        let signature_id = match self.key {
            Key::Rsa(_) => sequence(&[&id(oid::RSA), &[5, 0]]),
            Key::P256(_) => sequence(&[&id(oid::ECDSA_SHA256)]),
            Key::P384(_) => sequence(&[&id(oid::ECDSA_SHA384)]),
            Key::Ed25519(_) => sequence(&[&id(oid::ED25519)]),
        };
        let attribute = |name, value: &[u8]| sequence(&[&id(name), &ber::encode(ber::SET, value)]);
        let mut attributes = [
            attribute(oid::CONTENT_TYPE, &id(oid::DATA)),
            attribute(oid::SIGNING_TIME, &ber::encode_time(now)),
            attribute(
                oid::MESSAGE_DIGEST,
                &ber::encode(ber::OCTET_STRING, digest(algorithm, content).as_ref()),
            ),
        ];
        // The order of a set in DER (X.690 section 11.6).
        attributes.sort();
        let attributes = attributes.concat();
        let signature = self.signature(&ber::encode(ber::SET, &attributes))?;
        let one = ber::encode(ber::INTEGER, &[1]);
        let signer = sequence(&[
            &one,
            &self.id,
            &digest_id,
            &ber::encode(ber::context(0), &attributes),
            &signature_id,
            &ber::encode(ber::OCTET_STRING, &signature),
        ]);
        let data = sequence(&[
            &one,
            &ber::encode(ber::SET, &digest_id),
            &sequence(&[&id(oid::DATA)]),
            &ber::encode(ber::context(0), &self.certificates.concat()),
            &ber::encode(ber::SET, &signer),
        ]);
        Ok(sequence(&[
            &id(oid::SIGNED_DATA),
            &ber::encode(ber::context(0), &data),
        ]))
    }
}

fn read(public: &PublicKey, private: &PrivateKeyDer<'_>) -> Result<Key, ProtectError> {
    let der = private.secret_der();
    let key = match public {
        PublicKey::Rsa(_) => match private {
            PrivateKeyDer::Pkcs1(_) => RsaKeyPair::from_der(der),
            _ => RsaKeyPair::from_pkcs8(der),
        }
        .map(|key| Key::Rsa(Box::new(key))),
        PublicKey::Ec(Curve::P256, _) => {
            EcdsaKeyPair::from_private_key_der(&ECDSA_P256_SHA256_ASN1_SIGNING, der).map(Key::P256)
        }
        PublicKey::Ec(Curve::P384, _) => {
            EcdsaKeyPair::from_private_key_der(&ECDSA_P384_SHA384_ASN1_SIGNING, der).map(Key::P384)
        }
        PublicKey::Ed25519(_) => {
            Ed25519KeyPair::from_pkcs8(der).map(|key| Key::Ed25519(Box::new(key)))
        }
        PublicKey::Ec(..) | PublicKey::Other => {
            return error(
                "the certificate's key is not one for signing here: RSA, P-256, P-384 or Ed25519 is",
            );
        }
    };
    key.map_err(|_| ProtectError("the key is not that of the first certificate".to_owned()))
}
