//! Classifies the replies in a delivery report, by the `replies` of Destinations and the built-in rules.
mod check;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod yaml;

pub(super) use check::check;
pub(super) use yaml::YamlReplyRule;

use crate::Destinations;
use sealane_records::v1::{self, Outcome, reply};
use sealane_types::classifier::{Bounce, Cause, Facts, Origin, Rule, Scope, Stage, Verdict};
use std::collections::HashMap;

impl Destinations {
    /// Stores the verdict in the reply of each recipient that was deferred or has failed, in place of
    /// any that the relay sent.
    pub fn classify(&self, report: &mut v1::Report) {
        infer_shared_replies(report);
        // A reply that many recipients share is judged once.
        let mut previous: Option<(&v1::RecipientReport, Verdict)> = None;
        for r in &mut report.recipients {
            let (Some(reply), true) = (&r.reply, is_failure(r)) else {
                continue;
            };
            let verdict = match previous {
                Some((other, verdict)) if is_same_failure(other, r) => verdict,
                _ => self.verdict(&report.destination, facts(r, reply), r.outcome()),
            };
            r.reply.get_or_insert_default().set_verdict(verdict);
            previous = Some((r, verdict));
        }
    }

    /// Stores the verdict in the reply that a DSN quotes for a recipient at `domain`.
    pub fn classify_late_bounce(&self, domain: &str, reply: &mut v1::Reply) {
        reply.set_verdict(self.verdict(domain, reply.facts(), Outcome::Failed));
    }

    fn verdict(&self, domain: &str, facts: Facts<'_>, outcome: Outcome) -> Verdict {
        let given = match facts.origin {
            Origin::Host => self.reply_rules(domain, facts.host),
            _ => Vec::new(),
        };
        let stages: Vec<Vec<Stage>> = given.iter().map(|rule| stages(rule)).collect();
        let rules: Vec<_> = given.iter().zip(&stages).filter_map(|(r, stages)| rule(r, stages)).collect();
        let mut verdict = facts.verdict_with(&rules);
        if outcome != Outcome::Failed {
            verdict.bounce = Bounce::Transient;
        }
        verdict
    }

    /// Returns the rules of the domain's own document, of its suffixes, of the provider of `host`
    /// and of `"*"`, in that order.
    fn reply_rules(&self, domain: &str, host: &str) -> Vec<&v1::ReplyRule> {
        let domain = domain.to_ascii_lowercase();
        // The name of a provider may be that of a domain, whose mail need not go to its hosts.
        let by_name = self.matching(&domain);
        let mut documents: Vec<_> = by_name.filter(|d| d.mx.is_empty()).collect();
        let provider = self.provider_of_hosts([host]);
        documents.extend(provider.and_then(|name| self.matching(name).next()));
        documents.sort_by_key(|d| d.name == "*");
        documents.into_iter().flat_map(|d| &d.replies).collect()
    }
}

fn stages(given: &v1::ReplyRule) -> Vec<Stage> {
    given.stages.iter().filter_map(|name| Stage::from_name(name)).collect()
}

/// Converts a rule. This succeeds for every rule that has passed [`check`].
fn rule<'a>(given: &'a v1::ReplyRule, stages: &'a [Stage]) -> Option<Rule<'a, String>> {
    Some(Rule {
        stages,
        codes: &given.codes,
        statuses: &given.statuses,
        words: &given.words,
        unless: &given.unless,
        verdict: Verdict {
            cause: Cause::from_name(&given.cause)?,
            scope: Scope::from_name(&given.scope)?,
            bounce: Bounce::from_name(&given.bounce)?,
        },
    })
}

fn is_failure(r: &v1::RecipientReport) -> bool {
    matches!(r.outcome(), Outcome::Deferred | Outcome::Failed)
}

fn is_same_failure(a: &v1::RecipientReport, b: &v1::RecipientReport) -> bool {
    let (Some(one), Some(other)) = (&a.reply, &b.reply) else {
        return false;
    };
    a.outcome == b.outcome && facts(a, one) == facts(b, other)
}

/// Returns the facts of a recipient's reply. An older relay reports no stage, but a host that
/// replied without TLS had not got MAIL, unless it is behind a Unix socket.
fn facts<'a>(r: &v1::RecipientReport, reply: &'a v1::Reply) -> Facts<'a> {
    let mut facts = reply.facts();
    let is_before_tls = r.tls.is_none() && !reply.is_from_unix_socket();
    if facts.stage == Stage::Unknown && facts.origin == Origin::Host && is_before_tls {
        facts.stage = Stage::Connect;
    }
    facts
}

/// Marks the equal replies of an older relay as shared, because they may have been a single one.
fn infer_shared_replies(report: &mut v1::Report) {
    let key = |r: &v1::RecipientReport| {
        let reply = r.reply.as_ref().filter(|_| is_failure(r))?;
        let is_from_older_relay = reply.code != 0 && reply.stage() == reply::Stage::Unspecified;
        is_from_older_relay.then(|| (reply.code, reply.text.clone()))
    };
    let mut counts: HashMap<_, usize> = HashMap::new();
    for key in report.recipients.iter().filter_map(key) {
        *counts.entry(key).or_default() += 1;
    }
    for r in &mut report.recipients {
        if key(r).is_some_and(|key| counts.get(&key) > Some(&1)) {
            r.reply.get_or_insert_default().is_shared = true;
        }
    }
}
