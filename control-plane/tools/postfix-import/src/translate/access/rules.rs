//! Rules of which the first match decides, and the way to chain two lists of them.
//!
//! In Postfix, `OK` ends only the current restriction list and `DUNNO` only the current table,
//! whereas an Access rule decides for good. [`chain`] closes that gap without negation: in front of
//! a rule that merely ends its list, it repeats the following rules, narrowed to that rule's mail.
use crate::{
    config::Scope,
    networks::NetworkSet,
    report::{Origin, Report},
    translate::{
        listeners::Via,
        matching::{Condition, Disjunction, RuleSet},
    },
    yaml::Fields,
};
use sealane_types::Network;
use std::rc::Rc;

/// Maximum number of rules for one kind of client. Chaining multiplies them.
pub(super) const MAX_RULES: usize = 2000;
/// Maximum number of networks, names and addresses in those rules. An Access document has room for
/// about as many.
pub(super) const MAX_PATTERNS: usize = 500_000;
/// Maximum bytes of the text in a reply.
const MAX_TEXT_BYTES: usize = 300;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The restriction list ends, and the next one is evaluated.
    Permit,
    /// The restriction ends, and the next one is evaluated.
    Dunno,
    Reject(String),
    Tempfail(String),
}

impl Verdict {
    pub(super) fn refuses(&self) -> bool {
        matches!(self, Self::Reject(_) | Self::Tempfail(_))
    }
}

#[derive(Debug, Clone)]
pub(super) struct Rule {
    pub(super) origins: Rc<[Origin]>,
    pub(super) when: Condition,
    pub(super) verdict: Verdict,
}

#[derive(Debug)]
pub(super) struct TooManyRules;

impl Rule {
    /// Returns this rule for only the mail that also meets `when`, if there can be any.
    pub(super) fn narrowed(&self, when: &Condition) -> Option<Self> {
        Some(Self { origins: Rc::clone(&self.origins), when: self.when.and(when)?, verdict: self.verdict.clone() })
    }

    /// Adds the rule with the condition `when`. Returns whether the policy can express it.
    pub(super) fn add_to(
        &self,
        set: &mut RuleSet,
        listener: &str,
        via: &Via,
        when: &Condition,
        report: &Report,
    ) -> bool {
        let (then, text) = match &self.verdict {
            Verdict::Permit | Verdict::Dunno => ("accept", ""),
            Verdict::Reject(text) => ("reject", text.as_str()),
            Verdict::Tempfail(text) => ("tempfail", text.as_str()),
        };
        let printable = text.chars().map(|c| if c.is_ascii_graphic() { c } else { ' ' });
        let text: String = printable.take(MAX_TEXT_BYTES).collect();
        let action = via.to_fields().and(when.before_aliases()).with("then", then);
        let action = action.with_some("text", Some(text.trim()).filter(|text| !text.is_empty()));
        let added = self.origins.first().map(|origin| set.add(origin, &[listener], when, action));
        if let Some(Err(why)) = &added {
            self.origins.iter().for_each(|origin| report.not_possible(origin, why));
        }
        matches!(added, Some(Ok(())))
    }
}

/// Whether some rule matches all mail, so that nothing after these rules is reached.
pub(super) fn is_exhaustive(rules: &[Rule]) -> bool {
    rules.last().is_some_and(|rule| rule.when.is_always())
}

/// Returns the networks whose mail the rules refuse whatever its sender and recipient.
pub(super) fn refused_clients(rules: &[Rule]) -> Vec<Network> {
    let mut refused = Vec::new();
    let mut decided = NetworkSet::default();
    for rule in rules {
        let is_permit = !rule.verdict.refuses();
        let Some(clients) = rule.when.clients() else {
            if is_permit {
                break;
            }
            continue;
        };
        if is_permit {
            decided.insert_all(&clients);
        } else if rule.when.is_simple() {
            refused.extend(decided.subtract_from(&clients));
            decided.insert_all(&clients);
        }
    }
    refused
}

fn pattern_count(rules: &[Rule]) -> usize {
    rules.iter().map(|rule| rule.when.pattern_count()).sum()
}

/// Returns for each rule whether it is an exception: it has the verdict `proceed`, and takes some mail
/// away from a later rule with another verdict.
fn exceptions(rules: &[Rule], proceed: &Verdict) -> Vec<bool> {
    let mut found = vec![false; rules.len()];
    let mut later = Disjunction::default();
    let start = rules.iter().position(|rule| rule.verdict == *proceed);
    let candidates = rules.iter().zip(&mut found);
    for (rule, is_exception) in candidates.skip(start.unwrap_or(rules.len())).rev() {
        if rule.verdict == *proceed {
            *is_exception = later.overlaps(&rule.when);
        } else {
            later.insert(&rule.when);
        }
    }
    found
}

/// Returns rules that act like `first`, and then like `second` for the mail that `first` does not
/// match or gives the verdict `proceed`.
pub(super) fn chain(first: &[Rule], proceed: &Verdict, second: &[Rule]) -> Result<Vec<Rule>, TooManyRules> {
    if first.len() > MAX_RULES || pattern_count(first) > MAX_PATTERNS {
        return Err(TooManyRules);
    }
    let end = first.iter().position(|rule| rule.when.is_always());
    let first = first.get(..end.map_or(first.len(), |at| at + 1)).unwrap_or_default();
    let mut chained = Vec::new();
    let mut patterns = pattern_count(second);
    for (rule, is_exception) in first.iter().zip(exceptions(first, proceed)) {
        let before = chained.len();
        if rule.verdict != *proceed {
            chained.push(rule.clone());
        } else if is_exception {
            chained.extend(second.iter().filter_map(|next| next.narrowed(&rule.when)));
            if !is_exhaustive(second) {
                chained.push(rule.clone());
            }
        }
        patterns += pattern_count(chained.get(before..).unwrap_or_default());
        if chained.len() + second.len() > MAX_RULES || patterns > MAX_PATTERNS {
            return Err(TooManyRules);
        }
    }
    if !is_exhaustive(&chained) {
        chained.extend_from_slice(second);
    }
    Ok(chained)
}

/// Returns the actions of the rules that replace the rate limits of anvil(8).
pub(super) fn rate_limits(scope: Scope<'_>) -> Vec<(Origin, Fields)> {
    let limits = [("smtpd_client_message_rate_limit", "messages"), ("smtpd_client_recipient_rate_limit", "recipients")];
    let limit = |(name, counted): (&str, &str)| {
        let note = "An Access rule with a rate, for unauthenticated clients.";
        let limit = scope.get(name);
        let count = limit.value.parse::<u32>().ok().filter(|count| *count > 0)?;
        scope.report.translated(&limit.origin, note);
        let seconds = scope.take("anvil_rate_time_unit", note).seconds('s')?;
        let action =
            Fields::default().with("rate", format!("{count}/{seconds}s")).with("per", "client").with("count", counted);
        Some((limit.origin, action.with("then", "tempfail")))
    };
    limits.into_iter().filter_map(limit).collect()
}
