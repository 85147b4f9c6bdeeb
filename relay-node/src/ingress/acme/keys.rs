//! The cluster's keys, and the certificates and requests that are made with them.
use anyhow::{Context, ensure};
use bytes::Bytes;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, PublicKeyData, RsaKeySize};
use rustls::{
    client::verify_server_name,
    pki_types::{PrivateKeyDer, ServerName},
    server::ParsedCertificate,
    sign::CertifiedKey,
};
use sealane_runtime::pem;
use sealane_wire::v1;

/// Maximum size of a certificate chain, in bytes.
const MAX_CHAIN_BYTES: usize = 64 << 10;

/// Generates both keys, and returns them with the certificate's SubjectPublicKeyInfo. Blocks.
///
/// The certificate's key is RSA, because some mail servers support nothing else, and a failed
/// handshake has no fallback here. It has 3072 bits because it is kept for years.
pub(super) fn generate() -> anyhow::Result<(v1::AcmeKeys, Bytes)> {
    let (_, account) = instant_acme::Key::generate_pkcs8()?;
    let key = KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, RsaKeySize::_3072)?;
    let keys = v1::AcmeKeys {
        account: Bytes::copy_from_slice(account.secret_pkcs8_der()),
        certificate: key.serialize_der().into(),
    };
    Ok((keys, key.subject_public_key_info().into()))
}

pub(super) fn certificate_key(keys: &v1::AcmeKeys) -> anyhow::Result<KeyPair> {
    KeyPair::try_from(keys.certificate.as_ref()).context("the certificate's key")
}

/// Signs a certificate with its own key, and pairs the two.
pub(super) fn sign(params: &CertificateParams, key: &KeyPair) -> anyhow::Result<CertifiedKey> {
    let chain = vec![params.self_signed(key)?.der().clone()];
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    Ok(pem::pair(chain, key)?)
}

pub(super) fn self_signed(hostname: &str, key: &KeyPair) -> anyhow::Result<CertifiedKey> {
    let mut params = CertificateParams::new([hostname.to_owned()])?;
    params.distinguished_name.push(DnType::CommonName, hostname);
    sign(&params, key)
}

/// Returns a certificate signing request in DER. Its subject is empty, so the CA chooses one.
pub(super) fn signing_request(keys: &v1::AcmeKeys, names: &[String]) -> anyhow::Result<Vec<u8>> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = DistinguishedName::new();
    let request = params.serialize_request(&certificate_key(keys)?)?;
    Ok(request.der().to_vec())
}

/// Pairs a chain with the cluster's key. It fails if the chain is for another key.
pub(super) fn with_chain(keys: &v1::AcmeKeys, chain_pem: &str) -> anyhow::Result<CertifiedKey> {
    let key = PrivateKeyDer::Pkcs8(keys.certificate.to_vec().into());
    Ok(pem::pair(pem::certificates(chain_pem.as_bytes())?, key)?)
}

/// Checks that a chain from the CA is what was ordered, before it replaces a working one.
pub(super) fn verify_issued(
    keys: &v1::AcmeKeys,
    chain_pem: String,
    names: &[String],
    now_ms: u64,
) -> anyhow::Result<v1::AcmeCertificate> {
    ensure!(chain_pem.len() <= MAX_CHAIN_BYTES, "it is above 64 KiB");
    let pair = with_chain(keys, &chain_pem)?;
    let leaf = pair.end_entity_cert()?;
    let parsed = ParsedCertificate::try_from(leaf)?;
    for name in names {
        verify_server_name(&parsed, &ServerName::try_from(name.as_str())?)
            .with_context(|| format!("it lacks {name}"))?;
    }
    let (not_before, not_after) = pem::validity(leaf)?;
    let millis = |seconds: i64| u64::try_from(seconds).unwrap_or(0).saturating_mul(1000);
    ensure!(millis(not_after) > now_ms, "it has expired already");
    Ok(v1::AcmeCertificate {
        chain_pem,
        names: names.to_vec(),
        not_before_ms: millis(not_before),
        not_after_ms: millis(not_after),
        ..Default::default()
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_chain_with_another_key_a_missing_name_or_no_time_left_is_refused() {
        let key = KeyPair::generate().unwrap();
        let keys = v1::AcmeKeys { certificate: key.serialize_der().into(), ..Default::default() };
        let names = ["a.example".to_owned(), "b.example".to_owned()];
        let verify = |key: &KeyPair, issued: &[String], now_ms| {
            let certificate = CertificateParams::new(issued).unwrap().self_signed(key);
            let verified = verify_issued(&keys, certificate.unwrap().pem(), &names, now_ms);
            verified.map_err(|e| e.to_string())
        };
        let good = verify(&key, &names, 0).unwrap();
        assert_eq!(good.names, names);
        let error = verify(&KeyPair::generate().unwrap(), &names, 0).unwrap_err();
        assert!(error.contains("another certificate"), "{error}");
        let error = verify(&key, &names[..1], 0).unwrap_err();
        assert_eq!(error, "it lacks b.example");
        let error = verify(&key, &names, good.not_after_ms).unwrap_err();
        assert_eq!(error, "it has expired already");
    }
}
