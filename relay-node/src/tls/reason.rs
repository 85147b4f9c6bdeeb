//! Explains to operators why a certificate failed validation.
use CertificateFault::{Expired, HostMismatch, NotTrusted, Other};
use rustls::{
    CertificateError, Error,
    pki_types::{CertificateDer, ServerName},
};
use sealane_types::sanitize;
use std::net::IpAddr;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// The maximum length of a list of names, in bytes. A certificate may have hundreds, and an SMTP
/// reply line holds 512 bytes.
const MAX_LIST_BYTES: usize = 150;

/// The faults of a certificate that TLS reports tell apart (RFC 8460 section 4.3).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertificateFault {
    NoTlsaMatch,
    /// It has expired, or is not valid yet.
    Expired,
    HostMismatch,
    NotTrusted,
    Other,
}

/// Why a certificate failed validation, for programs and for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    pub fault: CertificateFault,
    pub text: String,
}

impl CertificateFault {
    pub(super) fn because(self, text: impl Into<String>) -> Rejection {
        Rejection { fault: self, text: text.into() }
    }
}

/// Returns the explanation of `error`, in printable ASCII of bounded length whatever the
/// certificate contains. `wanted` are the names that were tried.
pub(super) fn reason(error: &Error, certificate: &CertificateDer<'_>, wanted: &[ServerName<'_>]) -> Rejection {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else {
        return Other.because("malformed certificate");
    };
    let Error::InvalidCertificate(error) = error else {
        return Other.because("invalid certificate");
    };
    let is_self_signed = parsed.issuer().as_raw() == parsed.subject().as_raw();
    match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => Expired.because("expired"),
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => Expired.because("not valid yet"),
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            let wanted: Vec<_> = wanted.iter().map(|n| n.to_str().into_owned()).collect();
            mismatch(&names(&parsed), &wanted)
        }
        CertificateError::Revoked => Other.because("revoked"),
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            Other.because("wrong purpose")
        }
        // A self-signed certificate also causes other errors, such as an unknown issuer or a CA
        // flag, so name the root cause.
        _ if is_self_signed => NotTrusted.because("self-signed certificate"),
        CertificateError::UnknownIssuer => NotTrusted.because("unknown issuer"),
        CertificateError::BadSignature => Other.because("bad signature"),
        CertificateError::BadEncoding => Other.because("malformed certificate"),
        _ if parsed.is_ca() => Other.because("the certificate is that of a CA, not of a host"),
        _ => Other.because("invalid certificate"),
    }
}

/// Returns the explanation that a certificate has these `names`, but none of those `wanted`.
pub(super) fn mismatch(names: &[String], wanted: &[String]) -> Rejection {
    let wanted = list(wanted);
    if names.is_empty() {
        // A common name does not count as a host name (RFC 9525 section 2).
        let text = format!("the certificate has no subjectAltName with a host; wanted: {wanted}");
        return HostMismatch.because(text);
    }
    HostMismatch.because(format!("the certificate is for {}; wanted: {wanted}", list(names)))
}

/// Returns the DNS names and IP addresses in the certificate's subjectAltName.
fn names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(san)) = certificate.subject_alternative_name() else {
        return Vec::new();
    };
    let name = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            address.ok().map(|a| a.to_string())
        }
        _ => None,
    };
    san.value.general_names.iter().filter_map(name).collect()
}

/// Joins as many names as fit into `MAX_LIST_BYTES` bytes, at least one, and says how many were
/// left out.
fn list(names: &[String]) -> String {
    let mut out = String::new();
    for (n, name) in names.iter().enumerate() {
        if n > 0 {
            if out.len() + name.len() > MAX_LIST_BYTES {
                return format!("{out} and {} more", names.len() - n);
            }
            out.push_str(", ");
        }
        out.push_str(&sanitize(name.as_bytes(), MAX_LIST_BYTES));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_printable_and_as_many_as_there_is_room_for() {
        let named = |names: &[&str]| names.iter().map(|n| (*n).to_owned()).collect::<Vec<_>>();
        let wanted = named(&["c.example"]);
        assert_eq!(
            mismatch(&named(&["a.example", "*.b.example", "192.0.2.1"]), &wanted).text,
            "the certificate is for a.example, *.b.example, 192.0.2.1; wanted: c.example"
        );
        assert_eq!(mismatch(&[], &wanted).text, "the certificate has no subjectAltName with a host; wanted: c.example");
        let many = vec!["host.example".to_owned(); 300];
        let explanation = mismatch(&many, &many).text;
        assert!(explanation.contains(" and 289 more; wanted: host.example, "), "{explanation}");
        let long = named(&[&"\r\n\u{7}é".repeat(9999), "x"]);
        let explanation = mismatch(&long, &long).text;
        for explanation in [explanation, mismatch(&many, &long).text] {
            assert!(explanation.len() < 400, "{explanation}");
            assert!(explanation.bytes().all(|b| (0x20..0x7f).contains(&b)), "{explanation}");
        }
    }
}
