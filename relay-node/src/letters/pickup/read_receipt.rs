//! The read receipt for a message that has been opened on the pick-up page (RFC 8098).
//!
//! The opening makes the message due, and the attempt that follows sends the receipt. The queue repeats that attempt
//! if its relay dies, which a browser would not do for the request that opened the message.
use super::{Pickups, Subject};
use crate::{
    letters::addressing::{Addressing, mailer_daemon},
    queue::lease::Lease,
};
use sealane_evidence::{certified::tx, sha256};
use sealane_pickup_view::Conversation;
use sealane_policy::{Addressed, PolicySnapshot};
use sealane_types::{DomainName, MessageId};
use sealane_wire::v1::{self, pickup_op::Step};
use sealane_wording::ReadReceipt;

/// Whether the sender of a message may get a receipt. That of forwarded mail may be anybody, and must not learn where
/// the message has gone.
fn is_offered(lease: &Lease, policy: &PolicySnapshot) -> bool {
    let plan = lease.plan.as_deref().filter(|plan| !plan.forwarded && !lease.envelope.reverse_path.is_null());
    let rule = plan.and_then(|plan| policy.protections().of(&DomainName::parse(&plan.protecting_domain).ok()?));
    rule.is_some_and(|rule| rule.document().read_receipts)
}

impl Pickups {
    /// Mails the receipt if the `link` has been opened, its message asks for one, and none has been mailed.
    pub(super) async fn settle_read_receipt(
        &self,
        lease: &Lease,
        subject: Subject,
        link: &v1::PickupReply,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<()> {
        let is_due = link.opened_at_ms > 0 && !link.is_read_receipt_settled && is_offered(lease, policy);
        let Some(registration) = link.registration.as_ref().filter(|_| is_due) else {
            return Ok(());
        };
        let header = |message: Vec<u8>| (Conversation::of(&message), Vec::new());
        let (message, _) = Box::pin(self.contents.read(subject, lease.content.size, header)).await?;
        if message.asks_for_receipt {
            let outbox = &self.context.outbox;
            // The address in the request is not used, because the sender could have the receipts mailed to anybody.
            let sender = lease.envelope.reverse_path.to_string();
            let receipt = ReadReceipt {
                host: &outbox.hostname,
                recipient: &registration.mailbox,
                subject: &message.subject,
                message_id: &message.message_id,
                opened: link.opened_at_ms / 1000,
            };
            let tx = tx(subject.id, subject.recipient);
            let addressing = Addressing {
                purpose: "read receipt",
                tx: &tx,
                kind: v1::CertifiedMail::Unspecified,
                letter: None,
                from: mailer_daemon(&outbox.hostname),
                reverse_path: "",
                to: &sender,
                addressed: Addressed::Named,
                route: None,
                fields: Vec::new(),
                require_tls: registration.require_tls,
            };
            let hash = sha256(format!("read receipt {tx}").as_bytes());
            let unique = *hash.first_chunk().expect("a hash has 32 bytes");
            let id = MessageId::new(subject.id.shard(), link.opened_at_ms, unique);
            addressing.send_once(outbox, id, receipt.compose(policy.domains().wording_style(&sender))).await?;
        }
        self.client.advance(&subject.op(Step::SettleReadReceipt(true))).await?;
        Ok(())
    }
}
