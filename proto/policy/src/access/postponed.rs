//! Rules that ask for SPF, DKIM, DMARC or ARC. They keep their place in the order, and are judged
//! when the message is here.
use super::{
    Findings, Ruling,
    reach::{Addresses, Exempt, Reach},
    rule::Rule,
    values::Values,
};
use crate::{Facts, PolicySnapshot};

/// The result of a check for which DNS did not answer (RFC 8601 section 2.7).
const UNCLEAR: &str = "temperror";

/// The rules that stand before the one that decided at RCPT, and that may still fit.
///
/// Recipients for which this is equal get the same ruling, whatever the message is like.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Postponed(Vec<Waiting>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Waiting {
    /// Of the rule, among all of the policy.
    place: usize,
    reach: Reach,
    /// All else that its condition reads.
    values: Values,
    /// DNS did not answer what it asks.
    unclear: bool,
    /// An earlier rule that takes mail might have fitted.
    in_doubt: bool,
}

impl Postponed {
    pub(super) fn add(
        &mut self,
        (place, rule): (usize, &Rule),
        (reach, addresses): (Reach, &Addresses),
        (facts, known): (&Facts<'_>, &Findings),
        (unclear, in_doubt): (bool, bool),
    ) {
        self.0.extend(rule.condition().map(|condition| Waiting {
            place,
            reach,
            values: Values::new((rule, condition), (facts, known), addresses),
            unclear,
            in_doubt,
        }));
    }

    /// Each as "document/rule". `policy` is the one that postponed them.
    pub fn rules<'a>(&self, policy: &'a PolicySnapshot) -> Vec<&'a str> {
        let rules = policy.access_rules();
        let rules = self.0.iter().filter_map(|one| rules.get(one.place));
        rules.map(Rule::key).collect()
    }

    /// What the first one says that fits a message with these results, such as `("spf", "fail")`.
    /// `policy` is the one that postponed them.
    pub fn ruling(&self, policy: &PolicySnapshot, results: &[(&str, &str)]) -> Option<Ruling> {
        let mut in_doubt = false;
        let mut exempt = Exempt::default();
        for one in &self.0 {
            if exempt.covers(&one.reach) {
                continue;
            }
            let rule = policy.access_rules().get(one.place)?;
            let condition = rule.condition()?;
            let failed =
                |(name, result): &(&str, &str)| *result == UNCLEAR && condition.reads(name);
            let unclear = one.unclear || results.iter().any(failed);
            match one.values.narrow((rule, condition), &one.reach, results) {
                Ok(reach) if exempt.covers(&reach) => in_doubt |= unclear && !rule.refuses(),
                Ok(reach) if !exempt.decides(rule, &reach) => {}
                Ok(_) => return Some(rule.ruling(unclear || in_doubt || one.in_doubt)),
                Err(why) => return Some(rule.undecided(&why)),
            }
        }
        None
    }
}
