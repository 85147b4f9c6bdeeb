//! Stores with an envelope the content protection that its recipients are owed. `authors` are always the
//! domains in the From field.
use super::Draft;
use crate::{FinalRecipient, Mail, PolicySnapshot, ProtectionPlan};
use sealane_records::v1;
use sealane_types::{DomainName, Mailbox, ReversePath};

impl Draft {
    /// Whether the relay signs or encrypts the message, before any Flow rule has acted on it.
    pub fn is_protected(&self, policy: &PolicySnapshot, authors: &[DomainName]) -> bool {
        self.may_be_protected(policy) && {
            let envelope = self.to_envelope(policy);
            (policy.plan_protection(&self.mail(&self.sender, authors, &envelope))).is_some()
        }
    }

    /// Whether the relay protects the message, but might not if a rule made `new` its sender and author.
    pub fn would_lose_protection(
        &self,
        policy: &PolicySnapshot,
        mut authors: Vec<DomainName>,
        new: &str,
    ) -> bool {
        let new = Mailbox::parse(new).ok();
        let is_other = |old: &DomainName| Some(old) != new.as_ref().and_then(Mailbox::domain);
        let sender = self.sender.mailbox().and_then(Mailbox::domain);
        authors.retain(|author| is_other(author) && policy.requires_encryption_of(author));
        (sender.is_some_and(is_other) || !authors.is_empty()) && self.is_protected(policy, &authors)
    }

    /// Stores the paths to the recipients, which resolving a copy then continues.
    pub fn store_paths(
        &self,
        policy: &PolicySnapshot,
        authors: &[DomainName],
        envelope: &mut v1::Envelope,
    ) {
        if self.may_be_protected(policy) {
            let (sender, mut record) = (
                self.final_sender(envelope),
                envelope.plan.clone().unwrap_or_default(),
            );
            policy.store_paths(&self.mail(&sender, authors, envelope), &mut record);
            envelope.plan = Some(record);
        }
    }

    /// Stores what each recipient is owed. If that is anything, returns what `read` makes of the plan.
    pub fn store_protection<T>(
        &self,
        policy: &PolicySnapshot,
        authors: &[DomainName],
        envelope: &mut v1::Envelope,
        read: impl FnOnce(&Mail<'_>, ProtectionPlan) -> T,
    ) -> Option<T> {
        if !self.may_be_protected(policy) {
            return None;
        }
        let (sender, mut record) = (
            self.final_sender(envelope),
            envelope.plan.clone().unwrap_or_default(),
        );
        let mail = self.mail(&sender, authors, envelope);
        let result = policy.plan_protection(&mail).map(|plan| {
            policy.store_plan(&mail, &plan, &mut record);
            read(&mail, plan)
        });
        record.limit_paths();
        envelope.plan = Some(record).filter(|record| **record != Default::default());
        result
    }

    /// Whether the message is a submission, and the policy has any Protection document.
    pub fn may_be_protected(&self, policy: &PolicySnapshot) -> bool {
        self.submitter.is_some() && policy.protections().any()
    }

    /// Returns the sender after `rewriteFrom`, whose address the policy has validated.
    fn final_sender(&self, envelope: &v1::Envelope) -> ReversePath {
        ReversePath::parse(&envelope.reverse_path).unwrap_or_else(|_| self.sender.clone())
    }

    fn mail<'a>(
        &'a self,
        sender: &'a ReversePath,
        authors: &'a [DomainName],
        envelope: &'a v1::Envelope,
    ) -> Mail<'a> {
        Mail {
            submitter: self.submitter.as_deref().unwrap_or_default(),
            sender,
            recipients: FinalRecipient::all(&envelope.recipients),
            authors,
            paths: &self.paths,
            stored: envelope.plan.as_deref(),
        }
    }
}
