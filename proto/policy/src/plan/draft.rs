//! A message from its first recipient to the envelope that is queued. Relays and `policy explain` take
//! the same steps, and differ only in what they can ask between them.
//!
//! ```text
//!  add ─► to_envelope ─► apply_flow ─► store_paths ─► store_protection
//! ```
mod automatic_reply;
mod flow;
mod protection;
mod redirect;
mod srs;

pub use flow::{FlowRefusal, FlowRefusalCause, Rewrite};

pub(crate) use automatic_reply::is_automatic;

use crate::{
    AcceptedRecipient, CanonicalAddress, DirectoryPaths, PolicySnapshot, TenantOrigin, submitter::tenant::is_rewritten,
};
use sealane_records::v1;
use sealane_smtp::{RcptParameters, xtext};
use sealane_types::{DomainName, MAX_RECIPIENTS, Mailbox, Notify, ReversePath};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// A recipient with all that aliases and directories put behind it.
#[derive(Debug)]
pub struct ExpandedRecipient {
    /// The address that the client named.
    pub named: Mailbox,
    /// The mailboxes that get the message for it.
    pub mailboxes: Vec<Mailbox>,
    /// The answers of directories.
    pub paths: DirectoryPaths,
    /// Every address that its mail passes, from [`DirectoryPaths::addresses_behind`].
    pub behind: Vec<CanonicalAddress>,
}

impl ExpandedRecipient {
    pub(crate) fn without_directories(policy: &PolicySnapshot, taken: AcceptedRecipient) -> Self {
        Self {
            behind: policy.domains().addresses_behind(&taken.named),
            named: taken.named,
            mailboxes: taken.mailboxes,
            paths: DirectoryPaths::default(),
        }
    }
}

/// The expansion of a further recipient does not fit into the message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("Too many recipients behind aliases, send to this one separately")]
pub struct TooManyRecipients;

/// The sender and the expanded recipients of a message. All methods must get the same policy.
#[derive(Debug)]
pub struct Draft {
    submitter: Option<String>,
    sender: ReversePath,
    recipients: Vec<v1::Recipient>,
    /// The [`crate::ServedDomains::identity`] of each mailbox in `recipients`, to detect duplicates.
    known: HashSet<String>,
    /// The indexes in `recipients` that get an SRS address as their sender, by its domain.
    srs: BTreeMap<DomainName, Vec<u32>>,
    /// The domain of the sender, if a tenant has rewritten that into one of ours and a recipient is at another site.
    tenants_srs_domain: Option<DomainName>,
    /// The recipients at other sites to which a submitter with `onlyForwards` passes mail whose sender is one of ours.
    sent_in_our_name: Vec<u32>,
    named: Vec<String>,
    /// Those of `named` that led to other mailboxes, and that the ORCPT of some such mailbox does not name.
    named_aliases: BTreeSet<String>,
    paths: DirectoryPaths,
    content_rules: BTreeSet<String>,
    manifest_keeper: Option<Mailbox>,
    /// Whether a recipient was named by a reply address.
    has_reply_address: bool,
    /// Whether a tenant passes the message on, whatever its sender.
    is_forwarded: bool,
    /// Whether it is an automatic reply that a mailbox of a tenant has written.
    is_tenants_reply: bool,
    /// For an answer from the pick-up page, the name of its author's Protection document.
    answered_domain: Option<DomainName>,
}

impl Draft {
    /// Begins a message. It has no `submitter` if it comes from another server.
    pub fn new(submitter: Option<String>, sender: ReversePath) -> Self {
        Self {
            submitter,
            sender,
            recipients: Vec::new(),
            known: HashSet::new(),
            srs: BTreeMap::new(),
            tenants_srs_domain: None,
            sent_in_our_name: Vec::new(),
            named: Vec::new(),
            named_aliases: BTreeSet::new(),
            paths: DirectoryPaths::default(),
            content_rules: BTreeSet::new(),
            manifest_keeper: None,
            has_reply_address: false,
            is_forwarded: false,
            is_tenants_reply: false,
            answered_domain: None,
        }
    }

    /// Records that a recipient was named by a reply address, so that the message has to be encrypted.
    pub fn note_reply_address(&mut self) {
        self.has_reply_address = true;
    }

    /// Records who has written a message whose submitter is a tenant.
    pub fn note_origin(&mut self, origin: TenantOrigin) {
        self.is_forwarded = origin != TenantOrigin::Own;
        self.is_tenants_reply = origin == TenantOrigin::AutomaticReply;
    }

    /// Records that the message was written on the pick-up page, to an author of this `domain`.
    pub fn note_pickup_answer(&mut self, domain: DomainName) {
        self.answered_domain = Some(domain);
    }

    /// Adds an admitted recipient. A mailbox that is named twice gets one copy. The transport limits how
    /// many recipients a client names; this limits their expansion.
    pub fn add(
        &mut self,
        policy: &PolicySnapshot,
        recipient: ExpandedRecipient,
        asked: &RcptParameters,
    ) -> Result<(), TooManyRecipients> {
        let ExpandedRecipient { named, mailboxes, paths, behind } = recipient;
        let is_alias = mailboxes.iter().ne([&named]);
        let count = mailboxes.len();
        let mut new: Vec<_> = mailboxes.into_iter().map(|m| (policy.domains().identity(&m), m)).collect();
        new.retain(|(identity, _)| !self.known.contains(identity));
        if self.recipients.len() + new.len() > MAX_RECIPIENTS || !self.paths.try_add(paths) {
            return Err(TooManyRecipients);
        }

        let has_other_orcpt =
            || !asked.orcpt.is_empty() && xtext::original_address(&asked.orcpt).as_deref() != Some(named.as_given());
        if is_alias && (new.len() < count || has_other_orcpt()) {
            self.named_aliases.insert(named.to_string());
        }
        let rules = policy.content_rules_along(&self.sender, behind);
        self.content_rules.extend(rules.map(|rule| rule.document().name.clone()));
        if self.manifest_keeper.is_none() {
            let mut parties =
                self.sender.mailbox().into_iter().chain([&named]).chain(new.iter().map(|(_, mailbox)| mailbox));
            self.manifest_keeper = parties.find(|party| policy.domains().keeps_manifest(party)).cloned();
        }
        self.note_forwards(policy, &named, new.iter().map(|(_, mailbox)| mailbox));

        // Only the first mailbox of an alias keeps NOTIFY=SUCCESS, so that the sender gets one
        // success DSN (RFC 3461 section 5.2.7.3).
        let mut notify = asked.notify;
        if policy.domains().is_only_for_reports(&named) {
            notify = Notify::NEVER;
        }
        for (identity, mailbox) in new {
            self.known.insert(identity);
            self.recipients.push(v1::Recipient {
                // Record the alias in ORCPT, so that a DSN names the address that the sender used.
                orcpt: if asked.orcpt.is_empty() && mailbox != named {
                    xtext::original_recipient(&named.to_string())
                } else {
                    asked.orcpt.clone()
                },
                mailbox: mailbox.as_given().to_owned(),
                notify: notify.bits(),
            });
            notify = notify.without_success();
        }
        self.named.push(named.as_given().to_owned());
        Ok(())
    }

    /// Records which of the `mailboxes` behind `named`, which are about to be added, get a rewritten
    /// sender.
    fn note_forwards<'a>(
        &mut self,
        policy: &PolicySnapshot,
        named: &Mailbox,
        mailboxes: impl Iterator<Item = &'a Mailbox>,
    ) {
        let next = u32::try_from(self.recipients.len()).unwrap_or(u32::MAX);
        let outside = mailboxes.zip(next..).filter(|(m, _)| !policy.domains().is_local(m));
        let numbers = Vec::from_iter(outside.map(|(_, number)| number));
        if numbers.is_empty() {
            return;
        }
        if self.only_forwards(policy) && self.sender.mailbox().is_some_and(|sender| policy.is_aligned_with_ours(sender))
        {
            self.sent_in_our_name.extend(&numbers);
        }
        let is_tenants = |sender: &&Mailbox| self.is_forwarded && is_rewritten(sender) && !policy.is_outsider(sender);
        self.tenants_srs_domain = self.sender.mailbox().filter(is_tenants).and_then(Mailbox::domain).cloned();
        if let Some(domain) = policy.srs_domain(self.submitter.as_deref(), &self.sender, named) {
            self.srs.entry(domain).or_default().extend(numbers);
        }
    }

    /// Returns the recipients after their expansion, without the copies.
    pub fn recipients(&self) -> &[v1::Recipient] {
        &self.recipients
    }

    pub(crate) fn mailboxes(&self) -> Vec<Mailbox> {
        self.recipients.iter().flat_map(|r| Mailbox::parse(&r.mailbox)).collect()
    }

    /// Returns the recipients as the client gave them.
    pub fn named(&self) -> &[String] {
        &self.named
    }

    pub(crate) fn paths(&self) -> &DirectoryPaths {
        &self.paths
    }

    /// Returns the names of the Content rules that the message has to meet.
    pub fn content_rules(&self) -> &BTreeSet<String> {
        &self.content_rules
    }

    /// Returns the sender or a recipient whose domain has `proofManifest`.
    pub fn manifest_keeper(&self) -> Option<&Mailbox> {
        self.manifest_keeper.as_ref()
    }

    /// Whether the message may be an outsider's that a submitter passes on.
    pub fn may_be_forwarded(&self, policy: &PolicySnapshot) -> bool {
        let submitter = self.submitter.as_deref();
        self.is_forwarded || submitter.is_some_and(|name| policy.may_be_forwarded(name, &self.sender))
    }

    fn only_forwards(&self, policy: &PolicySnapshot) -> bool {
        self.submitter.as_deref().is_some_and(|name| policy.submitters().only_forwards(name))
    }

    /// Returns the envelope as far as its addresses decide it.
    pub fn to_envelope(&self, policy: &PolicySnapshot) -> v1::Envelope {
        let forward = |(domain, numbers): (&DomainName, &Vec<u32>)| v1::SrsForward {
            domain: domain.to_string(),
            recipients: numbers.clone(),
        };
        let asked = if self.has_reply_address { v1::AskedEncryption::Required } else { v1::AskedEncryption::None };
        let plan = v1::DeliveryPlan {
            forwarded: self.may_be_forwarded(policy),
            is_automatic_reply: self.is_tenants_reply,
            asked_encryption: asked.into(),
            is_pickup_answer: self.answered_domain.is_some(),
            protecting_domain: self.answered_domain.iter().map(DomainName::as_str).collect(),
            named: self.named_aliases.iter().cloned().collect(),
            ..Default::default()
        };
        v1::Envelope {
            reverse_path: self.sender.to_string(),
            recipients: self.recipients.clone(),
            srs: self.srs.iter().map(forward).collect(),
            plan: (plan != Default::default()).then(|| Box::new(plan)),
            ..Default::default()
        }
    }
}
