//! The delivery of a message that its recipient picks up.
//!
//! The message stays in the queue. Each attempt defers the recipient until the deadline has passed.
//! The first attempt after it reports a delivery if the message was opened, and otherwise a failure,
//! which bounces. The queue thus keeps the message safe, and gives the recipient one final result.
use super::{Pickups, Subject, link::new_secret};
use crate::{
    certified::letters::mailer_daemon,
    lease::{HopFailure, Lease, LeasedRecipient, OutcomeKind, RecipientOutcome},
};
use anyhow::Context as _;
use sealane_letters::PickupNotice;
use sealane_policy::PolicySnapshot;
use sealane_runtime::world;
use sealane_types::Mailbox;
use sealane_wire::{
    PICKUP_PROTECTION,
    v1::{self, PickupKind, PickupState, pickup_op::Step},
};

const NO_URL: &str = "pickup.url is not set in the configuration of the relay node";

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
            let outcome = match failed.clone() {
                Some(failure) => failure,
                None => match self.notify(lease, recipient, is_copy, policy).await {
                    Ok(reply) => result(&recipient.mailbox, &reply),
                    Err(e) => {
                        let failure = HopFailure::own((4, 3, 0), format!("pick-up: {e:#}"));
                        failed.insert(failure).clone()
                    }
                },
            };
            outcomes.push(RecipientOutcome {
                protection: PICKUP_PROTECTION.to_owned(),
                ..outcome.for_recipient(recipient.number)
            });
        }
        outcomes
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
        let subject = Subject {
            id: lease.key.id,
            recipient: recipient.number,
            kind: PickupKind::Message,
        };
        let from = lease.reverse_path.mailbox();
        let op = subject.op(Step::Register(v1::PickupRegistration {
            secret: new_secret(),
            sender: from.map_or_else(
                || mailer_daemon(&self.context.outbox.hostname),
                ToString::to_string,
            ),
            mailbox: recipient.mailbox.to_string(),
            deadline_ms: deadline_ms(world::now_ms(), end_ms(lease, policy)),
            require_tls: lease.require_tls,
            route: lease.route_of(recipient.number).cloned(),
        }));
        let reply = self.client.advance(&op).await?;
        if reply.notified || reply.state() != PickupState::Waiting {
            return Ok(reply);
        }
        let registration = reply.registration.unwrap_or_default();
        let url = self.url_of(subject, &registration).context(NO_URL)?;
        let notice = PickupNotice {
            sender: &registration.sender,
            recipient: &registration.mailbox,
            sent: lease.key.id.time_ms() / 1000,
            available_until: registration.deadline_ms / 1000,
            link: &url,
        };
        let letter = notice.letter(policy.letter_style(&registration.sender));
        // The sender gets the bounce if the notice cannot be delivered. It must not learn of a copy,
        // and the outside sender of forwarded mail has not authorised this cluster to send for it.
        let domain = from.and_then(Mailbox::domain);
        let is_own = !is_copy && domain.is_some_and(|d| policy.protection(d).is_some());
        let reverse_path = if is_own { &registration.sender[..] } else { "" };
        self.mail("pick-up", subject, &registration, reverse_path, letter)
            .await?;
        tracing::info!(message_id = %subject.id, to = registration.mailbox, "message kept for pick-up");
        Ok(self
            .client
            .advance(&subject.op(Step::Notified(true)))
            .await?)
    }
}

/// Returns when the queue would bounce the leased message, in Unix milliseconds.
fn end_ms(lease: &Lease, policy: &PolicySnapshot) -> u64 {
    let lifetime_ms = policy.retry(lease.destination.as_str()).lifetime_ms;
    let begins_ms = lease.key.id.time_ms().max(lease.release_at_ms);
    let bounce_at = lease.deliver_by.filter(|by| !by.notify);
    let end_ms = begins_ms.saturating_add(lifetime_ms);
    bounce_at.map_or(end_ms, |by| by.at_ms.min(end_ms))
}

/// Returns the deadline of a pick-up that begins now. It leaves the last quarter of the message's
/// time in the queue for the attempt that records the result.
fn deadline_ms(now_ms: u64, end_ms: u64) -> u64 {
    now_ms + end_ms.saturating_sub(now_ms) / 4 * 3
}

/// Maps the state of a link to the result of an attempt for its recipient `to`.
fn result(to: &Mailbox, reply: &v1::PickupReply) -> HopFailure {
    let until = date(reply.registration.as_ref().map_or(0, |r| r.deadline_ms));
    let opened = format!("pick-up: {to} opened it at {}", date(reply.opened_at_ms));
    match reply.state() {
        PickupState::Waiting => HopFailure::own(
            (4, 7, 0),
            format!("pick-up: {to} can open it until {until}"),
        ),
        PickupState::Opened => HopFailure::own(
            (4, 7, 0),
            format!("{opened}, and can read it until {until}"),
        ),
        PickupState::Closed => HopFailure {
            kind: OutcomeKind::Delivered,
            ..HopFailure::own((2, 0, 0), opened)
        },
        PickupState::Expired => HopFailure::own(
            (5, 4, 7),
            format!("pick-up: {to} did not open it by {until}"),
        ),
        PickupState::Unknown | PickupState::Accepted | PickupState::Refused => {
            HopFailure::own((4, 3, 0), "pick-up: the control plane has no such link")
        }
    }
}

/// Formats Unix milliseconds as in RFC 3339, to the second.
fn date(ms: u64) -> String {
    let seconds = i64::try_from(ms / 1000).unwrap_or_default();
    jiff::Timestamp::from_second(seconds)
        .unwrap_or_default()
        .to_string()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn only_a_link_that_has_ended_gives_a_final_result() {
        let to = Mailbox::parse("bob@b.example").unwrap();
        for (state, expected) in [
            (PickupState::Unknown, OutcomeKind::Deferred),
            (PickupState::Waiting, OutcomeKind::Deferred),
            (PickupState::Opened, OutcomeKind::Deferred),
            (PickupState::Closed, OutcomeKind::Delivered),
            (PickupState::Expired, OutcomeKind::Failed),
        ] {
            let reply = v1::PickupReply {
                state: state.into(),
                ..Default::default()
            };
            assert_eq!(result(&to, &reply).kind, expected, "{state:?}");
        }
    }

    #[test]
    fn a_pickup_ends_before_the_lifetime_however_late_it_begins() {
        assert_eq!(deadline_ms(0, 120), 90);
        assert_eq!(deadline_ms(100, 120), 115);
        assert_eq!(deadline_ms(130, 120), 130);
    }
}
