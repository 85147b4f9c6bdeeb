//! Evaluates Flow rules for `policy explain`. No lookups are made, and a rule that reads something
//! that the question leaves open is listed as not asked.
use super::{
    Delivery, Explanation, Question, Source, access, directory, protection::Rewrites, reply_line,
    source,
};
use crate::{
    AcceptedRecipient, Action, Facts, FlowPlan, FlowRule, Match, PolicySnapshot, ReceivedMessage,
    Undecided,
};
use sealane_types::ReversePath;
use serde::Serialize;
use std::slice;

/// A Flow rule that would act on the message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FlowStep {
    /// The rule's name, as "document/rule".
    pub rule: String,
    /// Its actions, each beginning with the name of its YAML field.
    pub actions: Vec<String>,
}

fn source_of(rule: &FlowRule) -> Source {
    let (document, name) = rule.key().split_once('/').unwrap_or_default();
    source(format!("Flow/{document}"), name.to_owned())
}

/// Adds the effects of Flow rules to the explanation of an accepted message.
pub(super) fn explain(
    policy: &PolicySnapshot,
    question: &Question,
    facts: &Facts<'_>,
    message: &ReceivedMessage,
    taken: &AcceptedRecipient,
    out: &mut Explanation,
) -> Rewrites {
    let mut findings = access::given_findings(question);
    for (lookup, rule) in policy.flow_lookups(facts) {
        if !findings.has(lookup) {
            out.not_asked.push(format!("{lookup}, for rule {rule}"));
            findings.add(lookup.clone(), Some(Vec::new()));
        }
    }
    let named = slice::from_ref(&taken.named);
    let mut matches = Vec::new();
    for candidate in policy.flow_candidates(facts, &findings, named, &taken.mailboxes) {
        let rule = candidate.rule();
        if let Some(what) = unknown(rule, message) {
            (out.not_asked).push(format!("{what}, for rule {}", rule.key()));
            continue;
        }
        match candidate.evaluate(message, &[]) {
            Ok(found) => matches.extend(found),
            Err(why) => {
                refuse(rule, &why, out);
                return Rewrites::default();
            }
        }
    }
    out.flow = matches.iter().map(step).collect();
    let plan = FlowPlan::new(policy, &matches, &taken.mailboxes);
    let routed = |mailbox, alias, rule: &FlowRule| Delivery {
        route: source_of(rule),
        ..policy.way_via(mailbox, alias, rule.route())
    };
    for (n, (delivery, mailbox)) in (0..).zip(out.deliveries.iter_mut().zip(&taken.mailboxes)) {
        if let Some(rule) = plan.routed.get(&n) {
            *delivery = routed(mailbox, delivery.alias.take(), rule);
        }
    }
    for (mailbox, rule) in &plan.copies {
        let delivery = match policy.rule_routing(mailbox) {
            Some(rule) => routed(mailbox, None, rule),
            None => policy.way(mailbox, None),
        };
        let copy = Some(source_of(rule));
        out.deliveries.push(Delivery { copy, ..delivery });
        for directory in directory::recipients(policy, slice::from_ref(mailbox)) {
            if !out.not_asked.contains(&directory) {
                out.not_asked.push(directory);
            }
        }
    }
    let mut actions = matches.iter().rev().flat_map(|found| found.rule.actions());
    let sender = actions.find_map(|action| match action {
        Action::RewriteFrom(address) => ReversePath::parse(address).ok(),
        _ => None,
    });
    Rewrites {
        sender,
        copy_aliases: plan.copy_aliases.into_iter().collect(),
    }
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

fn step(found: &Match) -> FlowStep {
    let routes = !found.recipients.is_empty();
    let actions = found.rule.actions();
    let taken = actions.filter(|a| routes || !matches!(a, Action::Route(_)));
    FlowStep {
        rule: found.rule.key().to_owned(),
        actions: taken.map(|a| a.to_string()).collect(),
    }
}

fn refuse(rule: &FlowRule, why: &Undecided, out: &mut Explanation) {
    out.refused = Some(reply_line(&why.reply()));
    out.decided_by = source_of(rule);
    out.deliveries.clear();
}
