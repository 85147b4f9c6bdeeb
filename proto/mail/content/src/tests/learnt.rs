//! Which certificate is learnt from a signature, and which of a recipient's certificates is chosen.
use super::{now, openssl::Openssl};
use crate::{CertifiedPartner, Format, Listing, NotLearnt, Recipients, SigningKey, Trust, as_sent, expiring, learn};
use rustls_pki_types::{CertificateDer, pem::PemObject};

const TEXT: &str = "Content-Type: text/plain\n\nDear clinic\n";
const SIGNS: &str = "keyUsage = digitalSignature";
const ENCRYPTS: &str = "keyUsage = keyAgreement";
const BOTH: &str = "keyUsage = digitalSignature, keyAgreement";

impl Openssl {
    /// Issues a certificate from the root. The name `pat-x` gives the address pat@lab.example.
    fn partner(&self, name: &str, extensions: &str) {
        let user = name.split('-').next().unwrap();
        self.run("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out new.key");
        self.issue(name, "new", "root", &format!("{extensions}\nsubjectAltName = email:{user}@lab.example"), "");
    }

    fn der(&self, name: &str) -> Vec<u8> {
        CertificateDer::from_pem_slice(&self.read(&format!("{name}.pem"))).unwrap().to_vec()
    }

    fn signed(&self, from: &str, signer: &str, options: &str) -> Vec<u8> {
        let entity = self.cms(TEXT, &format!("-sign -signer {signer}.pem -inkey {signer}.key {options}"));
        as_sent(&[format!("From: {from}@lab.example\n").as_bytes(), &entity].concat()).to_vec()
    }

    fn learnt(&self, message: &[u8]) -> Option<CertifiedPartner> {
        let trust = Trust::default().with_roots(&self.read("root.pem")).unwrap();
        Some(learn(message, &trust, now()).ok()?.1)
    }
}

#[test]
fn a_certificate_that_only_travels_with_a_signature_is_not_learnt() {
    let ours = Openssl::new();
    let foreign = Openssl::new();
    for (name, extensions) in
        [("pat", BOTH), ("pat-sign", SIGNS), ("pat-other", ENCRYPTS), ("eve", BOTH), ("domain", BOTH)]
    {
        ours.partner(name, extensions);
    }
    foreign.partner("pat", BOTH);
    ours.write("foreign.pem", &foreign.read("pat.pem"));
    ours.write("foreign.key", &foreign.read("pat.key"));
    for (from, signer, options, expected) in [
        ("pat", "pat", "", Some("pat")),
        ("Pat", "pat", "-nodetach", Some("pat")),
        ("pat", "pat", "-certfile pat-other.pem", Some("pat")),
        ("pat", "pat-sign", "-certfile pat-other.pem", None),
        ("pat", "pat-sign", "-certfile foreign.pem", None),
        ("pat", "eve", "-certfile pat.pem", None),
        ("eve", "eve", "-certfile pat.pem", Some("eve")),
        ("pat", "foreign", "-certfile pat.pem", None),
    ] {
        let found = ours.learnt(&ours.signed(from, signer, options));
        assert_eq!(
            found.map(|key| key.certificate().to_vec()),
            expected.map(|name| ours.der(name)),
            "{from} {signer} {options}"
        );
    }
    let whole = String::from_utf8(ours.signed("pat", "pat", "")).unwrap();
    assert!(ours.learnt(whole.replace("Dear", "Deer").as_bytes()).is_none());
    let wrapped = format!(
        "From: pat@lab.example\r\nContent-Type: multipart/mixed; boundary=x\r\n\r\n--x\r\n{whole}\r\n--x\r\n\r\n\
         more\r\n--x--\r\n"
    );
    assert!(ours.learnt(wrapped.as_bytes()).is_none());

    let authority = "domain-confidentiality-authority";
    ours.issue("domain", "domain", "root", &format!("{BOTH}\nsubjectAltName = email:{authority}@lab.example"), "");
    assert!(ours.learnt(&ours.signed(authority, "domain", "")).is_none());
}

#[test]
fn the_certificate_that_a_signature_names_needs_the_address_and_a_path_of_its_own() {
    let ours = Openssl::new();
    let foreign = Openssl::new();
    for (name, extensions) in [("pat", BOTH), ("pat-named", ENCRYPTS), ("eve", ENCRYPTS)] {
        ours.partner(name, extensions);
    }
    foreign.partner("pat", ENCRYPTS);
    let key = |ca: &Openssl, name: &str| {
        SigningKey::from_pem(&ca.read(&format!("{name}.pem")), &ca.read(&format!("{name}.key"))).unwrap()
    };
    let message = as_sent(format!("From: pat@lab.example\n{TEXT}").as_bytes()).to_vec();
    for (named, expected) in [
        (key(&ours, "pat-named"), Some(ours.der("pat-named"))),
        (key(&ours, "eve"), None),
        (key(&foreign, "pat"), None),
    ] {
        let signed = Format::default().sign(&message, &key(&ours, "pat"), Some(&named), now()).unwrap();
        ours.write("signed", &signed);
        ours.run("cms -verify -in signed -CAfile root.pem");
        assert_eq!(ours.learnt(&signed).map(|key| key.certificate().to_vec()), expected);
    }
}

/// By the defaults of `Set-SmimeConfig`, Outlook on the web signs with SHA-1 and sends no intermediate CA.
#[test]
fn a_signed_message_that_teaches_nothing_says_why() {
    let ours = Openssl::new();
    ours.partner("pat-sign", SIGNS);
    ours.issue("issuing", "new", "root", "basicConstraints = critical,CA:true\nkeyUsage = keyCertSign,cRLSign", "");
    ours.partner("pat", BOTH);
    ours.issue("pat-web", "pat", "issuing", &format!("{BOTH}\nsubjectAltName = email:pat@lab.example"), "");
    let taught = |message: &[u8], root: &str| {
        learn(message, &Trust::default().with_roots(&ours.read(root)).unwrap(), now()).map(drop)
    };
    let whole = String::from_utf8(ours.signed("pat", "pat", "")).unwrap();
    let with_footer = format!(
        "From: pat@lab.example\r\nContent-Type: multipart/mixed; boundary=x\r\n\r\n--x\r\n{whole}\r\n--x\r\n\r\n\
         footer\r\n--x--\r\n"
    );
    for (message, expected) in [
        (ours.signed("pat", "pat", "-md sha1"), "SHA-1"),
        (ours.signed("pat", "pat-web", ""), "CN=issuing\" to encrypt.learn.rootsPem"),
        (ours.signed("pat", "pat-sign", ""), "does not allow encryption"),
        (ours.signed("eve", "pat", ""), "the signer is not eve@lab.example"),
        (ours.signed("pat", "pat", "-nocerts"), "certificate is missing"),
        (whole.replace("Dear", "Deer").into_bytes(), "the content was changed"),
        (with_footer.into_bytes(), "only a part"),
    ] {
        let found = taught(&message, "root.pem");
        assert!(matches!(&found, Err(NotLearnt::Because(why)) if why.contains(expected)), "{expected}: {found:?}");
    }
    assert_eq!(taught(&ours.signed("pat", "pat-web", ""), "issuing.pem"), Ok(()));
    assert_eq!(taught(b"From: pat@lab.example\r\n\r\nHello\r\n", "root.pem"), Err(NotLearnt::Unsigned));
    assert_eq!(taught(&ours.cms(TEXT, "-encrypt pat.pem"), "root.pem"), Err(NotLearnt::Unsigned));
}

#[test]
fn only_a_list_that_the_issuer_has_signed_is_read() {
    let ours = Openssl::new();
    let foreign = Openssl::new();
    ours.partner("pat", &format!("{BOTH}\ncrlDistributionPoints = URI:ldap://ca.example/x"));
    assert!(ours.learnt(&ours.signed("pat", "pat", "")).is_none());
    ours.partner(
        "pat",
        &format!("{BOTH}\ncrlDistributionPoints = URI:ldap://ca.example/x, URI:http://ca.example/root.crl"),
    );
    let partner = ours.learnt(&ours.signed("pat", "pat", "")).unwrap();
    let source = partner.crl_source().unwrap();
    assert_eq!(source.urls, ["http://ca.example/root.crl"]);
    for revoked in [None, Some("pat")] {
        let pem = ours.list(30, revoked);
        ours.run("crl -in list.pem -outform DER -out list.der");
        for file in [pem, ours.read("list.der")] {
            assert_eq!(
                source.read(&file).unwrap().lists(&partner),
                Some(revoked.map_or(Listing::Good, |_| Listing::Revoked))
            );
        }
    }
    for (reason, expected) in [("certificateHold", Listing::OnHold), ("keyCompromise", Listing::Revoked)] {
        ours.list(30, None);
        let ca = "ca -config ca -cert root.pem -keyfile root.key";
        ours.run(&format!("{ca} -revoke pat.pem -crl_reason {reason}"));
        ours.run(&format!("{ca} -gencrl -crldays 30 -out list.pem"));
        assert_eq!(source.read(&ours.read("list.pem")).unwrap().lists(&partner), Some(expected));
    }
    assert!(source.read(&foreign.list(30, None)).is_err() && source.read(b"<html>").is_err());
}

#[test]
fn the_newest_certificate_that_is_not_revoked_is_chosen_and_ends_the_warning_about_the_old_one() {
    let ca = Openssl::new();
    ca.partner("pat-old", BOTH);
    let usage = format!("{BOTH}\nsubjectAltName = email:pat@lab.example");
    ca.issue("pat-new", "pat-old", "root", &usage, "-days 700");
    let old = ca.read("pat-old.pem");
    let new = ca.read("pat-new.pem");
    let soon = now() + 350 * 86_400;
    assert_eq!(expiring(&old, soon).len(), 1);
    for both in [[&old[..], &new].concat(), [&new[..], &old].concat()] {
        assert_eq!(expiring(&both, soon), [""; 0]);
        let mut recipients = Recipients::from_pem(&both).unwrap();
        assert_eq!(recipients.find("pat@lab.example", now()).unwrap(), ca.der("pat-new"));
        recipients.revoke(&Trust::default().with_revocations(&ca.list(30, Some("pat-new"))).unwrap());
        assert_eq!(recipients.find("pat@lab.example", now()).unwrap(), ca.der("pat-old"));
    }
}
