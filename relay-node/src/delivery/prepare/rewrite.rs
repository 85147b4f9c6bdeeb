//! The stage that signs and encrypts content, and what it shares with those that decrypt it.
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
        DiscoveredKeys, Lookup, MessageFacts, OutboundMessage, ProtectionFailure, Protector, RewrittenContent,
    },
    queue::lease::{ContentFacts, ControlPlane, HopFailure, Lease, LeaseClock},
};
use bytes::Bytes;
use sealane_content::{MAX_MESSAGE_BYTES, may_be_encrypted};
use sealane_policy::PolicySnapshot;
use sealane_runtime::{blocking, world};
use sealane_wire::v1;
use std::{ops::ControlFlow, sync::Arc};

/// The longest line that every server must accept, in bytes without CRLF (RFC 5321 section
/// 4.5.3.1.6).
const MAX_LINE_BYTES: usize = 998;

/// The content that is about to leave.
pub(super) struct Protected {
    pub(super) bytes: Vec<u8>,
    /// Whether it differs from the queue's copy.
    pub(super) is_rewritten: bool,
    /// The record for each recipient of the lease, in their order. It is empty if no plan concerns them.
    pub(super) handling: Vec<v1::Handling>,
}

/// Returns whether the policy may have the content signed or encrypted for the sender's domain.
pub(crate) fn may_be_rewritten(lease: &Lease, policy: &PolicySnapshot) -> bool {
    policy.plan_protection(&lease.mail()).is_some()
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Signs and encrypts `message` as the recipients of `outbound` are owed.
    pub(super) async fn protect(
        &self,
        lease: &Lease,
        policy: &Arc<PolicySnapshot>,
        mut outbound: OutboundMessage,
        message: Vec<u8>,
    ) -> Result<Protected, Ending> {
        let messages = std::slice::from_mut(&mut outbound);
        let discovered = self.protector.look_up(policy, messages, Lookup::Delivery).await;
        let policy = policy.clone();
        let protected = self.compute(lease, move |protector, lease| {
            protect(protector, &policy, lease, &outbound, &discovered, message)
        });
        protected.await?.map_err(failure)
    }

    /// Runs cryptography on the lease's content, on a blocking thread.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        lease: &Lease,
        work: impl FnOnce(&Protector, &Lease) -> T + Send + 'static,
    ) -> Result<T, Ending> {
        let size = usize::try_from(lease.content.size).unwrap_or(usize::MAX);
        let _permit = self.protector.permit(size).await;
        let protector = self.protector.clone();
        let subject = lease.clone();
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
        bytes: Vec<u8>,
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
            long_lines: bytes.split(|b| *b == b'\n').any(|l| l.len() > MAX_LINE_BYTES + 1),
            relay_trace: None,
            check: Default::default(),
            made: Some(Arc::new(RewrittenContent {
                bytes: bytes.into_boxed_slice().into(),
                _reservation: reservation,
            })),
            ..lease.content
        };
        Ok(Lease { content, ..lease.clone() })
    }

    /// Reads the whole content from the queue. Unless `any` is set, it stops and returns `None` as
    /// soon as the message is seen not to be encrypted.
    pub(crate) async fn whole(&self, lease: &Lease, clock: &LeaseClock, any: bool) -> Result<Option<Vec<u8>>, Ending> {
        let content = Content {
            control: &self.control,
            clock,
            options: &self.options,
            plan: None,
            trace: None,
            fields: &Bytes::new(),
        };
        let size = usize::try_from(lease.content.size).unwrap_or(0).min(MAX_MESSAGE_BYTES);
        let mut message = Vec::with_capacity(size);
        let mut is_wanted = any;
        let whole = read(lease, &content, |piece| {
            message.extend_from_slice(piece);
            is_wanted = is_wanted || may_be_encrypted(&message);
            if is_wanted { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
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

fn protect(
    protector: &Protector,
    policy: &PolicySnapshot,
    lease: &Lease,
    outbound: &OutboundMessage,
    discovered: &DiscoveredKeys,
    message: Vec<u8>,
) -> Result<Protected, ProtectionFailure> {
    let now = world::now_ms() / 1000;
    let facts = MessageFacts::of(&message);
    let plan = protector.plan(policy, outbound, &facts, discovered, now)?;
    let bytes = protector.make(policy, &plan, message, now)?;
    for (recipient, handling) in lease.envelope.recipients.iter().zip(&plan.handling) {
        if let Some(key) = &handling.encryption {
            tracing::info!(
                message_id = %lease.key.id,
                recipient = %recipient.mailbox,
                kind = key.format,
                key_from = %key.source,
                "encrypted"
            );
        }
    }
    Ok(Protected { bytes, is_rewritten: plan.changes_content(), handling: plan.handling })
}

pub(super) fn failure(trouble: ProtectionFailure) -> Ending {
    Ending::Refused(HopFailure::own(trouble.status(), trouble.text))
}

pub(super) fn unavailable() -> Ending {
    let text = "the content cannot be signed, encrypted or decrypted now";
    Ending::Refused(HopFailure::own((4, 3, 0), text))
}

pub(super) fn too_long() -> Ending {
    let text =
        format!("the message is longer than the {} MiB that can be signed and encrypted", MAX_MESSAGE_BYTES >> 20);
    Ending::Refused(HopFailure::own((5, 3, 4), text))
}
