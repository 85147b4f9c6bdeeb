//! Certification paths, compared with `openssl cms -verify`.
use super::{found, now, one, openssl::Openssl};
use crate::{Signed, Trust, ber, certificate};

const CA: &str = "basicConstraints = critical, CA:TRUE";
const ALICE: &str = "subjectAltName = email:alice@law.example";

/// A root, and keys for an issuer and a signer.
fn scene() -> Openssl {
    let openssl = Openssl::new();
    openssl.person("ca", "ec:P-256", "root");
    openssl.person("alice", "ec:P-256", "mail");
    openssl
}

/// Signs as Alice with the certificate of `ca`, and trusts `trusted`. Expects a pass, or `policy`
/// with the words of `refusal`. Returns whether openssl accepts the message.
fn check_path(openssl: &Openssl, trusted: &str, refusal: Option<&str>) -> bool {
    let sign = "-sign -signer alice.pem -inkey alice.key -certfile ca.pem";
    let message = openssl.cms("Content-Type: text/plain\n\nDear court\n", sign);
    let trust = Trust::default().with_roots(&openssl.read(&format!("{trusted}.pem")));
    let findings = found("From: alice@law.example\n", &message, &trust.unwrap());
    let (_, result, reason) = one(&findings);
    let expected = refusal.map_or(Signed::Pass, |_| Signed::Policy);
    assert_eq!(result, expected, "{refusal:?}: {reason}");
    assert!(reason.contains(refusal.unwrap_or("holds")), "{reason}");
    let verify = format!("cms -verify -in message -CAfile {trusted}.pem -partial_chain -out out");
    openssl.try_run("", &verify)
}

/// Issues both certificates with these extensions. The verdict must be openssl's, whether the root
/// or the issuer is trusted.
fn agree(openssl: &Openssl, of_issuer: &str, of_signer: &str, refusal: Option<&str>) {
    openssl.issue("ca", "ca", "root", of_issuer, "");
    openssl.issue("alice", "alice", "ca", of_signer, "");
    for trusted in ["root", "ca"] {
        let accepted = check_path(openssl, trusted, refusal);
        assert_eq!(accepted, refusal.is_none(), "{of_issuer} {of_signer}");
    }
}

#[test]
fn name_constraints_permit_and_exclude_as_in_openssl() {
    let openssl = scene();
    let names = format!("{ALICE}, DNS:a.law.example, IP:192.0.2.1, URI:https://a.law.example/x");
    for (constraint, is_permitted) in [
        ("permitted;email:law.example", true),
        ("permitted;email:alice@law.example", true),
        ("permitted;email:other.example, permitted;email:LAW.example", true),
        ("permitted;email:.example", true),
        ("permitted;email:.law.example", false),
        ("permitted;email:aw.example", false),
        ("permitted;email:bob@law.example", false),
        ("excluded;email:law.example", false),
        ("excluded;email:other.example", true),
        ("permitted;dirName:dir\n[dir]\nO = LAW", true),
        ("permitted;dirName:dir\n[dir]\nO = Other", false),
        ("excluded;dirName:dir\n[dir]\nO = law", false),
        ("permitted;DNS:law.example, permitted;URI:.law.example", true),
        ("permitted;DNS:aw.example", false),
        ("permitted;IP:192.0.2.0/255.255.255.0", true),
        ("excluded;IP:0.0.0.0/0.0.0.0", false),
    ] {
        let issuer = format!("{CA}\nnameConstraints = critical, {constraint}");
        let refusal = (!is_permitted).then_some("name constraints of the issuer CN=ca");
        agree(&openssl, &issuer, &names, refusal);
    }
}

#[test]
fn critical_extensions_pass_where_openssl_passes() {
    let openssl = scene();
    for extension in [
        "certificatePolicies = critical, 2.23.140.1.5.1.1",
        "policyConstraints = critical, requireExplicitPolicy:0",
        "policyMappings = critical, 1.2.3:1.2.4",
        "inhibitAnyPolicy = critical, 0",
        "extendedKeyUsage = critical, clientAuth, emailProtection",
        "crlDistributionPoints = critical, URI:http://law.example/crl",
        "nsCertType = critical, email, emailCA",
    ] {
        let with = |others| format!("{others}\n{extension}");
        agree(&openssl, &with(CA), &with(ALICE), None);
    }
    agree(&openssl, CA, &format!("{ALICE}\n{CA}"), None);
    let unknown = format!("{ALICE}\n1.2.3.4 = critical, ASN1:NULL");
    agree(&openssl, CA, &unknown, Some("critical extension 1.2.3.4"));
}

#[test]
fn only_a_ca_for_mail_can_issue_even_if_it_is_trusted() {
    let openssl = scene();
    for (issuer, words) in [
        ("basicConstraints = CA:FALSE".to_owned(), "not that of a CA"),
        (ALICE.replace("alice", "eve"), "not that of a CA"),
        (format!("{CA}\nkeyUsage = digitalSignature"), "keyCertSign"),
        (format!("{CA}\nextendedKeyUsage = serverAuth"), "not for mail"),
    ] {
        agree(&openssl, &issuer, ALICE, Some(words));
    }
    openssl.issue("top", "root", "top", &format!("{CA}, pathlen:0"), "");
    openssl.issue("ca", "ca", "top", CA, "");
    assert!(!check_path(&openssl, "top", Some("path length")));
}

#[test]
fn an_issuer_may_sign_with_every_algorithm_that_is_allowed_and_others_are_named() {
    let openssl = scene();
    for (key, options, refusal) in [
        ("rsa:2048", "-sha512 -sigopt rsa_padding_mode:pss", None),
        ("rsa:2048", "-sha384", None),
        ("ec:P-521", "-sha256", None),
        ("ed25519", "", None),
        ("ec:P-256", "-sha1", Some("SHA-1, which can be forged: have it")),
        ("ec:brainpoolP256r1", "", Some("brainpool curve, which is not")),
        ("rsa:1024", "", Some("an RSA key of 1024 bits")),
    ] {
        openssl.person("ca", key, "root");
        openssl.issue("alice", "alice", "ca", ALICE, options);
        check_path(&openssl, "root", refusal);
        // The remedy that the reason names.
        check_path(&openssl, "alice", None);
    }
}

#[test]
fn version_1_is_refused_with_the_remedy() {
    let openssl = scene();
    let subject = "-subj /emailAddress=alice@law.example";
    openssl.run(&format!("req -new -config config -key alice.key {subject} -out request"));
    openssl.run("x509 -req -in request -CA ca.pem -CAkey ca.key -out alice.pem");
    // OpenSSL 3.2 and later write version 3 unless they are asked for version 1.
    let request = format!("req -x509v1 -config config -key alice.key {subject}");
    openssl.try_run("", &format!("{request} -CA ca.pem -CAkey ca.key -out alice.pem"));
    check_path(&openssl, "root", Some("have it reissued as version 3"));
    openssl.write("index", b"");
    openssl.write("old", b"[ca]\ndefault_ca = ca\ndatabase = index\ndefault_md = sha256\n");
    openssl.run("ca -config old -cert ca.pem -keyfile ca.key -gencrl -crldays 1 -out list");
    let error = Trust::default().with_revocations(&openssl.read("list"));
    let error = error.unwrap_err().to_string();
    assert!(error.contains("version 1") && error.contains("crlnumber"), "{error}");
}

#[test]
fn the_search_for_a_path_has_a_budget() {
    let openssl = scene();
    openssl.issue("alice", "alice", "ca", ALICE, "");
    let der = |name: &str| {
        openssl.run(&format!("x509 -in {name}.pem -outform DER -out der"));
        openssl.read("der")
    };
    // Self-signed certificates with the issuer's name: each could have issued each other one.
    let mut issuers = Vec::new();
    for _ in 0..12 {
        openssl.certify("ca", "ec:P-256", "root", &[]);
        issuers.push(der("ca"));
    }
    let signer = der("alice");
    let root = openssl.read("root.pem");
    let trust = Trust::default().with_roots(&root).unwrap();
    let issuers: Vec<&[u8]> = issuers.iter().map(Vec::as_slice).collect();
    let cost = allocation_counter::measure(|| {
        let signature = certificate::evaluate(&signer, &issuers, &trust, Err(""), now());
        assert!(signature.reason.contains("too many"), "{signature:?}");
    });
    assert!(cost.count_total < 10_000, "{cost:?}");
}

#[test]
fn a_certificate_that_was_not_verified_is_not_recommended_for_trust() {
    let openssl = scene();
    openssl.issue("alice", "alice", "ca", ALICE, "-sha1");
    let remedy = "confirm its fingerprint with its owner and trust it";
    check_path(&openssl, "root", Some(remedy));
}

/// Encodes a name of `count` equal attributes with this object identifier.
fn name(id: &[u8], count: usize) -> Vec<u8> {
    let id = ber::encode(ber::OBJECT_ID, id);
    let attribute = [id, ber::encode(ber::UTF8_STRING, b"x")].concat();
    let part = ber::encode(ber::SET, &ber::encode(ber::SEQUENCE, &attribute));
    ber::encode(ber::SEQUENCE, &part.repeat(count))
}

/// Returns a certificate with a new key, these names, and an invalid signature.
fn named(openssl: &Openssl, issuer: &[u8], subject: &[u8]) -> Vec<u8> {
    openssl.certify("any", "ec:P-256", "root", &["-outform DER"]);
    let der = openssl.read("any.pem");
    let mut outer = ber::Reader(&der).next().unwrap().inside();
    let fields = outer.next().unwrap().items();
    let mut fields: Vec<&[u8]> = fields.map(|field| field.unwrap().whole).collect();
    fields[3] = issuer;
    fields[5] = subject;
    let signed = ber::encode(ber::SEQUENCE, &fields.concat());
    ber::encode(ber::SEQUENCE, &[&signed[..], outer.0].concat())
}

#[test]
fn naming_an_issuer_does_not_print_object_identifiers() {
    let openssl = Openssl::new();
    let [small, large] = [300, 3000].map(|bytes| {
        let name = name(&[&[0x2a][..], &vec![0xff; bytes], &[0x7f]].concat(), 1);
        let issuer = certificate::Certificate::parse(&named(&openssl, &name, &name)).unwrap();
        allocation_counter::measure(|| drop(issuer.label())).bytes_total
    });
    // The two certificates are random in other parts, which may cost a few bytes more or less.
    assert!(small.abs_diff(large) < 100, "{small} and {large} bytes");
}

#[test]
fn long_names_use_up_the_budget_of_the_search() {
    let openssl = Openssl::new();
    let trust = Trust::default().with_roots(&openssl.read("root.pem"));
    let trust = trust.unwrap();
    // Five issuers of one name make 325 paths, which is within the limit on steps.
    for (attributes, words) in [(1, "no trusted issuer"), (1000, "too large")] {
        let issuer = name(&[0x55, 4, 3], attributes);
        let signer = named(&openssl, &issuer, &name(&[0x55, 4, 10], 1));
        let issuers = [(); 5].map(|()| named(&openssl, &issuer, &issuer));
        let issuers = issuers.each_ref().map(Vec::as_slice);
        let signature = certificate::evaluate(&signer, &issuers, &trust, Err(""), now());
        assert!(signature.reason.contains(words), "{signature:?}");
    }
}
