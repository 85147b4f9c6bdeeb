//! Plans the recipients that no client has named: those of the mail that the cluster writes, and copies.
//!
//! ```text
//!  address ─► aliases ─► mailbox ─► a relay asks the directory ─► members ─► routes
//! ```
//!
//! Until its directory has answered, a recipient is *unresolved*. It can be queued so, because a bounce is
//! committed with its failure, and a fault of a copy must not refuse its message.
use super::{AddressGraph, FinalRecipient, Mail, insert, store_encryption};
use crate::{DirectoryPaths, FlowRule, PolicySnapshot};
use sealane_mutants::mutant;
use sealane_records::v1;
use sealane_smtp::xtext;
use sealane_types::{MAX_RECIPIENTS, Mailbox, ReversePath};
use std::{
    collections::{HashMap, HashSet},
    mem,
};

/// A mailbox with the number that it gets in an envelope.
type NewRecipient<'a> = (u32, &'a Mailbox);

/// To whom the cluster writes a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Addressed {
    /// To an address as somebody gave it, such as a sender. It may be an alias or a group.
    Named,
    /// To a mailbox of another message. To expand it again could show a code or an offer to others.
    Mailbox,
}

/// What a directory has put behind an unresolved recipient.
#[derive(Debug, Clone, PartialEq)]
pub struct Members {
    /// The distinct mailboxes.
    pub mailboxes: Vec<Mailbox>,
    /// The paths to them, in which a recipient is an index of `mailboxes`.
    pub paths: Vec<v1::PathNode>,
}

/// A directory's group would give a message more recipients than it may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the group has too many members for this message")]
pub struct TooManyMembers;

impl PolicySnapshot {
    /// Expands and routes the recipients of a message that the cluster writes. A route that the
    /// envelope already has stays.
    pub fn plan_own_mail(&self, envelope: &mut v1::Envelope, addressed: Addressed) {
        if addressed == Addressed::Named {
            self.expand_aliases(envelope);
        }
        for recipient in FinalRecipient::all(&envelope.recipients) {
            match addressed {
                Addressed::Named => self.plan_added(envelope, &recipient),
                Addressed::Mailbox => self.add_route(envelope, &recipient),
            }
        }
    }

    /// Routes the copies of a message, and marks those about which a directory has to be asked.
    pub(super) fn plan_copies(&self, envelope: &mut v1::Envelope) {
        let copies: Vec<_> =
            envelope.flow.iter().flat_map(|flow| &flow.copies).filter_map(|n| recipient(envelope, *n)).collect();
        for copy in copies {
            self.plan_added(envelope, &copy);
        }
    }

    /// Describes the result of expanding the unresolved recipient `group`.
    pub fn members(&self, group: &Mailbox, mailboxes: Vec<Mailbox>, paths: &DirectoryPaths) -> Members {
        let recipient = |(number, mailbox): (u32, &Mailbox)| FinalRecipient {
            number,
            mailbox: mailbox.clone(),
            original: Some(group.clone()),
        };
        let sender = ReversePath::NULL;
        let recipients = (0..).zip(&mailboxes).map(recipient);
        let mail = Mail { paths, ..Mail::new("", &sender, recipients.collect()) };
        let paths = AddressGraph::expanded(self, &mail).to_record(&mail);
        Members { mailboxes, paths }
    }

    /// Replaces the unresolved recipient `number` with its `members`. The first one takes its number, and
    /// all are owed at least what it was owed.
    pub fn resolve(
        &self,
        envelope: &mut v1::Envelope,
        submitter: &str,
        number: u32,
        members: Members,
    ) -> Result<(), TooManyMembers> {
        let Some(group) = recipient(envelope, number) else {
            return Ok(());
        };
        if members.mailboxes != [group.mailbox.clone()] {
            self.add_members(envelope, submitter, &group, members)?;
        }
        if let Some(plan) = &mut envelope.plan {
            plan.unresolved.retain(|n| *n != number);
            if plan.unresolved.is_empty() {
                plan.pending.clear();
            }
        }
        envelope.plan.take_if(|plan| **plan == Default::default());
        Ok(())
    }

    fn add_members(
        &self,
        envelope: &mut v1::Envelope,
        submitter: &str,
        group: &FinalRecipient,
        members: Members,
    ) -> Result<(), TooManyMembers> {
        let number = group.number;
        let (numbers, mut new) = self.number_members(envelope, number, &members.mailboxes)?;
        let sender = ReversePath::parse(&envelope.reverse_path).unwrap_or(ReversePath::NULL);
        let mut plan = envelope.plan.take().unwrap_or_default();
        if !submitter.is_empty() && self.protections().any() {
            if plan.paths.is_empty() {
                let all = FinalRecipient::all(&envelope.recipients);
                let mail = Mail { stored: Some(&plan), ..Mail::new(submitter, &sender, all) };
                plan.paths = AddressGraph::expanded(self, &mail).to_record(&mail);
            }
            append_paths(&mut plan.paths, number, members.paths, &numbers);
        }

        // The group's number needs an outcome, even if all members get the message anyway.
        let second_copy = members.mailboxes.first().zip(numbers.first().copied());
        let second_copy = second_copy.filter(|_| new.is_empty());
        new.extend(second_copy.map(|(mailbox, _)| (number, mailbox)));
        self.replace(envelope, group, &new);
        new.iter().for_each(|(n, _)| plan.extend_to(number, *n));
        let recipients = numbers.iter().filter_map(|n| recipient(envelope, *n));
        let mail = Mail::new(submitter, &sender, recipients.collect());
        self.store_pending(&mail, &mut plan);
        let mail = Mail { stored: Some(&plan), ..mail };
        if let Some(protection) = self.plan_protection(&mail) {
            let recipients = mail.recipients;
            store_encryption(&recipients, &protection.owed, &mut plan);
            if plan.protecting_domain.is_empty() {
                plan.protecting_domain = protection.domain.to_string();
            }
        }
        // A mailbox with a second copy, from this group or an earlier one, is owed the same under both numbers.
        let identities = members.mailboxes.iter().map(|m| self.domains().identity(m));
        let planned: HashMap<_, _> = identities.zip(numbers.iter().copied()).collect();
        for other in FinalRecipient::all(&envelope.recipients) {
            let first = planned.get(&self.domains().identity(&other.mailbox));
            let Some(&first) = first.filter(|first| **first != other.number) else {
                continue;
            };
            plan.extend_to(first, other.number);
            for node in &mut plan.paths {
                if node.recipients.contains(&first) && !node.recipients.contains(&other.number) {
                    node.recipients.push(other.number);
                }
            }
        }
        envelope.plan = Some(plan);
        Ok(())
    }

    /// Returns the number that each of the `mailboxes` behind the recipient `number` gets or already has,
    /// and those that are to be written into the envelope.
    fn number_members<'a>(
        &self,
        envelope: &v1::Envelope,
        number: u32,
        mailboxes: &'a [Mailbox],
    ) -> Result<(Vec<u32>, Vec<NewRecipient<'a>>), TooManyMembers> {
        let others = FinalRecipient::all(&envelope.recipients).into_iter().filter(|other| other.number != number);
        let mut known: HashMap<_, _> = others.map(|o| (self.domains().identity(&o.mailbox), o.number)).collect();
        let count = u32::try_from(envelope.recipients.len()).unwrap_or(u32::MAX);
        let mut free = [number].into_iter().chain(count..);
        let mut numbers = Vec::new();
        let mut new = Vec::new();
        for mailbox in mailboxes {
            let number = known.entry(self.domains().identity(mailbox)).or_insert_with(|| {
                let number = free.next().unwrap_or(u32::MAX);
                new.push((number, mailbox));
                number
            });
            numbers.push(*number);
        }
        if envelope.recipients.len() + new.len() > MAX_RECIPIENTS + 1 {
            Err(TooManyMembers)
        } else {
            Ok((numbers, new))
        }
    }

    /// Writes the `new` recipients into the envelope in place of `group`, each with its route.
    fn replace(&self, envelope: &mut v1::Envelope, group: &FinalRecipient, new: &[NewRecipient<'_>]) {
        let template = v1::Recipient {
            orcpt: xtext::original_recipient(&group.named().to_string()),
            ..envelope.recipients[group.number as usize].clone()
        };
        if let Some(flow) = &mut envelope.flow {
            for route in &mut flow.routes {
                route.recipients.retain(|n| *n != group.number);
            }
            flow.routes.retain(|route| !route.recipients.is_empty());
            if flow.is_copy(group.number) {
                new.iter().for_each(|(n, _)| insert(&mut flow.copies, *n));
            }
        }
        for &(number, mailbox) in new {
            let member = v1::Recipient { mailbox: mailbox.as_given().to_owned(), ..template.clone() };
            match envelope.recipients.get_mut(number as usize) {
                Some(replaced) => *replaced = member,
                None => envelope.recipients.push(member),
            }
            self.add_route(envelope, &FinalRecipient::new(number, mailbox.clone(), ""));
        }
    }

    /// An alias that is too large to expand stays as it is.
    fn expand_aliases(&self, envelope: &mut v1::Envelope) {
        let mut known = HashSet::new();
        for recipient in mem::take(&mut envelope.recipients) {
            let named = Mailbox::parse(&recipient.mailbox).ok();
            let Some(mailboxes) = named.and_then(|named| self.domains().mailboxes(&named).ok()) else {
                envelope.recipients.push(recipient);
                continue;
            };
            let new = mailboxes.iter().filter(|m| known.insert(self.domains().identity(m)));
            envelope.recipients.extend(
                new.map(|mailbox| v1::Recipient { mailbox: mailbox.as_given().to_owned(), ..recipient.clone() }),
            );
        }
    }

    pub(super) fn plan_added(&self, envelope: &mut v1::Envelope, recipient: &FinalRecipient) {
        self.add_route(envelope, recipient);
        if self.domains().directory_of(&recipient.mailbox).is_some() && !mutant!(LeavesOwnMailUnplanned) {
            let plan = envelope.plan.get_or_insert_default();
            insert(&mut plan.unresolved, recipient.number);
        }
    }

    /// Routes a recipient that the cluster has added. Unless a Flow rule has named it, the message is the cluster's own.
    fn add_route(&self, envelope: &mut v1::Envelope, recipient: &FinalRecipient) {
        let number = recipient.number;
        let mailbox = &recipient.mailbox;
        let is_own = !envelope.is_copy(number) && !envelope.is_redirected();
        let own_rules = || self.own_mail_rules_for(mailbox).filter(move |_| is_own);
        // The answer to an offer goes to its sender, and is verified against its author.
        if let Some(author) = own_rules().find_map(FlowRule::new_author)
            && envelope.certified() == v1::CertifiedMail::Unspecified
        {
            author.clone_into(&mut envelope.flow.get_or_insert_default().author);
        }
        let is_routed = envelope.flow.as_ref().is_some_and(|f| f.route_of(number).is_some());
        let rule = own_rules().find(|rule| rule.route().is_some());
        let rule = rule.or_else(|| self.rule_routing(mailbox));
        let Some(rule) = rule.filter(|_| !is_routed && !mutant!(LeavesOwnMailUnplanned)) else {
            return;
        };
        route_by(rule, envelope, number);
    }
}

/// Gives the recipient with this `number` the route of `rule`.
pub(super) fn route_by(rule: &FlowRule, envelope: &mut v1::Envelope, number: u32) {
    let routes = &mut envelope.flow.get_or_insert_default().routes;
    match routes.iter_mut().find(|route| route.rule == rule.key()) {
        Some(route) => insert(&mut route.recipients, number),
        None => routes.push(rule.queued_route(vec![number])),
    }
}

fn recipient(envelope: &v1::Envelope, number: u32) -> Option<FinalRecipient> {
    let stored = envelope.recipients.get(number as usize)?;
    let mailbox = Mailbox::parse(&stored.mailbox).ok()?;
    Some(FinalRecipient::new(number, mailbox, &stored.orcpt))
}

/// Continues the paths to the recipient `group` with those to its members, who have these `numbers`.
fn append_paths(paths: &mut Vec<v1::PathNode>, group: u32, more: Vec<v1::PathNode>, numbers: &[u32]) {
    for node in paths.iter_mut().filter(|n| n.recipients.contains(&group)) {
        node.recipients.extend(numbers);
    }
    let offset = u32::try_from(paths.len()).unwrap_or(u32::MAX);
    for mut node in more {
        node.next.iter_mut().for_each(|n| *n = n.saturating_add(offset));
        let members = node.recipients.iter().filter_map(|n| numbers.get(*n as usize));
        node.recipients = members.copied().collect();
        paths.push(node);
    }
}
