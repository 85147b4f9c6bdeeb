//! Checks this machine's certificates: their keys, names, issuers and expiry.
use super::{Finding, Severity, advise, fail, ok, warn};
use crate::{local_config::Certificates, output::now_ms, x509};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use sealane_runtime::{
    identity::{Identity, IdentityConfig},
    pem::PemFile,
    server_trust::Roots,
};
use sealane_types::DAY_SECONDS;
use std::path::Path;

fn now() -> i64 {
    i64::try_from(now_ms() / 1000).unwrap_or(i64::MAX)
}

/// Checks a certificate's validity period.
fn check_validity(subject: &str, info: &x509::CertificateInfo, now: i64, renew: &str) -> Finding {
    let left = info.not_after - now;
    if info.not_before > now {
        return fail(subject, "the certificate is not valid yet", "check this machine's clock");
    }
    if left <= 0 {
        return fail(subject, "the certificate has expired", renew);
    }
    let text = format!("the certificate is valid for {} more days", left / DAY_SECONDS.cast_signed());
    if left.unsigned_abs() < sealane_wire::RENEWAL_MARGIN_MS / 1000 {
        warn(subject, text, renew)
    } else {
        ok(subject, text)
    }
}

/// Checks the mutual-TLS identity with which a process authenticates to the cluster.
pub(super) fn identity(process: &str, files: &IdentityConfig) -> Vec<Finding> {
    let subject = format!("identity of {process}");
    let renew = if crate::commands::start::setup::automation::is_on() {
        "run sealane pki renew, which says why the timer has not renewed it"
    } else {
        "sealane pki issue --force issues a new one. The process loads it without a restart"
    };
    let evaluated = || {
        let workload = Identity::load(files)?.workload().clone();
        let chain = PemFile::read(&files.certificate)?.certificates()?;
        let own = chain.first().ok_or_else(|| anyhow::anyhow!("no certificate"))?;
        let mut found = check_validity(&subject, &x509::info(own)?, now(), renew);
        found.text = format!("{workload}: {}", found.text);
        anyhow::Ok(found)
    };
    vec![evaluated().unwrap_or_else(|e| {
        let help = "run this as root, or correct the files that `identity` names";
        fail(&subject, format!("{e:#}"), help)
    })]
}

/// Checks the validity period of a certificate without which most mail still flows, so that it is at most a warning.
pub(super) fn expiry(subject: &str, certificate: &Path) -> Finding {
    let read = || {
        let chain = PemFile::read(certificate)?.certificates()?;
        x509::info(chain.first().ok_or_else(|| anyhow::anyhow!("no certificate"))?)
    };
    match read() {
        Ok(info) => {
            let finding = check_validity(subject, &info, now(), &format!("renew {}", certificate.display()));
            Finding { severity: finding.severity.min(Severity::Warn), ..finding }
        }
        Err(e) => warn(subject, format!("{e:#}"), "run this as root, or correct the configuration"),
    }
}

/// Whether the chain is valid for `host` under the public WebPKI roots.
fn is_trusted(chain: &[CertificateDer<'static>], host: &str) -> bool {
    let Some((own, others)) = chain.split_first() else {
        return false;
    };
    ServerName::try_from(host).is_ok_and(|name| Roots::public().verify(own, others, &[name], UnixTime::now()).is_ok())
}

/// Checks the server certificates of the SMTP listeners.
pub(super) fn public(certificates: &Certificates, hostname: &str) -> Vec<Finding> {
    let mut all = Vec::new();
    for files in certificates.all() {
        let subject = "certificate for SMTP";
        let path = files.certificate.display();
        let read = || {
            let certificate = PemFile::read(&files.certificate)?;
            let own = certificate.with_key(&PemFile::read(&files.key)?)?;
            let first = own.cert.first().ok_or_else(|| anyhow::anyhow!("no certificate"))?;
            anyhow::Ok((x509::info(first)?, own.cert))
        };
        let (info, chain) = match read() {
            Ok(read) => read,
            Err(e) => {
                let help = "run this as root, or correct the files that `certificate` names";
                all.push(fail(subject, format!("{e:#}"), help));
                continue;
            }
        };
        let renew = format!("renew it, and write the new one to {path}: it is loaded without a restart");
        all.push(check_validity(subject, &info, now(), &renew));
        if !info.covers(hostname) {
            let text = format!("{path} is for {}; wanted: {hostname}", info.names.join(", "));
            all.push(fail(subject, text, "get one for the hostname"));
        } else if !is_trusted(&chain, hostname) {
            let what = if info.is_self_signed {
                "is self-signed"
            } else {
                "is not issued by a publicly trusted CA, or lacks its intermediate certificates"
            };
            let help = "other servers accept it, but mail clients warn about it: \
                        docs/install.md explains how to get a publicly trusted one";
            all.push(advise(subject, format!("{path} {what}"), help));
        }
    }
    all
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::local_config::CertificateFiles;

    const DAY: i64 = DAY_SECONDS.cast_signed();

    #[test]
    fn a_certificate_is_a_warning_before_it_expires() {
        let info = x509::CertificateInfo {
            names: Vec::new(),
            not_before: 100 * DAY,
            not_after: 200 * DAY,
            is_self_signed: false,
        };
        let severity = |day: i64| check_validity("x", &info, day * DAY, "renew").severity;
        assert_eq!(severity(99), Severity::Fail);
        assert_eq!(severity(178), Severity::Ok);
        assert_eq!(severity(180), Severity::Warn);
        assert_eq!(severity(200), Severity::Fail);
    }

    #[test]
    fn a_certificate_must_cover_the_hostname_and_chain_to_a_public_ca() {
        let folder = tempfile::tempdir().unwrap();
        let made = rcgen::generate_simple_self_signed(vec!["mx.example.org".into()]).unwrap();
        let path = folder.path().join("both.pem");
        let text = format!("{}{}", made.cert.pem(), made.signing_key.serialize_pem());
        std::fs::write(&path, text).unwrap();
        let files =
            |key: &str| Certificates::One(CertificateFiles { certificate: path.clone(), key: folder.path().join(key) });
        let check_for = |key: &str, host: &str| {
            let found = public(&files(key), host);
            let last = found.last().unwrap();
            (last.severity, last.text.clone())
        };
        let (severity, text) = check_for("both.pem", "mx.example.org");
        assert!(severity == Severity::Warn && text.contains("is self-signed"), "{text}");
        let (severity, text) = check_for("both.pem", "other.example.org");
        let wanted = "is for mx.example.org; wanted: other.example.org";
        assert!(severity == Severity::Fail && text.contains(wanted), "{text}");
        let (severity, text) = check_for("none.pem", "mx.example.org");
        assert!(severity == Severity::Fail && text.contains("none.pem"), "{text}");
    }
}
