//! The stages that decrypt content, and show it to hooks and rules.
use super::{Unprepared, rewrite::failure};
use crate::{
    delivery::{DeliveryEngine, plan::flow, send::converse::Ending},
    queue::lease::{ControlPlane, Deferral, HopFailure, Lease},
};
use sealane_content::{ContentFormat, MAX_MESSAGE_BYTES, ciphertext};
use sealane_directory::NotExpanded;
use sealane_mutants::mutant;
use sealane_policy::{AcceptedRecipient, Entitlements, ListenerRole, PolicySnapshot};
use sealane_runtime::blocking;
use sealane_types::sanitize;
use sealane_wire::v1;
use std::sync::Arc;

/// The maximum length of the recorded reasons for a quarantine, in bytes.
const MAX_REASON_BYTES: usize = 512;
/// Why a message stays encrypted whose recipients are entitled to no key.
const NO_KEYS: &str = "no key of the policy decrypts for this recipient";

/// Content that has passed the stages of this module.
pub(super) enum Opened {
    /// The content as it is queued, with the record of a failed decryption if one was tried.
    Unchanged(Vec<u8>, Option<v1::Decryption>),
    Decrypted(Vec<u8>, v1::Decryption),
}

/// Whether the content has to be read for these stages. A message that is too large to decrypt is
/// delivered as it is, since an outside sender knows nothing of our decryption.
pub(crate) fn applies(lease: &Lease, policy: &PolicySnapshot) -> bool {
    let may_decrypt =
        || policy.decrypting().next().is_some() && policy.may_decrypt(&lease.mail(), flow::is_copy(&lease.envelope));
    !lease.inner_signature_rules().is_empty() || (lease.content.size <= MAX_MESSAGE_BYTES as u64 && may_decrypt())
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Returns whose keys may decrypt `message` for each recipient, or `None` if it is not encrypted.
    pub(crate) async fn entitlements(
        &self,
        lease: &Lease,
        policy: &PolicySnapshot,
        message: &[u8],
    ) -> Result<Option<Entitlements>, Ending> {
        let found = blocking::in_place(|| {
            let listed = self.protector.listed_keys(policy, &ciphertext(message)?);
            Some(Entitlements::new(policy, &lease.mail(), flow::is_copy(&lease.envelope), &listed))
        });
        let Some(mut entitlements) = found else {
            return Ok(None);
        };
        for named in entitlements.open_addresses() {
            let mailboxes = policy.domains().mailboxes(&named).unwrap_or_default();
            let address = AcceptedRecipient { named, mailboxes };
            let expanding = self.acceptor.directories.expand(policy, ListenerRole::Submission, &address);
            match Box::pin(expanding).await {
                Ok((mailboxes, _)) => entitlements.expanded(policy, &address.named, &mailboxes),
                Err(NotExpanded::Refused(_)) => {}
                Err(NotExpanded::Unavailable) => {
                    let failure = HopFailure::own((4, 3, 0), "the directory does not answer");
                    return Err(Ending::Refused(failure));
                }
            }
        }
        Ok(Some(entitlements))
    }

    /// Decrypts `message` if it can, and fails if hooks or rules keep the result from the recipients.
    pub(super) async fn decrypt(
        &self,
        lease: &Lease,
        policy: &Arc<PolicySnapshot>,
        message: Vec<u8>,
    ) -> Result<Opened, Unprepared> {
        let entitlements = self.entitlements(lease, policy, &message).await?;
        let Some(entitlements) = entitlements.filter(|all| all.documents().next().is_some()) else {
            if lease.inner_signature_rules().is_empty() {
                return Ok(Opened::Unchanged(message, None));
            }
            return self.keep_encrypted(lease, policy, message, NO_KEYS.to_owned()).await;
        };
        let rules = policy.clone();
        let decrypting = self.compute(lease, move |protector, _| {
            let decrypted = protector.decrypt(&rules, &entitlements, &ciphertext(&message).unwrap_or_default());
            (message, decrypted)
        });
        let (message, decrypted) = decrypting.await?;
        let id = lease.key.id;
        let destination = &lease.envelope.destination;
        match decrypted.map_err(failure)? {
            Ok((kind, decrypted)) => {
                tracing::info!(message_id = %id, %destination, kind = kind.as_str(), "decrypted for its domain");
                self.inspect(lease, policy, message, kind, decrypted).await
            }
            Err(reason) => {
                tracing::info!(message_id = %id, %destination, %reason, "mail stays encrypted");
                self.keep_encrypted(lease, policy, message, reason.to_string()).await
            }
        }
    }

    async fn keep_encrypted(
        &self,
        lease: &Lease,
        policy: &PolicySnapshot,
        message: Vec<u8>,
        failure: String,
    ) -> Result<Opened, Unprepared> {
        let holds = self.acceptor.inspect_undecrypted(policy, lease, &failure).await;
        let record = v1::Decryption { overruled: overruled(lease, &holds)?, failure, ..Default::default() };
        Ok(Opened::Unchanged(message, Some(record)))
    }

    /// Returns the `decrypted` message with the edits of hooks and rules.
    async fn inspect(
        &self,
        lease: &Lease,
        policy: &Arc<PolicySnapshot>,
        encrypted: Vec<u8>,
        kind: ContentFormat,
        decrypted: Vec<u8>,
    ) -> Result<Opened, Unprepared> {
        let mut record = v1::Decryption { format: kind.as_str().to_owned(), ..Default::default() };
        // Neither hooks nor rules apply to the mail that we write.
        if lease.envelope.own {
            return Ok(Opened::Decrypted(decrypted, record));
        }
        let inspecting = self.acceptor.inspect_decrypted(policy, lease, encrypted, decrypted);
        let inspection = Box::pin(inspecting).await.map_err(|reply| {
            tracing::warn!(message_id = %lease.key.id, %reply, "decrypted content is deferred");
            Unprepared::Inspected(Deferral::RetryInSecret)
        })?;
        record.overruled = overruled(lease, &inspection.holds)?;
        record.verdicts = inspection.verdicts;
        record.content = inspection.content;
        Ok(Opened::Decrypted(inspection.message, record))
    }
}

/// Returns the reasons for a quarantine from which an operator has released the recipients. Fails if there
/// are reasons, and no such release.
fn overruled(lease: &Lease, holds: &[String]) -> Result<String, Unprepared> {
    let is_released = lease.envelope.recipients.iter().all(|r| r.is_released);
    if !holds.is_empty() && !is_released && !mutant!(SkipsQuarantine) {
        return Err(Unprepared::Inspected(Deferral::Quarantine(holds.join("; "))));
    }
    Ok(sanitize(holds.join("; ").as_bytes(), MAX_REASON_BYTES))
}
