//! A message that has a plan, with the recipients whose keys are looked up for it.
use super::{Addressee, DiscoveredKeys, Lookup, MessageFacts, addressee::Learnt, keys::MessageKeys};
use sealane_policy::{
    Encryption, Mail, PolicySnapshot, ProtectionPlan,
    decision::{Message, Reader},
};
use sealane_types::Mailbox;
use sealane_wire::v1::FlowDelivery;
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
};

/// The sender and some recipients of a message from a protected domain.
#[derive(Debug, Clone)]
pub(crate) struct OutboundMessage {
    /// The plan of the whole message. What each recipient is owed has moved into `recipients`.
    pub(crate) plan: Arc<ProtectionPlan>,
    pub(super) submitter: String,
    is_queued: bool,
    pub(crate) recipients: Vec<Addressee>,
}

impl OutboundMessage {
    /// Plans the protection of queued `mail`. Returns `None` if there is nothing to protect.
    pub(crate) fn new(policy: &PolicySnapshot, mail: &Mail<'_>) -> Option<Self> {
        Some(Self { is_queued: true, ..Self::planned(policy, mail, policy.plan_protection(mail)?) })
    }

    /// Creates a message that is being accepted, from the `plan` that was made for `mail`.
    pub(crate) fn planned(policy: &PolicySnapshot, mail: &Mail<'_>, mut plan: ProtectionPlan) -> Self {
        let recipients = mail.recipients.iter().zip(mem::take(&mut plan.owed));
        Self {
            plan: Arc::new(plan),
            submitter: mail.submitter.to_owned(),
            is_queued: false,
            recipients: recipients.map(|(r, owed)| Addressee::new(policy, r, owed)).collect(),
        }
    }

    /// Returns the same message for other recipients.
    pub(super) fn to(&self, recipients: Vec<Addressee>) -> Self {
        Self { plan: self.plan.clone(), submitter: self.submitter.clone(), is_queued: self.is_queued, recipients }
    }

    /// Takes the recipients that `is_selected` accepts out of the message, and returns the message to them.
    pub(crate) fn split_off(&mut self, is_selected: impl Fn(u32) -> bool) -> Self {
        let selected = self.recipients.extract_if(.., |r| is_selected(r.number)).collect();
        self.to(selected)
    }

    /// Returns the message without the recipients at these indexes, or `None` if none remains.
    pub(crate) fn without(&self, indexes: &BTreeSet<usize>) -> Option<Self> {
        let others = self.recipients.iter().enumerate().filter(|(n, _)| !indexes.contains(n));
        Some(self.to(others.map(|(_, r)| r.clone()).collect())).filter(|rest| !rest.recipients.is_empty())
    }

    /// Splits the recipients by domain and by the Flow rule that routes them, as delivery does.
    pub(crate) fn by_destination(mut self, flow: Option<&FlowDelivery>) -> Vec<Self> {
        let mut parts: BTreeMap<_, Vec<Addressee>> = BTreeMap::new();
        for recipient in mem::take(&mut self.recipients) {
            let domain = recipient.mailbox.domain().map(ToString::to_string);
            let rule = flow.and_then(|flow| flow.route_of(recipient.number)).map(|route| &route.rule);
            parts.entry((domain, rule)).or_default().push(recipient);
        }
        parts.into_values().map(|part| self.to(part)).collect()
    }

    /// Whether encryption is required for any of the recipients.
    pub(crate) fn requires_encryption(&self) -> bool {
        self.recipients.iter().any(|r| r.owed.encryption == Encryption::Required && !r.is_own_mailbox)
    }

    /// Whether a document of any recipient has `encrypt.otherwise: pickup`.
    pub(crate) fn allows_pickup(&self, policy: &PolicySnapshot) -> bool {
        let mut rules = self.recipients.iter().filter_map(|r| policy.deciding_rule(&r.owed));
        rules.any(|rule| rule.document().pickup)
    }

    /// Whether `neverDowngrade` applies to any of the recipients.
    pub(crate) fn never_downgrades(&self, policy: &PolicySnapshot) -> bool {
        self.recipients.iter().any(|r| policy.never_downgrades(&r.owed))
    }

    /// Whether what delivery finds out about the keys can make a recipient pick the message up.
    pub(crate) fn may_pick_up_later(&self, policy: &PolicySnapshot) -> bool {
        self.never_downgrades(policy) || self.recipients.iter().any(|r| r.relies_on_learning() || r.owed.is_too_large)
    }

    /// Returns the addresses whose keys must be looked up, because the policy has none and none was learnt.
    pub(super) fn unknown(&self, keys: &MessageKeys, lookup: Lookup) -> Vec<Mailbox> {
        let wanted =
            |r: &&Addressee| lookup.covers(r.owed.encryption) && matches!(r.learnt, Learnt::Nothing | Learnt::Invalid);
        // An expired key in the policy also counts: the operator has to supply its successor, and a
        // published key must not replace it.
        let unknown = self.recipients.iter().filter(wanted).filter(|r| keys.looks_up(r) && !keys.lists(r));
        unknown.flat_map(Addressee::lookup_addresses).collect()
    }

    /// Returns the message and its recipients as the decision takes them. Without `facts`, it is ordinary mail whose
    /// header shows everybody.
    pub(super) fn for_decision<'a>(
        &'a self,
        policy: &'a PolicySnapshot,
        facts: Option<&MessageFacts>,
        keys: &MessageKeys,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> (Message<'a>, Vec<Reader<'a>>) {
        let reader = |(index, recipient): (usize, &'a Addressee)| Reader {
            index,
            named: &recipient.named,
            address: &recipient.address,
            owed: &recipient.owed,
            key: keys.state(recipient, discovered, now),
            has_had_key: keys.has_had_key(recipient),
            is_shown: facts.is_none_or(|facts| facts.shows(recipient)),
            is_own_mailbox: recipient.is_own_mailbox,
        };
        let content = facts.map(|facts| facts.content).unwrap_or_default();
        let message = Message { policy, plan: &self.plan, content, is_queued: self.is_queued };
        (message, self.recipients.iter().enumerate().map(reader).collect())
    }
}
