//! Rewrites content before delivery: signs, encrypts or decrypts it as a domain's policy requires.
use super::survey::read;
use crate::{
    delivery::{
        DeliveryEngine,
        send::{
            converse::{Content, Ending},
            line_ends::LineEnds,
        },
    },
    lease::{ControlPlane, HopFailure, Lease, LeaseClock, RecipientOutcome},
    protection::{
        DiscoveredKeys, MessageFacts, OutboundMessage, ProtectionFailure, Protector,
        RewrittenContent,
    },
};
use bytes::Bytes;
use sealane_content::{MAX_MESSAGE_BYTES, may_be_encrypted};
use sealane_policy::PolicySnapshot;
use sealane_runtime::{blocking, world};
use std::{ops::ControlFlow, sync::Arc};

/// The longest line that every server must accept, in bytes without CRLF (RFC 5321 section
/// 4.5.3.1.6).
const MAX_LINE_BYTES: usize = 998;

/// The rewritten message, and for each recipient number a description of what was done.
type Rewrite = (Vec<u8>, Vec<(u32, String)>);

/// Returns whether the policy may have the content signed or encrypted for the sender's domain.
pub(crate) fn may_be_rewritten(lease: &Lease, policy: &PolicySnapshot) -> bool {
    policy.plan_protection(&lease.mail()).is_some()
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Returns a copy of the lease with signed, encrypted or decrypted content, or `None` if the
    /// queue's copy is to be sent. This runs before a connection is taken, so that none is kept
    /// waiting.
    pub(crate) async fn rewrite(
        &self,
        lease: &Lease,
        clock: &LeaseClock,
        policy: &Arc<PolicySnapshot>,
    ) -> Result<Option<Lease>, Ending> {
        if lease.is_callout {
            return Ok(None);
        }
        let letter = OutboundMessage::new(policy, &lease.mail());
        let decrypts = Protector::decrypts(policy, &lease.destination);
        if letter.is_none() && !decrypts {
            return Ok(None);
        }
        let size = usize::try_from(lease.size).unwrap_or(usize::MAX);
        if size > MAX_MESSAGE_BYTES {
            // A message that is too large to decrypt is delivered as it is. Only one that we should
            // sign or encrypt bounces, since an outside sender knows nothing of our decryption.
            if letter.is_none() {
                return Ok(None);
            }
            return Err(too_long());
        }
        let reservation = self.protector.reserve(size).ok_or(Ending::NoMemory)?;
        let Some(message) = self.whole(lease, clock, letter.is_some()).await? else {
            return Ok(None);
        };
        let discovered = match &letter {
            Some(letter) => {
                let letters = std::slice::from_ref(letter);
                self.protector.look_up(policy, letters, true).await
            }
            None => DiscoveredKeys::default(),
        };
        self.wait_for_trace_key(lease).await;
        let _permit = self.protector.permit(size).await;
        let (protector, policy, subject) = (self.protector.clone(), policy.clone(), lease.clone());
        let made = blocking::run(move || {
            let decrypted = decrypts
                .then(|| decrypt(&protector, &policy, &subject, &message))
                .flatten();
            let made = match (decrypted, letter) {
                (Some(decrypted), _) => Some(decrypted),
                (None, Some(letter)) => {
                    protect(&protector, &policy, &subject, &letter, &discovered, message)?
                }
                (None, None) => None,
            };
            Ok(made.map(|(bytes, notes)| (protector.traced(subject.key.id, bytes), notes)))
        });
        let made = match made.await {
            Ok(made) => made.map_err(failure)?,
            Err(error) => {
                tracing::error!(message_id = %lease.key.id, %error, "signing, encrypting or decrypting the content failed");
                let text = "the content cannot be signed, encrypted or decrypted now";
                return Err(Ending::Refused(HopFailure::own((4, 3, 0), text)));
            }
        };
        let Some((bytes, notes)) = made else {
            return Ok(None);
        };
        // Shrink the reservation to the size of the result, so that a slow next hop holds no more
        // memory than necessary.
        let reservation = self.protector.resize(reservation, bytes.len());
        let reservation = reservation.ok_or(Ending::NoMemory)?;
        Ok(Some(blocking::if_large(bytes.len(), || Lease {
            size: bytes.len() as u64,
            eight_bit: !bytes.is_ascii(),
            // Signing and encryption produce text, even from binary content, so check again.
            binary: lease.binary && !is_text(&bytes),
            long_lines: bytes
                .split(|b| *b == b'\n')
                .any(|l| l.len() > MAX_LINE_BYTES + 1),
            relay_trace: None,
            made: Some(Arc::new(RewrittenContent {
                bytes: bytes.into_boxed_slice().into(),
                notes,
                _reservation: reservation,
            })),
            ..lease.clone()
        })))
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
            mailboxes: false,
        };
        let size = usize::try_from(lease.size)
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
    let Some(made) = &lease.made else {
        return;
    };
    for outcome in outcomes {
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
        &lease.destination,
        &lease.mail(),
        message,
    )?;
    tracing::info!(message_id = %lease.key.id, destination = %lease.destination, kind, "decrypted for its domain");
    let note = |number| (number, format!("{kind} decrypted"));
    Some((
        decrypted,
        lease.recipients.iter().map(|r| note(r.number)).collect(),
    ))
}

fn protect(
    protector: &Protector,
    policy: &PolicySnapshot,
    lease: &Lease,
    letter: &OutboundMessage,
    discovered: &DiscoveredKeys,
    message: Vec<u8>,
) -> Result<Option<Rewrite>, ProtectionFailure> {
    let now = world::now_ms() / 1000;
    let facts = MessageFacts::of(&message);
    let plan = protector.plan(policy, letter, &facts, discovered, now)?;
    let Some(made) = protector.make(policy, &letter.domain, &plan, message, now)? else {
        return Ok(None);
    };
    let signed = plan.sign.map(|kind| format!("{} signed", kind.as_str()));
    let note = |(at, recipient): (usize, &crate::lease::LeasedRecipient)| {
        let encryption = plan.encryption.as_ref().zip(plan.sources.get(at));
        let encrypted = encryption.map(|(keys, source)| {
            let kind = keys.kind().as_str();
            tracing::info!(message_id = %lease.key.id, recipient = %recipient.mailbox, kind, key_from = %source, "encrypted");
            format!("{kind} encrypted, key from {source}")
        });
        let both: Vec<_> = signed.clone().into_iter().chain(encrypted).collect();
        (recipient.number, both.join("; "))
    };
    let notes = lease.recipients.iter().enumerate().map(note).collect();
    Ok(Some((made, notes)))
}

fn failure(trouble: ProtectionFailure) -> Ending {
    Ending::Refused(HopFailure::own(trouble.status(), trouble.text))
}

fn too_long() -> Ending {
    let text = format!(
        "the message is longer than the {} MiB that can be signed and encrypted",
        MAX_MESSAGE_BYTES >> 20
    );
    Ending::Refused(HopFailure::own((5, 3, 4), text))
}
