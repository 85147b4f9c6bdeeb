//! The reasons for mail that stays encrypted.
use super::{gpg::Gpg, openpgp_cost::packet, openssl::Openssl};
use crate::{
    DecryptionKey,
    NotDecrypted::{self, *},
    armor::{self, Serialized},
    as_sent,
    protect::push_base64,
    try_decrypt,
};
use pgp::{armor::BlockType, types::Tag};

const TEXT: &str = "Content-Type: text/plain\r\n\r\nDear court\r\n";

fn smime_recipient() -> (Openssl, DecryptionKey) {
    let openssl = Openssl::new();
    openssl.person("ann", "rsa:2048", "encipher");
    let key = DecryptionKey::from_pem(&openssl.read("ann.pem"), &openssl.read("ann.key"));
    (openssl, key.unwrap())
}

#[test]
fn unsupported_smime_parameters_are_named_with_and_without_a_key() {
    let (openssl, key) = smime_recipient();
    let oaep = "-aes128 -keyopt rsa_padding_mode:oaep -keyopt rsa_oaep_md";
    for (options, reason) in [
        ("-des3".to_owned(), SmimeCipher("3DES")),
        ("-rc2 -provider legacy -provider default".to_owned(), SmimeCipher("RC2")),
        ("-aes-128-ecb".to_owned(), SmimeCipher("AES in ECB mode")),
        ("-aes-192-cfb".to_owned(), SmimeCipher("AES in CFB mode")),
        ("-aes-256-ofb".to_owned(), SmimeCipher("AES in OFB mode")),
        ("-camellia128".to_owned(), SmimeCipher("a cipher that is not supported")),
        (format!("{oaep}:sha224"), OaepDigests),
        (format!("{oaep}:sha256 -keyopt rsa_mgf1_md:sha1"), OaepDigests),
    ] {
        let message = openssl.cms(TEXT, &format!("-encrypt -recip ann.pem {options}"));
        for key in [Some(&key), None] {
            assert_eq!(try_decrypt(&as_sent(&message), key, None), Err(reason), "{options}");
        }
    }
    let signed = openssl.cms(TEXT, "-sign -nodetach -signer root.pem -inkey root.key");
    for message in [&*as_sent(&signed), TEXT.as_bytes()] {
        assert_eq!(try_decrypt(message, Some(&key), None), Err(NotMimeEncrypted));
    }
}

#[test]
fn a_bad_smime_key_or_padding_gives_the_reason_for_a_missing_key() {
    let (openssl, key) = smime_recipient();
    let object = openssl.cms(TEXT, "-encrypt -aes128 -outform DER ann.pem");
    let reason = |object: &[u8], key| {
        let mut message = b"Content-Type: application/pkcs7-mime\r\nContent-Transfer-Encoding: base64\r\n\r\n".to_vec();
        push_base64(&mut message, object);
        try_decrypt(&message, key, None).err()
    };
    assert_eq!(reason(&object, Some(&key)), None);
    assert_eq!(reason(&object, None), Some(NoKeyOrDamaged));
    let in_padding = object.len() - 17;
    let in_rsa_ciphertext = 200;
    for at in [in_padding, in_rsa_ciphertext] {
        let mut changed = object.clone();
        changed[at] ^= 0x80;
        // The random key that replaces a bad one sometimes gives a valid padding.
        let reason = reason(&changed, Some(&key));
        assert!(reason == Some(NoKeyOrDamaged) || (reason.is_none() && at != in_padding));
    }
}

#[test]
fn openpgp_reasons_come_from_the_header_or_from_authenticated_content() {
    let gpg = Gpg::new();
    gpg.key("ann", "ed25519", "rsa2048");
    let key = gpg.secret("ann");
    let reason = |packets: &[u8]| -> Option<NotDecrypted> {
        let mut message =
            b"Content-Type: multipart/encrypted; boundary=b; protocol=\"application/pgp-encrypted\"\r\n\r\n\
            --b\r\nContent-Type: application/pgp-encrypted\r\n\r\nVersion: 1\r\n--b\r\n\r\n"
                .to_vec();
        armor::encode(&Serialized(packets), BlockType::Message, &mut message).unwrap();
        message.extend_from_slice(b"\r\n--b--\r\n");
        try_decrypt(&message, None, Some(&key)).err()
    };
    gpg.write("text", TEXT.replace('\r', "").as_bytes());
    let encrypted = |options| gpg.run(&format!("{options} -r ann@law.example -o - --encrypt text"));
    assert_eq!(reason(&encrypted("--sign --textmode")), None);
    let signed = encrypted("--sign");
    assert_eq!(reason(&signed), Some(SignatureWouldBreak));
    // A byte of the session key, of the data, and of the modification detection code.
    for at in [100, signed.len() - 50, signed.len() - 1] {
        let mut changed = signed.clone();
        changed[at] ^= 1;
        assert_eq!(reason(&changed), Some(NoKeyOrDamaged), "{at}");
    }
    // This cipher is named only inside the RSA padding.
    assert_eq!(reason(&encrypted("--cipher-algo TWOFISH")), Some(NoKeyOrDamaged));
    assert_eq!(reason(&packet(Tag::SymEncryptedData, &[0; 40])), Some(NoIntegrityProtection));
    // Twofish, and chunks of 8 MiB.
    for header in [[2, 10, 2, 6], [2, 9, 2, 17]] {
        let data = packet(Tag::SymEncryptedProtectedData, &[&header[..], &[0; 80]].concat());
        assert_eq!(reason(&data), Some(OpenpgpParameters));
    }
}
