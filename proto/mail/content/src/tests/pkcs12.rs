//! PKCS #12 files as openssl, NSS and Java write them.
use super::{now, openssl::Openssl};
use crate::{ImportedKey, Pkcs12Error, SigningKey, ber, oid, read_pkcs12, sign};
use allocation_counter::measure;
use data_encoding::BASE64_MIME;

const NSS: &[u8] = include_bytes!("pkcs12/nss.p12");
const KEYTOOL: &[u8] = include_bytes!("pkcs12/keytool.p12");

fn with_alice(key_type: &str) -> Openssl {
    let openssl = Openssl::new();
    openssl.person("alice", key_type, "mail");
    openssl
}

fn export(openssl: &Openssl, password: &str, options: &str) -> Vec<u8> {
    openssl.run(&format!("pkcs12 -export -in alice.pem -inkey alice.key -passout pass:{password} -out p12 {options}"));
    openssl.read("p12")
}

fn only_key(file: &[u8], password: &str) -> ImportedKey {
    let [key] = read_pkcs12(file, password).unwrap().try_into().unwrap();
    assert_eq!(key.addresses, ["alice@law.example"]);
    key
}

fn refusal(file: &[u8], password: &str) -> String {
    read_pkcs12(file, password).unwrap_err().to_string()
}

#[test]
fn files_of_openssl_give_back_the_key_and_its_chain() {
    for key_type in ["rsa:2048", "ec:P-256", "ed25519"] {
        let openssl = with_alice(key_type);
        openssl.person("bob", "ec:P-256", "mail");
        let read = |files: [&str; 2]| files.map(|file| openssl.read(file)).concat();
        openssl.write("others", &read(["bob.pem", "root.pem"]));
        for (password, options) in [
            ("secret", ""),
            ("secret", "-legacy"),
            ("secret", "-legacy -descert -nomaciter"),
            ("secret", "-macalg sha512 -keypbe aes-128-cbc"),
            ("secret", "-nomac"),
            ("secret", "-keypbe NONE -certpbe NONE"),
            ("", ""),
            ("", "-legacy"),
            ("Grüße€", ""),
            ("Grüße€", "-legacy"),
        ] {
            let file = export(&openssl, password, &format!("-certfile others {options}"));
            let key = only_key(&file, password);
            let chain = read(["alice.pem", "root.pem"]);
            assert_eq!(key.certificates_pem.as_bytes(), chain, "{options}");
            assert_eq!(key.key_pem.as_bytes(), openssl.read("alice.key"));
            let wrong = read_pkcs12(&file, "wrong").unwrap_err();
            assert_eq!(wrong, Pkcs12Error::WrongPassword, "{options}");
        }
    }
}

#[test]
fn openssl_verifies_what_keys_from_nss_and_keytool_sign() {
    assert_eq!(NSS[..2], [ber::SEQUENCE, 0x80], "an indefinite length");
    let openssl = Openssl::new();
    for file in [NSS, KEYTOOL] {
        let key = only_key(file, "secret");
        let chain = key.certificates_pem.as_bytes();
        let signer = SigningKey::from_pem(chain, key.key_pem.as_bytes()).unwrap();
        let signed = sign(b"From: alice@law.example\r\n\r\nx\r\n", &signer, now());
        openssl.write("signed", &signed.unwrap());
        openssl.write("chain", chain);
        openssl.run("cms -verify -in signed -CAfile chain -out content");
    }
}

#[test]
fn the_mac_of_a_ber_file_is_verified() {
    let mut file = NSS.to_vec();
    // Only the MAC covers the friendly name, which is a BMPString.
    let name = file.windows(6).position(|bytes| bytes == b"\0a\0l\0i");
    file[name.unwrap() + 1] = b'e';
    let error = read_pkcs12(&file, "secret").unwrap_err();
    assert_eq!(error, Pkcs12Error::WrongPassword);
}

#[test]
fn base64_is_read_as_people_save_it() {
    let file = export(&with_alice("ec:P-256"), "", "");
    let expected = only_key(&file, "");
    let base64 = BASE64_MIME.encode(&file);
    let utf16 = base64.encode_utf16().flat_map(u16::to_le_bytes);
    for saved in [
        base64.clone().into_bytes(),
        base64.replace("\r\n", "").into_bytes(),
        format!("\u{feff}Key:\n-----BEGIN PKCS12-----\n{base64}-----END PKCS12-----\nBye").into(),
        [0xff, 0xfe].into_iter().chain(utf16).collect(),
        [&file[..], b"\r\n"].concat(),
    ] {
        assert_eq!(only_key(&saved, "").key_pem, expected.key_pem);
    }
}

#[test]
fn a_file_that_cannot_be_used_is_refused_with_its_cause() {
    let openssl = with_alice("ec:P-256");
    let good = export(&openssl, "", "");
    for (file, cause) in [
        (Vec::new(), "not a complete PKCS #12"),
        (good[..good.len() - 1].to_vec(), "not a complete PKCS #12"),
        (openssl.read("alice.pem"), "not a complete PKCS #12"),
        (openssl.read("alice.key"), "it is PEM"),
        (vec![ber::SEQUENCE; 257 << 10], "larger than 256 KiB"),
        (export(&openssl, "", "-nokeys"), "no private key"),
        (export(&openssl, "", "-nocerts"), "none of the certificates"),
        (export(&openssl, "", "-legacy -keypbe PBE-SHA1-RC4-128"), "not supported"),
        (export(&openssl, "", "-iter 1000001 -keypbe NONE -certpbe NONE"), "too many iterations"),
        (export(&openssl, "", "").repeat(2), "give each file separately"),
        (export(&with_alice("rsa:1024"), "", ""), "2048 to 8192 bits"),
    ] {
        let why = refusal(&file, "");
        assert!(why.contains(cause), "{cause}: {why}");
    }
    openssl.write("many", &openssl.read("root.pem").repeat(100));
    let why = refusal(&export(&openssl, "", "-certfile many"), "");
    assert!(why.contains("or 100 certificates"), "{why}");
}

#[test]
fn the_cost_of_many_safes_is_linear() {
    let data = |content: &[u8]| {
        let content = ber::encode(ber::context(0), &ber::encode(ber::OCTET_STRING, content));
        let content_type = ber::encode(ber::OBJECT_ID, oid::DATA);
        ber::encode(ber::SEQUENCE, &[content_type, content].concat())
    };
    let [small, large] = [1000, 10_000].map(|n| {
        let safes = ber::encode(ber::SEQUENCE, &data(&[ber::SEQUENCE, 0]).repeat(n));
        let fields = [ber::encode(ber::INTEGER, &[3]), data(&safes)];
        let file = ber::encode(ber::SEQUENCE, &fields.concat());
        measure(|| assert!(refusal(&file, "").contains("no private key"))).bytes_total
    });
    assert!(large < 15 * small, "{small} bytes, then {large}");
}
