//! Stores with an envelope the content protection that its recipients are owed. `authors` are the domains
//! in the From field: after all edits, and then before them.
use super::Draft;
use crate::{
    ContentRule, Encryption, Entitlements, FinalRecipient, Mail, PolicySnapshot, ProtectionPlan, plan::AddressGraph,
};
use sealane_records::v1;
use sealane_types::{DomainName, Mailbox, Reply, ReversePath};
use std::{iter, slice};

impl Draft {
    /// Whether the relay signs or encrypts the message, before any Flow rule has acted on it.
    pub fn is_protected(&self, policy: &PolicySnapshot) -> bool {
        self.plan_before_flow(policy, &[]).is_some()
    }

    fn plan_before_flow(&self, policy: &PolicySnapshot, authors: &[DomainName]) -> Option<ProtectionPlan> {
        let envelope = self.may_be_protected(policy).then(|| self.to_envelope(policy))?;
        policy.plan_protection(&self.mail(&self.sender, authors, &envelope))
    }

    /// Whether the relay protects the message, but might not if a rule made `new` its sender and author. `author` is
    /// the address in the From field, if that has exactly one.
    pub fn would_lose_protection(
        &self,
        policy: &PolicySnapshot,
        author: Option<&Mailbox>,
        mut authors: Vec<DomainName>,
        new: &str,
    ) -> bool {
        let new = Mailbox::parse(new).ok();
        let is_other = |old: &DomainName| Some(old) != new.as_ref().and_then(Mailbox::domain);
        let sender = self.sender.mailbox().and_then(Mailbox::domain);
        authors.retain(|author| is_other(author) && policy.requires_encryption_of(author));
        let author = author.or(self.sender.mailbox()).map(|author| policy.domains().canonical(author));
        let protects = |plan: ProtectionPlan| {
            let mut signers = plan.signers.iter().filter_map(|name| policy.protections().of(name));
            plan.owed.iter().any(|owed| owed.encryption != Encryption::Never)
                || signers.any(|rule| author.as_ref().is_none_or(|author| rule.may_sign_for(author)))
        };
        (sender.is_some_and(is_other) || !authors.is_empty())
            && self.plan_before_flow(policy, &authors).is_some_and(protects)
    }

    /// Whether any recipient would be owed more encryption if the message had these `further` authors.
    pub fn authors_add_encryption(
        &self,
        policy: &PolicySnapshot,
        authors: &[DomainName],
        further: &[DomainName],
        envelope: &v1::Envelope,
    ) -> bool {
        let sender = self.final_sender(envelope);
        let owed = |authors: &[DomainName]| -> Vec<_> {
            let plan = policy.plan_protection(&self.mail(&sender, authors, envelope));
            let levels = plan.into_iter().flat_map(|plan| plan.owed).map(|owed| owed.encryption);
            levels.chain(iter::repeat(Encryption::Never)).take(envelope.recipients.len()).collect()
        };
        !further.is_empty()
            && iter::zip(owed(authors), owed(&[authors, further].concat())).any(|(without, with)| with > without)
    }

    /// Refuses a message that has to be encrypted or signed on request, if no Protection document can do that.
    /// If the content `is_at_hand`, the decision on its signature follows, which also accepts its author's own.
    pub fn check_requests(
        &self,
        policy: &PolicySnapshot,
        authors: &[DomainName],
        envelope: &v1::Envelope,
        is_at_hand: bool,
    ) -> Result<(), Reply> {
        let is_required = |plan: &v1::DeliveryPlan| plan.asked_encryption() == v1::AskedEncryption::Required;
        let Some(plan) = envelope.plan.as_deref().filter(|plan| is_required(plan) || plan.asked_signature) else {
            return Ok(());
        };
        let sender = self.final_sender(envelope);
        let rules = policy.protections_of(&self.mail(&sender, authors, envelope), authors);
        let text = if is_required(plan) && rules.is_empty() {
            "The message has to be encrypted, and its sender's domain has no Protection document"
        } else if plan.asked_signature && !rules.iter().any(|(rule, _)| is_at_hand || rule.signs()) {
            "The message has to be signed, and its sender's domain has no key for that"
        } else {
            return Ok(());
        };
        Err(Reply::new(550, (5, 7, 5), text))
    }

    /// Stores the paths to the recipients, which resolving a copy then continues.
    pub fn store_paths(&self, policy: &PolicySnapshot, authors: &[DomainName], envelope: &mut v1::Envelope) {
        if self.may_be_protected(policy) {
            let sender = self.final_sender(envelope);
            let mut record = envelope.plan.clone().unwrap_or_default();
            policy.store_paths(&self.mail(&sender, authors, envelope), &mut record);
            if sender != self.sender {
                record.given_sender = self.sender.to_string();
            }
            envelope.plan = Some(record);
        }
    }

    /// Stores what each recipient of a message of `size` bytes is owed. If that is anything, returns what `read` makes
    /// of the plan.
    pub fn store_protection<T>(
        &self,
        policy: &PolicySnapshot,
        authors: &[DomainName],
        size: u64,
        envelope: &mut v1::Envelope,
        read: impl FnOnce(&Mail<'_>, ProtectionPlan) -> T,
    ) -> Option<T> {
        if !self.may_be_protected(policy) {
            return None;
        }
        let sender = self.final_sender(envelope);
        let mut record = envelope.plan.clone().unwrap_or_default();
        let mail = self.mail(&sender, authors, envelope);
        if !record.unresolved.is_empty() {
            record.pending = policy.pending_protection(&mail);
        }
        let result = policy.plan_protection(&mail).map(|mut plan| {
            for (to, owed) in mail.recipients.iter().zip(&mut plan.owed) {
                let above = policy.deciding_rule(owed).map_or(0, |rule| rule.document().pickup_above_bytes);
                // No person would open the link of an archive's copy.
                let may_pick_up = owed.encryption != Encryption::Never && !envelope.is_copy(to.number);
                owed.is_too_large = may_pick_up && (1..size).contains(&above);
            }
            policy.store_plan(&mail, &plan, &mut record);
            read(&mail, plan)
        });
        // The request may come to matter later, for the members of a group or after the removal of a Domain.
        if record.asked_encryption() == v1::AskedEncryption::Required && record.protecting_domain.is_empty() {
            let rules = policy.protections_of(&mail, authors);
            record.protecting_domain.extend(rules.first().map(|(rule, _)| rule.document().name.as_str()));
        }
        record.limit_paths();
        envelope.plan = Some(record).filter(|record| **record != Default::default());
        result
    }

    /// Returns the recipients of each Content rule that asks for the inner signature of this message, should
    /// it be encrypted. A rule does so if the relay decrypts mail for one of them.
    pub fn inner_signature_rules(
        &self,
        policy: &PolicySnapshot,
        envelope: &v1::Envelope,
    ) -> Vec<v1::CoveredRecipients> {
        let mut rules = self
            .content_rules
            .iter()
            .filter_map(|name| policy.contents().get(name))
            .filter(|rule| rule.document().signed_inside)
            .peekable();
        if rules.peek().is_none() {
            return Vec::new();
        }
        let mail = self.mail(&self.sender, &[], envelope);
        let graph = AddressGraph::new(policy, &mail);
        let sender = self.sender.mailbox().map(|from| policy.domains().canonical(from));
        let covered = |rule: &ContentRule| {
            let is_covered = graph.covered(|to| rule.applies(sender.as_ref(), slice::from_ref(to)));
            let all = mail.recipients.iter().zip(is_covered);
            let covered = all.filter(|(to, is_covered)| *is_covered && !envelope.is_copy(to.number));
            let covered = Mail {
                stored: mail.stored,
                ..Mail::new("", &self.sender, covered.map(|(to, _)| to.clone()).collect())
            };
            let is_decrypted = !Entitlements::new(policy, &covered, false, &[]).is_empty();
            is_decrypted.then(|| v1::CoveredRecipients {
                rule: rule.document().name.clone(),
                recipients: covered.recipients.iter().map(|to| to.number).collect(),
            })
        };
        rules.filter_map(covered).collect()
    }

    /// Whether the message is a submission, and the policy has any Protection document.
    pub fn may_be_protected(&self, policy: &PolicySnapshot) -> bool {
        self.submitter.is_some() && policy.protections().any()
    }

    /// Returns the sender after `rewriteFrom`, whose address the policy has validated.
    fn final_sender(&self, envelope: &v1::Envelope) -> ReversePath {
        ReversePath::parse(&envelope.reverse_path).unwrap_or_else(|_| self.sender.clone())
    }

    fn mail<'a>(&'a self, sender: &'a ReversePath, authors: &'a [DomainName], envelope: &'a v1::Envelope) -> Mail<'a> {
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
