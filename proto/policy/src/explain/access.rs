//! Evaluates Access rules for `policy explain`. No lookups are made: they count as not found, and
//! are listed in the output.
use super::Question;
use crate::{Access, Facts, Findings, ListenerRole, Lookup, PolicySnapshot, Ruling};
use sealane_types::Mailbox;

/// Returns what rules can read of the question.
pub(super) fn facts<'a>(
    question: &'a Question,
    listener_role: ListenerRole,
    submitter: Option<&'a str>,
    to: &'a Mailbox,
) -> Facts<'a> {
    Facts {
        listener_role,
        client: question.client,
        helo: &question.helo,
        tls: "TLSv1.3",
        certificate: None,
        from: &question.from,
        to,
        submitter,
        paths: crate::DirectoryPaths::NONE,
        checks_domains: false,
    }
}

/// Returns the results of the lookups that the question answers itself.
pub(super) fn given_findings(question: &Question) -> Findings {
    let mut findings = Findings::default();
    if let Some(name) = &question.client_name {
        findings.add(Lookup::ClientName, Some(vec![name.clone()]));
    }
    findings
}

/// Returns the ruling, and descriptions of the skipped lookups that could change it.
pub(super) fn ask(
    policy: &PolicySnapshot,
    question: &Question,
    facts: &Facts<'_>,
) -> (Option<Ruling>, Vec<String>) {
    let (mut findings, mut not_asked) = (given_findings(question), Vec::new());
    let (ruling, postponed) = loop {
        let (access, postponed) = policy.access(facts, &findings);
        match access {
            Access::Open => break (None, postponed),
            Access::Ruled(ruling) => break (Some(ruling), postponed),
            Access::Needs { rule, lookups } => {
                for lookup in lookups {
                    not_asked.push(format!("{lookup}, for rule {rule}"));
                    findings.add(lookup, Some(Vec::new()));
                }
            }
        }
    };
    for rule in postponed.rules(policy) {
        not_asked.push(format!("checks of the message, for rule {rule}"));
    }
    (ruling, not_asked)
}
