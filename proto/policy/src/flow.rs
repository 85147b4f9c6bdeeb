//! Flow documents: rules that copy, edit, hold or route a message while it is accepted.
//!
//! ```text
//!  envelope ─► flow_candidates ─► Candidate ─► evaluate(message) ─► Match ─► the relay acts
//! ```
//!
//! The conditions are those of Access rules, but every matching rule acts. Conditions see the
//! message as it arrived, so rules can be evaluated in any order, each as early as possible.
mod action;
mod check;
mod delivery;
mod lint;
mod matching;
mod secrets;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod yaml;

pub use action::Action;
pub(crate) use check::{check, check_cost};
pub use delivery::{FlowPlan, RouteGone};
pub(crate) use lint::hints;
pub use matching::{Candidate, Match, ReceivedMessage, Undecided};
pub(crate) use secrets::keep_passwords;
pub(crate) use yaml::YamlFlow;

use crate::access::Selector;
use sealane_records::v1;

/// A Flow rule, compiled for evaluation.
#[derive(Debug)]
pub struct FlowRule {
    selector: Selector,
    /// Whether a rule with `ownMail` has no `to`.
    matches_all: bool,
    spec: v1::FlowRule,
}

impl FlowRule {
    /// Compiles a rule of a validated document.
    pub(crate) fn new(document: &str, mut spec: v1::FlowRule) -> Self {
        let mut when = spec.when.take().unwrap_or_default();
        if restricts(&spec) {
            crate::access::widen(&mut when);
        }
        let matches_all = spec.own_mail && when.to.is_empty() && when.empty_conditions.is_empty();
        let selector = Selector::new(document, when);
        Self { selector, matches_all, spec }
    }

    /// Returns the rule's name, as "document/rule".
    pub fn key(&self) -> &str {
        self.selector.key()
    }

    /// Returns the rule's actions, in the order in which they are taken.
    pub fn actions(&self) -> impl Iterator<Item = Action<'_>> {
        Action::all(&self.spec)
    }

    /// Whether the rule changes the header, and so must be decided before the header is queued.
    pub fn edits_header(&self) -> bool {
        self.actions().any(Action::edits_header)
    }

    /// Whether the rule has `hideClient`. Its condition then reads only the envelope.
    pub fn hides_client(&self) -> bool {
        self.spec.hide_client
    }

    /// Returns the header fields that the condition reads, in lower case.
    pub fn fields(&self) -> &[String] {
        self.selector.fields()
    }

    /// Whether the condition reads the size, the form or a check result, which are known only at the end.
    pub fn needs_end(&self) -> bool {
        self.reads_size() || self.reads_arrival() || self.reads_results()
    }

    /// Whether the condition has `arrivedProtected`.
    pub fn reads_arrival(&self) -> bool {
        self.selector.reads_arrival()
    }

    /// Whether the condition has `hasTag` or `hasLabel`.
    pub fn reads_requests(&self) -> bool {
        self.selector.has_requests()
    }

    /// Whether the condition looks into the body.
    pub fn reads_body(&self) -> bool {
        self.reads_arrival() || self.reads_requests()
    }

    pub(crate) fn reads_size(&self) -> bool {
        self.selector.reads_size()
    }

    pub(crate) fn reads_results(&self) -> bool {
        self.selector.reads_results()
    }

    pub(crate) fn selector(&self) -> &Selector {
        &self.selector
    }

    pub(crate) fn route(&self) -> Option<&v1::Route> {
        self.spec.route.as_ref()
    }

    /// Returns the text of `reject`.
    pub(crate) fn rejection(&self) -> Option<&str> {
        Some(self.spec.reject.as_str()).filter(|text| !text.is_empty())
    }

    /// Returns the address of `rewriteFrom`.
    pub(crate) fn new_author(&self) -> Option<&str> {
        Some(self.spec.rewrite_from.as_str()).filter(|address| !address.is_empty())
    }
}

/// Whether a rule holds back or protects mail, and sends it nowhere else.
pub(crate) fn restricts(rule: &v1::FlowRule) -> bool {
    let has = |is: fn(Action<'_>) -> bool| Action::all(rule).any(is);
    has(|a| {
        matches!(
            a,
            Action::Hold(_)
                | Action::Reject(_)
                | Action::Certified
                | Action::HideClient
                | Action::Encrypt(_)
                | Action::Sign
        )
    }) && !has(|a| matches!(a, Action::CopyTo(_) | Action::RedirectTo(_) | Action::Route(_) | Action::RewriteFrom(_)))
}

/// Returns the name of a rule within its document.
fn name_of(rule: &v1::FlowRule) -> &str {
    rule.when.as_ref().map_or("", |when| &when.name)
}
