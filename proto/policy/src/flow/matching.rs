//! Finds the Flow rules that match a message: first by its envelope, then by its content.
use super::{Action, FlowRule};
use crate::{
    CanonicalAddress, Draft, Facts, Findings, ListenerRole, Lookup, PolicySnapshot, RuleBudget,
    access::{Addresses, LABELS_FIELD, Pending, WholeMessage, comparable},
};
use sealane_types::{Mailbox, Reply};
use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Maximum number of ways to choose among repeated fields for one condition. Each is evaluated.
const MAX_COMBINATIONS: usize = 128;

/// What conditions can read of a message.
#[derive(Debug, Clone, Default)]
pub struct ReceivedMessage {
    /// The size in bytes as the client sent it, once that is known.
    pub size: Option<u64>,
    /// Whether it came encrypted or from the pick-up page, once that is known.
    pub arrived_protected: Option<bool>,
    enclosed: Vec<(&'static str, String)>,
    /// The distinct values of each field, by its name in lower case.
    fields: BTreeMap<String, BTreeSet<String>>,
}

impl ReceivedMessage {
    /// Records a header field. `text` is its value, with encoded-words decoded.
    pub fn add_field(&mut self, name: &str, text: &str) {
        let values = self.fields.entry(name.to_ascii_lowercase()).or_default();
        values.insert(comparable(text));
    }

    /// Records a header field whose `value` is as the message has it.
    pub fn add_encoded_field(&mut self, name: &str, value: &[u8]) {
        self.add_field(name, &sealane_message::decode_field_text(value));
    }

    /// The fields that `hasTag` and `hasLabel` read, also in the messages inside this one.
    pub const REQUEST_FIELDS: [&str; 2] = ["subject", LABELS_FIELD];

    /// Records one of the [`Self::REQUEST_FIELDS`] of a message inside this one. `value` is as that message has it.
    pub fn add_enclosed_field(&mut self, name: &'static str, value: &[u8]) {
        self.enclosed.push((name, comparable(&sealane_message::decode_field_text(value))));
    }

    /// Appends to each recorded subject a further line, which is as the message has it.
    pub fn continue_subject(&mut self, line: &[u8]) {
        let line = sealane_message::decode_field_text(line);
        if let Some(values) = self.fields.get_mut("subject") {
            *values = values.iter().map(|value| comparable(&format!("{value} {line}"))).collect();
        }
    }

    /// Whether both messages have the same values in the field `name`, which must be in lower case.
    pub fn agrees_with(&self, other: &Self, name: &str) -> bool {
        self.fields.get(name) == other.fields.get(name)
    }

    /// Returns the address in the field `name`, which must be in lower case, if that is `address` or `Name <address>`.
    pub(crate) fn address(&self, name: &str) -> Option<sealane_types::Mailbox> {
        crate::expectation::author(self.fields.get(name)?.first()?)
    }

    /// Returns the values of the field `name`, which must be in lower case.
    pub(crate) fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.fields.get(name).into_iter().flatten().map(String::as_str)
    }

    /// Returns the fields as a header.
    pub(crate) fn to_header(&self) -> String {
        let fields = self.fields.iter().flat_map(|(name, values)| values.iter().map(move |value| (name, value)));
        fields.map(|(name, value)| [name, ": ", value, "\r\n"].concat()).collect()
    }

    /// Whether a field is recorded under this name, which must be in lower case.
    pub(crate) fn has_field(&self, name: &str) -> bool {
        self.fields.contains_key(name)
    }

    /// Returns every way to choose one value for each of `names`, or `None` if there are too many.
    /// A field that is not recorded has the value `missing`.
    fn combinations<'a>(&'a self, names: &[String], missing: Option<&'a str>) -> Option<Vec<Vec<Option<&'a str>>>> {
        let mut all = vec![Vec::new()];
        for name in names {
            let values: Vec<_> = match self.fields.get(name) {
                Some(values) => values.iter().map(|value| Some(value.as_str())).collect(),
                None => vec![missing],
            };
            if all.len() * values.len() > MAX_COMBINATIONS {
                return None;
            }
            let longer =
                all.iter().flat_map(|chosen| values.iter().map(move |value| [chosen.as_slice(), &[*value]].concat()));
            all = longer.collect();
        }
        Some(all)
    }
}

/// A rule whose conditions match an envelope, apart from its `if`.
#[derive(Debug)]
pub struct Candidate {
    rule: Arc<FlowRule>,
    /// The matching recipients, grouped by what `if` can read of them. Each group has the positions
    /// of the mailboxes that the rule would route, which may be none.
    groups: Vec<(Pending, Vec<u32>)>,
}

/// A rule that acts on a message.
#[derive(Debug)]
pub struct Match {
    /// The rule.
    pub rule: Arc<FlowRule>,
    /// For a rule with a route, the positions of the mailboxes that it matches, ascending.
    pub(crate) recipients: Vec<u32>,
}

/// Why the condition of a rule could not be evaluated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Undecided {
    /// The message is at fault.
    #[error("The header repeats a field too often to be checked")]
    RepeatedFields,
    /// The policy is at fault.
    #[error("Rule {rule} cannot decide: {why}")]
    Condition {
        /// The rule's name, as "document/rule".
        rule: String,
        /// The error of the evaluation.
        why: String,
    },
}

impl Undecided {
    /// Returns the reply with which the message is refused.
    pub fn reply(&self) -> Reply {
        match self {
            Self::RepeatedFields => Reply::new(552, (5, 3, 4), self.to_string()),
            Self::Condition { .. } => Reply::new(451, (4, 3, 5), self.to_string()),
        }
    }
}

impl Candidate {
    /// Returns the rule.
    pub fn rule(&self) -> &FlowRule {
        &self.rule
    }

    /// Refuses a message whose repeated fields would make its `candidates` cost too much to evaluate.
    pub fn check_repetitions(candidates: &[Self], message: &ReceivedMessage) -> Result<(), Undecided> {
        let cost = |Self { rule, groups }: &Self| {
            let values = rule.fields().iter().filter_map(|name| message.fields.get(name));
            let combinations = values.fold(1, |n: u64, values| n.saturating_mul(values.len() as u64));
            let once = groups.iter().map(|(pending, _)| rule.selector.cost(pending));
            (combinations - 1).saturating_mul(once.sum())
        };
        let total = candidates.iter().map(cost).fold(0, u64::saturating_add);
        RuleBudget::covers_repetitions(total).then_some(()).ok_or(Undecided::RepeatedFields)
    }

    /// Evaluates the rule's `if`, given check results such as `("spf", "fail")`. Where fields are
    /// repeated, it suffices that the condition holds for one of them, because mail programs
    /// disagree on which they show.
    pub fn evaluate(&self, message: &ReceivedMessage, results: &[(&str, &str)]) -> Result<Option<Match>, Undecided> {
        self.evaluate_known(message, Some(""), message.size.or(Some(0)), message.arrived_protected, results)
    }

    /// Like [`Self::evaluate`], with the value of the fields that `message` lacks, its size and its form. It fails if the result
    /// depends on one of these that is `None`.
    pub(crate) fn evaluate_known(
        &self,
        message: &ReceivedMessage,
        missing: Option<&str>,
        size: Option<u64>,
        arrived_protected: Option<bool>,
        results: &[(&str, &str)],
    ) -> Result<Option<Match>, Undecided> {
        let rule = &self.rule;
        let combinations = message.combinations(rule.fields(), missing).ok_or(Undecided::RepeatedFields)?;
        let whole = WholeMessage { size, arrived_protected, enclosed: &message.enclosed };
        let mut recipients: Option<Vec<u32>> = None;
        for (pending, positions) in &self.groups {
            for fields in &combinations {
                let holds = rule.selector.holds(pending, fields, whole, results);
                let undecided = |why| Undecided::Condition { rule: rule.key().to_owned(), why };
                if holds.map_err(undecided)? {
                    recipients.get_or_insert_default().extend(positions);
                    break;
                }
            }
        }
        Ok(recipients.map(|recipients| Match { rule: rule.clone(), recipients }))
    }
}

impl FlowRule {
    /// Whether the rule has a route, and no condition on the recipient.
    pub(crate) fn routes_anybody(&self) -> bool {
        self.route().is_some() && !self.selector.reads_recipient()
    }

    /// Whether the rule routes `mailbox` by its address, in any mail of this `submitter` or of other servers.
    pub(crate) fn routes_to(&self, policy: &PolicySnapshot, submitter: Option<&str>, mailbox: &Mailbox) -> bool {
        let role = if submitter.is_some() { ListenerRole::Submission } else { ListenerRole::Mx };
        let submitters = &self.spec.submitters;
        self.route().is_some()
            && (submitters.is_empty() || submitters.iter().any(|name| Some(name.as_str()) == submitter))
            && self.selector.selects_mailbox(policy, role, mailbox)
    }

    /// Whether the conditions match that need neither the recipient, a lookup nor the content.
    fn may_match(&self, facts: &Facts<'_>, from: Option<&CanonicalAddress>) -> bool {
        let submitters = &self.spec.submitters;
        let is_client = |name: &String| Some(name.as_str()) == facts.submitter;
        (submitters.is_empty() || submitters.iter().any(is_client)) && self.selector.may_match(facts, from)
    }
}

impl PolicySnapshot {
    /// Whether the policy has any Flow document.
    pub fn has_flow_rules(&self) -> bool {
        !self.flow_rules().is_empty()
    }

    /// Returns the Flow rules, in their order.
    pub fn all_flow_rules(&self) -> impl Iterator<Item = &FlowRule> {
        self.flow_rules().iter().map(Arc::as_ref)
    }

    /// Returns the last rule that routes `mailbox` whoever writes to it, and so says where it is. A rule
    /// for incoming mail counts only for our own mailboxes, because it reaches others only as forwards.
    pub(crate) fn rule_routing(&self, mailbox: &Mailbox) -> Option<&FlowRule> {
        let mut rules = self.flow_rules().iter().rev();
        let found = rules.find(|rule| {
            let selects = |role| rule.selector.selects_mailbox(self, role, mailbox);
            rule.route().is_some()
                && rule.spec.submitters.is_empty()
                && (selects(ListenerRole::Submission)
                    || (self.domains().is_local(mailbox) && selects(ListenerRole::Mx)))
        });
        found.map(Arc::as_ref)
    }

    /// Returns the rules with `ownMail` that match `mailbox`, the last one first.
    pub(crate) fn own_mail_rules_for<'a>(&'a self, mailbox: &'a Mailbox) -> impl Iterator<Item = &'a FlowRule> {
        let rules = self.own_mail_rules().iter().rev();
        rules.filter(move |rule| rule.matches_all || rule.selector.selects_mailbox(self, ListenerRole::Mx, mailbox))
    }

    /// Returns the lookups that Flow rules need for this recipient, each with a rule that needs it.
    pub fn flow_lookups(&self, facts: &Facts<'_>) -> BTreeMap<&Lookup, &str> {
        let addresses = LazyCell::new(|| Addresses::of(self, facts));
        let mut lookups = BTreeMap::new();
        for rule in self.flow_rules() {
            let needed = rule.selector.lookups();
            if !needed.is_empty() && rule.may_match(facts, addresses.sender()) && rule.selector.reaches(&addresses) {
                lookups.extend(needed.iter().map(|lookup| (lookup, rule.key())));
            }
        }
        lookups
    }

    /// Returns the Flow rules that may match a message, in their order. The recipient in `facts` is
    /// ignored. The addresses behind each recipient are found anew, because an idle client could otherwise
    /// keep them in memory from RCPT on.
    ///
    /// A route is matched against each mailbox, because the members of an alias may be at different
    /// hosts. All other actions also match through aliases, as an Access rule does.
    pub fn flow_candidates(&self, facts: &Facts<'_>, findings: &Findings, draft: &Draft) -> Vec<Candidate> {
        let named: Vec<_> = draft.named().iter().flat_map(|text| Mailbox::parse(text)).collect();
        let mailboxes = draft.mailboxes();
        let from = facts.from.mailbox().map(|from| self.domains().canonical(from));
        let behind = LazyCell::new(|| {
            let addresses = |to| Addresses::new(self, facts.from, draft.paths().addresses_behind(self, to));
            named.iter().map(addresses).collect::<Vec<_>>()
        });
        let alone = LazyCell::new(|| {
            let addresses = |to| Addresses::alone(self, facts.from, to);
            mailboxes.iter().map(addresses).collect::<Vec<_>>()
        });
        let mut candidates = Vec::new();
        for rule in self.flow_rules() {
            if !rule.may_match(facts, from.as_ref()) || !rule.selector.fields_match(findings) {
                continue;
            }
            let mut groups: Vec<(Pending, Vec<u32>)> = Vec::new();
            let mut add = |pending: Pending, position: Option<u32>| match groups.last_mut() {
                Some((last, positions)) if *last == pending => positions.extend(position),
                _ => groups.push((pending, Vec::from_iter(position))),
            };
            if rule.route().is_some() {
                for (position, (to, addresses)) in (0..).zip(mailboxes.iter().zip(alone.iter())) {
                    let facts = Facts { to, ..*facts };
                    if let Some(pending) = rule.selector.select(&facts, findings, addresses) {
                        add(pending, Some(position));
                    }
                }
            }
            if rule.actions().any(|a| !matches!(a, Action::Route(_))) {
                for (to, addresses) in named.iter().zip(behind.iter()) {
                    let facts = Facts { to, ..*facts };
                    if let Some(pending) = rule.selector.select(&facts, findings, addresses) {
                        add(pending, None);
                    }
                }
            }
            if !groups.is_empty() {
                let rule = rule.clone();
                candidates.push(Candidate { rule, groups });
            }
        }
        candidates
    }
}
