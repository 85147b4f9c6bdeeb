//! CRLs that openssl makes.
use super::{found, now, one, openssl::Openssl};
use crate::{Signed, Trust, answer_revocation_request, as_sent, expiring};
use x509_parser::{certificate::X509Certificate, pem::parse_x509_pem};

const FROM_ALICE: &str = "From: alice@law.example\n";

impl Openssl {
    /// Returns a CRL of `root` that is valid for this many days and lists the certificate
    /// `revoked`.
    pub(super) fn list(&self, days: u32, revoked: Option<&str>) -> Vec<u8> {
        let settings = "[ca]\ndefault_ca = ca\n[ca]\ndatabase = index\ndefault_md = sha256\ncrlnumber = number\n\
                        crl_extensions = list\n[list]\nauthorityKeyIdentifier = keyid\n";
        self.write("ca", settings.as_bytes());
        self.write("index", b"");
        self.write("number", b"01\n");
        let ca = "ca -config ca -cert root.pem -keyfile root.key";
        if let Some(revoked) = revoked {
            self.run(&format!("{ca} -revoke {revoked}.pem"));
        }
        self.run(&format!("{ca} -gencrl -crldays {days} -out list.pem"));
        self.read("list.pem")
    }
}

fn name(pem: &[u8]) -> Vec<u8> {
    let (_, pem) = parse_x509_pem(pem).unwrap();
    let certificate: X509Certificate<'_> = pem.parse_x509().unwrap();
    certificate.subject().as_raw().to_vec()
}

#[test]
fn a_revoked_certificate_does_not_pass_and_the_reason_has_the_date_of_the_crl() {
    let openssl = Openssl::new();
    openssl.person("alice", "ec:P-256", "mail");
    let roots = openssl.read("root.pem");
    let known = Trust::default().with_roots(&roots).unwrap();
    let itself = known.clone().with_roots(&openssl.read("alice.pem"));
    let signer = "-sign -signer alice.pem -inkey alice.key";
    let message = openssl.cms("Content-Type: text/plain\n\nDear court\n", signer);
    let revoked = openssl.list(30, Some("alice"));
    for trust in [&known, &itself.unwrap()] {
        let trust = trust.clone().with_revocations(&revoked).unwrap();
        let findings = found(FROM_ALICE, &message, &trust);
        assert_eq!(one(&findings).1, Signed::Policy);
        assert!(one(&findings).2.contains("is revoked"), "{findings:?}");
    }
    let trust = known.clone().with_revocations(&openssl.list(30, None));
    let trust = trust.unwrap();
    let sent = [FROM_ALICE.as_bytes(), &message].concat();
    for (later, words) in [(0, "list of 20"), (40 * 86_400, ", which expired on 20")] {
        let findings = crate::check(&as_sent(&sent), &trust, now() + later);
        assert_eq!(one(&findings).1, Signed::Pass, "{findings:?}");
        let list = findings[0].revocations.as_deref().unwrap();
        assert!(list.contains(words), "{list}");
    }
    // A CRL that another key signed in the issuer's name.
    let other = Openssl::new();
    let forged = known.with_revocations(&other.list(30, None)).unwrap();
    let findings = found(FROM_ALICE, &message, &forged);
    assert_eq!(one(&findings).1, Signed::Policy);
    assert!(one(&findings).2.contains("not that of the signer's issuer"));
}

#[test]
fn the_root_revokes_certificates_of_its_other_key_and_trusted_issuers() {
    let openssl = Openssl::new();
    let by_root = ["-CA root.pem", "-CAkey root.key"];
    openssl.certify("next", "ec:P-256", "root", &[&by_root.join(" "), "-subj /CN=root"]);
    openssl.certify("ca", "ec:P-256", "root", &by_root);
    for (issuer, trusted, revoked, expected) in [
        ("next", "root", None, Signed::Pass),
        ("next", "root", Some("alice"), Signed::Policy),
        ("ca", "root", Some("ca"), Signed::Policy),
        ("ca", "ca", Some("ca"), Signed::Policy),
    ] {
        let by = format!("-CA {issuer}.pem -CAkey {issuer}.key");
        openssl.certify("alice", "ec:P-256", "mail", &[&by]);
        let sign = format!("-sign -signer alice.pem -inkey alice.key -certfile {issuer}.pem");
        let message = openssl.cms("Content-Type: text/plain\n\nDear court\n", &sign);
        let trust = Trust::default().with_roots(&openssl.read(&format!("{trusted}.pem")));
        let trust = trust.unwrap().with_revocations(&openssl.list(30, revoked));
        let findings = found(FROM_ALICE, &message, &trust.unwrap());
        assert_eq!(one(&findings).1, expected, "{findings:?}");
        assert_eq!(one(&findings).2.contains("is revoked"), revoked.is_some());
    }
}

#[test]
fn a_request_for_lists_is_answered_with_those_of_the_issuers_that_it_names() {
    let openssl = Openssl::new();
    let roots = openssl.read("root.pem");
    let trust = Trust::default().with_roots(&roots).unwrap();
    let trust = trust.with_revocations(&openssl.list(30, None)).unwrap();
    let request = |fields: &str, issuer: &[u8]| {
        let issuer = data_encoding::BASE64.encode(issuer);
        let text = format!(
            "From: bob@b.example\n{fields}\nHello,\n-----BEGIN PRIVACY-ENHANCED MESSAGE-----\n\
             Proc-Type: 4,CRL-RETRIEVAL-REQUEST\nIssuer: {issuer}\n-----END PRIVACY-ENHANCED MESSAGE-----\n-- \nBob\n"
        );
        answer_revocation_request(&as_sent(text.as_bytes()), &trust)
    };
    let answer = request("", &name(&roots)).unwrap();
    let fields: String = answer.split_whitespace().collect();
    let after = |field: &str| {
        let rest = fields.split_once(field).unwrap().1;
        let end = rest.find(['-', ':']).unwrap();
        rest[..end].to_owned()
    };
    for (field, pem) in [("Originator-Certificate:", &roots), ("CRL:", &openssl.read("list.pem"))] {
        let (_, pem) = parse_x509_pem(pem).unwrap();
        let base64 = data_encoding::BASE64.encode(&pem.contents);
        assert!(after(field).starts_with(&base64), "{answer}");
    }
    assert!(answer.lines().all(|line| line.len() <= 65));
    let issuer = data_encoding::BASE64.encode(&name(&roots));
    let repeated = format!(
        "\n-----BEGIN PRIVACY-ENHANCED MESSAGE-----\nProc-Type: 4,CRL-RETRIEVAL-REQUEST\n{}\
         -----END PRIVACY-ENHANCED MESSAGE-----\n",
        format!("Issuer: {issuer}\n").repeat(20)
    );
    let once = answer_revocation_request(&as_sent(repeated.as_bytes()), &trust);
    assert_eq!(once, Some(answer));
    let unknown = request("", b"0\0").unwrap();
    assert!(unknown.starts_with("There is no list"), "{unknown}");
    for automatic in ["Auto-Submitted: auto-replied\n", "List-Id: <x.example>\n"] {
        assert_eq!(request(automatic, &name(&roots)), None);
    }
    let other = as_sent(b"From: bob@b.example\n\nPlease send the lists\n");
    assert_eq!(answer_revocation_request(&other, &trust), None);
}

#[test]
fn certificates_and_keys_that_expire_soon_are_reported() {
    let openssl = Openssl::new();
    let mut file = openssl.read("root.pem");
    file.extend(openssl.list(5, None));
    file.extend(include_bytes!("agreement/expired.key"));
    let day = 86_400;
    let warnings = |days: u64| expiring(&file, now() + days * day).join("\n");
    let key = "the OpenPGP key of expired@law.example expired on 2020-12-31";
    assert_eq!(warnings(0), key);
    assert!(warnings(6).contains("the list of revoked certificates of CN=root expired on "));
    assert!(!warnings(3600).contains("the certificate"));
    assert!(warnings(3630).contains("the certificate of CN=root expires on "));
    assert!(warnings(3660).contains("the certificate of CN=root expired on "));
}

#[test]
fn a_crl_counts_however_it_was_appended_to_another() {
    let openssl = Openssl::new();
    let other = Openssl::new();
    openssl.person("alice", "ec:P-256", "mail");
    let known = Trust::default().with_roots(&openssl.read("root.pem")).unwrap();
    let signer = "-sign -signer alice.pem -inkey alice.key";
    let message = openssl.cms("Content-Type: text/plain\n\nDear court\n", signer);
    let first = other.list(30, None);
    let second = String::from_utf8(openssl.list(30, Some("alice"))).unwrap();
    let with_mark = format!("\u{feff}{second}");
    let utf16: Vec<u8> = with_mark.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let indented = format!("  {}", second.replace('\n', "\n  "));
    for first in [&first[..], first.trim_ascii_end()] {
        for second in [second.as_bytes(), with_mark.as_bytes(), indented.as_bytes(), &utf16] {
            let trust = known.clone().with_revocations(&[first, second].concat()).unwrap();
            let findings = found(FROM_ALICE, &message, &trust);
            assert!(one(&findings).2.contains("is revoked"), "{findings:?}");
        }
    }
    openssl.run("crl -in list.pem -outform DER -out list.der");
    let mixed = known.with_revocations(&[first, openssl.read("list.der")].concat());
    let why = mixed.unwrap_err().to_string();
    assert!(why.contains("openssl crl -inform DER"), "{why}");
}
