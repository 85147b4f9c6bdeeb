//! The last look at content that is about to leave: if a recipient has to get it encrypted, it must be ciphertext.
//!
//! The decision and the stages after it ensure that already, so only a defect fails here. This check therefore reads
//! the stored plan and the bytes themselves, and takes nothing from the decision but the record that is stored with the
//! delivery. Mail that is picked up does not pass here: its notice is a message of its own, without the content.
use super::{ProtectionFailure, Protector};
use prometheus_client::metrics::counter::Counter;
use sealane_mutants::mutant;
use sealane_policy::{FinalRecipient, Mail, PolicySnapshot};
use sealane_runtime::blocking;
use sealane_types::MessageId;
use sealane_wire::v1::{self, AskedEncryption, Omission};

sealane_runtime::metric_set! {
    /// Prometheus counters of content protection.
    #[derive(Debug, Clone)]
    pub struct ProtectionMetrics {
        /// Attempts that were stopped because content that has to be encrypted was about to leave in clear. Each is a
        /// bug in Sealane
        "sealane_protection_bugs" => bugs: Counter,
    }
}

/// Whether the stored plan requires encryption for `to`.
fn is_stored(policy: &PolicySnapshot, plan: &v1::DeliveryPlan, to: &FinalRecipient) -> bool {
    // `queue unprotect` lifts neither of these.
    let is_asked = plan.asked_encryption() == AskedEncryption::Required || plan.is_pickup_answer;
    plan.requires_encryption(to.number) || (is_asked && !policy.domains().is_local(&to.mailbox))
}

/// Whether `to` is a mailbox of our own, and its `record` says that the relay decrypts for it.
fn is_own_mailbox(policy: &PolicySnapshot, to: &FinalRecipient, record: &v1::Handling) -> bool {
    let is_decrypted = record.decryption.as_ref().is_some_and(|done| !done.format.is_empty());
    policy.domains().is_local(&to.mailbox) && (is_decrypted || record.no_encryption() == Omission::OwnMailbox)
}

impl Protector {
    /// Checks the `content` that the recipients of `mail` are about to get. It is `None` if it has not been read.
    /// `handling` has what will be recorded for them, in their order.
    pub(crate) fn check_leaving(
        &self,
        policy: &PolicySnapshot,
        id: MessageId,
        mail: &Mail<'_>,
        content: Option<&[u8]>,
        handling: &[v1::Handling],
    ) -> Result<(), ProtectionFailure> {
        let present = policy.protections().any().then(|| policy.plan_protection(mail)).flatten();
        let is_required = mail.recipients.iter().enumerate().any(|(index, to)| {
            let is_owed = mail.stored.is_some_and(|plan| is_stored(policy, plan, to))
                || present.as_ref().is_some_and(|plan| policy.needs_key(&plan.owed[index]));
            is_owed && !handling.get(index).is_some_and(|record| is_own_mailbox(policy, to, record))
        });
        let is_ciphertext = |bytes: &[u8]| blocking::if_large(bytes.len(), || sealane_content::is_encrypted(bytes));
        if !is_required || content.is_some_and(is_ciphertext) || mutant!(SkipsCiphertextCheck) {
            return Ok(());
        }
        self.metrics.bugs.inc();
        tracing::error!(message_id = %id, "bug: content lacks its required encryption, and is not sent");
        let text = "the message has to be encrypted, and was about to leave in clear. Report this as a bug in Sealane";
        Err(ProtectionFailure::temporary(text.to_owned()))
    }

    /// Returns how often [`Self::check_leaving`] has failed.
    #[cfg(test)]
    pub(crate) fn bugs(&self) -> u64 {
        self.metrics.bugs.get()
    }
}
