//! Content protection on behalf of a domain, as its Protection document specifies. The relay signs
//! and encrypts the mail that the domain's users send, and decrypts the mail that they receive.
//!
//! ```text
//!  client ─► look up keys ─► 250 ─► queue ─► look up keys ─► sign, encrypt ─► next hop
//!                 └─► 550 or 451                  └─► bounced or deferred
//! ```
//!
//! The planner in `sealane-policy` says what each recipient is owed, this module finds the keys for it, and
//! [`sealane_policy::decision`] says what becomes of both. The queue stores each message as it was received. The signed, encrypted or decrypted form exists
//! only for the duration of one delivery attempt.
mod addressee;
mod ciphertext_check;
mod decryption;
mod facts;
mod finder;
mod keys;
mod lapses;
mod learning;
mod outbound;
mod plan;
mod revocation_lists;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub(crate) use ciphertext_check::ProtectionMetrics;
pub(crate) use facts::MessageFacts;
pub(crate) use finder::{DiscoveredKeys, KeyFinder};
pub(crate) use outbound::OutboundMessage;
pub(crate) use plan::{Plan, RecipientKeys, RewrittenContent};
pub(crate) use sealane_policy::decision::ProtectionFailure;

use crate::memory::{body_cache::BodyCache, budget::Reservation};
use addressee::Addressee;
use decryption::KeyOwners;
use keys::{KeyCache, Keys, MessageKeys};
use sealane_content::ProtectError;
use sealane_evidence::{SigningKey, reseal};
use sealane_policy::{
    Encryption, PolicySnapshot, ProtectionRule,
    decision::{KeyState, Reader},
};
use sealane_runtime::world;
use sealane_types::MessageId;
use std::{collections::BTreeSet, sync::Arc};
use tokio::sync::{Semaphore, SemaphorePermit, watch};

/// The maximum number of messages that are signed, encrypted or decrypted concurrently.
const MAX_CONCURRENT_REWRITES: u32 = 2;
/// A message of more bytes than this is rewritten alone, because the work takes several times its
/// size in memory for about a second.
const MAX_CONCURRENT_BYTES: usize = 8 << 20;

/// For whom keys are looked up, and whether that may take time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// A client waits, and only required encryption can refuse its message.
    Required,
    /// A client waits, and preferred encryption matters too: to Content rules, to the format of a required signature, or
    /// because a partner who has lost a key is refused.
    All,
    /// For all who are owed encryption, after any fetch of a CRL that is under way.
    Delivery,
}

impl Lookup {
    fn covers(self, encryption: Encryption) -> bool {
        encryption >= if self == Self::Required { Encryption::Required } else { Encryption::Preferred }
    }
}

/// The service that signs, encrypts and decrypts content. There is one per process: acceptance asks
/// it whether a message can be protected, and delivery has it do the work.
#[derive(Debug)]
pub(crate) struct Protector {
    /// Our host name, for the Decrypted-By field.
    hostname: String,
    cache: KeyCache,
    owners: KeyOwners,
    finder: KeyFinder,
    /// The body cache, whose budget also covers rewritten content. Cached bodies are evicted to
    /// make room for it.
    kept: BodyCache,
    permits: Semaphore,
    trace_key: watch::Receiver<Option<Arc<SigningKey>>>,
    metrics: ProtectionMetrics,
}

impl Protector {
    /// Creates the protector. `trace_key` signs the trace of each message that it rewrites.
    pub(crate) fn new(
        hostname: String,
        finder: KeyFinder,
        kept: BodyCache,
        trace_key: watch::Receiver<Option<Arc<SigningKey>>>,
        metrics: ProtectionMetrics,
    ) -> Self {
        Self {
            hostname,
            cache: KeyCache::default(),
            owners: KeyOwners::default(),
            finder,
            kept,
            permits: Semaphore::new(MAX_CONCURRENT_REWRITES as usize),
            trace_key,
            metrics,
        }
    }

    /// Returns the key that signs traces; `None` until the control plane has sent it.
    pub(crate) fn trace_key(&self) -> &watch::Receiver<Option<Arc<SigningKey>>> {
        &self.trace_key
    }

    /// Signs the trace field of a rewritten message again, so that it covers the new content.
    /// Returns the message unchanged if that is not possible.
    pub(crate) fn traced(&self, id: MessageId, message: Vec<u8>) -> Vec<u8> {
        let key = self.trace_key.borrow().clone();
        let again = key.and_then(|key| reseal(&key, &id.to_string(), &message));
        again.unwrap_or(message)
    }

    /// Reserves memory for rewriting a message of `bytes` bytes, with 40 % extra for base64.
    /// Returns `None` if the memory is in use.
    pub(crate) fn reserve(&self, bytes: usize) -> Option<Reservation> {
        self.kept.reserve(bytes.saturating_add(bytes / 5 * 2))
    }

    /// Resizes `reservation` for a rewritten message of `bytes` bytes. Returns `None` if it has to
    /// grow and the memory is in use.
    pub(crate) fn resize(&self, reservation: Reservation, bytes: usize) -> Option<Reservation> {
        self.kept.resize(reservation, bytes)
    }

    /// Waits for a permit to rewrite a message of `bytes` bytes.
    pub(crate) async fn permit(&self, bytes: usize) -> Option<SemaphorePermit<'_>> {
        let permits = if bytes > MAX_CONCURRENT_BYTES { MAX_CONCURRENT_REWRITES } else { 1 };
        // The semaphore is never closed.
        self.permits.acquire_many(permits).await.ok()
    }

    fn keys(&self, policy: &PolicySnapshot, rule: &ProtectionRule) -> Result<Arc<Keys>, ProtectionFailure> {
        let domain = &rule.document().name;
        let keys = self.cache.of(policy.cache_key(), rule);
        keys.map_err(|e| Self::unusable(domain, &e))
    }

    /// Logs that a domain's keys are unusable. The failure is temporary, so that mail is deferred
    /// until the operator has corrected the policy.
    fn unusable(domain: &str, e: &ProtectError) -> ProtectionFailure {
        tracing::error!(domain, error = %e, "mail of a domain cannot be signed or encrypted");
        ProtectionFailure::unusable_keys(domain, e)
    }

    /// Looks up the recipients' keys that are not in the policy. The `messages` are then ready to be planned.
    pub(crate) async fn look_up(
        &self,
        policy: &PolicySnapshot,
        messages: &mut [OutboundMessage],
        lookup: Lookup,
    ) -> DiscoveredKeys {
        let mut unknown = Vec::new();
        for outbound in messages.iter_mut() {
            if policy.protections().has_learning() {
                Box::pin(self.find_learnt(policy, outbound, lookup)).await;
            }
            if let Some(keys) = self.usable_keys(policy, outbound) {
                unknown.extend(outbound.unknown(&keys, lookup));
            }
        }
        let discovered = self.finder.find(unknown).await;
        for outbound in messages {
            Box::pin(self.follow_lapses(policy, outbound, &discovered, lookup)).await;
            self.spare_own_mailboxes(policy, outbound, &discovered);
        }
        discovered
    }

    /// Takes the encryption from the recipients for whom this relay would only decrypt it again.
    fn spare_own_mailboxes(
        &self,
        policy: &PolicySnapshot,
        outbound: &mut OutboundMessage,
        discovered: &DiscoveredKeys,
    ) {
        let (Some(keys), now) = (self.usable_keys(policy, outbound), world::now_ms() / 1000) else {
            return;
        };
        for recipient in &mut outbound.recipients {
            let Some(Ok(own)) =
                policy.decrypting_for(&recipient.mailbox, &recipient.owed).map(|rule| self.keys(policy, rule))
            else {
                continue;
            };
            let chosen = keys.choose(recipient, discovered, now).ok().map(|keys| keys.fingerprints());
            let names: Vec<_> = recipient.address.names().collect();
            recipient.is_own_mailbox |= own.of_mailbox(&names, now).make_encryption_futile(chosen.as_deref());
        }
    }

    /// Returns the indexes of the recipients of `outbound` that pick the message up. Its `facts` can only make them
    /// fewer. If the domain's keys are unusable there are none, and [`Self::plan`] fails.
    pub(crate) fn pickups(
        &self,
        policy: &PolicySnapshot,
        outbound: &OutboundMessage,
        facts: Option<&MessageFacts>,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> BTreeSet<usize> {
        let Some(keys) = self.usable_keys(policy, outbound).filter(|_| outbound.allows_pickup(policy)) else {
            return BTreeSet::new();
        };
        let (message, readers) = outbound.for_decision(policy, facts, &keys, discovered, now);
        message.pickups(&Vec::from_iter(&readers)).0.iter().map(|reader| reader.index).collect()
    }

    /// Whether a web page may show `outbound` to its recipients in place of the mail, which they would get unencrypted.
    pub(crate) fn may_show(
        &self,
        policy: &PolicySnapshot,
        outbound: &OutboundMessage,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> bool {
        self.usable_keys(policy, outbound).is_some_and(|keys| {
            let (message, readers) = outbound.for_decision(policy, None, &keys, discovered, now);
            let is_in_clear = |reader: &Reader<'_>| match reader.encryption() {
                Encryption::Required => false,
                Encryption::Preferred => matches!(reader.key, KeyState::Missing(_)),
                Encryption::Never => true,
            };
            readers.iter().all(|reader| message.may_be_web_page(reader) && is_in_clear(reader))
        })
    }

    /// Whether [`Self::parts`] may split `outbound`. This needs no content.
    pub(crate) fn may_split(
        &self,
        policy: &PolicySnapshot,
        outbound: &OutboundMessage,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> bool {
        self.usable_keys(policy, outbound).is_some_and(|keys| {
            let (message, readers) = outbound.for_decision(policy, None, &keys, discovered, now);
            message.may_have_parts(&Vec::from_iter(&readers))
        })
    }

    /// Splits `outbound` into the messages whose recipients can share a content.
    pub(crate) fn parts(
        &self,
        policy: &PolicySnapshot,
        outbound: &OutboundMessage,
        facts: &MessageFacts,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> Vec<OutboundMessage> {
        let Some(keys) = self.usable_keys(policy, outbound).filter(|_| outbound.recipients.len() > 1) else {
            return vec![outbound.clone()];
        };
        let (message, readers) = outbound.for_decision(policy, Some(facts), &keys, discovered, now);
        let recipients = |part: Vec<&Reader<'_>>| part.iter().map(|r| outbound.recipients[r.index].clone()).collect();
        message.parts(&Vec::from_iter(&readers)).into_iter().map(|part| outbound.to(recipients(part))).collect()
    }

    /// Returns the numbers of the recipients of `outbound` whose required encryption has a key in the policy.
    pub(crate) fn with_given_keys(&self, policy: &PolicySnapshot, outbound: &OutboundMessage, now: u64) -> Vec<u32> {
        let keys = self.usable_keys(policy, outbound).unwrap_or_default();
        let required = outbound.recipients.iter().filter(|r| r.owed.encryption == Encryption::Required);
        required.filter(|r| keys.has_key_of(r, now)).map(|r| r.number).collect()
    }

    /// Returns the keys of those documents of `outbound` that the policy still has.
    fn message_keys(
        &self,
        policy: &PolicySnapshot,
        outbound: &OutboundMessage,
    ) -> Result<MessageKeys, ProtectionFailure> {
        let mut keys = MessageKeys::default();
        for domain in outbound.recipients.iter().flat_map(|r| &r.owed.documents) {
            if let Some(rule) = policy.protections().of(domain).filter(|_| !keys.0.contains_key(domain)) {
                keys.0.insert(domain.clone(), self.keys(policy, rule)?);
            }
        }
        Ok(keys)
    }

    /// Returns the keys for `outbound`, or `None` if [`Self::plan`] has none either.
    fn usable_keys(&self, policy: &PolicySnapshot, outbound: &OutboundMessage) -> Option<MessageKeys> {
        self.message_keys(policy, outbound).ok().filter(|keys| !keys.0.is_empty())
    }

    /// Returns the signed message, or `None` if the plan has no signature.
    pub(crate) fn signed(
        &self,
        policy: &PolicySnapshot,
        plan: &Plan,
        message: &[u8],
        now: u64,
    ) -> Result<Option<Vec<u8>>, ProtectionFailure> {
        let Some(rule) = policy.protections().of(&plan.signer).filter(|_| plan.sign.is_some()) else {
            return Ok(None);
        };
        let keys = self.keys(policy, rule)?;
        let signers = keys.signers(&plan.author, now);
        let signed = signers.and_then(|signers| signers.sign(plan.sign, plan.format, message, now));
        signed.map_err(|e| Self::unusable(&rule.document().name, &e))
    }

    /// Signs and encrypts a message according to `plan`.
    pub(crate) fn make(
        &self,
        policy: &PolicySnapshot,
        plan: &Plan,
        mut message: Vec<u8>,
        now: u64,
    ) -> Result<Vec<u8>, ProtectionFailure> {
        let mut format = plan.format;
        // This frees the unsigned message before the encryption, to limit memory use.
        if let Some(signed) = self.signed(policy, plan, &message, now)? {
            message = signed;
            // The signature has hidden the subject.
            format.hides_subject = false;
        }
        match &plan.encryption {
            Some(keys) => keys.apply(format, &message).map_err(|e| Self::unusable(plan.signer.as_str(), &e)),
            None => Ok(message),
        }
    }
}
