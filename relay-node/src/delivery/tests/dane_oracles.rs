//! Compares our DANE verdicts with those of Postfix and GnuTLS, for the same hosts and TLSA
//! records. Where GnuTLS differs, ours follow from RFC 7672 sections 3.1.2 and 3.1.3, and RFC 7671
//! section 9.
use super::{
    BOB,
    bench::{Setup, lease},
    rows::{outcome, resolver},
};
use crate::resolve::testing::signed::{Signed, SignedTree};
use data_encoding::HEXLOWER;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer},
    sign::{CertifiedKey, SingleCertAndKey},
};
use sealane_test_kit::{
    pki::{Authority, ServerCertificate},
    smtp::{FakeServer, Script, StartTls},
};
use sha2::{Digest, Sha256, Sha512};
use std::{
    collections::HashMap,
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Stdio},
    sync::Arc,
    time::Duration,
};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The address of the resolver for Postfix and GnuTLS. They always use port 53, so only the address
/// can be chosen.
const RESOLVER: &str = "127.9.7.53";
const TIMEOUT: Duration = Duration::from_secs(20);
/// A shell script that runs a program with our resolv.conf and DNSSEC trust anchor mounted over the
/// system's, in a private mount namespace.
const INSIDE: &str = "mount --bind resolv.conf /etc/resolv.conf && \
                      mount --bind anchor /usr/share/dns/root.key && exec \"$@\"";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Host {
    Good,
    /// The host's certificate is for a different name.
    Misnamed,
    /// The host's certificate expired in 2020.
    Expired,
    /// The host does not send its CA certificate.
    Alone,
    /// The certificate has the host name only in its common name.
    CommonName,
    /// Like `CommonName`, but the certificate also has the CA flag.
    CommonNameCa,
    /// Like `CommonName`, but an X.509 version 1 certificate from `openssl x509 -req` without
    /// extensions.
    VersionOne,
    /// The common name matches the host, but a different DNS name in the certificate overrides it.
    CommonNameOverruled,
}

/// The certificate that a TLSA record describes.
#[derive(Debug, Clone, Copy)]
enum Of {
    Host,
    Ca,
    /// A certificate that is not in the host's chain.
    Other,
}

/// A TLSA record: usage, selector, matching type, and the certificate that it describes.
type Record = (u8, u8, u8, Of);

struct Case {
    name: String,
    host: Host,
    records: Vec<Record>,
    /// Whether the certificate is expected to verify: by us, by Postfix and by GnuTLS.
    verified: [bool; 3],
}

fn cases() -> Vec<Case> {
    let mut all = Vec::new();
    let mut add = |name: &str, host, records: &[Record], verified| {
        all.push(Case { name: format!("{name}.example"), host, records: records.to_vec(), verified });
    };
    for selector in [0, 1] {
        for matching in [0, 1, 2] {
            for (usage, of) in [(2, Of::Ca), (3, Of::Host)] {
                let name = format!("u{usage}s{selector}m{matching}");
                let record = |of| (usage, selector, matching, of);
                add(&name, Host::Good, &[record(of)], [true; 3]);
                let wrong = [record(Of::Other)];
                add(&format!("{name}-wrong"), Host::Good, &wrong, [false; 3]);
            }
        }
    }
    // Usages 0 and 1 (PKIX-TA and PKIX-EE) are unusable for SMTP (RFC 7672 section 3.1.3).
    add("pkix-ta", Host::Good, &[(0, 0, 1, Of::Ca)], [false, false, true]);
    add("pkix-ee", Host::Good, &[(1, 1, 1, Of::Host)], [false, false, true]);
    for (name, host, compared) in [("misnamed", Host::Misnamed, false), ("expired", Host::Expired, true)] {
        let own = [(3, 1, 1, Of::Host)];
        add(&format!("{name}-ee"), host, &own, [true; 3]);
        let ca = [(2, 0, 1, Of::Ca)];
        add(&format!("{name}-ta"), host, &ca, [false, false, !compared]);
    }
    add("alone", Host::Alone, &[(2, 0, 1, Of::Ca)], [false; 3]);
    for (name, selector) in [("alone-whole", 0), ("alone-key", 1)] {
        let record = [(2, selector, 0, Of::Ca)];
        add(name, Host::Alone, &record, [true, true, false]);
    }
    for (name, host, verified) in [
        ("cn", Host::CommonName, true),
        ("cn-ca", Host::CommonNameCa, true),
        ("cn-v1", Host::VersionOne, true),
        ("cn-overruled", Host::CommonNameOverruled, false),
    ] {
        add(name, host, &[(2, 0, 1, Of::Ca)], [verified, verified, true]);
    }
    let two = [(3, 1, 1, Of::Other), (3, 1, 1, Of::Host)];
    add("two", Host::Good, &two, [true; 3]);
    let weaker = [(3, 1, 2, Of::Other), (3, 1, 1, Of::Host)];
    add("weaker", Host::Good, &weaker, [false, false, true]);
    all
}

/// The certificate that OpenSSL 3.0 issues if it is given no extensions.
fn version_one(name: &str, key: &KeyPair, ca: &[u8], ca_key: &KeyPair) -> CertificateDer<'static> {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("key"), key.serialize_pem()).unwrap();
    fs::write(folder.path().join("ca"), ca).unwrap();
    fs::write(folder.path().join("ca-key"), ca_key.serialize_pem()).unwrap();
    let script = format!(
        "openssl req -new -key key -subj /CN={name} | \
         openssl x509 -req -CA ca -CAform DER -CAkey ca-key -outform DER"
    );
    let mut command = std::process::Command::new("sh");
    let output = command.args(["-c", &script]).current_dir(&folder).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout.into()
}

/// Starts the server for `case`, and returns it with the data of its TLSA records.
async fn host(case: &Case) -> (FakeServer, Vec<String>) {
    let params = |name: &str, is_ca| {
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = is_ca;
        params
    };
    let ca_key = KeyPair::generate().unwrap();
    let root = params("ca.example", IsCa::Ca(BasicConstraints::Unconstrained));
    let ca = root.self_signed(&ca_key).unwrap().der().clone();
    let name = match case.host {
        Host::Misnamed => "other.example".to_owned(),
        _ => format!("mx.{}", case.name),
    };
    let mut own = params(&name, IsCa::NoCa);
    if case.host == Host::Expired {
        own.not_before = rcgen::date_time_ymd(2010, 1, 1);
        own.not_after = rcgen::date_time_ymd(2020, 1, 1);
    }
    match case.host {
        Host::CommonName => own.subject_alt_names.clear(),
        Host::CommonNameCa => (own.subject_alt_names, own.is_ca) = (Vec::new(), root.is_ca),
        Host::CommonNameOverruled => own.subject_alt_names.clone_from(&root.subject_alt_names),
        _ => {}
    }
    let key = KeyPair::generate().unwrap();
    let own = if case.host == Host::VersionOne {
        version_one(&name, &key, &ca, &ca_key)
    } else {
        let signed = own.signed_by(&key, &Issuer::new(root, ca_key));
        signed.unwrap().der().clone()
    };
    let mut shown = vec![own.clone(), ca.clone()];
    if case.host == Host::Alone {
        shown.pop();
    }
    // Build the certified key by hand, because `with_single_cert` would reject a version 1
    // certificate.
    let provider = sealane_runtime::identity::provider();
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let shown = CertifiedKey::new(shown, provider.key_provider.load_private_key(key).unwrap());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(shown)));
    let certificate = ServerCertificate { config: Arc::new(config), pin: [0; 32] };
    let other = params("other.example", IsCa::NoCa);
    let other = other.self_signed(&KeyPair::generate().unwrap()).unwrap();
    let data = |record: &Record| {
        let (usage, selector, matching, of) = *record;
        let certificate = match of {
            Of::Host => &own,
            Of::Ca => &ca,
            Of::Other => other.der(),
        };
        let parsed = X509Certificate::from_der(certificate).unwrap().1;
        let selected = match selector {
            0 => certificate.as_ref(),
            _ => parsed.tbs_certificate.subject_pki.raw,
        };
        let data = match matching {
            0 => selected.to_vec(),
            1 => Sha256::digest(selected).to_vec(),
            _ => Sha512::digest(selected).to_vec(),
        };
        format!("{usage} {selector} {matching} {}", HEXLOWER.encode(&data))
    };
    let records = case.records.iter().map(data).collect();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    (server, records)
}

struct Unbound(Child);

impl Drop for Unbound {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a validating Unbound resolver, and writes the files that make Postfix and GnuTLS use it.
fn unbound(folder: &Path, tree: &SignedTree) -> Unbound {
    let here = folder.display();
    let server = tree.address;
    let config = format!(
        "server:\n  interface: {RESOLVER}\n  port: 53\n  username: \"\"\n  chroot: \"\"\n  directory: \"{here}\"\n  \
         pidfile: \"\"\n  use-syslog: no\n  do-ip6: no\n  do-not-query-localhost: no\n  num-threads: 1\n  \
         trust-anchor-file: \"{here}/anchor\"\nstub-zone:\n  name: \".\"\n  stub-addr: {}@{}\n",
        server.ip(),
        server.port()
    );
    let resolver = format!("nameserver {RESOLVER}\noptions trust-ad\n");
    for (name, text) in [
        ("unbound.conf", config.as_str()),
        ("anchor", &tree.anchor),
        ("resolv.conf", &resolver),
        ("main.cf", "compatibility_level = 3.6\ninet_protocols = ipv4\n"),
    ] {
        fs::write(folder.join(name), text).unwrap();
    }
    let mut unbound = std::process::Command::new("unbound")
        .args(["-d", "-c", "unbound.conf"])
        .current_dir(folder)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|e| panic!("unbound: {e}. `make packages-test` installs it"));
    let mut output = BufReader::new(unbound.stderr.take().unwrap()).lines();
    let started = output.by_ref().map(Result::unwrap).find(|line| {
        assert!(!line.contains("error"), "{line}");
        line.contains("start of service")
    });
    assert!(started.is_some(), "unbound does not start");
    // Keep draining Unbound's output, so that it never blocks on a full pipe.
    std::thread::spawn(move || output.for_each(drop));
    Unbound(unbound)
}

/// Runs `program` with our resolver as its only name server, and returns its output.
async fn output_of(folder: &Path, program: &[&str]) -> String {
    let mut command = tokio::process::Command::new("unshare");
    command.args(["--mount", "sh", "-c", INSIDE, "inside"]);
    command.args(program).current_dir(folder);
    command.env("MAIL_CONFIG", folder).kill_on_drop(true);
    let output = tokio::time::timeout(TIMEOUT, command.output()).await;
    let output = output.expect("it answers in time").unwrap();
    let text = [output.stdout, output.stderr].concat();
    String::from_utf8_lossy(&text).into_owned()
}

#[tokio::test]
async fn dane_verdicts_match_postfix_and_gnutls_except_as_documented() {
    let mut all = Vec::new();
    let mut zone = String::new();
    for case in cases() {
        let (server, records) = host(&case).await;
        let name = &case.name;
        let port = server.address.port();
        zone.push_str(&format!("{name}. 60 IN MX 1 mx.{name}.\nmx.{name}. 60 IN A 127.0.0.1\n"));
        for record in records {
            zone.push_str(&format!("_{port}._tcp.mx.{name}. 60 IN TLSA {record}\n"));
        }
        all.push((case, server));
    }
    let tree = SignedTree::start(&[("example", Signed::Well, zone)]);
    let folder = tempfile::tempdir().unwrap();
    let _unbound = unbound(folder.path(), &tree);
    let mut differences = Vec::new();
    for (case, server) in all {
        let port = server.address.port();
        let setup = Setup {
            route: None,
            resolver: resolver(&tree, port, HashMap::new()),
            ..Setup::route_to(server.address, &Authority::new().roots)
        };
        let ours = outcome(setup, &case.name, lease(&[BOB])).await;
        let host = format!("mx.{}", case.name);
        let bracketed = format!("[{host}]:{port}");
        let port = port.to_string();
        let postfix = ["posttls-finger", "-c", "-l", "dane", &bracketed];
        let postfix = output_of(folder.path(), &postfix).await;
        // Without --local-dns, danetool would query the Internet instead of our resolver.
        let gnutls = ["danetool", "--local-dns", "--check", &host, "--port", &port];
        let gnutls = [&gnutls[..], &["--proto", "tcp", "--starttls-proto", "smtp"]].concat();
        let gnutls = output_of(folder.path(), &gnutls).await;
        assert!(postfix.contains("TLS connection established"), "{postfix}");
        assert!(gnutls.contains("Certificate usage: "), "{gnutls}");
        let found = [
            ours.ends_with("delivered dane"),
            postfix.contains("Verified TLS connection"),
            gnutls.contains("Certificate matches"),
        ];
        if found != case.verified {
            let what = format!("{}: {found:?}, {ours}\n{postfix}{gnutls}", case.name);
            differences.push(what);
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
