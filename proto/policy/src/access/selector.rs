//! The conditions of an Access rule without its decision. Flow rules select mail with them.
use super::{
    Facts, Findings, Lookup, WholeMessage, check,
    condition::{Condition, Dialect},
    reach::{Addresses, Reach},
    rule::Rule,
    values::Values,
};
use crate::{
    CanonicalAddress, Listener, ListenerRole, PolicySnapshot,
    document::{FieldError, err},
};
use sealane_records::v1::{self, access_rule::Decision};
use sealane_types::{Mailbox, ReversePath};

/// The compiled conditions of one Flow rule.
#[derive(Debug)]
pub(crate) struct Selector(Rule);

/// A recipient that matches a selector if its `if` holds. Equal values give equal results.
#[derive(Debug, PartialEq)]
pub(crate) struct Pending {
    reach: Reach,
    /// `None` if there is no `if`.
    values: Option<Values>,
}

impl Selector {
    /// Validates the conditions. A stored `if` passes even if it costs too much.
    pub(crate) fn check(spec: &v1::AccessRule) -> Result<(), FieldError> {
        if spec.then() != Decision::Unspecified || spec.rate.is_some() {
            return err("then", "is for Access rules only");
        }
        check::conditions(spec)?;
        let condition = Condition::read(&spec.condition, Dialect::Flow);
        let checked = condition.and_then(|c| c.map_or(Ok(()), |c| c.check_marked(spec)));
        checked.or_else(|why| err("if", why))
    }

    /// Validates the `if` of a rule that is being applied, including its cost. It also marks a rule that older relays
    /// cannot load.
    pub(crate) fn check_new(spec: &mut v1::AccessRule) -> Result<(), String> {
        let Some(condition) = Condition::read(&spec.condition, Dialect::Flow)? else {
            return Ok(());
        };
        spec.has_large_pattern = condition.has_large_pattern();
        spec.reads_requests = condition.content().reads_requests();
        condition.check_cost()
    }

    /// Compiles the conditions of a validated rule.
    pub(crate) fn new(document: &str, spec: v1::AccessRule) -> Self {
        Self(Rule::compile(document, spec, Dialect::Flow))
    }

    pub(crate) fn key(&self) -> &str {
        self.0.key()
    }

    pub(crate) fn lookups(&self) -> &[Lookup] {
        self.0.lookups()
    }

    /// Returns the header fields that `if` reads, in lower case.
    pub(crate) fn fields(&self) -> &[String] {
        self.0.condition().map_or(&[], |c| &c.content().fields)
    }

    pub(crate) fn reads_size(&self) -> bool {
        self.0.condition().is_some_and(|c| c.content().has_size)
    }

    pub(crate) fn reads_arrival(&self) -> bool {
        self.0.condition().is_some_and(|c| c.content().has_arrival)
    }

    pub(crate) fn has_requests(&self) -> bool {
        self.0.condition().is_some_and(|c| !c.content().tags.is_empty() || !c.content().labels.is_empty())
    }

    /// Returns the words that `if` looks for with `hasTag`.
    pub(crate) fn tags(&self) -> &[String] {
        self.0.condition().map_or(&[], |c| &c.content().tags)
    }

    /// Whether `if` reads an SPF, DKIM, DMARC or ARC result.
    pub(crate) fn reads_results(&self) -> bool {
        self.0.needs_message()
    }

    pub(crate) fn lacks_result(&self, results: &[(&str, &str)]) -> bool {
        self.0.lacks_result(results)
    }

    pub(super) fn reads_certificates(&self, role: ListenerRole, via: Listener) -> bool {
        self.0.reads_certificates(role, via)
    }

    /// Whether all fields that need no lookup match, apart from the recipient.
    pub(crate) fn may_match(&self, facts: &Facts<'_>, from: Option<&CanonicalAddress>) -> bool {
        self.0.may_match(facts, from)
    }

    /// Whether the fields that need a lookup match.
    pub(crate) fn fields_match(&self, findings: &Findings) -> bool {
        self.0.fields_match(findings)
    }

    /// Whether `to` matches the recipient or an address behind it.
    pub(crate) fn reaches(&self, addresses: &Addresses<'_>) -> bool {
        Reach::of(&self.0, &addresses.to) != Reach::NONE
    }

    /// Whether any condition depends on the recipient.
    pub(crate) fn reads_recipient(&self) -> bool {
        !self.0.spec().to.is_empty() || self.0.condition().is_some_and(|condition| condition.reads("to"))
    }

    /// Whether the conditions choose `to` on this listener by its address, and ask for nothing else.
    pub(crate) fn selects_mailbox(&self, policy: &PolicySnapshot, listener_role: ListenerRole, to: &Mailbox) -> bool {
        if !self.0.is_for(listener_role) || !self.0.reads_only_recipient() {
            return false;
        }
        let from = ReversePath::NULL;
        let facts = Facts::of_addresses(listener_role, &from, to);
        let addresses = Addresses::alone(policy, &from, to);
        let pending = self.select(&facts, &Findings::default(), &addresses);
        pending.is_some_and(|pending| self.holds(&pending, &[], WholeMessage::default(), &[]) == Ok(true))
    }

    /// Returns what `if` needs of a recipient, or `None` if `to` does not match it.
    pub(crate) fn select(&self, facts: &Facts<'_>, findings: &Findings, addresses: &Addresses<'_>) -> Option<Pending> {
        let reach = Reach::of(&self.0, &addresses.to);
        let values = |condition| Values::new(&self.0, condition, facts, findings, addresses);
        (reach != Reach::NONE).then(|| Pending { reach, values: self.0.condition().map(values) })
    }

    pub(crate) fn address_cost(&self, listener_role: ListenerRole) -> u64 {
        self.0.address_cost(listener_role)
    }

    /// Returns the cost of one call of [`Self::holds`], in a [`crate::RuleBudget`].
    pub(crate) fn cost(&self, pending: &Pending) -> u64 {
        let both = self.0.condition().zip(pending.values.as_ref());
        both.map_or(0, |(condition, values)| condition.cost() * values.address_count() as u64)
    }

    /// Evaluates `if`. `fields` has one entry for each of [`Self::fields`].
    pub(crate) fn holds(
        &self,
        pending: &Pending,
        fields: &[Option<&str>],
        whole: WholeMessage<'_>,
        results: &[(&str, &str)],
    ) -> Result<bool, String> {
        let (Some(condition), Some(values)) = (self.0.condition(), &pending.values) else {
            return Ok(true);
        };
        let content = condition.content().variables(fields, whole);
        let reach = values.narrow(&self.0, condition, &pending.reach, &content, results)?;
        Ok(reach != Reach::NONE)
    }
}
