//! Describes the content protection that the planner gives each delivery of a submission.
use super::{Explanation, source};
use crate::{Draft, Encryption, Mail, PolicySnapshot, ProtectionPlan};
use sealane_records::v1;
use sealane_types::{DomainName, Mailbox, ReversePath};
use serde::Serialize;

/// The signature and the encryption that a mailbox is owed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct OwedProtection {
    /// The document whose keys are used, as "Protection/name".
    pub document: String,
    /// `required`, `preferred` or `never`.
    pub encryption: &'static str,
    /// Whether the relay signs the message, provided that the document has a key for its author.
    pub signature: bool,
}

pub(super) fn domains_of(author: Option<&Mailbox>) -> Vec<DomainName> {
    Vec::from_iter(author.and_then(Mailbox::domain).cloned())
}

/// Completes the plan of `envelope`, and adds it to the deliveries. `author` is the address in the From
/// field after all edits, if it is known.
pub(super) fn explain(
    policy: &PolicySnapshot,
    draft: &Draft,
    author: Option<&Mailbox>,
    envelope: &mut v1::Envelope,
    out: &mut Explanation,
) {
    let authors = domains_of(author);
    draft.store_paths(policy, &authors, envelope);
    draft.store_protection(policy, &authors, envelope, |mail, plan| {
        describe(policy, mail, &plan, author, out)
    });
    let is_required =
        |number| (envelope.plan.as_ref()).is_some_and(|plan| plan.requires_encryption(number));
    let reads_author = draft.may_be_protected(policy) && policy.protections().requires_encryption();
    if reads_author && author.is_none() && !(0..).take(out.deliveries.len()).all(is_required) {
        (out.not_asked).push("the From field, for encrypt.require of its domain".to_owned());
    }
}

fn describe(
    policy: &PolicySnapshot,
    mail: &Mail<'_>,
    plan: &ProtectionPlan,
    author: Option<&Mailbox>,
    out: &mut Explanation,
) {
    let Some(rule) = policy.protections().of(&plan.domain) else {
        return;
    };
    let document = format!("Protection/{}", plan.domain);
    let author = author
        .or(mail.sender.mailbox())
        .and_then(|author| ReversePath::parse(author.as_given()).ok());
    let signature = rule.signs()
        && !policy.is_outsiders_mail(mail.submitter, mail.sender, mail.stored)
        && author.is_some_and(|author| policy.may_sign(&plan.domain, mail.submitter, &author));
    let mut needs_keys = false;
    for (recipient, owed) in mail.recipients.iter().zip(&plan.owed) {
        let delivery = &mut out.deliveries[recipient.number as usize];
        let encryption = match owed.encryption {
            Encryption::Required => "required",
            Encryption::Preferred => "preferred",
            Encryption::Never if signature => "never",
            Encryption::Never => continue,
        };
        if owed.encryption == Encryption::Required && rule.document().pickup {
            delivery.pickup = Some(source(document.clone(), "encrypt.otherwise"));
        } else {
            needs_keys |= policy.needs_key(owed);
        }
        delivery.protection = Some(OwedProtection {
            document: document.clone(),
            encryption,
            signature,
        });
    }
    if needs_keys {
        let by = source(document, "encrypt");
        (out.not_asked).push(format!("whether the recipients have keys, for {by}"));
    }
}
