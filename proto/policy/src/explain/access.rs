//! Evaluates Access rules for `policy explain`. No lookups are made: they count as not found, and
//! are listed in the output.
use super::{Client, Explanation, Fact, Given, Question, Refusal, Source};
use crate::{Access, CanonicalAddress, Decision, Facts, Findings, Lookup, PolicySnapshot, Postponed, Ruling};
use sealane_types::Mailbox;

/// Returns what rules can read of the question.
pub(super) fn facts<'a>(
    question: &'a Question,
    client: Client<'a>,
    given: &'a Given<'a>,
    to: &'a Mailbox,
    behind: &'a [CanonicalAddress],
) -> Facts<'a> {
    Facts {
        listener_role: client.role(),
        via: client.port,
        client: question.client,
        helo: &question.helo,
        tls: given.tls.unwrap_or("TLSv1.3"),
        certificate: given.certificate.as_ref(),
        from: &question.from,
        to,
        submitter: client.submitter,
        behind,
        checks_domains: given.findings.has(&Lookup::FromDomain),
    }
}

/// Returns the results of the lookups that are known.
pub(super) fn given_findings(question: &Question, given: &Given<'_>) -> Findings {
    let mut findings = given.findings.clone();
    if let Some(name) = &question.client_name {
        findings.add(Lookup::ClientName, Some(vec![name.clone()]));
    }
    findings
}

/// Like [`ask`], without the rules that wait for the content, which it returns.
pub(super) fn at_rcpt(
    policy: &PolicySnapshot,
    question: &Question,
    given: &Given<'_>,
    facts: &Facts<'_>,
    out: &mut Explanation,
) -> Result<(Option<String>, Postponed), Refusal> {
    let mut findings = given_findings(question, given);
    let (ruling, postponed) = loop {
        let (access, postponed) = policy.access(facts, &findings);
        match access {
            Access::Open => break (None, postponed),
            Access::Ruled(ruling) => break (Some(ruling), postponed),
            Access::Needs { rule, lookups } => {
                for lookup in lookups {
                    out.note(Fact::of(&lookup), &lookup, Source::of_rule("Access", &rule));
                    findings.add(lookup, Some(Vec::new()));
                }
            }
        }
    };
    Ok((accepting_rule(ruling)?, postponed))
}

/// Returns the rule that accepts the recipient, if any, and lists the lookups that could change that.
pub(super) fn ask(
    policy: &PolicySnapshot,
    question: &Question,
    given: &Given<'_>,
    facts: &Facts<'_>,
    out: &mut Explanation,
) -> Result<Option<String>, Refusal> {
    let (accepting, postponed) = at_rcpt(policy, question, given, facts, out)?;
    let undecided = postponed.undecided_rules(policy, &given.results);
    if undecided.is_empty() {
        return Ok(accepting_rule(postponed.ruling(policy, &given.results))?.or(accepting));
    }
    for rule in undecided {
        out.note(Fact::Results, "checks of the message", Source::of_rule("Access", rule));
    }
    Ok(accepting)
}

fn accepting_rule(ruling: Option<Ruling>) -> Result<Option<String>, Refusal> {
    match ruling {
        Some(Ruling { rule, decision: Decision::Refuse(reply) }) => {
            Err(Refusal::new(&reply, Source::of_rule("Access", &rule)))
        }
        other => Ok(other.map(|ruling| ruling.rule)),
    }
}
