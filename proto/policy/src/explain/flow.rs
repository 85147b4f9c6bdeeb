//! Evaluates Flow rules for `policy explain`. No lookups are made, and a rule that reads something
//! that the question leaves open is listed as not asked.
use super::{Explanation, Question, Refusal, access, protection::domains_of, rule_source};
use crate::{Action, Draft, Facts, FlowRule, Match, PolicySnapshot, ReceivedMessage};
use serde::Serialize;

/// A Flow rule that would act on the message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FlowStep {
    /// The rule's name, as "document/rule".
    pub rule: String,
    /// Its actions, each beginning with the name of its YAML field.
    pub actions: Vec<String>,
}

/// Returns the rules that act on the message.
pub(super) fn matches(
    policy: &PolicySnapshot,
    question: &Question,
    facts: &Facts<'_>,
    message: &ReceivedMessage,
    draft: &Draft,
    out: &mut Explanation,
) -> Result<Vec<Match>, Refusal> {
    let mut findings = access::given_findings(question);
    for (lookup, rule) in policy.flow_lookups(facts) {
        if !findings.has(lookup) {
            out.not_asked.push(format!("{lookup}, for rule {rule}"));
            findings.add(lookup.clone(), Some(Vec::new()));
        }
    }
    let mut matches = Vec::new();
    for candidate in policy.flow_candidates(facts, &findings, draft) {
        let rule = candidate.rule();
        if let Some(what) = unknown(rule, message) {
            (out.not_asked).push(format!("{what}, for rule {}", rule.key()));
            continue;
        }
        let found = candidate.evaluate(message, &[]);
        matches.extend(
            found.map_err(|why| Refusal::new(&why.reply(), rule_source("Flow", rule.key())))?,
        );
    }
    Ok(matches)
}

/// Returns the address of the last `rewriteFrom`, unless that action is withheld.
pub(super) fn new_author<'a>(
    policy: &PolicySnapshot,
    question: &Question,
    draft: &Draft,
    matches: &'a [Match],
) -> Option<&'a str> {
    let mut actions = matches.iter().rev().flat_map(|found| found.rule.actions());
    let address = actions.find_map(|action| match action {
        Action::RewriteFrom(address) => Some(address),
        _ => None,
    });
    address.filter(|new| {
        !draft.would_lose_protection(policy, domains_of(question.author.as_ref()), new)
    })
}

/// Names something that the rule reads and that the question does not give.
fn unknown(rule: &FlowRule, message: &ReceivedMessage) -> Option<String> {
    if rule.reads_results() {
        return Some("checks of the message".to_owned());
    }
    if rule.reads_size() && message.size.is_none() {
        return Some("the size".to_owned());
    }
    let field = rule.fields().iter().find(|name| !message.has_field(name))?;
    Some(format!("the {field} field"))
}

/// Lists those actions of a rule that take effect.
pub(super) fn step(found: &Match, has_new_author: bool) -> FlowStep {
    let describe = |action| match action {
        Action::Route(_) if found.recipients.is_empty() => None,
        Action::RewriteFrom(_) if !has_new_author => {
            Some(format!("{action}, withheld to preserve protection"))
        }
        _ => Some(action.to_string()),
    };
    FlowStep {
        rule: found.rule.key().to_owned(),
        actions: found.rule.actions().filter_map(describe).collect(),
    }
}
