//! Records what the other checks found: in the entry record, and in one Authentication-Results
//! field (RFC 8601 section 2.2).
use super::{
    check::{Check, Context, Edit, Message, Verdict},
    content::NO_RESULT,
};
use crate::accept::Refused;
use sealane_mail_checks::Finding;
use sealane_types::sanitize;
use sealane_wire::v1;

/// The maximum length of each text of a finding in the entry record, in bytes.
const MAX_TEXT: usize = 200;

#[derive(Debug, Default)]
pub(super) struct ResultsField;

impl Check for ResultsField {
    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        let results = &message.results;
        message.entry.checks = results.findings.iter().map(to_record).collect();
        if message.staged.is_none() {
            // The header has been uploaded to the queue already, so no field can be added.
            return Ok(Verdict::Accept);
        }
        let findings = results.findings.iter().map(ToString::to_string);
        let mut clauses: Vec<_> = findings.chain(results.content.iter().cloned()).collect();
        if clauses.len() > 1 {
            clauses.retain(|clause| clause != NO_RESULT);
        }
        let prepend = |field: String| Verdict::Edit(Edit::Prepend(field.into()));
        Ok(field(cx, &clauses).map_or(Verdict::Accept, prepend))
    }
}

/// Returns our Authentication-Results field with these clauses, or `None` if there are none.
pub(super) fn field(cx: Context<'_>, clauses: &[String]) -> Option<String> {
    let hostname = &cx.acceptor.hostname;
    let field = || format!("Authentication-Results: {hostname}{}\r\n", clauses.concat());
    (!clauses.is_empty()).then(field)
}

pub(super) fn to_record(finding: &Finding) -> v1::MailCheck {
    let plain = |text: &str| sanitize(text.as_bytes(), MAX_TEXT);
    v1::MailCheck {
        method: finding.method.to_string(),
        result: finding.result.to_owned(),
        about: plain(finding.about()),
        reason: plain(&finding.reason),
    }
}
