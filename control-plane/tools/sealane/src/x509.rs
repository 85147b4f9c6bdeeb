//! Extracts the names and the validity period of a certificate, for `setup` and `doctor`.
use anyhow::Context;
use rustls::pki_types::CertificateDer;
use sealane_types::sanitize;
use std::{net::IpAddr, path::Path};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// Maximum displayed length of a name, in bytes.
const MAX_NAME_BYTES: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CertificateInfo {
    /// The DNS names and IP addresses in the subjectAltName.
    pub(crate) names: Vec<String>,
    /// The start of the validity period, in seconds since the Unix epoch.
    pub(crate) not_before: i64,
    pub(crate) not_after: i64,
    pub(crate) is_self_signed: bool,
}

pub(crate) fn info(certificate: &CertificateDer<'_>) -> anyhow::Result<CertificateInfo> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|e| anyhow::anyhow!("certificate: {e}"))?;
    let name = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some(sanitize(name.as_bytes(), MAX_NAME_BYTES)),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            address.ok().map(|a| a.to_string())
        }
        _ => None,
    };
    let san = parsed.subject_alternative_name().ok().flatten();
    let names = san.iter().flat_map(|san| san.value.general_names.iter().filter_map(name));
    Ok(CertificateInfo {
        names: names.collect(),
        not_before: parsed.validity().not_before.timestamp(),
        not_after: parsed.validity().not_after.timestamp(),
        is_self_signed: parsed.issuer().as_raw() == parsed.subject().as_raw(),
    })
}

/// Reads the first certificate of a file.
pub(crate) fn first(file: &Path) -> anyhow::Result<CertificateDer<'static>> {
    sealane_runtime::identity::certificates(file)?.into_iter().next().context("the chain is empty")
}

pub(crate) fn pem(certificate: &CertificateDer<'_>) -> String {
    let lines = certificate.chunks(48).map(|line| data_encoding::BASE64.encode(line) + "\n");
    format!("-----BEGIN CERTIFICATE-----\n{}-----END CERTIFICATE-----\n", String::from_iter(lines))
}

/// Returns a certificate's SubjectPublicKeyInfo, in DER.
pub(crate) fn public_key(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(parsed.public_key().raw.to_vec())
}

impl CertificateInfo {
    /// Whether the certificate is valid for `host`. A `*` matches exactly one label (RFC 9525
    /// section 6.3).
    pub(crate) fn covers(&self, host: &str) -> bool {
        let behind = host.split_once('.').map(|(_, rest)| rest);
        self.names.iter().any(|name| {
            let wildcard = name.strip_prefix("*.");
            name.eq_ignore_ascii_case(host)
                || wildcard.is_some_and(|w| behind.is_some_and(|b| b.eq_ignore_ascii_case(w)))
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_stands_for_one_label() {
        let names = ["MX.example.org", "*.mail.example.org"];
        let made = rcgen::generate_simple_self_signed(names.map(str::to_owned)).unwrap();
        let info = info(made.cert.der()).unwrap();
        assert!(info.is_self_signed);
        for host in ["mx.example.org", "a.mail.example.org"] {
            assert!(info.covers(host), "{host}");
        }
        for host in ["example.org", "mail.example.org", "a.b.mail.example.org"] {
            assert!(!info.covers(host), "{host}");
        }
    }
}
