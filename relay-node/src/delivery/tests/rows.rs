//! Tests every row of the TLS decision table, from a signed DNS tree to the reported outcome.
use super::{
    BOB,
    bench::{Bench, Setup, lease},
    status,
};
use crate::{
    queue::lease::{Lease, OutcomeKind},
    resolve::{
        AddressGuard, Dnssec, ResolverOptions,
        sts::{Mode, StsPolicies, StsPolicy, StsPolicyStore, WebClient},
        testing::signed::{Signed, SignedTree},
    },
};
use data_encoding::HEXLOWER;
use futures_util::future::BoxFuture;
use rustls::{server::WebPkiClientVerifier, sign::CertifiedKey};
use sealane_test_kit::{
    pki::{Authority, ServerCertificate},
    smtp::{FakeServer, Script, StartTls},
};
use sealane_types::{DomainName, ReversePath};
use sealane_wire::v1::{self, tls_policy_sessions::PolicyType, tls_requirement::Level};
use std::{collections::HashMap, sync::Arc};

/// A domain for which the cluster's MTA-STS cache fails to answer.
const STS_UNKNOWN: &str = "d4-sts-unknown.example";

/// A fake of the cluster's MTA-STS cache: the policies by domain.
#[derive(Debug)]
struct Kept(HashMap<String, StsPolicy>);

impl StsPolicyStore for Kept {
    fn stored_policy<'a>(&'a self, domain: &'a str) -> BoxFuture<'a, Result<Option<StsPolicy>, String>> {
        let stored_policy = match domain {
            STS_UNKNOWN => Err("no answer".to_owned()),
            _ => Ok(self.0.get(domain).cloned()),
        };
        Box::pin(async { stored_policy })
    }
    fn save_policy<'a>(&'a self, _: &'a str, _: &'a StsPolicy) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}

fn policy(mode: Mode, mx: &str) -> StsPolicy {
    StsPolicy {
        id: "1".into(),
        mode,
        mx: vec![mx.into()],
        max_age: 86_400,
        fetched_at: sealane_runtime::world::now_ms(),
    }
}

/// The TLSA records of a test host, such as ones that match its certificate or a different one.
#[derive(Clone, Copy)]
enum Published {
    Nothing,
    Right,
    Wrong,
    /// A record with a usage that SMTP does not support.
    Unusable,
    /// A record in a zone whose signatures have expired.
    Bogus,
}

/// A test destination. Its host `mx.<name>` is in a signed zone, unless the name ends with
/// "plain.example".
struct Case {
    name: &'static str,
    tlsa: Published,
    /// The mode of the MTA-STS policy, and whether the policy lists the host.
    sts: Option<(Mode, bool)>,
    /// The certificate is valid under WebPKI.
    valid: bool,
    level: Level,
    expected: &'static str,
}

const fn case(name: &'static str, expected: &'static str) -> Case {
    Case { name, tlsa: Published::Nothing, sts: None, valid: false, level: Level::Encrypt, expected }
}

/// Returns the test cases. Each expects a row of the decision table, followed by "delivered" and
/// the verification result, or by the failure's status code.
fn cases() -> Vec<Case> {
    use Published::{Bogus, Right, Unusable, Wrong};
    let enforce = Some((Mode::Enforce, true));
    let verified = Level::Verified;
    vec![
        Case { tlsa: Right, ..case("d4.example", "D4 delivered dane") },
        Case { tlsa: Right, ..case(STS_UNKNOWN, "D4 delivered dane") },
        Case { tlsa: Right, level: Level::DaneOnly, ..case("d4-only.example", "D4 delivered dane") },
        Case { tlsa: Wrong, valid: true, ..case("d4-wrong.example", "D4 4.7.5") },
        Case { tlsa: Right, sts: enforce, valid: true, ..case("d5.example", "D5 delivered dane+webpki") },
        // DANE takes precedence over MTA-STS, whether it passes or fails.
        Case { tlsa: Right, sts: enforce, ..case("d5-sts.example", "D5 delivered dane") },
        Case { tlsa: Wrong, sts: enforce, valid: true, ..case("d5-dane.example", "D5 4.7.5") },
        Case { tlsa: Unusable, ..case("d6.example", "D6 delivered failed:unknown issuer") },
        Case { tlsa: Unusable, level: verified, valid: true, ..case("d7.example", "D7 delivered webpki") },
        Case { tlsa: Unusable, level: verified, ..case("d7-not.example", "D7 4.7.5") },
        Case { tlsa: Bogus, valid: true, ..case("d8.example", "D8 4.7.5") },
        Case { sts: enforce, valid: true, ..case("d9.example", "D9 delivered webpki") },
        Case { sts: enforce, ..case("d9-not.example", "D9 4.7.5") },
        case("d10.example", "D10 delivered failed:unknown issuer"),
        Case { level: verified, valid: true, ..case("d11.example", "D11 delivered webpki") },
        Case { level: verified, ..case("d11-not.example", "D11 4.7.5") },
        Case { sts: enforce, valid: true, ..case("d13.plain.example", "D13 delivered webpki") },
        Case { sts: enforce, ..case("d13-not.plain.example", "D13 4.7.5") },
        Case { sts: Some((Mode::Testing, false)), ..case("d14.plain.example", "D14 delivered failed:unknown issuer") },
        Case {
            sts: Some((Mode::Testing, true)),
            ..case("d14-not.plain.example", "D14 delivered failed:unknown issuer")
        },
        Case {
            sts: Some((Mode::Testing, true)),
            valid: true,
            ..case("d14-valid.plain.example", "D14 delivered webpki")
        },
        // TLSA records in an unsigned zone are ignored.
        Case { tlsa: Wrong, ..case("d15.plain.example", "D15 delivered failed:unknown issuer") },
        Case { level: verified, valid: true, ..case("d17.plain.example", "D17 4.7.5") },
        Case { level: Level::DaneOnly, valid: true, ..case("d17.example", "D17 4.7.5") },
        Case { tlsa: Unusable, level: Level::DaneOnly, ..case("d17-unusable.example", "D17 4.7.5") },
        Case { sts: Some((Mode::Enforce, false)), valid: true, ..case("d22.plain.example", "D22 4.7.5") },
        Case { tlsa: Right, sts: Some((Mode::Enforce, false)), ..case("d5-omitted.example", "D5 delivered dane") },
        Case {
            tlsa: Wrong,
            sts: Some((Mode::Enforce, false)),
            valid: true,
            ..case("d5-omitted-wrong.example", "D5 4.7.5")
        },
        Case { tlsa: Unusable, sts: Some((Mode::Enforce, false)), valid: true, ..case("d22.example", "D22 4.7.5") },
    ]
}

/// Returns the failure that the TLS report is expected to contain for a case.
fn reported(name: &str) -> &'static str {
    match name.trim_end_matches(".example") {
        "d4-wrong" | "d5-dane" | "d5-omitted-wrong" | "d17-unusable" => "Tlsa tlsa-invalid",
        "d7-not" => "Tlsa certificate-not-trusted",
        "d8" => "Tlsa dnssec-invalid",
        "d9-not" | "d13-not.plain" | "d14-not.plain" => "Sts certificate-not-trusted",
        "d11-not" => "NoPolicyFound certificate-not-trusted",
        "d17" => "NoPolicyFound dane-required",
        "d14.plain" | "d22" | "d22.plain" => "Sts validation-failure",
        _ => "",
    }
}

/// Returns the DNS records of a case whose server listens on `port`, and a separate zone if the
/// case needs one.
fn records(case: &Case, port: u16, pin: &[u8; 32]) -> (String, Option<String>) {
    let name = case.name;
    let mut records = format!("{name}. 60 IN MX 10 mx.{name}.\nmx.{name}. 60 IN A 127.0.0.1\n");
    let (usage, pin) = match case.tlsa {
        Published::Nothing => return (records, None),
        Published::Bogus => return (records, Some(format!("_tcp.mx.{name}"))),
        Published::Right => (3, *pin),
        Published::Wrong => (3, [7; 32]),
        Published::Unusable => (1, *pin),
    };
    let pin = HEXLOWER.encode(&pin);
    records.push_str(&format!("_{port}._tcp.mx.{name}. 60 IN TLSA {usage} 1 1 {pin}\n"));
    (records, None)
}

pub(super) fn resolver(tree: &SignedTree, port: u16, stored_policy: HashMap<String, StsPolicy>) -> ResolverOptions {
    let guard = AddressGuard { allow_private: true };
    // The web client is never used, because the tree has no TXT record that announces an MTA-STS
    // policy.
    let web = WebClient::new(Authority::new().roots, guard, 1);
    ResolverOptions {
        nameservers: vec![tree.address],
        dnssec: Dnssec::Require,
        anchors: tree.anchors.clone(),
        sts: Some(Arc::new(StsPolicies::new(web, Arc::new(Kept(stored_policy))))),
        allow_private: true,
        exchange_port: port,
        ..ResolverOptions::default()
    }
}

/// Runs one attempt to `domain`, and returns the decision row and the outcome as text.
pub(super) async fn outcome(setup: Setup, domain: &str, lease: Lease) -> String {
    attempt(&setup.build(), domain, lease).await
}

async fn attempt(bench: &Bench, domain: &str, lease: Lease) -> String {
    let destination = DomainName::parse(domain).unwrap();
    let mut lease = lease;
    lease.envelope.destination = destination;
    let outcomes = bench.deliver(lease).await;
    let o = &outcomes[0];
    let end = if o.kind == OutcomeKind::Delivered {
        let tls = o.tls.as_ref().unwrap();
        format!("delivered {}", tls.verification)
    } else {
        assert_eq!(o.kind == OutcomeKind::Failed, status(o).starts_with('5'));
        status(o)
    };
    format!("{} {end}", o.tls_row.unwrap())
}

async fn server(certificate: &ServerCertificate) -> FakeServer {
    FakeServer::start(Script::good(StartTls::Good(certificate.clone()))).await
}

fn level(level: Level) -> v1::TlsRequirement {
    v1::TlsRequirement { level: level.into(), ..Default::default() }
}

#[tokio::test]
async fn what_a_domain_publishes_decides_what_its_hosts_must_prove() {
    let authority = Authority::new();
    let mut running = Vec::new();
    let mut signed = String::new();
    let mut plain = String::new();
    let mut zones = Vec::new();
    let mut stored_policy = HashMap::new();
    for case in cases() {
        let host = format!("mx.{}", case.name);
        let certificate =
            if case.valid { authority.server(&[&host]) } else { Authority::new().server(&["other.example"]) };
        let server = server(&certificate).await;
        let (records, zone) = records(&case, server.address.port(), &certificate.pin);
        if case.name.ends_with("plain.example") {
            plain.push_str(&records);
        } else {
            signed.push_str(&records);
        }
        zones.extend(zone);
        if let Some((mode, named)) = case.sts {
            let mx = if named { host.as_str() } else { "*.other.example" };
            stored_policy.insert(case.name.to_owned(), policy(mode, mx));
        }
        running.push((case, server));
    }
    let mut all = vec![("example", Signed::Well, signed), ("plain.example", Signed::Not, plain)];
    all.extend(zones.iter().map(|z| (z.as_str(), Signed::Expired, String::new())));
    let tree = SignedTree::start(&all);
    for (case, server) in running {
        let setup = Setup {
            route: None,
            tls: level(case.level),
            resolver: resolver(&tree, server.address.port(), stored_policy.clone()),
            ..Setup::route_to(server.address, &authority.roots)
        };
        let bench = setup.build();
        let found = attempt(&bench, case.name, lease(&[BOB])).await;
        assert_eq!(found, case.expected, "{}", case.name);
        if found.starts_with("D5 delivered") {
            // The report names DANE as the policy that was applied, and no failure of MTA-STS.
            let domains = bench.engine.sessions.take().into_values().flatten();
            let policies = domains.flat_map(|d| d.policies);
            let all: Vec<_> = policies.map(|p| (p.r#type(), p.successful, p.failures.len())).collect();
            assert_eq!(all, [(PolicyType::Tlsa, 1, 0)], "{}", case.name);
        }
        let counted = bench.counted().join(", ");
        assert_eq!(counted, reported(case.name), "{}", case.name);
        let sent = server.seen(|s| s.commands.iter().any(|c| c.starts_with("MAIL")));
        assert_eq!(sent, found.contains("delivered"), "{}", case.name);
        // The SNI name must be the TLSA base domain, here the MX host (RFC 7672 section 8.1).
        let host = Some(format!("mx.{}", case.name));
        server.seen(|s| assert!(s.names.iter().all(|name| *name == host), "{:?}", s.names));
    }
}

#[tokio::test]
async fn rows_that_no_certificate_changes() {
    let certificate = Authority::new().server(&["other.example"]);
    let server = server(&certificate).await;
    let port = server.address.port();
    let wrong = HEXLOWER.encode(&[7; 32]);
    let right = HEXLOWER.encode(&certificate.pin);
    let signed = format!(
        "null.example. 60 IN MX 0 .\nmx.example. 60 IN A 127.0.0.1\n_{port}._tcp.mx.example. 60 IN TLSA 3 1 1 {right}\n\
         bad.example. 60 IN MX 1 bad-mx.example.\nbad-mx.example. 60 IN A 127.0.0.1\n\
         _{port}._tcp.bad-mx.example. 60 IN TLSA 3 1 1 {wrong}\n"
    );
    let plain = "d12.plain.example. 60 IN MX 1 mx.example.\nd16.plain.example. 60 IN A 127.0.0.1\n";
    let expired = "expired.example. 60 IN MX 1 mx.example.\n";
    let tree = SignedTree::start(&[
        ("example", Signed::Well, signed),
        ("plain.example", Signed::Not, plain.to_owned()),
        ("expired.example", Signed::Expired, expired.to_owned()),
    ]);
    let any = || lease(&[BOB]);
    let mut require_tls = any();
    require_tls.envelope.parameters.require_tls = true;
    let mut report = require_tls.clone();
    report.envelope.reverse_path = ReversePath::parse("").unwrap();
    let mut tls_optional = any();
    tls_optional.envelope.parameters.tls_optional = true;
    for (domain, lease, expected) in [
        ("expired.example", any(), "D1 4.4.3"),
        ("none.example", any(), "D2 5.1.2"),
        ("null.example", any(), "D3 5.1.10"),
        ("d12.plain.example", any(), "D12 delivered dane"),
        // REQUIRETLS demands a verified host, and `TLS-Required: No` waives verification (RFC
        // 8689).
        ("d16.plain.example", require_tls, "D16 5.7.30"),
        ("d16.plain.example", report, "D15 delivered failed:unknown issuer"),
        ("bad.example", any(), "D4 4.7.5"),
        ("bad.example", tls_optional, "D18 delivered failed:unknown issuer"),
    ] {
        let setup = Setup {
            route: None,
            resolver: resolver(&tree, port, HashMap::new()),
            ..Setup::route_to(server.address, &Authority::new().roots)
        };
        let bench = setup.build();
        assert_eq!(attempt(&bench, domain, lease).await, expected, "{domain}");
        let bogus = bench.counted() == ["NoPolicyFound dnssec-invalid"];
        assert_eq!(bogus, domain == "expired.example", "{domain}");
    }
}

#[tokio::test]
async fn a_peer_has_to_ask_for_our_certificate() {
    let authority = Authority::new();
    let made = rcgen::generate_simple_self_signed(vec!["relay.sealane.example".into()]).unwrap();
    let key = made.signing_key.serialize_der();
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let own = CertifiedKey::from_der(
        vec![made.cert.der().clone()],
        rustls::pki_types::PrivateKeyDer::Pkcs8(key.into()),
        &provider,
    );
    let own = Arc::new(own.unwrap());
    let mut trusted = rustls::RootCertStore::empty();
    trusted.add(made.cert.der().clone()).unwrap();
    let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(trusted), Arc::new(provider));
    let names = ["127.0.0.1"];
    let asking = authority.issue(&names).server(clients.build().unwrap());
    for (certificate, expected) in [(asking, "D19 delivered secure:127.0.0.1"), (authority.server(&names), "D19 4.7.5")]
    {
        let server = server(&certificate).await;
        let own = Arc::clone(&own);
        let setup = Setup {
            tls: v1::TlsRequirement { roots_pem: authority.pem.clone(), ..level(Level::Peer) },
            own: Some(Arc::new(move || Arc::clone(&own))),
            ..Setup::route_to(server.address, &authority.roots)
        };
        assert_eq!(outcome(setup, "dest.example", lease(&[BOB])).await, expected);
    }
}
