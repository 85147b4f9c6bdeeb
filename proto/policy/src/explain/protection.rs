//! Describes the content protection that the planner gives each delivery of a submission.
use super::{Explanation, Question, source};
use crate::{Encryption, FinalRecipient, Mail, PolicySnapshot};
use sealane_records::v1;
use sealane_types::{Mailbox, ReversePath};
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

/// What Flow rules add to a message for the planner.
#[derive(Debug, Default)]
pub(super) struct Rewrites {
    /// The address of `rewriteFrom`.
    pub(super) sender: Option<ReversePath>,
    /// The aliases in `copyTo`.
    pub(super) copy_aliases: Vec<String>,
}

/// Adds the plan to the deliveries. `named` is the recipient before its aliases were expanded.
pub(super) fn explain(
    policy: &PolicySnapshot,
    question: &Question,
    named: &Mailbox,
    rewrites: Rewrites,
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
    let stored = v1::DeliveryPlan {
        forwarded: policy.may_be_forwarded(&submitter, &question.from),
        named: rewrites.copy_aliases,
        ..Default::default()
    };
    let author = question.author.as_ref();
    let domains = Vec::from_iter(author.and_then(Mailbox::domain).cloned());
    let mut mail = Mail {
        authors: &domains,
        stored: Some(&stored),
        ..Mail::new(&submitter, &question.from, recipients.collect())
    };
    let mut plan = policy.plan_protection(&mail);
    let mut author = author.or(question.from.mailbox());
    // A relay withholds `rewriteFrom` from a message that is protected without it.
    if let (None, Some(sender)) = (&plan, &rewrites.sender) {
        (mail.sender, mail.authors, author) = (sender, &[], sender.mailbox());
        plan = policy.plan_protection(&mail);
    }
    let Some((plan, rule)) = plan.and_then(|p| policy.protection(&p.domain).map(|rule| (p, rule)))
    else {
        return;
    };

    let document = format!("Protection/{}", plan.domain);
    let author = author.and_then(|author| ReversePath::parse(author.as_given()).ok());
    let signature = rule.signs()
        && !policy.is_outsiders_mail(&submitter, mail.sender, mail.stored)
        && author.is_some_and(|author| policy.may_sign(&plan.domain, &submitter, &author));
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
            needs_keys |= owed.encryption == Encryption::Required;
        }
        delivery.protection = Some(OwedProtection {
            document: document.clone(),
            encryption,
            signature,
        });
    }
    if needs_keys {
        let by = source(document, "encrypt.require");
        (out.not_asked).push(format!("whether the recipients have keys, for {by}"));
    }
}
