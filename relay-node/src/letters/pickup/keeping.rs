//! The delivery of a message that its recipient picks up.
//!
//! The message stays in the queue. Each attempt defers the recipient until the deadline has passed.
//! The first attempt after it reports a delivery if the message was opened, and otherwise a failure,
//! which bounces. The queue thus keeps the message safe, and gives the recipient one final result.
use super::{Pickups, Subject, new_registration, sender_of};
use crate::{
    letters::{
        addressing::mailer_daemon,
        letter::{self, Lifetime},
    },
    queue::lease::{HopFailure, Lease, LeasedRecipient, RecipientOutcome},
};
use anyhow::Context as _;
use sealane_policy::PolicySnapshot;
use sealane_runtime::world;
use sealane_types::Mailbox;
use sealane_wire::{
    PICKUP_PROTECTION,
    v1::{self, PickupKind, PickupState, pickup_op::Step},
};
use sealane_wording::{PickupCause, PickupNotice};

const NO_URL: &str = "pickup.url is not set in the configuration of the relay node";

fn message_link(lease: &Lease, recipient: &LeasedRecipient) -> Subject {
    Subject { id: lease.key.id, recipient: recipient.number, kind: PickupKind::Message }
}

impl Pickups {
    /// Keeps a leased message for these recipients, and returns their outcomes. `is_copy` is true if
    /// a Flow rule added them.
    pub(crate) async fn keep(
        &self,
        lease: &Lease,
        recipients: &[LeasedRecipient],
        is_copy: bool,
        policy: &PolicySnapshot,
    ) -> Vec<RecipientOutcome> {
        let mut outcomes = Vec::with_capacity(recipients.len());
        // After a failure the other recipients are deferred at once, and not after the same timeout.
        let mut failed: Option<HopFailure> = None;
        for recipient in recipients {
            if self.context.url.is_none() && !recipient.awaits_pickup {
                let unset = HopFailure::own((4, 3, 5), format!("pick-up: {NO_URL}"));
                outcomes.push(unset.for_recipient(recipient.number));
                continue;
            }
            let result = match failed.clone() {
                Some(failure) => failure,
                None => match self.letter(lease, recipient, is_copy, policy).await {
                    Ok(letter) => letter::result(&recipient.mailbox, &letter, world::now_ms()),
                    Err(e) => {
                        let failure = HopFailure::own((4, 3, 0), format!("pick-up: {e:#}"));
                        failed.insert(failure).clone()
                    }
                },
            };
            outcomes.push(outcome(recipient, &result));
        }
        outcomes
    }

    /// Returns the letter of a recipient who picks the message up. If it was accepted and its notice
    /// cannot be delivered, the link of the offer takes over.
    async fn letter(
        &self,
        lease: &Lease,
        recipient: &LeasedRecipient,
        is_copy: bool,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<v1::Letter> {
        let link = self.notify(lease, recipient, is_copy, policy).await?;
        if !is_copy {
            self.settle_read_receipt(lease, message_link(lease, recipient), &link, policy).await?;
        }
        let letter = letter_of(link);
        let notice = v1::LetterMailKind::Notice;
        if !letter.is_certified || letter.is_open() || letter.awaited_mail() != notice {
            return Ok(letter);
        }
        let refusal = letter.last_result(notice).cloned().unwrap_or_default();
        let keeping = self.keep_accepted(lease, recipient.number, refusal.reply, refusal.tls, policy);
        Ok(Box::pin(keeping).await?.map_or(letter, |kept| *kept))
    }

    /// Makes sure that the recipient has a link and has been sent its notice. Returns the state of
    /// the link.
    async fn notify(
        &self,
        lease: &Lease,
        recipient: &LeasedRecipient,
        is_copy: bool,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<v1::PickupReply> {
        let subject = message_link(lease, recipient);
        let plan = lease.plan.as_deref().cloned().unwrap_or_default();
        // Forwarded mail with a sender of ours may be a forgery, so the notice must not speak in that name.
        let from = lease.envelope.reverse_path.mailbox().filter(|from| !plan.forwarded || policy.is_outsider(from));
        let usual_ms = policy.retry(lease.envelope.destination.as_str()).lifetime_ms;
        let lifetime = Lifetime::of(lease, plan.pickup_lifetime_ms(usual_ms));
        let period = lifetime.period_within(world::now_ms(), plan.link_lifetime_ms);
        let op = subject.op(Step::Register(v1::PickupRegistration {
            sender: from.map_or_else(|| mailer_daemon(&self.context.outbox.hostname), ToString::to_string),
            mailbox: recipient.mailbox.to_string(),
            deadline_ms: period.latest_end_ms,
            period_ms: period.length_ms,
            is_forwarded: plan.forwarded,
            domain: if from.is_none() || plan.forwarded { plan.protecting_domain } else { String::new() },
            ..new_registration(lease, recipient.number)
        }));
        let reply = self.client.advance(&op).await?;
        if reply.notified || !matches!(reply.state(), PickupState::Waiting | PickupState::Opened) {
            return Ok(reply);
        }
        let registration = reply.registration.unwrap_or_default();
        // The sender gets the bounce if the notice cannot be delivered. It must not learn of a copy,
        // and the outside sender of forwarded mail has not authorised this cluster to send for it.
        let domain = from.and_then(Mailbox::domain);
        let is_own = !is_copy && domain.is_some_and(|d| policy.protections().of(d).is_some());
        let reverse_path = if is_own { &registration.sender[..] } else { "" };
        self.mail_notice(subject, &registration, reverse_path, policy).await?;
        Ok(self.client.advance(&subject.op(Step::Notified(true))).await?)
    }

    /// Mails the link at which a message can be read.
    pub(super) async fn mail_notice(
        &self,
        subject: Subject,
        registration: &v1::PickupRegistration,
        reverse_path: &str,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<()> {
        let url = self.url_of(subject, registration).context(NO_URL)?;
        let (sender, style) = sender_of(registration, policy);
        let notice = PickupNotice {
            cause: match subject.kind {
                PickupKind::Offer => PickupCause::Undelivered,
                _ => PickupCause::NoKey,
            },
            sender,
            recipient: &registration.mailbox,
            sent: subject.id.time_ms() / 1000,
            available_until: registration.deadline_ms / 1000,
            link: &url,
        };
        let mail = notice.compose(style);
        self.mail(v1::LetterMailKind::Notice, subject, registration, reverse_path, mail).await?;
        tracing::info!(message_id = %subject.id, to = registration.mailbox, "message kept for pick-up");
        Ok(())
    }
}

/// Returns an outcome with the mark by which the queue knows that the recipient picks the message up.
pub(super) fn outcome(recipient: &LeasedRecipient, result: &HopFailure) -> RecipientOutcome {
    RecipientOutcome { protection: PICKUP_PROTECTION.to_owned(), ..result.for_recipient(recipient.number) }
}

/// Returns the letter of a link to a message, also from a cluster that does not store letters yet.
fn letter_of(link: v1::PickupReply) -> v1::Letter {
    let state = link.state();
    let record = v1::PickupRecord {
        registration: link.registration,
        opened_at_ms: link.opened_at_ms,
        closed: matches!(state, PickupState::Closed | PickupState::Expired),
        ..Default::default()
    };
    match link.letter {
        Some(letter) => *letter,
        None if state == PickupState::Unknown => v1::Letter::default(),
        None => record.derive_letter(None),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::queue::lease::OutcomeKind;

    #[test]
    fn only_a_link_that_has_ended_gives_a_final_result() {
        let to = Mailbox::parse("bob@b.example").unwrap();
        for (state, opened_at_ms, expected) in [
            (PickupState::Unknown, 0, OutcomeKind::Deferred),
            (PickupState::Waiting, 0, OutcomeKind::Deferred),
            (PickupState::Opened, 5, OutcomeKind::Deferred),
            (PickupState::Closed, 5, OutcomeKind::Delivered),
            (PickupState::Expired, 0, OutcomeKind::Failed),
        ] {
            let mut reply = v1::PickupReply { state: state.into(), opened_at_ms, ..Default::default() };
            reply.registration.get_or_insert_default().deadline_ms = 9;
            let result = letter::result(&to, &letter_of(reply), 7);
            assert_eq!(result.kind, expected, "{state:?}");
        }
    }
}
