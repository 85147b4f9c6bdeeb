//! Arbitrary input must give a result, because a panic would stop the relay.
use super::{now, openssl::Openssl};
use crate::{SignerRule, Trust, as_sent, check};

/// A deterministic pseudo-random generator (xorshift).
struct Chance(u64);

impl Chance {
    fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 >> 1).unwrap() % end.max(1)
    }

    /// Returns the message with some bytes changed, removed or repeated.
    fn spoil(&mut self, message: &mut Vec<u8>) {
        for _ in 0..=self.below(4) {
            let at = self.below(message.len());
            let end = (at + self.below(40)).min(message.len());
            match self.below(5) {
                0 => drop(message.drain(at..end)),
                1 => {
                    let again = message[at..end].to_vec();
                    message.splice(at..at, again);
                }
                2 => message.truncate(end),
                3 if at < message.len() => message[at] = u8::try_from(self.below(256)).unwrap(),
                _ if at < message.len() => message[at] ^= 1 << self.below(8),
                _ => {}
            }
        }
    }
}

#[test]
fn corrupted_messages_get_a_result_without_a_panic() {
    let openssl = Openssl::new();
    openssl.person("alice", "rsa:2048", "mail");
    let signer = "-signer alice.pem -inkey alice.key";
    let text = "Content-Type: text/plain; hp=clear\n\nDear court\n";
    let mut messages: Vec<Vec<u8>> = [
        format!("-sign {signer}"),
        format!("-sign -nodetach -stream {signer}"),
        "-encrypt -aes-256-gcm alice.pem".to_owned(),
    ]
    .iter()
    .map(|arguments| [b"From: alice@law.example\n".to_vec(), openssl.cms(text, arguments)].concat())
    .collect();
    for text in [
        include_str!("openpgp/cleartext.asc"),
        include_str!("openpgp/encrypted.asc"),
        include_str!("pem/rfc1421-figure-3"),
        include_str!("pem/rfc1421-figure-4"),
    ] {
        messages.push(format!("From: ed25519@law.example\n\n{text}").into_bytes());
    }
    let keys = include_bytes!("openpgp/keys.asc");
    let trust = Trust::new(SignerRule::Domain).with_keys(keys).unwrap();
    let trust = trust.with_roots(&openssl.read("root.pem")).unwrap();
    let rounds = std::env::var("ROUNDS").map_or(300, |n| n.parse().unwrap());
    let mut chance = Chance(0x9e37_79b9_7f4a_7c15);
    for _ in 0..rounds {
        for message in &messages {
            let mut message = as_sent(message).into_owned();
            chance.spoil(&mut message);
            check(&message, &trust, now());
            // Damage the encoded content too.
            if let Some(at) = memchr::memmem::rfind(&message, b"\r\n\r\n") {
                let (front, body) = message.split_at(at + 4);
                if let Some(mut object) = crate::base64::decode(body.trim_ascii()) {
                    chance.spoil(&mut object);
                    let body = data_encoding::BASE64.encode(&object);
                    check(&[front, body.as_bytes()].concat(), &trust, now());
                }
            }
        }
        let mut file = keys.to_vec();
        chance.spoil(&mut file);
        let _ = Trust::default().with_keys(&file);
    }
}
