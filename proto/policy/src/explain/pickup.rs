//! Predicts for which mailboxes a submission is kept for pick-up.
use super::{Explanation, Question, source};
use crate::{Encryption, FinalRecipient, Mail, PolicySnapshot};
use sealane_types::Mailbox;

/// Marks the deliveries that have to be encrypted by a domain with `encrypt.otherwise: pickup`.
/// `named` is the recipient before its aliases were expanded.
pub(super) fn explain(
    policy: &PolicySnapshot,
    question: &Question,
    named: &Mailbox,
    out: &mut Explanation,
) {
    let recipients = (0..).zip(&out.deliveries).filter_map(|(number, delivery)| {
        Some(FinalRecipient {
            number,
            mailbox: Mailbox::parse(&delivery.mailbox).ok()?,
            original: delivery.copy.is_none().then(|| named.clone()),
        })
    });
    let submitter = out.submitter.clone().unwrap_or_default();
    let mail = Mail::new(&submitter, &question.from, recipients.collect());
    let Some(plan) = policy.plan_protection(&mail) else {
        return;
    };
    if !(policy.protection(&plan.domain)).is_some_and(|rule| rule.document().pickup) {
        return;
    }
    for (recipient, owed) in mail.recipients.iter().zip(&plan.owed) {
        if owed.encryption == Encryption::Required {
            let document = format!("Protection/{}", plan.domain);
            out.deliveries[recipient.number as usize].pickup =
                Some(source(document, "encrypt.otherwise"));
        }
    }
}
