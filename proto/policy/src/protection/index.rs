//! The Protection documents of a policy.
use super::ProtectionRule;
use crate::ContentRules;
use sealane_records::v1;
use sealane_types::DomainName;
use std::collections::{BTreeMap, BTreeSet};

/// The Protection rules of one policy revision.
#[derive(Debug, Clone, Default)]
pub struct Protections {
    /// The rules, by their domains.
    rules: BTreeMap<String, ProtectionRule>,
    /// The domains whose documents have `decrypt`.
    decrypting: Vec<DomainName>,
    has_pickup: bool,
    has_learning: bool,
    requires_encryption: bool,
    /// The domains in which the relays make reply addresses.
    reply_domains: BTreeSet<String>,
}

impl Protections {
    /// Gives each of the `documents` the keys of its `users`, and the CRLs of the `contents`. A domain that has only
    /// users gets a document that signs.
    pub(crate) fn new(
        mut documents: BTreeMap<String, v1::ProtectionDocument>,
        users: impl IntoIterator<Item = v1::UserKeyDocument>,
        contents: &ContentRules,
    ) -> Self {
        let mut implicit = BTreeMap::<_, BTreeSet<_>>::new();
        for user in users {
            let name = sealane_records::domain_of(&user.name);
            if implicit.contains_key(&name) || !documents.contains_key(&name) {
                implicit.entry(name.clone()).or_default().insert(user.name);
            }
            let document =
                documents.entry(name.clone()).or_insert_with(|| v1::ProtectionDocument { name, ..Default::default() });
            document.smime_users.extend(user.smime);
        }
        let lists: BTreeSet<_> = contents
            .iter()
            .map(|rule| &rule.document().revocations_pem)
            .filter(|list| !list.trim().is_empty())
            .collect();
        let mut all = Self::default();
        for mut document in documents.into_values() {
            if !document.recipients_pem.is_empty() || document.learning.is_some() {
                document.revocations_pem.extend(lists.iter().flat_map(|list| ["\n", list.as_str()]));
            }
            let only_users = implicit.remove(&document.name).unwrap_or_default();
            all.add(document, only_users);
        }
        all
    }

    fn add(&mut self, document: v1::ProtectionDocument, only_users: BTreeSet<String>) {
        if let Some(answers) = &document.answers {
            self.reply_domains.extend([document.name.clone(), answers.domain.clone()]);
        }
        let decrypting = DomainName::parse(&document.name).ok();
        self.decrypting.extend(decrypting.filter(|_| document.decrypt));
        self.has_pickup |= document.pickup;
        self.has_learning |= document.learning.is_some();
        self.requires_encryption |= !document.require.is_empty();
        self.rules.insert(document.name.clone(), ProtectionRule { only_users, ..ProtectionRule::new(document) });
    }

    /// Returns the Protection rule for mail submitted by senders of this domain.
    pub fn of(&self, domain: &DomainName) -> Option<&ProtectionRule> {
        self.rules.get(domain.as_str())
    }

    /// Whether there is any Protection document.
    pub fn any(&self) -> bool {
        !self.rules.is_empty()
    }

    /// Whether any domain has `encrypt.require`.
    pub fn requires_encryption(&self) -> bool {
        self.requires_encryption
    }

    /// Whether any domain keeps mail for pick-up if it cannot be encrypted.
    pub fn has_pickup(&self) -> bool {
        self.has_pickup
    }

    /// Whether any domain learns certificates.
    pub fn has_learning(&self) -> bool {
        self.has_learning
    }

    /// Whether the relays make reply addresses in this domain.
    pub(super) fn has_reply_addresses(&self, domain: &DomainName) -> bool {
        self.reply_domains.contains(domain.as_str())
    }

    /// Returns the rules that have `decrypt`, with their domains.
    pub(crate) fn decrypting(&self) -> impl Iterator<Item = (&DomainName, &ProtectionRule)> {
        self.decrypting.iter().filter_map(|domain| Some((domain, self.of(domain)?)))
    }

    /// Returns all Protection rules, in name order.
    pub fn iter(&self) -> impl Iterator<Item = &ProtectionRule> {
        self.rules.values()
    }
}
