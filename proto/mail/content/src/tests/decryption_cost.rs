//! Hostile encrypted messages at two sizes, n and 10 n. Cost is counted in output bytes.
use super::openssl::Openssl;
use crate::{DecryptionKey, as_sent, decrypt};

pub(super) fn multipart(boundary: &str, part: &str, count: usize) -> String {
    let parts = format!("--{boundary}\r\n{part}\r\n").repeat(count);
    format!("Content-Type: multipart/mixed; boundary={boundary}\r\n\r\n{parts}--{boundary}--\r\n")
}

/// The owner of an S/MIME decryption key.
struct Recipient(Openssl, DecryptionKey);

impl Recipient {
    fn new() -> Self {
        let openssl = Openssl::new();
        openssl.person("clerk", "ec:P-256", "agree");
        let key = DecryptionKey::from_pem(&openssl.read("clerk.pem"), &openssl.read("clerk.key"));
        Self(openssl, key.unwrap())
    }

    /// Encrypts `inner` under the fields `outer`. Returns that message's size, and its decryption.
    fn round_trip(&self, outer: &str, inner: &str) -> (usize, Option<Vec<u8>>) {
        let encrypted = self.0.cms(inner, "-encrypt -binary -aes256 clerk.pem");
        let message = [outer.as_bytes(), &as_sent(&encrypted)].concat();
        let decrypted = decrypt(&message, Some(&self.1), None);
        (message.len(), decrypted.map(|(_, message)| message))
    }
}

#[test]
fn the_inner_subject_is_written_once_however_many_stand_outside() {
    let recipient = Recipient::new();
    for n in [49, 490] {
        let subject = format!("Subject:{}\r\n", " secret".repeat(20 * n));
        let inner = format!("{subject}\r\ntext\r\n");
        let (size, out) = recipient.round_trip(&"Subject: ...\r\n".repeat(n), &inner);
        let out = String::from_utf8(out.unwrap()).unwrap();
        assert!(out.len() <= size, "{size} bytes became {}", out.len());
        assert!(out.starts_with(&subject));
        assert_eq!(out.matches("Subject:").count(), 1);
    }
}

#[test]
fn content_with_too_many_parts_is_not_decrypted() {
    let recipient = Recipient::new();
    // Each of these parts gets a Content-Transfer-Encoding field.
    let inner = |n| multipart("outer", &multipart("b", "\r\n\0", n), 10);
    assert!(recipient.round_trip("", &inner(900)).1.is_some());
    let (size, out) = recipient.round_trip("", &inner(9000));
    assert_eq!(out.map(|out| out.len()), None, "from {size} bytes");
}
