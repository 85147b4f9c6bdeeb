use super::*;
use crate::tls::server_name;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use sealane_runtime::identity;
use sealane_runtime::pem;
use sealane_test_kit::pki::Authority;
use std::time::Duration;

/// A certificate from `openssl req -x509 -newkey ec -subj /CN=mail.partner.example -days 36500`. It
/// has the CA flag and no subjectAltName.
const OPENSSL: &str = include_str!("../../../../proto/runtime/src/pem/text/openssl_req_x509.pem");

/// A certificate from `openssl x509 -req -signkey`. It is version 1, and so has no extensions.
const VERSION_1: &str = include_str!("openssl_x509_req.pem");

/// Returns the verification result for the certificate `own` at the TLS level `secure`, in the
/// given `year`.
fn verified(own: &str, roots: &str, names: &[&str], year: u64) -> String {
    let chain = pem::certificates(own.as_bytes()).unwrap();
    let names: Vec<_> = names.iter().map(|n| (*n).to_owned()).collect();
    let requirement = CertificateRequirement::secure(&names, roots, "mx.example").unwrap();
    let webpki = sealane_runtime::server_trust::built_in_roots();
    let now = Duration::from_secs((year - 1970) * 31_556_952);
    let evidence = CertificateVerifiers::new(identity::provider(), webpki).examine(
        &chain,
        &server_name("mx.example").unwrap(),
        &requirement,
        UnixTime::since_unix_epoch(now),
    );
    let passed = evidence.verification.starts_with("secure:");
    assert_eq!(evidence.passed.secure, passed, "{evidence:?}");
    evidence.verification
}

fn params(names: &[&str], common_name: &str, is_ca: IsCa) -> CertificateParams {
    let names: Vec<_> = names.iter().map(|n| (*n).to_owned()).collect();
    let mut params = CertificateParams::new(names).unwrap();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.is_ca = is_ca;
    params.not_before = rcgen::date_time_ymd(2020, 1, 1);
    params.not_after = rcgen::date_time_ymd(2050, 1, 1);
    params
}

#[test]
fn a_certificate_in_roots_pem_is_trusted_for_the_names_of_the_policy() {
    let ca = || IsCa::Ca(BasicConstraints::Unconstrained);
    let self_signed = |names: &[&str], is_ca: IsCa| {
        let key = KeyPair::generate().unwrap();
        let params = params(names, "mail", is_ca);
        params.self_signed(&key).unwrap().pem()
    };
    let authority = Issuer::new(params(&[], "authority", ca()), KeyPair::generate().unwrap());
    let key = KeyPair::generate().unwrap();
    let signed = params(&["a.example"], "mail", IsCa::NoCa).signed_by(&key, &authority);
    let other = self_signed(&["mx.example"], ca());
    for (what, own) in [
        ("openssl req -x509", OPENSSL.to_owned()),
        ("openssl x509 -req", VERSION_1.to_owned()),
        ("a CA with its name", self_signed(&["mx.example"], ca())),
        ("no CA", self_signed(&["mx.example"], IsCa::ExplicitNoCa)),
        ("no CA and no name", self_signed(&[], IsCa::ExplicitNoCa)),
        ("another name", self_signed(&["mail.internal"], IsCa::NoCa)),
        ("signed by a CA", signed.unwrap().pem()),
    ] {
        let roots = format!("{}{own}", other.trim_end());
        let of = |names: &[&str], year| verified(&own, &roots, names, year);
        assert_eq!(of(&[], 2030), "secure:mx.example", "{what}");
        assert_eq!(of(&["b.example", "c.example"], 2030), "secure:b.example");
        assert_eq!(of(&[], 2200), "failed:expired", "{what}");
        assert_eq!(of(&[], 2019), "failed:not valid yet", "{what}");
    }
}

#[test]
fn a_self_signed_certificate_that_nobody_named_is_called_so() {
    let why = "failed:self-signed certificate";
    assert_eq!(verified(OPENSSL, "", &[], 2030), why);
    assert_eq!(verified(VERSION_1, "", &[], 2030), why);
    let key = KeyPair::generate().unwrap();
    let made = |is_ca| {
        let params = params(&["mx.example"], "mail.partner.example", is_ca);
        params.self_signed(&key).unwrap().pem()
    };
    for is_ca in [IsCa::NoCa, IsCa::Ca(BasicConstraints::Unconstrained)] {
        assert_eq!(verified(&made(is_ca), OPENSSL, &[], 2030), why);
    }
}

#[test]
fn a_name_counts_in_subject_alt_name_only_and_a_wildcard_is_one_whole_label() {
    const HOST: &str = "mx.dest.example";
    let authority = Authority::new();
    for (names, fits) in [
        (&[HOST][..], true),
        (&["*.dest.example"], true),
        (&[], false),
        (&["other.example"], false),
        (&["m*.dest.example"], false),
        (&["*.*.example"], false),
        (&["mx.*.example"], false),
        (&["*.example"], false),
    ] {
        let own = authority.issue_with(names, |p| p.distinguished_name.push(DnType::CommonName, HOST));
        let reason = verified(&own.certificate, &authority.pem, &[HOST], 2030);
        assert_eq!(reason.starts_with("secure:"), fits, "{names:?}: {reason}");
    }
}
