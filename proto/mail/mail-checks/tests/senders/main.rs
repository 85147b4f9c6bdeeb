//! Tests of sender authentication against a test DNS server. Our own code makes the DKIM
//! signatures, and mail-auth makes the ARC seals.
#![allow(clippy::unwrap_used, reason = "tests")]

mod authors;
mod cost;
mod dmarc;
mod feedback;
mod name_servers;
mod spf;
mod spf_suite;
mod zone;

use mail_auth::{
    ArcOutput, AuthenticatedMessage, AuthenticationResults, DkimResult,
    arc::{ArcSealer, Set},
    common::{
        crypto::{RsaKey, Sha256},
        headers::{Header, HeaderWriter},
    },
};
use sealane_dkim::{Algorithm, Key, Reader, Signer, value};
use sealane_mail_checks::{Checker, Evidence, Report, Session};
use std::time::{SystemTime, UNIX_EPOCH};
use zone::Zone;

/// The address that the SPF record of bank.example authorizes.
const OWN: &str = "192.0.2.1";
const ELSEWHERE: &str = "198.51.100.9";

const MESSAGE: &str = "From: Ann <ann@bank.example>\r\nTo: bob@served.example\r\nSubject: x\r\n\r\nDear Bob\r\n";

struct World {
    checker: Checker,
    bank: Signer,
    list: Key,
}

fn signer(domain: &str) -> Signer {
    Signer { domain: domain.into(), selector: "e1".into(), key: Key::generate(Algorithm::Ed25519).unwrap() }
}

fn record(key: &Key) -> String {
    value(key.algorithm(), &key.public().unwrap())
}

impl World {
    async fn new() -> Self {
        let bank = signer("bank.example");
        let list = Key::generate(Algorithm::Rsa).unwrap();
        let zone = Zone::default()
            .txt("bank.example", &format!("v=spf1 ip4:{OWN} -all"))
            .txt("_dmarc.bank.example", "v=DMARC1; p=reject")
            .txt("e1._domainkey.bank.example", "unrelated")
            .txt("e1._domainkey.bank.example", &record(&bank.key))
            .txt("other.example", &format!("v=spf1 ip4:{ELSEWHERE} -all"))
            .txt("list.example", &format!("v=spf1 ip4:{ELSEWHERE} -all"))
            .txt("s1._domainkey.list.example", &record(&list))
            .txt("s1._domainkey.alumni.example", &record(&list))
            .txt("_dmarc.careful.example", "v=DMARC1; p=quarantine");
        Self { checker: zone.checker().await, bank, list }
    }

    async fn check(&self, client: &str, from: &str, message: &str) -> Report {
        self.check_for(client, from, message, &[]).await
    }

    async fn check_for(&self, client: &str, from: &str, message: &str, sealers: &[String]) -> Report {
        let session = session(client, from);
        check(&self.checker, &session, message, sealers).await
    }
}

fn session(client: &str, from: &str) -> Session {
    Session { client: client.parse().ok(), helo: "other.example".into(), reverse_path: from.into() }
}

async fn check(checker: &Checker, session: &Session, message: &str, sealers: &[String]) -> Report {
    let mut evidence = Evidence::default();
    for piece in message.as_bytes().chunks(100) {
        evidence.push(piece).unwrap();
    }
    Box::pin(checker.check(&mut evidence, session, sealers)).await
}

fn signed(signer: &Signer, message: &str) -> String {
    let mut reader = Reader::default();
    reader.push(message.as_bytes());
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let field = signer.sign(&reader.finish().unwrap(), now).unwrap();
    field + message
}

fn words(report: &Report) -> String {
    let words = report.facts.named().map(|(name, word)| format!("{name}={word}"));
    words.join(" ")
}

#[tokio::test]
async fn mail_is_rejected_if_neither_spf_nor_dkim_aligns_with_its_author() {
    let world = World::new().await;
    let good = signed(&world.bank, MESSAGE);
    let changed = good.replace("Dear", "dear");
    let twice = format!("From: eve@other.example\r\n{MESSAGE}");
    let careful = MESSAGE.replace("bank.example", "careful.example");
    for (client, from, message, expected, is_refused) in [
        (OWN, "ann@bank.example", MESSAGE, "spf=pass dkim=none dmarc=pass arc=none", false),
        (ELSEWHERE, "ann@bank.example", MESSAGE, "spf=fail dkim=none dmarc=fail arc=none", true),
        // SPF passes, but for a domain other than the author's.
        (ELSEWHERE, "eve@other.example", MESSAGE, "spf=pass dkim=none dmarc=fail arc=none", true),
        (ELSEWHERE, "", MESSAGE, "spf=pass dkim=none dmarc=fail arc=none", true),
        (ELSEWHERE, "eve@other.example", &good, "spf=pass dkim=pass dmarc=pass arc=none", false),
        (ELSEWHERE, "eve@other.example", &changed, "spf=pass dkim=fail dmarc=fail arc=none", true),
        // With two From fields, a mail client may show either.
        (ELSEWHERE, "eve@other.example", &twice, "spf=pass dkim=none dmarc=fail arc=none", true),
        (ELSEWHERE, "eve@other.example", &careful, "spf=pass dkim=none dmarc=fail arc=none", false),
        (ELSEWHERE, "eve@other.example", "\r\nno field\r\n", "spf=pass dkim=none dmarc=none arc=none", false),
    ] {
        let report = world.check(client, from, message).await;
        assert_eq!(words(&report), expected, "{from} {message}");
        let reply = report.refusal().map(|r| r.to_string());
        assert_eq!(reply.is_some(), is_refused, "{reply:?}");
        if let Some(reply) = reply {
            assert!(reply.starts_with("550 5.7.26 bank.example "), "{reply}");
        }
    }
    let text = world.check(ELSEWHERE, "eve@other.example", &good).await;
    let text: String = text.findings.iter().map(ToString::to_string).collect();
    let start = ";\r\n\tspf=pass\r\n\tsmtp.mailfrom=other.example;\r\n\tdkim=pass\r\n\theader.d=bank.example\r\n\
                 \theader.s=e1\r\n\t";
    let end = ";\r\n\tdmarc=pass\r\n\theader.from=bank.example\r\n\tpolrec.p=reject";
    assert!(text.starts_with(start) && text.ends_with(end), "{text}");
}

#[tokio::test]
async fn a_dns_failure_neither_causes_nor_prevents_a_rejection() {
    let world = World::new().await;
    let broken = MESSAGE.replace("bank.example", "broken.example");
    let report = world.check(ELSEWHERE, "ann@broken.example", &broken).await;
    assert_eq!(words(&report), "spf=temperror dkim=none dmarc=temperror arc=none");
    assert_eq!(report.refusal(), None);
    // The client's address is unknown.
    let report = world.check("", "ann@bank.example", MESSAGE).await;
    assert_eq!((report.facts.dmarc, report.refusal()), ("temperror", None));
    // A signature from an unrelated domain whose DNS times out must not save a forged message.
    let forged = signed(&signer("slow.example"), MESSAGE);
    let report = world.check(ELSEWHERE, "eve@other.example", &forged).await;
    assert_eq!(words(&report), "spf=pass dkim=temperror dmarc=fail arc=none");
    assert!(report.refusal().is_some());
}

#[tokio::test]
async fn a_signature_with_an_impossible_selector_is_a_permerror() {
    let world = World::new().await;
    for selector in ["missing", "a..b", "a+b", &"x".repeat(300)] {
        let forger = Signer { selector: selector.into(), ..signer("bank.example") };
        let forged = signed(&forger, MESSAGE);
        let report = world.check(ELSEWHERE, "eve@other.example", &forged).await;
        let expected = "spf=pass dkim=permerror dmarc=fail arc=none";
        assert_eq!(words(&report), expected, "{selector}");
    }
}

#[tokio::test]
async fn a_trusted_arc_sealer_overrides_a_dmarc_rejection() {
    let world = World::new().await;
    let key = rustls_pki_types::PrivatePkcs8KeyDer::from(world.list.to_der().unwrap());
    let key = RsaKey::<Sha256>::from_key_der(key.into()).unwrap();
    let changed = signed(&world.bank, MESSAGE).replace("Dear Bob\r\n", "Dear Bob\r\n-- \r\nThe list\r\n");
    let message = AuthenticatedMessage::parse(changed.as_bytes()).unwrap();
    let before = world.check(OWN, "ann@bank.example", MESSAGE).await;
    let results: String = before.findings.iter().map(ToString::to_string).collect();
    let results = results.replace("\r\n\t", " ");
    let sealer = ArcSealer::from_key(key).domain("list.example").selector("s1").headers(["From", "To", "Subject"]);
    let seal = |results: &str| {
        // mail-auth can seal only results that it generated, so pass ours as part of the host name.
        let name = format!("list.example{results}");
        let results = AuthenticationResults::new(&name);
        let set = sealer.seal(&message, &results, &ArcOutput::default()).unwrap();
        set.to_header() + &changed
    };
    let trusted: &[String] = &["list.example".to_owned()];
    let nobody: &[String] = &[];
    let sealed = seal(&results);
    for (message, sealers, is_refused) in [
        (&sealed, trusted, false),
        (&sealed, nobody, true),
        (&sealed.replace("The list", "the list"), trusted, true),
        (&seal(&results.replace("dmarc=pass", "dmarc=fail")), trusted, true),
    ] {
        let from = "list-bounces@list.example";
        let report = world.check_for(ELSEWHERE, from, message, sealers).await;
        assert_eq!(report.refusal().is_some(), is_refused, "{}", words(&report));
        assert_eq!(report.facts.dmarc, "fail");
    }
}

/// Adds an ARC set in the name of `domain`, which declares the chain so far valid.
fn sealed(key: &Key, domain: &str, message: &str) -> String {
    fn borrowed<'x, T>(field: &'x Header<'x, T>) -> Header<'x, &'x T> {
        Header::new(field.name, field.value, &field.header)
    }
    let parsed = AuthenticatedMessage::parse(message.as_bytes()).unwrap();
    let mut chain = ArcOutput::default();
    for (n, seal) in parsed.as_headers.iter().enumerate() {
        chain = chain.with_result(DkimResult::Pass).with_set(Set {
            signature: borrowed(&parsed.ams_headers[n]),
            seal: borrowed(seal),
            results: borrowed(&parsed.aar_headers[n]),
        });
    }
    let key = rustls_pki_types::PrivatePkcs8KeyDer::from(key.to_der().unwrap());
    let sealer = ArcSealer::from_key(RsaKey::<Sha256>::from_key_der(key.into()).unwrap())
        .domain(domain)
        .selector("s1")
        .headers(["From"]);
    let results = AuthenticationResults::new(domain);
    sealer.seal(&parsed, &results, &chain).unwrap().to_header() + message
}

#[tokio::test]
async fn a_chain_passes_only_with_the_key_of_every_sealer() {
    let world = World::new().await;
    for (first, second, expected) in [
        ("list.example", "alumni.example", "pass"),
        ("list.example", "list.example", "pass"),
        ("missing.example", "alumni.example", "fail"),
        ("list.example", "broken.example", "fail"),
    ] {
        let message = sealed(&world.list, second, &sealed(&world.list, first, MESSAGE));
        let report = world.check(ELSEWHERE, "eve@other.example", &message).await;
        assert_eq!(report.facts.arc, expected, "{first}, {second}");
    }
}
