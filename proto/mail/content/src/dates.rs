//! Reports the expiry of certificates, CRLs and keys, so that operators can renew them.
use crate::{
    armor::{self, PUBLIC_KEY},
    certificate::{Certificate, KeyUsage},
    openpgp, printable, saved,
};
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, pem::PemObject};
use sealane_types::DAY_SECONDS;
use std::collections::HashMap;
use x509_parser::{prelude::FromDer, revocation_list::CertificateRevocationList, time::ASN1Time};

/// Seconds before an expiry from which it is reported.
const WARNING_PERIOD: i64 = 30 * DAY_SECONDS.cast_signed();

/// Formats seconds since 1970 as a date, such as `2026-12-23`.
pub(crate) fn day(at: i64) -> String {
    ASN1Time::from_timestamp(at)
        .map_or_else(|_| "a day far away".to_owned(), |time| time.to_datetime().date().to_string())
}

/// Whether later certificates of the same owner take over all uses of `old` without a gap.
fn has_successors(old: &Certificate, all: &[&Certificate], now: i64) -> bool {
    let later = || all.iter().filter(|new| new.not_after > old.not_after && new.not_before <= old.not_after.max(now));
    let uses: [fn(&Certificate) -> bool; 3] = [
        |one| one.allows(KeyUsage::DigitalSignature),
        |one| one.allows(KeyUsage::KeyEncipherment) || one.allows(KeyUsage::KeyAgreement),
        Certificate::is_ca,
    ];
    later().next().is_some() && uses.iter().all(|has| !has(old) || later().any(|new| has(new)))
}

/// Describes the certificates and OpenPGP keys in a text that are expired at `now` (seconds since
/// 1970) or expire within 30 days. CRLs are valid for days only, so they are reported only once
/// they are expired. Anything that cannot be parsed is skipped, and so is whatever has a successor in the text.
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
    let certificates = CertificateDer::pem_slice_iter(pem).flatten();
    let certificates: Vec<_> = certificates.flat_map(|der| Certificate::parse(&der)).collect();
    let mut by_owner = HashMap::<_, Vec<_>>::new();
    for certificate in &certificates {
        by_owner.entry(certificate.owner().to_lowercase()).or_default().push(certificate);
    }
    for old in certificates.iter().filter(|old| old.not_after < now.saturating_add(WARNING_PERIOD)) {
        let owner = old.owner();
        if !has_successors(old, &by_owner[&owner.to_lowercase()], now) {
            end(format!("the certificate of {owner}"), old.not_after, WARNING_PERIOD);
        }
    }
    for der in CertificateRevocationListDer::pem_slice_iter(pem).flatten() {
        if let Ok((_, list)) = CertificateRevocationList::from_der(&der) {
            let at = list.next_update().map_or(i64::MAX, |at| at.timestamp());
            let issuer = list.issuer();
            end(format!("the list of revoked certificates of {issuer}"), at, 0);
        }
    }
    if armor::lines(pem).any(|line| armor::is_mark(line, "BEGIN", PUBLIC_KEY)) {
        let keys = openpgp::read_keys(pem).unwrap_or_default();
        let mut latest = HashMap::new();
        for key in &keys {
            let known: &mut u64 = latest.entry(key.name()).or_default();
            *known = key.ends().unwrap_or(u64::MAX).max(*known);
        }
        for key in &keys {
            if let Some(at) = key.ends().filter(|at| *at == latest[&key.name()]) {
                let at = i64::try_from(at).unwrap_or(i64::MAX);
                end(format!("the OpenPGP key of {}", key.name()), at, WARNING_PERIOD);
            }
        }
    }
    out
}
