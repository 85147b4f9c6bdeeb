//! Describes the plan of a queued message, for `queue show` and the console.
use super::Delivery;
use crate::{FinalRecipient, Mail, PolicySnapshot};
use sealane_records::v1;
use sealane_types::{Notify, ReversePath};

/// The maximum length of [`v1::RecipientPlan::via`].
const MAX_ORIGINS: usize = 5;

impl PolicySnapshot {
    /// Returns the plan for each of these `recipients` of `envelope`, with its number.
    pub fn recipient_plans(
        &self,
        envelope: &v1::Envelope,
        recipients: Vec<FinalRecipient>,
    ) -> Vec<(u32, v1::RecipientPlan)> {
        let stored = envelope.plan.as_deref();
        let sender = ReversePath::NULL;
        let mail = Mail { stored, ..Mail::new("", &sender, recipients) };
        let plan = |(recipient, via): (&FinalRecipient, _)| {
            let number = recipient.number;
            let mut plan = v1::RecipientPlan {
                via,
                is_copy: envelope.is_copy(number),
                is_unresolved: stored.is_some_and(|plan| plan.is_unresolved(number)),
                is_forwarded: stored.is_some_and(|plan| plan.forwarded),
                ..Default::default()
            };
            match self.delivery(envelope, recipient) {
                Ok(delivery) => (plan.route, plan.tls) = (route(&delivery), tls(&delivery, envelope, plan.is_copy)),
                Err(gone) => plan.route = gone.to_string(),
            }
            let given = envelope.recipients.get(number as usize);
            if given.is_some_and(|r| Notify::from_bits(r.notify).on_failure()) {
                plan.bounce_to.clone_from(&envelope.reverse_path);
            }
            (number, plan)
        };
        mail.recipients.iter().zip(self.stored_origins(&mail, MAX_ORIGINS)).map(plan).collect()
    }
}

fn route(delivery: &Delivery) -> String {
    let domain = delivery.mailbox.rsplit('@').next().unwrap_or_default();
    let first = delivery.next_hops.first().map(|hop| hop.describe(domain));
    format!("{} ({})", first.unwrap_or_default(), delivery.route)
}

fn tls(delivery: &Delivery, envelope: &v1::Envelope, is_copy: bool) -> String {
    let request = if envelope.require_tls {
        ", with REQUIRETLS"
    } else if envelope.tls_optional && !is_copy {
        ", with TLS-Required: No"
    } else {
        ""
    };
    format!("{} ({}){request}", delivery.tls_level, delivery.tls)
}
