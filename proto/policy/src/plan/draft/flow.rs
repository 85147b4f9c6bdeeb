//! Writes the actions of Flow rules into an envelope: its sender, certified delivery, copies, redirection and routes.
use super::Draft;
use crate::{FlowPlan, FlowRule, Match, PolicySnapshot};
use sealane_records::v1::{self, CertifiedMail};
use sealane_types::{DomainName, MAX_RECIPIENTS, Mailbox, Notify, Reply};

/// The refusal of a message that a rule rejects, or for which its action cannot be taken.
#[derive(Debug)]
pub struct FlowRefusal<'a> {
    pub rule: &'a FlowRule,
    pub cause: FlowRefusalCause,
    pub reply: Reply,
}

/// The action that refuses the message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlowRefusalCause {
    Certified,
    Copies,
    Reject,
}

/// The addresses that `rewriteFrom` writes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rewrite {
    pub sender: Option<String>,
    /// The address for the From field.
    pub author: Option<String>,
}

impl Rewrite {
    /// Returns one of the addresses, which have the same domain.
    pub fn address(&self) -> Option<&str> {
        self.author.as_deref().or(self.sender.as_deref())
    }
}

impl Draft {
    /// Returns what `rewriteFrom: target` makes of a message from `author`.
    pub fn rewrite(&self, policy: &PolicySnapshot, target: &str, author: Option<&Mailbox>) -> Rewrite {
        let sender = self.sender.mailbox();
        if !target.starts_with('@') {
            // The null sender stays, so that a bounce never causes another (RFC 5321 section 4.5.5).
            return Rewrite { sender: sender.map(|_| target.to_owned()), author: Some(target.to_owned()) };
        }
        // An outsider must not choose a local part of ours.
        if self.submitter.is_none() || self.may_be_forwarded(policy) {
            return Rewrite::default();
        }
        let below = target.replacen('@', ".", 1).to_ascii_lowercase();
        let is_meant =
            |domain: &DomainName| domain.as_str().ends_with(&below) || Some(domain) == sender.and_then(Mailbox::domain);
        let moved = |old: &Mailbox| format!("{}{target}", old.local_part());
        Rewrite {
            sender: sender.map(moved),
            author: author.filter(|author| author.domain().is_some_and(is_meant)).map(moved),
        }
    }

    /// Applies the `matches` to the `envelope` of a message of `size` bytes. `rewrite` is empty if that action was
    /// withheld.
    pub fn apply_flow<'a>(
        &self,
        policy: &PolicySnapshot,
        matches: &'a [Match],
        rewrite: &Rewrite,
        size: u64,
        envelope: &mut v1::Envelope,
    ) -> Result<FlowPlan<'a>, FlowRefusal<'a>> {
        if let Some((rule, text)) = matches.iter().find_map(|found| Some((&*found.rule, found.rule.rejection()?))) {
            let cause = FlowRefusalCause::Reject;
            let reply = Reply::new(550, (5, 7, 1), text);
            return Err(FlowRefusal { rule, cause, reply });
        }
        let plan = FlowPlan::new(policy, matches, &self.mailboxes());
        if !plan.copy_aliases.is_empty() && self.submitter.is_some() {
            let stored = envelope.plan.get_or_insert_default();
            stored.named.extend(plan.copy_aliases.iter().cloned());
        }
        if plan.signs || plan.encryption != v1::AskedEncryption::None {
            let stored = envelope.plan.get_or_insert_default();
            stored.set_asked_encryption(stored.asked_encryption().max(plan.encryption));
            stored.asked_signature = plan.signs;
            stored.checkable_signature = plan.signs.then(Default::default);
        }
        if let Some(sender) = &rewrite.sender {
            envelope.reverse_path.clone_from(sender);
            // The operator chose the new sender, so it needs no SRS address.
            envelope.srs.clear();
        }
        let is_redirected = !plan.targets.is_empty();
        if is_redirected {
            let author = rewrite.author.clone().filter(|author| !author.is_empty());
            envelope.flow = author.map(|author| Box::new(v1::FlowDelivery { author, ..Default::default() }));
            self.redirect(policy, matches, &plan, envelope);
        }
        // Nobody could get the receipt for mail without a sender. Offers and their answers stay as they are.
        if let Some(rule) = plan.certified_by
            && !self.sender.is_null()
            && envelope.certified() == CertifiedMail::Unspecified
        {
            let cause = FlowRefusalCause::Certified;
            let requested = policy.request_certified(envelope, "request", size);
            requested.map_err(|reply| FlowRefusal { rule, cause, reply })?;
        }
        if is_redirected {
            // The copies and routes were those of the replaced recipients.
            return Ok(plan);
        }
        let delivery = v1::FlowDelivery {
            copies: add_copies(&plan, envelope)?,
            routes: plan.routes(),
            author: rewrite.author.clone().unwrap_or_default(),
        };
        envelope.flow = (delivery != Default::default()).then(|| Box::new(delivery));
        policy.plan_copies(envelope);
        Ok(plan)
    }
}

/// Adds the copies to the envelope, and returns their numbers.
fn add_copies<'a>(plan: &FlowPlan<'a>, envelope: &mut v1::Envelope) -> Result<Vec<u32>, FlowRefusal<'a>> {
    let first = envelope.recipients.len();
    if let Some(&(_, rule)) = plan.copies.get(MAX_RECIPIENTS.saturating_sub(first)) {
        return Err(FlowRefusal {
            rule,
            cause: FlowRefusalCause::Copies,
            reply: Reply::new(550, (5, 5, 3), "Too many recipients, send to fewer at once"),
        });
    }
    let copies = plan.copies.iter().map(|(mailbox, _)| v1::Recipient {
        mailbox: mailbox.as_given().to_owned(),
        notify: Notify::NEVER.bits(),
        ..Default::default()
    });
    envelope.recipients.extend(copies);
    Ok((0..).take(envelope.recipients.len()).skip(first).collect())
}
