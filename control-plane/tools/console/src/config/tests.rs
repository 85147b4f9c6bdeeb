use super::*;
use crate::tests::pki::Pki;
use sealane_runtime::config;

/// Returns the example in the manual, with the files of `pki`.
fn example(pki: &Pki) -> String {
    let manual = include_str!("../../../../../docs/console.md");
    let (_, rest) = manual.split_once("```yaml\n").unwrap();
    let (example, _) = rest.split_once("```").unwrap();
    example.replace("/etc/sealane/console", pki.folder())
}

#[test]
fn the_example_in_the_manual_is_valid_and_a_secret_is_read_however_it_was_saved() {
    let pki = Pki::new();
    let config = config::parse(&example(&pki), "f", |_| Ok(()), check_files).unwrap();
    pki.write("client-secret", "\u{feff}s3cret\r\n");
    let secret = client_secret(&config.oidc).unwrap().unwrap();
    assert_eq!(secret.secret(), "s3cret");
}

#[test]
fn a_mistake_is_named() {
    let pki = Pki::new();
    for (right, wrong, expected) in [
        ("url: https:", "url: http:", "url: write https://"),
        (":8443\nlisten", ":8443/mail\nlisten", "without a path"),
        ("issuer: https:", "issuer: http:", "oidc.issuer"),
        ("realms/staff", ".well-known/x", "leave out"),
        ("/client-secret", "/missing", "oidc.clientSecretFile"),
        ("/web.", "/admin.", "needs the role console"),
        ("/https.key", "/admin.key", "another certificate"),
        ("10.0.0.1:7000", "10.0.0.1", "controlPlane"),
        ("role: viewer", "role: control", "control"),
        ("[shop.example]", "[]", "the list is empty"),
        ("[shop.example]", "[a@shop.example]", "is not a domain"),
        ("roles:", "hostnames: [\"mx:25\"]\nroles:", "not a host name"),
        ("domains:", "domain:", "domain"),
        ("roles:", "connections: 0\nroles:", "connections"),
    ] {
        let text = example(&pki).replace(right, wrong);
        let error = config::parse(&text, "f", |_| Ok(()), check_files).unwrap_err();
        assert!(error.to_string().contains(expected), "{wrong}: {error}");
    }
}
