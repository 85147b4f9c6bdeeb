//! Access rules that depend on SPF, DKIM, DMARC or ARC. They keep their position in the rule order,
//! but are evaluated after the message has been received.
use super::{
    Ruling,
    reach::{Exempt, Reach},
    rule::Rule,
    values::Values,
};
use crate::PolicySnapshot;

/// The result of a check for which DNS did not answer (RFC 8601 section 2.7).
const TEMPERROR: &str = "temperror";

/// The rules that precede the one that decided at RCPT, and that may still match after DATA.
///
/// Recipients with equal values get the same ruling for any message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Postponed(Vec<PostponedRule>);

/// A postponed rule, with the facts from RCPT that its evaluation needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PostponedRule {
    /// The rule's index among all Access rules of the policy.
    pub(super) rule_index: usize,
    pub(super) reach: Reach,
    /// The values at RCPT of the other variables that the condition reads.
    pub(super) values: Values,
    /// Whether a DNS lookup for this rule failed.
    pub(super) lookup_failed: bool,
    /// Whether a failed lookup may have kept an earlier accepting rule from matching.
    pub(super) in_doubt: bool,
}

impl Postponed {
    pub(super) fn push(&mut self, rule: PostponedRule) {
        self.0.push(rule);
    }

    /// Returns the names, as "document/rule", of the rules that read a check which is not among `results`.
    /// `policy` must be the one that postponed them.
    pub fn undecided_rules<'a>(&self, policy: &'a PolicySnapshot, results: &[(&str, &str)]) -> Vec<&'a str> {
        let rules = policy.access_rules();
        let rules = self.0.iter().filter_map(|one| rules.get(one.rule_index));
        rules.filter(|rule| rule.lacks_result(results)).map(Rule::key).collect()
    }

    /// Returns the ruling of the first rule that matches, given check results such as `("spf",
    /// "fail")`. `policy` must be the one that postponed the rules.
    pub fn ruling(&self, policy: &PolicySnapshot, results: &[(&str, &str)]) -> Option<Ruling> {
        let mut in_doubt = false;
        let mut exempt = Exempt::default();
        for one in &self.0 {
            if exempt.covers(&one.reach) {
                continue;
            }
            let rule = policy.access_rules().get(one.rule_index)?;
            let condition = rule.condition()?;
            let failed = |(name, result): &(&str, &str)| *result == TEMPERROR && condition.reads(name);
            let lookup_failed = one.lookup_failed || results.iter().any(failed);
            match one.values.narrow(rule, condition, &one.reach, &[], results) {
                Ok(reach) if exempt.covers(&reach) => in_doubt |= lookup_failed && !rule.refuses(),
                Ok(reach) if !exempt.decides(rule, &reach) => {}
                Ok(_) => return Some(rule.ruling(lookup_failed || in_doubt || one.in_doubt)),
                Err(why) => return Some(rule.undecided(&why)),
            }
        }
        None
    }
}
