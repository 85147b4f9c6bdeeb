use super::*;
use rcgen::{CertificateParams, KeyPair, PKCS_RSA_SHA256};

/// A certificate written by `openssl req -x509 -newkey ec -subj /CN=mail.partner.example`.
const OPENSSL: &str = include_str!("openssl_req_x509.pem");

struct Made {
    pem: String,
    der: CertificateDer<'static>,
    key: KeyPair,
}

fn made() -> Made {
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(vec!["mx.example".to_owned()]).unwrap();
    let certificate = params.self_signed(&key).unwrap();
    Made { pem: certificate.pem(), der: certificate.der().clone(), key }
}

fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    let text = format!("\u{feff}{text}");
    text.encode_utf16().flat_map(bytes).collect()
}

fn commented(text: &str) -> String {
    text.lines().map(|l| format!("  # {l}\n")).collect()
}

#[test]
fn all_certificates_are_read_whatever_is_around_them() {
    let a = made();
    let b = made();
    let first = a.pem.trim_end();
    let second = b.pem.trim_end();
    let key = a.key.serialize_pem();
    let lines = format!("{first}\n{second}\n");
    let bom = "\u{feff}";
    let s_client = format!(
        "CONNECTED(00000003)\n---\nCertificate chain\n 0 s:CN = mx.example\n   i:CN = mx.example\n\
         {first}\n 1 s:CN = b\n{second}\n---\nServer certificate\nsubject=CN = mx.example\n---\n\
         SSL handshake has read 1474 bytes\n"
    );
    let bag = "Bag Attributes\n    localKeyID: CB 58 32 3D \nsubject=CN = mx.example\n";
    let texts: [(&str, Vec<u8>); 17] = [
        ("as it should be", lines.clone().into()),
        ("joined", format!("{first}{second}").into()),
        ("CR LF", lines.replace('\n', "\r\n").into()),
        ("CR", lines.replace('\n', "\r").into()),
        ("one line", lines.replace('\n', " ").into()),
        ("indented", lines.replace('\n', "\n\t  ").into()),
        ("byte order marks", format!("{bom}{first}\n{bom}{second}").into()),
        ("UTF-16 of Windows", utf_16(&lines, u16::to_le_bytes)),
        ("UTF-16 of others", utf_16(&lines, u16::to_be_bytes)),
        ("UTF-16 behind ASCII", [first.as_bytes(), &utf_16(second, u16::to_le_bytes)].concat()),
        ("s_client", s_client.into()),
        ("PKCS #12 to PEM", format!("{bag}{first}\n{bag}{second}\n").into()),
        ("a key between them", format!("{first}\n{key}{second}").into()),
        ("a line without an end before", format!("intermediates:{lines}").into()),
        ("a comment", format!("{}{lines}", commented(&made().pem)).into()),
        ("old label", lines.replace("CERTIFICATE", "X509 CERTIFICATE").into()),
        ("a dash was lost", lines.replace("-----BEGIN", "----BEGIN").into()),
    ];
    for (what, text) in &texts {
        let found = certificates(text);
        assert_eq!(found, Ok(vec![a.der.clone(), b.der.clone()]), "{what}");
    }
    assert_eq!(certificates(&a.der), Ok(vec![a.der.clone()]), "DER");
}

#[test]
fn remarks_of_openssl_are_no_part_of_a_trusted_certificate() {
    let plain = certificates(OPENSSL.as_bytes()).unwrap();
    // Append the trust settings that `openssl x509 -trustout -addtrust serverAuth` adds.
    let trusted = OPENSSL.replace("uw==", "uzAMMAoGCCsGAQUFBwMB").replace("CERTIFICATE", "TRUSTED CERTIFICATE");
    assert_ne!(trusted.len(), OPENSSL.len());
    assert_eq!(certificates(trusted.as_bytes()), Ok(plain));
}

/// A bad certificate must not be skipped silently, because the failure would surface much later.
#[test]
fn a_certificate_that_cannot_be_read_is_refused_with_its_line() {
    let a = made();
    let good = a.pem.as_str();
    let lines = a.pem.lines().count();
    let without = |n: usize| -> String {
        let rest = good.lines().enumerate().filter(|(at, _)| *at != n);
        rest.map(|(_, l)| format!("{l}\r\n")).collect()
    };
    let what = "certificate";
    let second = lines + 1;
    for (bad, fault) in [
        (without(lines - 1), PemError::Open { line: second, what }),
        (format!("{}{good}", without(lines - 1)), PemError::Open { line: second, what }),
        (without(2), PemError::Damaged { line: second, what }),
        (without(99).replacen("\r\nM", "\r\n*M", 1), PemError::Foreign { line: second + 1, what }),
    ] {
        let text = format!("{good}{bad}");
        assert_eq!(certificates(text.as_bytes()), Err(fault.clone()), "{text}");
        let (readable, why) = readable_certificates(text.as_bytes());
        assert_eq!((readable, why), (vec![a.der.clone()], Some(fault)));
    }
}

#[test]
fn a_key_is_read_from_any_form_that_has_no_password() {
    let a = made();
    let pem = a.key.serialize_pem();
    let der = a.key.serialize_der();
    let parameters = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
    let texts: [(&str, Vec<u8>); 6] = [
        ("as it should be", pem.clone().into()),
        ("behind its certificate", format!("{}{pem}", a.pem.trim_end()).into()),
        ("byte order mark", format!("\u{feff}{pem}").into()),
        ("UTF-16", utf_16(&pem, u16::to_le_bytes)),
        (
            "behind parameters, with a wrong label",
            format!("{parameters}{}", pem.replace("PRIVATE", "RSA PRIVATE")).into(),
        ),
        ("DER", der.clone()),
    ];
    for (what, text) in &texts {
        let key = private_key(text).unwrap_or_else(|e| panic!("{what}: {e}"));
        assert_eq!(key.secret_der(), der, "{what}");
    }
    let rsa = KeyPair::generate_for(&PKCS_RSA_SHA256).unwrap();
    let key = private_key(&rsa.serialize_der()).unwrap();
    assert_eq!(key.secret_der(), rsa.serialize_der());
}

#[test]
fn a_wrong_kind_of_file_is_named_with_a_suggestion() {
    let a = made();
    let key = a.key.serialize_pem();
    let old = key.replacen('\n', "\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,EA3D\n\n", 1);
    let new = key.replace("PRIVATE", "ENCRYPTED PRIVATE");
    for text in [old, new] {
        assert_eq!(private_key(text.as_bytes()).unwrap_err(), PemError::Encrypted);
    }
    let pkcs7 = a.pem.replace("CERTIFICATE", "PKCS7");
    let request = a.pem.replace("CERTIFICATE", "CERTIFICATE REQUEST");
    // The first bytes of the output of `openssl pkcs12 -export`.
    let mut pkcs12 = b"\x30\x82\x00\x10\x02\x01\x03\x30\x82\x00\x09".to_vec();
    pkcs12.resize(20, 0);
    let texts: [(&[u8], &str); 7] = [
        (b"", "it is empty"),
        (b"\xef\xbb\xbf \r\n", "neither PEM nor DER"),
        (b"# later\n", "it is empty"),
        (b"MIIB", "neither PEM nor DER"),
        (pkcs7.as_bytes(), "openssl pkcs7 "),
        (request.as_bytes(), "begins with a CERTIFICATE REQUEST"),
        (&pkcs12, "openssl pkcs12 "),
    ];
    for (text, expected) in texts {
        let e = certificates(text).unwrap_err().to_string();
        assert!(e.contains("no certificate in it") && e.contains(expected), "{e}");
        let e = private_key(text).unwrap_err().to_string();
        assert!(e.contains("no private key in it") && e.contains(expected), "{e}");
    }
    let swapped = certificates(key.as_bytes()).unwrap_err().to_string();
    assert!(swapped.contains("begins with a PRIVATE KEY; is it the right file?"), "{swapped}");
}
