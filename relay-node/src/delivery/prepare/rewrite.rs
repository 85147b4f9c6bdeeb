//! The stages that rewrite content as a whole: decrypting and inspecting it, or signing and encrypting it.
use super::{Unprepared, survey::read};
use crate::{
    delivery::{
        DeliveryEngine,
        send::{
            converse::{Content, Ending},
            line_ends::LineEnds,
        },
    },
    memory::budget::Reservation,
    protection::{
        DiscoveredKeys, MessageFacts, OutboundMessage, ProtectionFailure, Protector,
        RewrittenContent,
    },
    queue::lease::{
        ContentFacts, ControlPlane, Deferral, HopFailure, Lease, LeaseClock, RecipientOutcome,
    },
};
use bytes::Bytes;
use sealane_content::{MAX_MESSAGE_BYTES, is_encrypted, may_be_encrypted};
use sealane_mutants::mutant;
use sealane_policy::PolicySnapshot;
use sealane_runtime::{blocking, world};
use std::{ops::ControlFlow, sync::Arc};

/// The longest line that every server must accept, in bytes without CRLF (RFC 5321 section
/// 4.5.3.1.6).
const MAX_LINE_BYTES: usize = 998;

/// A rewritten message.
pub(super) struct Rewrite {
    bytes: Vec<u8>,
    /// For each recipient number, a description of what was done.
    notes: Vec<(u32, String)>,
}

/// Returns whether the policy may have the content signed or encrypted for the sender's domain.
pub(crate) fn may_be_rewritten(lease: &Lease, policy: &PolicySnapshot) -> bool {
    policy.plan_protection(&lease.mail()).is_some()
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Returns `message`, and its decrypted form if it has one.
    pub(super) async fn decrypt(
        &self,
        lease: &Lease,
        policy: &Arc<PolicySnapshot>,
        message: Vec<u8>,
    ) -> Result<(Vec<u8>, Option<Rewrite>), Ending> {
        let policy = policy.clone();
        self.compute(lease, move |protector, lease| {
            let decrypted = decrypt(protector, &policy, lease, &message);
            (message, decrypted)
        })
        .await
    }

    /// Returns the `decrypted` message with the edits of hooks and rules, unless they refuse it and no
    /// operator has released it since.
    pub(super) async fn inspect(
        &self,
        lease: &Lease,
        policy: &Arc<PolicySnapshot>,
        encrypted: Vec<u8>,
        mut decrypted: Rewrite,
    ) -> Result<Rewrite, Unprepared> {
        // Neither hooks nor rules apply to the mail that we write.
        if lease.envelope.own {
            return Ok(decrypted);
        }
        let inspecting = self
            .acceptor
            .inspect_decrypted(policy, lease, encrypted, decrypted.bytes);
        let inspection = Box::pin(inspecting).await.map_err(|reply| {
            tracing::warn!(message_id = %lease.key.id, %reply, "decrypted content is deferred");
            Unprepared::Inspected(Deferral::RetryInSecret)
        })?;
        let is_released = lease.envelope.recipients.iter().all(|r| r.is_released);
        if !inspection.holds.is_empty() && !is_released && !mutant!(SkipsQuarantine) {
            return Err(Unprepared::Inspected(Deferral::Quarantine(
                inspection.holds.join("; "),
            )));
        }
        decrypted.bytes = inspection.message;
        Ok(decrypted)
    }

    /// Returns the signed or encrypted message, unless it stays as it is, and whether what is to be
    /// sent is encrypted.
    pub(super) async fn protect(
        &self,
        lease: &Lease,
        policy: &Arc<PolicySnapshot>,
        outbound: OutboundMessage,
        message: Vec<u8>,
    ) -> Result<(Option<Rewrite>, bool), Ending> {
        let messages = std::slice::from_ref(&outbound);
        let discovered = self.protector.look_up(policy, messages, true).await;
        let policy = policy.clone();
        let protected = self.compute(lease, move |protector, lease| {
            let was_encrypted = is_encrypted(&message);
            let made = protect(protector, &policy, lease, &outbound, &discovered, message)?;
            let is_encrypted = made
                .as_ref()
                .map_or(was_encrypted, |m| is_encrypted(&m.bytes));
            Ok((made, is_encrypted))
        });
        protected.await?.map_err(failure)
    }

    /// Runs cryptography on the lease's content, on a blocking thread.
    async fn compute<T: Send + 'static>(
        &self,
        lease: &Lease,
        work: impl FnOnce(&Protector, &Lease) -> T + Send + 'static,
    ) -> Result<T, Ending> {
        let size = usize::try_from(lease.content.size).unwrap_or(usize::MAX);
        let _permit = self.protector.permit(size).await;
        let (protector, subject) = (self.protector.clone(), lease.clone());
        let done = blocking::run(move || work(&protector, &subject)).await;
        done.map_err(|error| {
            tracing::error!(message_id = %lease.key.id, %error, "signing, encrypting or decrypting the content failed");
            unavailable()
        })
    }

    /// Returns a copy of the lease that sends the rewritten message, with a trace over that.
    pub(super) fn rewritten(
        &self,
        lease: &Lease,
        Rewrite { bytes, notes }: Rewrite,
        reservation: Reservation,
    ) -> Result<Lease, Unprepared> {
        let bytes = self.protector.traced(lease.key.id, bytes);
        // Shrink the reservation to the size of the result, so that a slow next hop holds no more
        // memory than necessary.
        let reservation = self.protector.resize(reservation, bytes.len());
        let reservation = reservation.ok_or(Ending::NoMemory)?;
        let content = ContentFacts {
            size: bytes.len() as u64,
            eight_bit: !bytes.is_ascii(),
            // Signing and encryption produce text, even from binary content, so check again.
            binary: lease.content.binary && !is_text(&bytes),
            long_lines: bytes
                .split(|b| *b == b'\n')
                .any(|l| l.len() > MAX_LINE_BYTES + 1),
            relay_trace: None,
            made: Some(Arc::new(RewrittenContent {
                bytes: bytes.into_boxed_slice().into(),
                notes,
                _reservation: reservation,
            })),
            ..lease.content
        };
        Ok(Lease {
            content,
            ..lease.clone()
        })
    }

    /// Reads the whole content from the queue. Unless `any` is set, it stops and returns `None` as
    /// soon as the message is seen not to be encrypted.
    pub(crate) async fn whole(
        &self,
        lease: &Lease,
        clock: &LeaseClock,
        any: bool,
    ) -> Result<Option<Vec<u8>>, Ending> {
        let content = Content {
            control: &self.control,
            clock,
            options: &self.options,
            plan: None,
            trace: None,
            fields: &Bytes::new(),
        };
        let size = usize::try_from(lease.content.size)
            .unwrap_or(0)
            .min(MAX_MESSAGE_BYTES);
        let mut message = Vec::with_capacity(size);
        let mut is_wanted = any;
        let whole = read(lease, &content, |piece| {
            message.extend_from_slice(piece);
            is_wanted = is_wanted || may_be_encrypted(&message);
            if is_wanted {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
        let whole = Box::pin(whole).await?;
        Ok(whole.then_some(message))
    }
}

/// Returns whether the content can be sent with DATA: it has only CRLF line endings and no NUL.
fn is_text(bytes: &[u8]) -> bool {
    let mut ends = LineEnds::default();
    ends.clean(bytes) && ends.complete() && !bytes.contains(&0)
}

/// Adds to each recipient's outcome the description of how the content was signed, encrypted or
/// decrypted.
pub(crate) fn note(lease: &Lease, outcomes: &mut [RecipientOutcome]) {
    let Some(made) = &lease.content.made else {
        return;
    };
    // A recipient who is to pick the message up keeps that mark.
    for outcome in outcomes.iter_mut().filter(|o| o.protection.is_empty()) {
        let own = made
            .notes
            .iter()
            .find(|(number, _)| *number == outcome.number);
        if let Some((_, note)) = own {
            outcome.protection.clone_from(note);
        }
    }
}

fn decrypt(
    protector: &Protector,
    policy: &PolicySnapshot,
    lease: &Lease,
    message: &[u8],
) -> Option<Rewrite> {
    let (kind, decrypted) = protector.decrypt(
        lease.key.id,
        policy,
        &lease.envelope.destination,
        &lease.mail(),
        message,
    )?;
    tracing::info!(message_id = %lease.key.id, destination = %lease.envelope.destination, kind, "decrypted for its domain");
    let note = |number| (number, format!("{kind} decrypted"));
    Some(Rewrite {
        bytes: decrypted,
        notes: lease
            .envelope
            .recipients
            .iter()
            .map(|r| note(r.number))
            .collect(),
    })
}

fn protect(
    protector: &Protector,
    policy: &PolicySnapshot,
    lease: &Lease,
    outbound: &OutboundMessage,
    discovered: &DiscoveredKeys,
    message: Vec<u8>,
) -> Result<Option<Rewrite>, ProtectionFailure> {
    let now = world::now_ms() / 1000;
    let facts = MessageFacts::of(&message);
    let plan = protector.plan(policy, outbound, &facts, discovered, now)?;
    let Some(made) = protector.make(policy, &outbound.domain, &plan, message, now)? else {
        return Ok(None);
    };
    let signed = plan.sign.map(|kind| format!("{} signed", kind.as_str()));
    let note = |(at, recipient): (usize, &crate::queue::lease::LeasedRecipient)| {
        let encryption = plan.encryption.as_ref().zip(plan.sources.get(at));
        let encrypted = encryption.map(|(keys, source)| {
            let kind = keys.kind().as_str();
            tracing::info!(message_id = %lease.key.id, recipient = %recipient.mailbox, kind, key_from = %source, "encrypted");
            format!("{kind} encrypted, key from {source}")
        });
        let both: Vec<_> = signed.clone().into_iter().chain(encrypted).collect();
        (recipient.number, both.join("; "))
    };
    let notes = lease
        .envelope
        .recipients
        .iter()
        .enumerate()
        .map(note)
        .collect();
    Ok(Some(Rewrite { bytes: made, notes }))
}

fn failure(trouble: ProtectionFailure) -> Ending {
    Ending::Refused(HopFailure::own(trouble.status(), trouble.text))
}

pub(super) fn unavailable() -> Ending {
    let text = "the content cannot be signed, encrypted or decrypted now";
    Ending::Refused(HopFailure::own((4, 3, 0), text))
}

pub(super) fn too_long() -> Ending {
    let text = format!(
        "the message is longer than the {} MiB that can be signed and encrypted",
        MAX_MESSAGE_BYTES >> 20
    );
    Ending::Refused(HopFailure::own((5, 3, 4), text))
}
