//! Idempotency keys, by which the queue recognises a message that a client sends again.
//!
//! A client of the API chooses its key. For a submitter with `deduplicate`, the key is derived from
//! the message. Every relay, of every version, must compute the same digest and home shard for a
//! key, so the hashes here are part of the protocol.
use super::{Acceptor, envelope::Envelope};
use bytes::Bytes;
use sealane_smtp::server::BodyOutcome;
use sealane_types::Reply;
use sealane_wire::v1;
use sha2::{Digest, Sha256};

const DIGEST_BYTES: usize = 16;
/// The bytes that are kept of a request's hash. They only have to expose a client's mistake: a
/// submitter that constructs a collision suppresses nothing but its own message.
const FINGERPRINT_BYTES: usize = 8;

/// The idempotency key of one submission.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct IdempotencyKey {
    /// The hash that chooses the home shard.
    home: u32,
    wire: v1::IdempotencyKey,
}

impl IdempotencyKey {
    /// Returns the key for the value of an `Idempotency-Key` header. `request` is the SHA-256 of the
    /// request's body. While the cluster cannot store keys, the message is deferred.
    pub(crate) fn explicit(submitter: &str, key: &[u8], request: &[u8; 32]) -> Self {
        Self::of_request("Idempotency-Key", submitter, key, request)
    }

    /// Returns the key for the value of an `amz-sdk-invocation-id` header. The application has not
    /// asked for it, so while the cluster cannot store keys, the message is accepted without.
    pub(crate) fn of_sdk(submitter: &str, invocation_id: &[u8], request: &[u8; 32]) -> Self {
        let mut key = Self::of_request("amz-sdk-invocation-id", submitter, invocation_id, request);
        key.wire.best_effort = true;
        key
    }

    /// Returns the key of a signed request that names none. It recognises a client that repeats the very
    /// same request, and is best effort like that of an SDK.
    pub(crate) fn of_signature(submitter: &str, signature: &[u8], request: &[u8; 32]) -> Self {
        let mut key = Self::of_request("signature", submitter, signature, request);
        key.wire.best_effort = true;
        key
    }

    fn of_request(source: &str, submitter: &str, key: &[u8], request: &[u8; 32]) -> Self {
        let hash = hash_of([source.as_bytes(), submitter.as_bytes(), key]);
        Self::new(home_of(&hash), hash, &request[..FINGERPRINT_BYTES])
    }

    fn new(home: u32, hash: Sha256, fingerprint: &[u8]) -> Self {
        let digest: [u8; 32] = hash.finalize().into();
        let wire = v1::IdempotencyKey {
            digest: Bytes::copy_from_slice(&digest[..DIGEST_BYTES]),
            fingerprint: Bytes::copy_from_slice(fingerprint),
            best_effort: false,
        };
        Self { home, wire }
    }

    /// Returns the hash that chooses the home shard.
    pub(super) fn home(&self) -> u32 {
        self.home
    }

    pub(super) fn wire(&self) -> &v1::IdempotencyKey {
        &self.wire
    }
}

impl Acceptor {
    /// Returns the outcome of a request with `key` that was refused with `reply` before
    /// `Transaction::finish`, which does this itself. A retry must get the first answer even if a
    /// quota or the policy would now refuse it.
    ///
    /// The outcome is the first message, the reply of `Refused::key_conflict`, `reply` itself, or a
    /// deferral if `reply` is a rejection and the queue does not answer.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub(crate) async fn recall(&self, key: &IdempotencyKey, reply: Reply) -> BodyOutcome {
        let recalled = self.queue.recall(key, &reply).await;
        match recalled {
            Some(Ok(first)) => BodyOutcome::Durable(first),
            Some(Err(refused)) => BodyOutcome::Reply(refused.reply),
            None => BodyOutcome::Reply(reply),
        }
    }
}

/// How the queue recognises a repetition of one transaction's message.
#[derive(Debug)]
pub(super) enum Deduplication {
    /// The client has chosen a key.
    ByKey(IdempotencyKey),
    /// The key is a hash of the envelope and of the content, with its Message-ID. The envelope alone
    /// chooses the home shard, because the upload may begin before the header has ended.
    ByContent { home: u32, hash: Sha256 },
}

impl Deduplication {
    /// Begins the key of a message whose envelope is complete, if its submitter has `deduplicate`.
    pub(super) fn by_content(envelope: &Envelope) -> Option<Self> {
        let submitter = envelope.client.submitter.as_deref()?;
        if !envelope.policy.submitters().deduplicates(submitter) {
            return None;
        }
        let sender = envelope.sender_address();
        // Only accepted recipients count. One that is accepted only in the retry must get the
        // message.
        let recipients = envelope.draft.named();
        Some(Self::of_envelope(submitter, &sender, recipients))
    }

    fn of_envelope(submitter: &str, sender: &str, recipients: &[String]) -> Self {
        let mut recipients: Vec<String> = recipients.iter().map(|r| normalized(r)).collect();
        recipients.sort_unstable();
        recipients.dedup();
        let sender = normalized(sender);
        let count = recipients.len().to_string();
        let fixed = ["deduplicate", submitter, sender.as_str(), count.as_str()];
        let parts = fixed.into_iter().chain(recipients.iter().map(String::as_str));
        let hash = hash_of(parts.map(str::as_bytes));
        let home = home_of(&hash);
        Self::ByContent { home, hash }
    }

    /// Returns the hash that chooses the home shard.
    pub(super) fn home(&self) -> u32 {
        match self {
            Self::ByKey(key) => key.home,
            Self::ByContent { home, .. } => *home,
        }
    }

    /// Takes the next bytes of the content, before any field is added or removed.
    pub(super) fn feed(&mut self, bytes: &[u8]) {
        if let Self::ByContent { hash, .. } = self {
            hash.update(bytes);
        }
    }

    /// Returns the key of the complete message. Without a Message-ID from its client, a message
    /// gets none by its content, because a program may well send the same text twice.
    pub(super) fn finish(self, has_message_id: bool) -> Option<IdempotencyKey> {
        match self {
            Self::ByKey(key) => Some(key),
            Self::ByContent { home, hash } => has_message_id.then(|| IdempotencyKey::new(home, hash, &[])),
        }
    }
}

/// Hashes `parts`, each after its length, so that no two lists give the same input.
fn hash_of<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Sha256 {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    hash
}

fn home_of(hash: &Sha256) -> u32 {
    let [a, b, c, d, ..]: [u8; 32] = hash.clone().finalize().into();
    u32::from_be_bytes([a, b, c, d])
}

/// Returns an address with its domain in lower case. The policy's own comparison of addresses is
/// not used, because the policy may change before the retry.
fn normalized(address: &str) -> String {
    match address.rsplit_once('@') {
        Some((local_part, domain)) => format!("{local_part}@{}", domain.to_lowercase()),
        None => address.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_version_computes_the_same_keys() {
        let summary = |key: IdempotencyKey| {
            let digest = key.wire.digest.iter().fold(0u128, |n, b| n << 8 | u128::from(*b));
            (key.home, digest)
        };
        let explicit = IdempotencyKey::explicit("shop", b"order-1", &[7; 32]);
        assert_eq!(explicit.wire.fingerprint, [7u8; 8].as_slice());
        assert_eq!(summary(explicit), (0xd3fa_261d, 0xd3fa_261d_986a_5108_bced_e9db_fd75_390d));
        let of_sdk = IdempotencyKey::of_sdk("shop", b"order-1", &[7; 32]);
        assert_eq!(summary(of_sdk), (0x7972_c447, 0x7972_c447_501a_215a_0a83_ceb4_e23f_b79b));
        let mut derived = Deduplication::of_envelope("shop", "a@b.example", &["c@d.example".into()]);
        derived.feed(b"con");
        derived.feed(b"tent");
        assert_eq!(derived.finish(true).map(summary), Some((0x4d77_e3fb, 0x2063_2350_16d1_6350_0f8a_1dcb_2ed4_5da4)));
    }

    #[test]
    fn a_key_counts_for_one_submitter() {
        let digest = |name, key: &str| IdempotencyKey::explicit(name, key.as_bytes(), &[0; 32]).wire.digest;
        assert_ne!(digest("shop", "1"), digest("bank", "1"));
        assert_ne!(digest("shop", "11"), digest("shop1", "1"));
    }

    #[test]
    fn the_order_of_recipients_and_the_case_of_domains_do_not_matter() {
        let key = |sender, recipients: [&str; 2]| {
            Deduplication::of_envelope("shop", sender, &recipients.map(str::to_owned)).finish(true)
        };
        let first = key("a@b.example", ["c@d.example", "e@f.example"]);
        assert_eq!(first, key("a@B.example", ["e@F.EXAMPLE", "c@d.example"]));
        assert_ne!(first, key("a@b.example", ["C@d.example", "e@f.example"]));
        assert_ne!(first, key("", ["c@d.example", "e@f.example"]));
    }
}
