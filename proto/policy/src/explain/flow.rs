//! Evaluates Flow rules for `policy explain`. No lookups are made, and a rule whose result depends on something
//! that the question leaves open is listed as not asked.
use super::{Explanation, Fact, Given, Question, Refusal, Source, access, protection::domains_of};
use crate::{Action, Draft, Facts, FlowRule, Match, PolicySnapshot, Rewrite};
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
    given: &Given<'_>,
    draft: &Draft,
    out: &mut Explanation,
) -> Result<Vec<Match>, Refusal> {
    let mut findings = access::given_findings(question, given);
    for (lookup, rule) in policy.flow_lookups(facts) {
        if !findings.has(lookup) {
            out.note(Fact::of(lookup), lookup, Source::of_rule("Flow", rule));
            findings.add(lookup.clone(), Some(Vec::new()));
        }
    }
    let mut matches = Vec::new();
    for candidate in policy.flow_candidates(facts, &findings, draft) {
        let rule = candidate.rule();
        let by = || Source::of_rule("Flow", rule.key());
        // Submissions are not checked.
        if facts.submitter.is_none() && rule.selector().lacks_result(&given.results) {
            out.note(Fact::Results, "checks of the message", by());
            continue;
        }
        let missing = given.is_header_complete.then_some("");
        match candidate.evaluate_known(
            &given.message,
            missing,
            given.message.size,
            arrived_protected(given),
            &given.results,
        ) {
            Ok(found) => matches.extend(found),
            Err(why) => {
                let what = unknown(rule, given).ok_or_else(|| Refusal::new(&why.reply(), by()))?;
                out.note(Fact::Message, what, by());
            }
        }
    }
    Ok(matches)
}

/// Returns the effect of the last `rewriteFrom`, or `None` if that action is withheld.
pub(super) fn rewrite(
    policy: &PolicySnapshot,
    question: &Question,
    draft: &Draft,
    matches: &[Match],
) -> Option<Rewrite> {
    let target = matches.iter().rev().find_map(|found| found.rule.new_author());
    let author = question.author.as_ref();
    let rewrite = target.map(|target| draft.rewrite(policy, target, author)).unwrap_or_default();
    let is_withheld =
        rewrite.address().is_some_and(|new| draft.would_lose_protection(policy, author, domains_of(author), new));
    (!is_withheld).then_some(rewrite)
}

/// Whether the message is encrypted, as far as its Content-Type field tells. `None` if that field is not known.
fn arrived_protected(given: &Given<'_>) -> Option<bool> {
    let is_encrypted = |value: &str| value.starts_with("multipart/encrypted") || value.contains("enveloped-data");
    let is_known = given.is_header_complete || given.message.has_field("content-type");
    is_known.then(|| given.message.values("content-type").any(is_encrypted))
}

/// Names a part of the message that the rule reads and that is not given.
fn unknown(rule: &FlowRule, given: &Given<'_>) -> Option<String> {
    if rule.reads_size() && given.message.size.is_none() {
        return Some("the size".to_owned());
    }
    if rule.reads_arrival() && arrived_protected(given).is_none() {
        return Some("the content-type field".to_owned());
    }
    let is_unknown = |name: &&String| !given.is_header_complete && !given.message.has_field(name);
    Some(format!("the {} field", rule.fields().iter().find(is_unknown)?))
}

/// Lists those actions of a rule that take effect.
pub(super) fn step(found: &Match, has_new_author: bool, is_redirected: bool) -> FlowStep {
    let describe = |action| match action {
        Action::Route(_) if found.recipients.is_empty() || (is_redirected && !found.rule.routes_anybody()) => None,
        Action::RewriteFrom(_) if !has_new_author => Some(format!("{action}, withheld to preserve protection")),
        _ => Some(action.to_string()),
    };
    FlowStep { rule: found.rule.key().to_owned(), actions: found.rule.actions().filter_map(describe).collect() }
}
