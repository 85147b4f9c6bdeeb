mod chains;

use super::*;
use rcgen::CertificateParams;
use sealane_runtime::identity;
use sealane_test_kit::pki::Authority;
use std::time::Duration;

struct Chain {
    own: CertificateDer<'static>,
    ca: CertificateDer<'static>,
}

/// Returns a host certificate that is valid from 2020 to 2030, and the CA that signed it.
fn chain(names: &[&str]) -> Chain {
    let dated = |params: &mut CertificateParams| {
        params.not_before = rcgen::date_time_ymd(2020, 1, 1);
        params.not_after = rcgen::date_time_ymd(2030, 1, 1);
    };
    let authority = Authority::with(dated);
    Chain { own: authority.issue_with(names, dated).der, ca: authority.der }
}

/// Returns the TLSA record with these parameters for the certificate `of`.
fn record(usage: u8, selector: u8, matching: u8, of: &CertificateDer<'_>) -> TlsaRecord {
    let parsed = X509Certificate::from_der(of).unwrap().1;
    let selected = match selector {
        0 => of.as_ref(),
        _ => parsed.tbs_certificate.subject_pki.raw,
    };
    let data = match matching {
        0 => selected.to_vec(),
        1 => Sha256::digest(selected).to_vec(),
        _ => Sha512::digest(selected).to_vec(),
    };
    TlsaRecord { usage, selector, matching, data }
}

fn checked(chain: &[CertificateDer<'_>], record: TlsaRecord, year: u64) -> Result<(), String> {
    let published = Published::new(vec![record], "mx.dest.example", &["dest.example"]);
    let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 31_556_952));
    check(chain, &published, &identity::provider(), now).map_err(|why| why.text)
}

#[test]
fn every_selector_and_matching_type_finds_its_certificate() {
    let c = chain(&["mx.dest.example"]);
    let other = chain(&["mx.dest.example"]);
    let shown = [c.own.clone(), c.ca.clone()];
    for selector in [0, 1] {
        for matching in [0, 1, 2] {
            let what = (selector, matching);
            let of = |usage, certificate| record(usage, selector, matching, certificate);
            assert_eq!(checked(&shown, of(3, &c.own), 2025), Ok(()), "{what:?}");
            assert_eq!(checked(&shown, of(2, &c.ca), 2025), Ok(()), "{what:?}");
            for wrong in [of(3, &other.own), of(3, &c.ca), of(2, &other.ca), of(2, &c.own)] {
                let why = checked(&shown, wrong, 2025).unwrap_err();
                assert_eq!(why, "no TLSA record matches the certificate", "{what:?}");
            }
        }
    }
}

#[test]
fn names_and_dates_count_only_where_the_record_is_about_a_ca() {
    let c = chain(&["other.example"]);
    let shown = [c.own.clone(), c.ca.clone()];
    assert_eq!(checked(&shown, record(3, 1, 1, &c.own), 2040), Ok(()));
    let why = checked(&shown, record(2, 1, 1, &c.ca), 2025).unwrap_err();
    assert!(why.contains("is for other.example; wanted: mx.dest.example"), "{why}");
    let c = chain(&["dest.example"]);
    let shown = [c.own.clone(), c.ca.clone()];
    assert_eq!(checked(&shown, record(2, 0, 1, &c.ca), 2025), Ok(()));
    let why = checked(&shown, record(2, 0, 1, &c.ca), 2040).unwrap_err();
    assert!(why.ends_with("but expired"), "{why}");
}

#[test]
fn a_ca_that_signed_nothing_here_proves_nothing() {
    let c = chain(&["mx.dest.example"]);
    let other = chain(&[]);
    let shown = [c.own.clone(), other.ca.clone()];
    let why = checked(&shown, record(2, 0, 1, &other.ca), 2025).unwrap_err();
    assert!(why.starts_with("a TLSA record matches its CA, but "), "{why}");
    assert_eq!(checked(&[], record(3, 0, 1, &c.own), 2025), Err("no certificate".into()));
}

/// The TLSA records that GnuTLS's `danetool` generates match our own.
#[test]
fn another_program_publishes_the_same() {
    let c = chain(&["mx.dest.example"]);
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, certificate: &CertificateDer<'_>| {
        let file = folder.path().join(name);
        let text = data_encoding::BASE64.encode(certificate);
        let lines: Vec<_> = text.as_bytes().chunks(64).map(str::from_utf8).collect();
        let lines = lines.into_iter().collect::<Result<Vec<_>, _>>().unwrap();
        let name = "CERTIFICATE-----";
        let pem = format!("-----BEGIN {name}\n{}\n-----END {name}\n", lines.join("\n"));
        std::fs::write(&file, pem).unwrap();
        file
    };
    let own = write("own.pem", &c.own);
    let ca = write("ca.pem", &c.ca);
    for (file, options) in [
        (&own, &[][..]),
        (&own, &["--x509", "--hash", "sha512"]),
        (&own, &["--hash", "sha512"]),
        (&ca, &["--ca"]),
        (&ca, &["--ca", "--x509"]),
    ] {
        let output = std::process::Command::new("danetool")
            .args(["--tlsa-rr", "--host", "mx.dest.example"])
            .arg("--load-certificate")
            .arg(file)
            .args(options)
            .output()
            .unwrap_or_else(|e| panic!("danetool: {e}. `make packages-test` installs it"));
        let line = String::from_utf8(output.stdout).unwrap();
        let (_, fields) = line.split_once("TLSA ( ").unwrap();
        let fields: Vec<&str> = fields.split(' ').collect();
        let number = |n: usize| fields[n].parse().unwrap();
        let record = TlsaRecord {
            usage: number(0),
            selector: number(1),
            matching: number(2),
            data: data_encoding::HEXLOWER.decode(fields[3].as_bytes()).unwrap(),
        };
        let shown = [c.own.clone(), c.ca.clone()];
        assert_eq!(checked(&shown, record, 2025), Ok(()), "{line}");
    }
}
