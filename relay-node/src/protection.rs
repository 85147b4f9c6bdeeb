//! Content protection on behalf of a domain, as its Protection document specifies. The relay signs
//! and encrypts the mail that the domain's users send, and decrypts the mail that they receive.
//!
//! ```text
//!  client ─► look up keys ─► 250 ─► queue ─► look up keys ─► sign, encrypt ─► next hop
//!                 └─► 550 or 451                  └─► bounced or deferred
//! ```
//!
//! The planner in `sealane-policy` says what each recipient is owed, and this module finds the keys
//! for it. The queue stores each message as it was received. The signed, encrypted or decrypted form exists
//! only for the duration of one delivery attempt.
mod addressee;
mod decryption;
mod demands;
mod finder;
mod keys;
mod learning;
mod plan;
mod revocation_lists;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub(crate) use finder::{DiscoveredKeys, KeyFinder};
pub(crate) use plan::{MessageFacts, OutboundMessage, Plan, ProtectionFailure, RecipientKeys, RewrittenContent};

use crate::memory::{body_cache::BodyCache, budget::Reservation};
use addressee::Addressee;
use decryption::KeyOwners;
use keys::{KeyCache, Keys, MessageKeys, Signers};
use sealane_content::ProtectError;
use sealane_evidence::{SigningKey, reseal};
use sealane_policy::{Encryption, PolicySnapshot, ProtectionRule};
use sealane_runtime::world;
use sealane_types::{DomainName, MessageId};
use sealane_wire::v1::Omission;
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
    /// A client waits, and Content rules judge preferred encryption too.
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
}

impl Protector {
    /// Creates the protector. `trace_key` signs the trace of each message that it rewrites.
    pub(crate) fn new(
        hostname: String,
        finder: KeyFinder,
        kept: BodyCache,
        trace_key: watch::Receiver<Option<Arc<SigningKey>>>,
    ) -> Self {
        Self {
            hostname,
            cache: KeyCache::default(),
            owners: KeyOwners::default(),
            finder,
            kept,
            permits: Semaphore::new(MAX_CONCURRENT_REWRITES as usize),
            trace_key,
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
        ProtectionFailure::temporary(format!(
            "Protection of {domain} does not work: {e}. Its policy document has to be corrected"
        ))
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
            if own.of_mailbox(&names, now).make_encryption_futile(chosen.as_deref()) {
                recipient.owed.encryption = Encryption::Never;
                recipient.stays_in_clear = Some(Omission::OwnMailbox);
            }
        }
    }

    /// Returns the indexes of the recipients of `outbound` that pick the message up, unless its sender
    /// has encrypted it. If the domain's keys are unusable there are none, and [`Self::plan`] fails.
    pub(crate) fn pickups(
        &self,
        policy: &PolicySnapshot,
        outbound: &OutboundMessage,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> BTreeSet<usize> {
        let keys = self.usable_keys(policy, outbound);
        keys.map_or_else(BTreeSet::new, |keys| outbound.pickups(&keys, discovered, now))
    }

    /// Whether a web page may show `outbound` to its recipients in place of the mail.
    pub(crate) fn may_show(
        &self,
        policy: &PolicySnapshot,
        outbound: &OutboundMessage,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> bool {
        let keys = self.usable_keys(policy, outbound);
        keys.is_some_and(|keys| outbound.may_be_shown(&keys, discovered, now))
    }

    /// Whether [`Self::parts`] may split `outbound`. This needs no content.
    pub(crate) fn may_split(
        &self,
        policy: &PolicySnapshot,
        outbound: &OutboundMessage,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> bool {
        let keys = self.usable_keys(policy, outbound);
        keys.is_some_and(|keys| outbound.may_have_parts(&keys, discovered, now))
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
        match self.usable_keys(policy, outbound) {
            Some(keys) => outbound.parts(&keys, facts, discovered, now),
            None => vec![outbound.clone()],
        }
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

    /// Decides how a message is signed and encrypted for the recipients of `outbound`.
    pub(crate) fn plan(
        &self,
        policy: &PolicySnapshot,
        outbound: &OutboundMessage,
        facts: &MessageFacts,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> Result<Plan, ProtectionFailure> {
        let keys = self.message_keys(policy, outbound)?;
        let signer = outbound.signer(facts);
        let own =
            policy.protections().of(signer).filter(|_| outbound.has_signers()).map(|rule| self.keys(policy, rule));
        let own = own.transpose()?;
        let mut plan = if keys.0.is_empty() && own.is_none() {
            outbound.plan_without_keys(facts)?
        } else {
            let unusable = |e| Self::unusable(signer.as_str(), &e);
            let author = facts.author(policy);
            let signers = own.as_ref().map(|own| own.signers(&author, now)).transpose();
            let signers: Signers<'_> = signers.map_err(unusable)?.unwrap_or_default();
            let plan = outbound.plan(&keys, signers, facts, discovered, policy, now)?;
            let signature = signers.applied(plan.sign, now).map_err(unusable)?;
            Plan { signature, author, ..plan }
        };
        plan.signer = Some(signer.clone());
        plan.handling = outbound.handling(policy, &plan, &keys, facts, discovered, now);
        Ok(plan)
    }

    /// Returns the signed message, or `None` if the plan has no signature.
    pub(crate) fn signed(
        &self,
        policy: &PolicySnapshot,
        plan: &Plan,
        message: &[u8],
        now: u64,
    ) -> Result<Option<Vec<u8>>, ProtectionFailure> {
        let Some(rule) =
            plan.signer.as_ref().and_then(|signer| policy.protections().of(signer)).filter(|_| plan.sign.is_some())
        else {
            return Ok(None);
        };
        let keys = self.keys(policy, rule)?;
        let signers = keys.signers(&plan.author, now);
        let signed = signers.and_then(|signers| signers.sign(plan.sign, plan.format, message, now));
        signed.map_err(|e| Self::unusable(&rule.document().name, &e))
    }

    /// Signs and encrypts a message according to `plan`. Returns `None` if the plan leaves it
    /// unchanged.
    pub(crate) fn make(
        &self,
        policy: &PolicySnapshot,
        domain: &DomainName,
        plan: &Plan,
        message: Vec<u8>,
        now: u64,
    ) -> Result<Option<Vec<u8>>, ProtectionFailure> {
        if let Some(failure) = &plan.obstacle {
            return Err(failure.clone());
        }
        let signed = self.signed(policy, plan, &message, now)?;
        let Some(encryption) = &plan.encryption else {
            return Ok(signed);
        };
        // The signature, if there is one, has hidden the subject.
        let format =
            sealane_content::Format { hides_subject: plan.format.hides_subject && signed.is_none(), ..plan.format };
        // Free the unsigned message before encrypting, to limit memory use.
        let message = signed.unwrap_or(message);
        let encrypted = encryption.apply(format, &message);
        encrypted.map(Some).map_err(|e| Self::unusable(domain.as_str(), &e))
    }
}
