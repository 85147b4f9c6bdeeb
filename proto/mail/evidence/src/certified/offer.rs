//! The offer, which describes a certified message to its recipient without revealing the content.
use crate::{Hash, SigningKey, field::Covered, hex, note, plain, sha256, statement};
use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use data_encoding::HEXLOWER;
use std::{collections::BTreeMap, fmt};

/// The number of bytes of a secret that [`Secret::covering`] leaves unpredictable.
const RANDOM_BYTES: usize = 16;
/// What follows those bytes in a secret that covers `xh`.
const COVERS_EXTRA: &[u8] = b"xh/1";

/// The secret from which one certified message's encryption key is derived.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret([u8; 32]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl Secret {
    /// Derives the secret for the delivery `tx`. It is deterministic, so a relay that takes over
    /// the delivery from another produces the same offer.
    pub fn of(key: &SigningKey, tx: &str) -> Self {
        Self(key.pseudonym("certified", tx))
    }

    /// Derives the secret for a delivery whose sealed `copy` differs from attempt to attempt, as an
    /// encrypted one does. A key must never seal two different messages.
    pub fn of_copy(key: &SigningKey, tx: &str, copy: &[u8]) -> Self {
        Self::of(key, &format!("{tx} {}", hex(&sha256(copy))))
    }

    /// Returns a secret that ends with a hash of the rarer fields and malformed lines of `message` (`xh`).
    ///
    /// The offer commits to the secret, so the recipient signs for those too. A further line in the offer
    /// would make the clusters of recipients reject it, and another `content` would make existing
    /// verifiers call a genuine receipt forged.
    #[must_use]
    pub fn covering(&self, message: &[u8]) -> Self {
        let random = &self.0[..RANDOM_BYTES];
        let hash = sha256(&[random, &Covered::new(message, true).extra_hash()].concat());
        let mut secret = [0; 32];
        secret.copy_from_slice(&[random, COVERS_EXTRA, &hash].concat()[..32]);
        Self(secret)
    }

    /// Whether the secret comes from [`Self::covering`]. Those of earlier releases do not.
    pub(super) fn covers_extra(&self) -> bool {
        self.0[RANDOM_BYTES..].starts_with(COVERS_EXTRA)
    }

    /// Creates a secret from exactly 32 bytes.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    /// Returns the raw secret. Anyone who has it can decrypt the message.
    pub fn bytes(&self) -> &[u8; 32] {
        &self.0
    }

    fn derive(&self, purpose: &str) -> Hash {
        sha256(&[format!("sealane-{purpose}/v1\n").as_bytes(), &self.0].concat())
    }

    /// Returns the key commitment that goes into the offer. ChaCha20-Poly1305 is not
    /// key-committing: without this, a sender could craft a ciphertext that two keys decrypt to
    /// different messages.
    pub fn commitment(&self) -> Hash {
        self.derive("key")
    }

    /// Each key encrypts only one message, so the nonce may be constant (RFC 8439 section 4).
    fn cipher(&self) -> Option<(LessSafeKey, Nonce)> {
        let key = UnboundKey::new(&CHACHA20_POLY1305, &self.derive("cipher")).ok()?;
        let nonce = Nonce::assume_unique_for_key([0; 12]);
        Some((LessSafeKey::new(key), nonce))
    }

    /// Encrypts the message. Returns `None` if it is too long for the cipher.
    pub fn seal(&self, message: &[u8]) -> Option<Vec<u8>> {
        let (key, nonce) = self.cipher()?;
        let mut sealed = message.to_vec();
        key.seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed).ok()?;
        Some(sealed)
    }

    /// Decrypts the message. Returns `None` if the key is wrong or the ciphertext was modified.
    pub fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (key, nonce) = self.cipher()?;
        let mut message = sealed.to_vec();
        let length = key.open_in_place(nonce, Aad::empty(), &mut message).ok()?.len();
        message.truncate(length);
        Some(message)
    }

    /// Hashes the message's content, without the fields that relays add, so that the sender's and
    /// the recipient's copies match. The hash is salted with the secret to prevent guessing the
    /// content.
    pub fn content(&self, message: &[u8]) -> Hash {
        let covered = Covered::new(message, true);
        sha256(&[self.derive("salt"), covered.content, covered.body].concat())
    }
}

const HEAD: &str = "sealane-offer/v1";
const MEANING: &str = "whoever accepts this offer has received the message, if its key is in the log by release-by";

/// The offer of one message to one recipient. Times are in seconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    /// The delivery's transaction id.
    pub tx: String,
    /// The sender's address.
    pub from: String,
    /// The recipient's address.
    pub to: String,
    /// When the cluster accepted the message from the sender.
    pub sent: u64,
    /// The salted hash of the plaintext, from [`Secret::content`].
    pub content: Hash,
    /// SHA-256 of the encrypted message.
    pub sealed: Hash,
    /// The commitment to the key, from [`Secret::commitment`].
    pub key: Hash,
    /// The log in which the key will be published: the id of the key that signs both that log and
    /// this offer.
    pub log: String,
    /// The deadline for the answer. A later answer is invalid.
    pub answer_by: u64,
    /// The deadline for publishing the key in the log. After it, the receipt is invalid.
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
    /// Returns the canonical text of the offer, which is what gets signed.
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

    /// Parses an offer. Returns `None` unless `text` is exactly in canonical form.
    pub fn parse(text: &str) -> Option<Self> {
        let tags: BTreeMap<&str, &str> = statement::lines(text).collect();
        let word = |name: &str| tags.get(name).map(ToString::to_string);
        let time = |name: &str| seconds(tags.get(name)?);
        let hash = |name: &str| -> Option<Hash> {
            let bytes = HEXLOWER.decode(tags.get(name)?.as_bytes()).ok()?;
            bytes.try_into().ok()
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

    /// Parses the offer in a signed note, without verifying the signature.
    pub fn of_note(signed: &str) -> Option<Self> {
        Self::parse(note::split(signed)?.0)
    }

    /// Returns the SHA-256 of the offer's text, by which answers refer to it.
    pub fn id(&self) -> Hash {
        sha256(self.text().as_bytes())
    }
}
