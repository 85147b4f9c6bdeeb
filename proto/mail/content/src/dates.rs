//! Reports the expiry of certificates, CRLs and keys, so that operators can renew them.
use crate::{
    armor::{self, PUBLIC_KEY},
    openpgp, printable, saved,
};
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, pem::PemObject};
use x509_parser::{
    certificate::X509Certificate, prelude::FromDer, revocation_list::CertificateRevocationList,
    time::ASN1Time,
};

/// Seconds before an expiry from which it is reported.
const WARNING_PERIOD: i64 = 30 * 24 * 60 * 60;

/// Formats seconds since 1970 as a date, such as `2026-12-23`.
pub(crate) fn day(at: i64) -> String {
    ASN1Time::from_timestamp(at).map_or_else(
        |_| "a day far away".to_owned(),
        |time| time.to_datetime().date().to_string(),
    )
}

/// Describes the certificates and OpenPGP keys in a text that are expired at `now` (seconds since
/// 1970) or expire within 30 days. CRLs are valid for days only, so they are reported only once
/// they are expired. Anything that cannot be parsed is skipped.
pub fn expiring(pem: &[u8], now: u64) -> Vec<String> {
    let now = i64::try_from(now).unwrap_or(i64::MAX);
    let pem = &*saved::pem(pem);
    let mut out = Vec::new();
    let mut end = |what: String, at: i64, ahead: i64| {
        if at < now {
            out.push(printable(&format!("{what} expired on {}", day(at))));
        } else if at < now.saturating_add(ahead) {
            out.push(printable(&format!("{what} expires on {}", day(at))));
        }
    };
    for der in CertificateDer::pem_slice_iter(pem).flatten() {
        if let Ok((_, certificate)) = X509Certificate::from_der(&der) {
            let names = crate::certificate::names(&certificate);
            let subject = certificate.subject().to_string();
            let name = names.first().unwrap_or(&subject);
            let at = certificate.validity().not_after.timestamp();
            end(format!("the certificate of {name}"), at, WARNING_PERIOD);
        }
    }
    for der in CertificateRevocationListDer::pem_slice_iter(pem).flatten() {
        if let Ok((_, list)) = CertificateRevocationList::from_der(&der) {
            let at = list.next_update().map_or(i64::MAX, |at| at.timestamp());
            let issuer = list.issuer();
            end(
                format!("the list of revoked certificates of {issuer}"),
                at,
                0,
            );
        }
    }
    if armor::lines(pem).any(|line| armor::is_mark(line, "BEGIN", PUBLIC_KEY)) {
        for key in openpgp::read_keys(pem).unwrap_or_default() {
            if let Some(at) = key.ends() {
                let at = i64::try_from(at).unwrap_or(i64::MAX);
                end(
                    format!("the OpenPGP key of {}", key.name()),
                    at,
                    WARNING_PERIOD,
                );
            }
        }
    }
    out
}
