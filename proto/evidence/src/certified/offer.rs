//! The offer: what waits for its recipient, described without showing it.
use crate::{Hash, SigningKey, field::Covered, hex, plain, sha256, statement};
use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use data_encoding::HEXLOWER;
use std::{collections::BTreeMap, fmt};

/// The key of one message. Whoever has it can read the message, and nobody else.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret([u8; 32]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl Secret {
    /// Always the same for the same delivery: a relay that goes on for another one makes the same
    /// offer.
    pub fn of(key: &SigningKey, tx: &str) -> Self {
        Self(key.pseudonym("certified", tx))
    }

    /// 32 octets.
    pub fn read(octets: &[u8]) -> Option<Self> {
        octets.try_into().ok().map(Self)
    }

    /// For those who may have it.
    pub fn octets(&self) -> &[u8; 32] {
        &self.0
    }

    fn derive(&self, purpose: &str) -> Hash {
        sha256(&[format!("sealane-{purpose}/v1\n").as_bytes(), &self.0].concat())
    }

    /// What an offer says of the key. ChaCha20-Poly1305 alone would let a sender make one sealed
    /// text that two keys open to two messages. This names one key.
    pub fn commitment(&self) -> Hash {
        self.derive("key")
    }

    /// A key seals one message, so the nonce may be constant (RFC 8439 section 4).
    fn cipher(&self) -> Option<(LessSafeKey, Nonce)> {
        let key = UnboundKey::new(&CHACHA20_POLY1305, &self.derive("cipher")).ok()?;
        let nonce = Nonce::assume_unique_for_key([0; 12]);
        Some((LessSafeKey::new(key), nonce))
    }

    /// The sealed message; `None`: it is too long for the cipher.
    pub fn seal(&self, message: &[u8]) -> Option<Vec<u8>> {
        let (key, nonce) = self.cipher()?;
        let mut sealed = message.to_vec();
        key.seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed)
            .ok()?;
        Some(sealed)
    }

    /// The message; `None`: it was sealed with another key, or changed.
    pub fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (key, nonce) = self.cipher()?;
        let mut message = sealed.to_vec();
        let length = key
            .open_in_place(nonce, Aad::empty(), &mut message)
            .ok()?
            .len();
        message.truncate(length);
        Some(message)
    }

    /// By which a message is known again, saved by the sender or by the recipient: what relays add
    /// does not count. Without the key nobody can try out what the message says.
    pub fn content(&self, message: &[u8]) -> Hash {
        let covered = Covered::new(message, true);
        sha256(&[self.derive("salt"), covered.content, covered.body].concat())
    }
}

const HEAD: &str = "sealane-offer/v1";
const MEANING: &str =
    "whoever accepts this offer has received the message, if its key is in the log by release-by";

/// One message for one recipient. Times are in seconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    /// Name of the delivery.
    pub tx: String,
    /// Who sends it.
    pub from: String,
    /// Who is to get it.
    pub to: String,
    /// When the cluster took it from the sender.
    pub sent: u64,
    /// [`Secret::content`].
    pub content: Hash,
    /// SHA-256 of the sealed message.
    pub sealed: Hash,
    /// [`Secret::commitment`].
    pub key: Hash,
    /// Whose log gets the key: name and number of the key that signs the log, and this offer.
    pub log: String,
    /// An answer after this is none.
    pub answer_by: u64,
    /// A key that is in the log later does not count.
    pub release_by: u64,
}

pub(super) fn date(seconds: u64) -> String {
    let at = i64::try_from(seconds).ok();
    let at = at.and_then(|s| jiff::Timestamp::from_second(s).ok());
    at.map(|at| at.to_string()).unwrap_or_default()
}

fn seconds(date: &str) -> Option<u64> {
    let at: jiff::Timestamp = date.parse().ok()?;
    at.as_second().try_into().ok()
}

impl Offer {
    /// What is signed.
    pub fn text(&self) -> String {
        let lines = [
            ("tx", self.tx.clone()),
            ("from", plain(&self.from, &[]).into_owned()),
            ("to", plain(&self.to, &[]).into_owned()),
            ("sent", date(self.sent)),
            ("content", hex(&self.content)),
            ("sealed", hex(&self.sealed)),
            ("key", hex(&self.key)),
            ("log", self.log.clone()),
            ("answer-by", date(self.answer_by)),
            ("release-by", date(self.release_by)),
            ("meaning", MEANING.to_owned()),
        ];
        let lines = lines.map(|(name, value)| format!("{name}: {value}\n"));
        format!("{HEAD}\n{}", lines.concat())
    }

    /// `None`: it is none, or written in another way.
    pub fn parse(text: &str) -> Option<Self> {
        let said: BTreeMap<&str, &str> = statement::lines(text).collect();
        let word = |name: &str| said.get(name).map(ToString::to_string);
        let time = |name: &str| seconds(said.get(name)?);
        let hash = |name: &str| -> Option<Hash> {
            let octets = HEXLOWER.decode(said.get(name)?.as_bytes()).ok()?;
            octets.try_into().ok()
        };
        let offer = Self {
            tx: word("tx")?,
            from: word("from")?,
            to: word("to")?,
            sent: time("sent")?,
            content: hash("content")?,
            sealed: hash("sealed")?,
            key: hash("key")?,
            log: word("log")?,
            answer_by: time("answer-by")?,
            release_by: time("release-by")?,
        };
        (offer.text() == text).then_some(offer)
    }

    /// By which answers name it.
    pub fn id(&self) -> Hash {
        sha256(self.text().as_bytes())
    }
}
