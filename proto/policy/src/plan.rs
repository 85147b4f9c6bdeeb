//! The planner: decides what content protection each final recipient of a message is owed.
//!
//! ```text
//!  acceptance:  envelope, authors, answers of directories, policy ─► plan ─► stored with the message
//!  delivery:    lease, stored plan, the policy of that moment     ─► plan
//! ```
//!
//! A rule covers a recipient if it names any address on a path to it. Where several paths or rules
//! meet, the strictest wins, and the stored plan counts as one of them. So a later policy can tighten
//! a plan, and cannot loosen it. The senders and authors from before and after all edits count alike, and
//! each recipient keeps the keys of the document that asks for its encryption. So an edit, a copy or a further
//! document only adds protection (INV-17).
//!
//! A [`Draft`] takes a client's message through the planner, and the
//! module `added` the recipients that the cluster adds.
mod added;
mod asked;
mod budget;
mod certified;
mod decryption;
mod draft;
mod graph;
mod pending;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub use added::{Addressed, Members, TooManyMembers};
pub(crate) use budget::AddressCosts;
pub use budget::RuleBudget;
pub use certified::{MAX_CERTIFIED_BYTES, check_certified_size};
pub use decryption::{Entitlement, Entitlements, MailboxKeys};
pub(crate) use draft::is_automatic;
pub use draft::{Draft, ExpandedRecipient, FlowRefusal, FlowRefusalCause, Rewrite, TooManyRecipients};

use crate::{CanonicalAddress, DirectoryPaths, Encryption, FormatChoice, PolicySnapshot, ProtectionRule};
use graph::AddressGraph;
use sealane_mutants::mutant;
use sealane_records::v1::{self, Omission, content_document::Otherwise};
use sealane_smtp::xtext;
use sealane_types::{DomainName, Mailbox, ReversePath};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The maximum number of Content rules that a stored plan names. They choose only between S/MIME and
/// OpenPGP: that a recipient is owed encryption or a signature is stored in any case.
const MAX_STORED_RULES: usize = 32;
/// The maximum number of authors that a stored plan names. They matter only to rules that are added later.
const MAX_STORED_AUTHORS: usize = 8;
/// The maximum number of documents that ask for a recipient's encryption, and in which its key is sought.
const MAX_KEY_DOCUMENTS: usize = 8;

/// A mailbox that gets a message, after aliases and groups have been expanded.
#[derive(Debug, Clone)]
pub struct FinalRecipient {
    /// Its index in the envelope.
    pub number: u32,
    pub mailbox: Mailbox,
    /// The address in its ORCPT parameter. A client may have written anything there.
    pub original: Option<Mailbox>,
}

impl FinalRecipient {
    /// Creates a recipient. `orcpt` is its ORCPT parameter (RFC 3461), or empty if it has none.
    pub fn new(number: u32, mailbox: Mailbox, orcpt: &str) -> Self {
        let original = xtext::original_address(orcpt).and_then(|text| Mailbox::parse(&text).ok());
        Self { number, mailbox, original }
    }

    /// Returns the recipients of an envelope.
    pub fn all(recipients: &[v1::Recipient]) -> Vec<Self> {
        let parsed =
            |(number, r): (u32, &v1::Recipient)| Some(Self::new(number, Mailbox::parse(&r.mailbox).ok()?, &r.orcpt));
        (0..).zip(recipients).filter_map(parsed).collect()
    }

    /// Returns the address by which the sender knows the recipient.
    pub fn named(&self) -> &Mailbox {
        self.original.as_ref().unwrap_or(&self.mailbox)
    }
}

/// What the planner needs to know of a message.
#[derive(Debug)]
pub struct Mail<'a> {
    /// The name of the submitter, or empty if the message came from another server.
    pub submitter: &'a str,
    pub sender: &'a ReversePath,
    pub recipients: Vec<FinalRecipient>,
    /// The domains in the From field after all edits and then before them, as far as `stored` does not
    /// have them.
    pub authors: &'a [DomainName],
    /// The answers of directories, unless `stored` has the paths.
    pub paths: &'a DirectoryPaths,
    /// What has been decided so far.
    pub stored: Option<&'a v1::DeliveryPlan>,
}

impl<'a> Mail<'a> {
    /// Describes a message of which nothing but its envelope is known.
    pub fn new(submitter: &'a str, sender: &'a ReversePath, recipients: Vec<FinalRecipient>) -> Self {
        Self { submitter, sender, recipients, authors: &[], paths: DirectoryPaths::NONE, stored: None }
    }

    /// Returns the sender that the client gave.
    fn given_sender(&self) -> Option<Mailbox> {
        let replaced = self.stored.and_then(|plan| Mailbox::parse(&plan.given_sender).ok());
        replaced.or_else(|| self.sender.mailbox().cloned())
    }
}

/// What one recipient is owed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Owed {
    pub encryption: Encryption,
    /// Whether only the stored plan requires encryption, and the present policy does not.
    pub is_required_by_plan_only: bool,
    /// Whether the sender has asked for encryption, so that nothing in the message exempts it.
    pub is_asked: bool,
    /// Whether `encrypt.except` has kept a rule from it.
    pub is_excepted: bool,
    /// Whether its required encryption had a key when the message was accepted.
    pub had_key: bool,
    /// Whether it picks the message up if that would be encrypted, because of `pickup.above`.
    pub is_too_large: bool,
    /// The Protection documents that may have its key, the best first.
    pub documents: Vec<DomainName>,
    /// Whether the message was accepted as one that the relay signs.
    pub signature: bool,
    /// The names of the Content rules that apply, except those that only tag.
    pub content_rules: BTreeSet<Arc<str>>,
    /// The addresses by which the message was sent to the recipient, in lower case. If its header shows
    /// one of them, this is no blind copy.
    pub names: Vec<Arc<str>>,
}

impl Owed {
    /// Notes that `document` asks for this `setting`. The keys of one that asks for less still count, so that asking
    /// for more never fails where asking for less would encrypt.
    fn tighten(&mut self, setting: Encryption, document: Option<DomainName>) {
        let position = if setting > self.encryption { 0 } else { self.documents.len() };
        self.encryption = self.encryption.max(setting);
        if let Some(document) = document.filter(|document| position == 0 || !self.documents.contains(document)) {
            self.documents.retain(|known| *known != document);
            self.documents.insert(position, document);
            self.documents.truncate(MAX_KEY_DOCUMENTS);
        }
    }
}

/// The content protection of a message.
#[derive(Debug, Clone)]
pub struct ProtectionPlan {
    /// The name of the Protection document that asks for the most. If it comes from the stored plan, the
    /// policy may no longer have it.
    pub domain: DomainName,
    /// The documents that may sign. The one of the author's domain does.
    pub signers: Vec<DomainName>,
    /// Whether the sender has asked for a signature, so that the message fails without one.
    pub is_signature_asked: bool,
    /// As in the stored plan.
    pub checkable_signature: Option<v1::CheckableSignature>,
    /// Whether an outsider may have chosen the From field, so that no signature may vouch for it.
    pub is_outsiders_mail: bool,
    /// What each of the [`Mail::recipients`] is owed, in their order.
    pub owed: Vec<Owed>,
}

impl ProtectionPlan {
    /// Returns the name of the document that signs for `author`, if any does.
    pub fn signer(&self, author: Option<&Mailbox>) -> &DomainName {
        self.signers.iter().find(|own| Some(*own) == author.and_then(Mailbox::domain)).unwrap_or(&self.domain)
    }
}

/// Why a Protection document concerns a message, which decides how much of it applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Concern {
    /// It is the document of the envelope sender, so all of it applies.
    Sender,
    /// It is that of the sender whom a Flow rule has replaced. All of it applies as well.
    GivenSender,
    /// It is that of an author, or of the domain behind an alias domain. Its `require` applies.
    Author,
}

impl PolicySnapshot {
    /// Whether a submission may be an outsider's mail that the submitter only passes on, by the
    /// present policy or by that of its acceptance. We never sign such mail as its author.
    pub fn is_outsiders_mail(&self, submitter: &str, sender: &ReversePath, stored: Option<&v1::DeliveryPlan>) -> bool {
        let was_forwarded = stored.is_some_and(|plan| plan.forwarded);
        (was_forwarded || self.may_be_forwarded(submitter, sender)) && !mutant!(SignsForwardedMail)
    }

    /// Plans the content protection of a message. Returns `None` if there is nothing to protect: it is
    /// not a submission, or it is neither signed nor encrypted for any of its recipients.
    pub fn plan_protection(&self, mail: &Mail<'_>) -> Option<ProtectionPlan> {
        if mail.submitter.is_empty() {
            return self.plan_answer(mail);
        }
        let stored = mail.stored.filter(|_| !mutant!(IgnoresStoredPlan));
        let authors = all_authors(mail.authors, stored);
        let rules = self.protections_of(mail, &authors);
        if rules.is_empty() && stored.is_none_or(|plan| plan.protecting_domain.is_empty()) {
            return None;
        }
        let graph = AddressGraph::new(self, mail);
        let mut owed = vec![Owed::default(); mail.recipients.len()];
        let mut candidates = Vec::new();
        for &(rule, concern) in &rules {
            let strictest = apply(rule, concern, &graph, &mut owed);
            if concern != Concern::Author || strictest == Encryption::Required {
                candidates.push((rule.document().name.as_str(), strictest, concern));
            }
        }
        let is_signature_asked = stored.is_some_and(|plan| plan.asked_signature);
        let first = rules.first().map(|(rule, _)| *rule);
        if let Some(strictest) = self.apply_asked(first, mail, &mut owed) {
            let name = first.map(|rule| &rule.document().name).or(stored.map(|plan| &plan.protecting_domain));
            candidates.extend(name.map(|name| (name.as_str(), strictest, Concern::Sender)));
        }
        if let Some(stored) = stored
            && let Some(strictest) = apply_stored(stored, &mail.recipients, &mut owed)
        {
            candidates.insert(0, (&stored.protecting_domain, strictest, Concern::Sender));
        }
        let (name, ..) = candidates
            .iter()
            .min_by_key(|(_, strictest, concern)| (Reverse(*strictest), *concern == Concern::GivenSender))?;
        let domain = DomainName::parse(name).ok()?;
        // A promised signature may come from a document that asks for encryption only for other recipients.
        let is_promised = owed.iter().any(|owed| owed.signature);
        let may_sign = |(rule, _): &&(&ProtectionRule, _)| {
            let is_candidate = || candidates.iter().any(|(name, ..)| *name == rule.document().name);
            let is_usual = || !rule.document().signs_on_request && is_candidate();
            rule.signs() && (is_promised || is_signature_asked || is_usual())
        };
        let signers: Vec<_> = rules.iter().filter(may_sign).filter_map(|(rule, _)| domain_of(rule)).collect();
        let least = match self.protections().of(&domain) {
            _ if !signers.is_empty() => Encryption::Never,
            // Without any document there are no keys, so a preference could not be met.
            None if rules.is_empty() => Encryption::Required,
            _ => Encryption::Preferred,
        };
        if !is_signature_asked && !owed.iter().any(|o| o.signature || o.encryption >= least) {
            return None;
        }
        self.add_content_rules(mail, &graph, &mut owed);
        // Mail without a sender of its own has the keys of its author's domain.
        let of_author = first.filter(|_| self.lacks_own_sender(mail)).and_then(domain_of);
        let of_author = of_author.filter(|own| authors.contains(own));
        let concerned: Vec<_> = rules.iter().filter_map(|(rule, _)| domain_of(rule)).take(MAX_KEY_DOCUMENTS).collect();
        for (owed, names) in owed.iter_mut().zip(graph.names()) {
            owed.names = names;
            // Neither the stored plan nor the sender says which document asked for this recipient.
            let is_only_stored = owed.documents.is_empty() && owed.encryption != Encryption::Never;
            if owed.documents.is_empty() {
                owed.documents.push(domain.clone());
            }
            let has_all_keys = is_only_stored || owed.is_asked;
            let others = concerned.iter().filter(|_| has_all_keys);
            for other in of_author.iter().chain([&domain]).chain(others) {
                if !owed.documents.contains(other) {
                    owed.documents.push(other.clone());
                }
            }
        }
        Some(ProtectionPlan {
            domain,
            signers,
            is_signature_asked,
            checkable_signature: stored.and_then(|plan| plan.checkable_signature),
            is_outsiders_mail: self.is_outsiders_mail(mail.submitter, mail.sender, mail.stored),
            owed,
        })
    }

    /// Returns the document whose keys may sign a submitter's message with this `author`, or why none may. The signature
    /// vouches for the From address, so that must belong to the domain, and the submitter must be allowed to use it.
    pub fn signing_rule(
        &self,
        plan: &ProtectionPlan,
        submitter: &str,
        author: Option<&ReversePath>,
    ) -> Result<&ProtectionRule, Omission> {
        if plan.is_outsiders_mail {
            return Err(Omission::Forwarded);
        }
        let author = author.ok_or(Omission::NoAuthor)?;
        if !self.may_send_as(submitter, author) {
            return Err(Omission::AuthorNotAllowed);
        }
        let domain = author.mailbox().and_then(Mailbox::domain).filter(|own| plan.signers.contains(own));
        domain.and_then(|domain| self.protections().of(domain)).ok_or(Omission::NoSigningKey)
    }

    /// Returns the document that decides whether a key is looked up for a recipient who is `owed` this, and what happens
    /// without one. Returns `None` if all its documents have left the policy.
    pub fn deciding_rule(&self, owed: &Owed) -> Option<&ProtectionRule> {
        owed.documents.iter().find_map(|name| self.protections().of(name))
    }

    /// Whether a recipient who is `owed` a preference needs a key once it has had one.
    pub fn never_downgrades(&self, owed: &Owed) -> bool {
        owed.encryption == Encryption::Preferred
            && self.deciding_rule(owed).is_some_and(|rule| rule.document().never_downgrade)
    }

    /// Returns the departures from the usual format in mail to `address`, which is `owed` this.
    pub fn format_choices(&self, owed: &Owed, address: &CanonicalAddress) -> Vec<FormatChoice> {
        let rule = self.deciding_rule(owed);
        FormatChoice::ALL.into_iter().filter(|choice| rule.is_some_and(|rule| rule.chooses(*choice, address))).collect()
    }

    /// Whether an author in this domain can make a message need encryption.
    pub(crate) fn requires_encryption_of(&self, author: &DomainName) -> bool {
        let domains = self.domains().with_targets(author);
        let mut rules = domains.filter_map(|domain| self.protections().of(domain));
        rules.any(|rule| !rule.document().require.is_empty())
    }

    /// Whether the envelope sender does not say in whose name a submission is sent.
    fn lacks_own_sender(&self, mail: &Mail<'_>) -> bool {
        mail.sender.mailbox().and_then(Mailbox::domain).is_none()
            || self.is_outsiders_mail(mail.submitter, mail.sender, mail.stored)
    }

    /// Returns the Protection documents that concern a message, those of its senders first.
    fn protections_of(&self, mail: &Mail<'_>, authors: &[DomainName]) -> Vec<(&ProtectionRule, Concern)> {
        let given = mail.given_sender();
        let sender = mail.sender.mailbox().and_then(Mailbox::domain);
        let given = given.as_ref().and_then(Mailbox::domain).filter(|given| Some(*given) != sender);
        let of = |domain: Option<&DomainName>| self.protections().of(domain?);
        let mut own = Vec::from_iter(of(given).map(|rule| (rule, Concern::GivenSender)));
        own.extend(of(sender).map(|rule| (rule, Concern::Sender)));
        // The null sender has no domain, so use the submitter's domains. Otherwise `MAIL FROM:<>`
        // would bypass their protection, and so would the sender of forwarded mail.
        if self.lacks_own_sender(mail) {
            let mut all = self.protections_without_sender(mail.submitter);
            let rank = |name: &str| authors.iter().position(|author| author.as_str() == name);
            all.sort_by_cached_key(|rule| rank(&rule.document().name).unwrap_or(usize::MAX));
            own.extend(all.into_iter().map(|rule| (rule, Concern::Sender)));
        }
        let others = given
            .into_iter()
            .chain(sender)
            .chain(authors)
            .flat_map(|domain| self.domains().with_targets(domain))
            .filter_map(|domain| self.protections().of(domain));
        let all = own.into_iter().chain(others.map(|rule| (rule, Concern::Author)));
        let mut seen = BTreeSet::new();
        let mut all: Vec<_> = all.filter(|(rule, _)| seen.insert(&rule.document().name)).collect();
        // The first document serves what a sender asks for, and a user's key must not change that for others.
        all.sort_by_key(|(rule, _)| rule.is_implicit());
        all
    }

    fn add_content_rules(&self, mail: &Mail<'_>, graph: &AddressGraph, owed: &mut [Owed]) {
        let sender = mail.given_sender().map(|from| self.domains().canonical(&from));
        for rule in self.contents().iter() {
            let document = rule.document();
            if document.otherwise() == Otherwise::Tag {
                continue;
            }
            let applies = |to: &CanonicalAddress| rule.applies(sender.as_ref(), std::slice::from_ref(to));
            let stored =
                mail.stored.iter().flat_map(|plan| &plan.content_rules).find(|covered| covered.rule == document.name);
            let name: Arc<str> = document.name.as_str().into();
            let each = mail.recipients.iter().zip(graph.covered(applies));
            for (owed, (recipient, is_covered)) in owed.iter_mut().zip(each) {
                let was_covered = |c: &v1::CoveredRecipients| c.recipients.binary_search(&recipient.number).is_ok();
                if is_covered || stored.is_some_and(was_covered) {
                    owed.content_rules.insert(name.clone());
                }
            }
        }
    }

    /// Stores what a later policy needs to know of a submission: the paths to its recipients, and its
    /// authors. `mail` has no stored paths yet.
    fn store_paths(&self, mail: &Mail<'_>, record: &mut v1::DeliveryPlan) {
        record.paths = AddressGraph::expanded(self, mail).to_record(mail);
        let sender = mail.sender.mailbox().and_then(Mailbox::domain);
        let authors = mail.authors.iter().filter(|author| Some(*author) != sender);
        let has_keys = |author| self.protections().of(author).is_some() && self.lacks_own_sender(mail);
        let authors = authors.filter(|author| self.requires_encryption_of(author) || has_keys(author));
        let mut seen = BTreeSet::new();
        let authors = authors.filter(|author| seen.insert(*author)).take(MAX_STORED_AUTHORS);
        record.authors.extend(authors.map(ToString::to_string));
    }

    /// Adds a plan for `mail` to the record that is stored with it.
    fn store_plan(&self, mail: &Mail<'_>, plan: &ProtectionPlan, record: &mut v1::DeliveryPlan) {
        record.protecting_domain = plan.domain.to_string();
        store_encryption(&mail.recipients, &plan.owed, record);
        let deciding = plan
            .owed
            .iter()
            .filter(|owed| owed.encryption == Encryption::Required || owed.is_too_large || self.never_downgrades(owed))
            .filter_map(|owed| self.protections().of(owed.documents.first()?));
        record.link_lifetime_ms = deciding.map(|rule| rule.document().link_lifetime_ms).max().unwrap_or(0);
        let sender = mail.given_sender().map(|from| self.domains().canonical(&from));
        let mut covered: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
        for (recipient, owed) in mail.recipients.iter().zip(&plan.owed) {
            // Delivery finds the rules for the mailbox itself without help.
            let own = [self.domains().canonical(&recipient.mailbox)];
            for name in &owed.content_rules {
                if self.contents().get(name).is_some_and(|rule| !rule.applies(sender.as_ref(), &own)) {
                    covered.entry(name).or_default().push(recipient.number);
                }
            }
        }
        let covered = covered.into_iter().take(MAX_STORED_RULES);
        let covered = covered.map(|(rule, recipients)| v1::CoveredRecipients { rule: rule.to_owned(), recipients });
        record.content_rules = covered.collect();
    }

    /// Returns, for each recipient, up to `max` other addresses that are on record as having led to it.
    pub(crate) fn stored_origins(&self, mail: &Mail<'_>, max: usize) -> Vec<Vec<String>> {
        let graph = AddressGraph::from_record(self, mail, mail.stored.map_or(&[], |plan| &plan.paths));
        let origins = |(index, recipient): (usize, &FinalRecipient)| {
            let mut seen = BTreeSet::from([self.domains().canonical(&recipient.mailbox).text()]);
            let named = self.domains().canonical(recipient.named());
            let before = graph.addresses_before(index).into_iter().rev();
            let all = [&named].into_iter().chain(before).map(CanonicalAddress::text);
            all.filter(|address| seen.insert(address.clone())).take(max).collect()
        };
        mail.recipients.iter().enumerate().map(origins).collect()
    }

    /// Whether a queued message leaves only encrypted for at least one of its recipients.
    pub fn has_to_be_encrypted(&self, envelope: &v1::Envelope, submitter: &str) -> bool {
        let Ok(sender) = ReversePath::parse(&envelope.reverse_path) else {
            return false;
        };
        let mail = Mail {
            stored: envelope.plan.as_deref(),
            ..Mail::new(submitter, &sender, FinalRecipient::all(&envelope.recipients))
        };
        let plan = self.plan_protection(&mail);
        plan.is_some_and(|plan| plan.owed.iter().any(|owed| self.needs_key(owed)))
    }

    /// Whether one of a recipient's Content rules has `encrypted`.
    fn demands_encryption(&self, owed: &Owed) -> bool {
        let mut rules = owed.content_rules.iter().filter_map(|name| self.contents().get(name));
        rules.any(|rule| !rule.document().encrypted.is_empty())
    }

    /// Whether a recipient who is `owed` this gets no message without a key.
    pub fn needs_key(&self, owed: &Owed) -> bool {
        match owed.encryption {
            Encryption::Required => true,
            Encryption::Preferred => self.demands_encryption(owed),
            Encryption::Never => false,
        }
    }
}

/// Returns the domains of a message's authors, and then that of the document in its `stored` plan.
fn all_authors(authors: &[DomainName], stored: Option<&v1::DeliveryPlan>) -> Vec<DomainName> {
    let stored = stored
        .iter()
        .flat_map(|plan| plan.authors.iter().chain([&plan.protecting_domain]))
        .flat_map(|name| DomainName::parse(name));
    authors.iter().cloned().chain(stored).collect()
}

fn domain_of(rule: &ProtectionRule) -> Option<DomainName> {
    DomainName::parse(&rule.document().name).ok()
}

/// Adds to `record` the encryption that the `recipients` are `owed`.
fn store_encryption(recipients: &[FinalRecipient], owed: &[Owed], record: &mut v1::DeliveryPlan) {
    for (recipient, owed) in recipients.iter().zip(owed) {
        match owed.encryption {
            Encryption::Required => insert(&mut record.encryption_required, recipient.number),
            Encryption::Preferred => insert(&mut record.encryption_preferred, recipient.number),
            Encryption::Never => {}
        }
        if owed.is_too_large {
            insert(&mut record.too_large_for, recipient.number);
        }
        if owed.is_asked {
            insert(&mut record.asked_for, recipient.number);
        }
    }
}

/// Adds a number to an ascending list, unless it is there.
fn insert(numbers: &mut Vec<u32>, number: u32) {
    if let Err(position) = numbers.binary_search(&number) {
        numbers.insert(position, number);
    }
}

/// Tightens `owed` by one Protection document, and returns its strictest setting for any recipient.
fn apply(rule: &ProtectionRule, concern: Concern, graph: &AddressGraph, owed: &mut [Owed]) -> Encryption {
    let settings: &[_] = match concern {
        Concern::Sender | Concern::GivenSender => &[Encryption::Preferred, Encryption::Required],
        Concern::Author => &[Encryption::Required],
    };
    let mut strictest = Encryption::Never;
    let domain = domain_of(rule);
    for &setting in settings {
        let covered = graph.covered(|address| rule.encryption(address) == setting);
        for (index, owed) in owed.iter_mut().enumerate().filter(|(index, _)| covered[*index]) {
            // Only the mailbox counts, so that an excepted alias cannot lead out of the protection.
            if graph.mailbox(index).is_some_and(|mailbox| rule.excepts(mailbox)) {
                owed.is_excepted = true;
                continue;
            }
            owed.tighten(setting, domain.clone());
            strictest = setting;
        }
    }
    strictest
}

/// Tightens `owed` by a stored plan, and returns its strictest setting for any of the `recipients`.
/// Returns `None` if it owes them nothing.
fn apply_stored(stored: &v1::DeliveryPlan, recipients: &[FinalRecipient], owed: &mut [Owed]) -> Option<Encryption> {
    let mut strictest = None;
    for (owed, &FinalRecipient { number, .. }) in owed.iter_mut().zip(recipients) {
        let setting = if stored.requires_encryption(number) {
            Encryption::Required
        } else if stored.prefers_encryption(number) {
            Encryption::Preferred
        } else {
            Encryption::Never
        };
        owed.signature = stored.requires_signature(number);
        owed.is_required_by_plan_only = setting == Encryption::Required && owed.encryption < setting;
        owed.had_key = stored.had_key_for(number);
        owed.is_too_large = stored.is_too_large_for(number);
        if setting > owed.encryption {
            owed.encryption = setting;
            owed.documents.clear();
        }
        if owed.signature || setting != Encryption::Never {
            strictest = strictest.max(Some(setting));
        }
    }
    strictest
}
