//! Evaluates a Content rule, and describes the result for the SMTP reply, the entry record and
//! Authentication-Results (RFC 8601).
use sealane_content::{ContentFormat, Encrypted, Finding, Signed};
use sealane_types::{Reply, sanitize};
use sealane_wire::v1::{ContentCheck, ContentDocument, content_document};
use std::fmt::Write;

fn kind(protection: content_document::Protection) -> Option<ContentFormat> {
    use content_document::Protection;
    match protection {
        Protection::Smime => Some(ContentFormat::Smime),
        Protection::Openpgp => Some(ContentFormat::Openpgp),
        Protection::Pem => Some(ContentFormat::Pem),
        Protection::Unspecified => None,
    }
}

/// Returns the display name of a format.
fn title(kind: ContentFormat) -> &'static str {
    match kind {
        ContentFormat::Smime => "S/MIME",
        ContentFormat::Openpgp => "OpenPGP",
        ContentFormat::Pem => "PEM",
    }
}

/// The description of why a message does not meet a rule.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Violation {
    /// The rejection, which names the rule, what was found and the remedy.
    pub(super) reply: Reply,
    /// The reason shown to operators if the message is held, such as "rule court: not signed with
    /// S/MIME".
    pub(super) hold: String,
}

/// Downgrades a finding about inline OpenPGP, for a rule that accepts only PGP/MIME.
pub(super) fn refuse_inline(finding: &mut Finding) {
    let holds = finding.signed == Signed::Pass || finding.encrypted == Encrypted::Yes;
    if !finding.inline || !holds {
        return;
    }
    if finding.signed == Signed::Pass {
        finding.signed = Signed::Policy;
    }
    if finding.encrypted == Encrypted::Yes {
        finding.encrypted = Encrypted::Weak;
    }
    "it stands in the text itself, and this rule asks for PGP/MIME".clone_into(&mut finding.reason);
}

/// Checks that the `findings` about a message meet `rule`.
pub(super) fn evaluate(rule: &ContentDocument, findings: &[Finding]) -> Result<(), Violation> {
    compare(rule, findings, kinds(rule.signed()), kinds(rule.encrypted()))
}

/// Like [`evaluate`], for `signed` alone.
pub(super) fn evaluate_signature(rule: &ContentDocument, findings: &[Finding]) -> Result<(), Violation> {
    compare(rule, findings, kinds(rule.signed()), Vec::new())
}

/// Like [`evaluate`], for `encrypted` alone.
pub(super) fn evaluate_encryption(rule: &ContentDocument, findings: &[Finding]) -> Result<(), Violation> {
    compare(rule, findings, Vec::new(), kinds(rule.encrypted()))
}

fn kinds(protections: impl Iterator<Item = content_document::Protection>) -> Vec<ContentFormat> {
    protections.filter_map(kind).collect()
}

fn compare(
    rule: &ContentDocument,
    findings: &[Finding],
    signed: Vec<ContentFormat>,
    encrypted: Vec<ContentFormat>,
) -> Result<(), Violation> {
    let has = |kinds: &[ContentFormat], holds: fn(&Finding) -> bool| {
        kinds.is_empty() || findings.iter().any(|f| kinds.contains(&f.kind) && holds(f))
    };
    let is_signed = has(&signed, |f| f.signed == Signed::Pass);
    let is_encrypted = has(&encrypted, |f| f.encrypted == Encrypted::Yes);
    let (verb, kinds, remedy) = match (is_signed, is_encrypted) {
        (true, true) => return Ok(()),
        (false, _) => ("signed", signed, "Switch on signatures in your mail program, and send it again"),
        (true, false) => ("encrypted", encrypted, "Encrypt it for its recipients, and send it again"),
    };
    let names: Vec<&str> = kinds.iter().map(|kind| title(*kind)).collect();
    let mut text = format!("Content rule {}: this mail has to be {verb} with {}", rule.name, names.join(" or "));
    let mut detail = 1;
    match findings.iter().find(|f| kinds.contains(&f.kind)).or(findings.first()) {
        Some(found) => {
            let _ = write!(text, "\n{}: {}", title(found.kind), found.reason);
            // X.7.7 is "message integrity failure" (RFC 3463 section 3.8).
            if found.signed == Signed::Fail {
                detail = 7;
            }
        }
        None => {
            let _ = write!(text, "\nIt is neither signed nor encrypted. {remedy}");
        }
    }
    // Quote only a finding that shows a fault. A valid signature does not explain why a message is
    // not encrypted.
    let is_wrong = |f: &&Finding| {
        let has_signature = !matches!(f.signed, Signed::None | Signed::Pass);
        kinds.contains(&f.kind) && (has_signature || f.encrypted == Encrypted::Weak)
    };
    let why = match findings.iter().find(is_wrong) {
        Some(found) => format!("{}: {}", title(found.kind), found.reason),
        None => format!("not {verb} with {}", names.join(" or ")),
    };
    Err(Violation { reply: Reply::new(550, (5, 7, detail), text), hold: format!("rule {}: {why}", rule.name) })
}

/// The clause for a message without any result. It must be the only clause of its field (RFC 8601
/// section 2.2).
pub(crate) const NO_RESULT: &str = "; none";

/// Returns the clauses for Authentication-Results (RFC 8601 section 2.2), one for each format that
/// was found or that the rule requires a signature in.
pub(super) fn results(rule: &ContentDocument, findings: &[Finding]) -> Vec<String> {
    let quoted = |text: &str| sanitize(text.as_bytes(), 200).replace(['"', '\\'], "?");
    let mut out = Vec::new();
    for finding in findings {
        let method = finding.kind.as_str();
        let mut result = format!(";\r\n\t{method}={}", finding.signed);
        if finding.signed != Signed::Pass {
            let _ = write!(result, " reason=\"{}\"", quoted(&finding.reason));
        }
        if let Some(signer) = &finding.signer {
            // RFC 7281 section 3 has a property for S/MIME only.
            let property = match finding.kind {
                ContentFormat::Smime => "body.smime-identifier",
                _ => "policy.signer",
            };
            let _ = write!(result, "\r\n\t{property}=\"{}\"", quoted(signer));
        }
        if let Some(list) = &finding.revocations {
            let _ = write!(result, "\r\n\tpolicy.revocations=\"{}\"", quoted(list));
        }
        out.push(result);
    }
    for asked in rule.signed().filter_map(kind) {
        if findings.iter().all(|f| f.kind != asked) {
            out.push(format!(";\r\n\t{}=none", asked.as_str()));
        }
    }
    if out.is_empty() {
        out.push(NO_RESULT.to_owned());
    }
    out
}

/// Converts the findings to their form in the entry record.
pub(super) fn checks(rule: &ContentDocument, findings: &[Finding]) -> Vec<ContentCheck> {
    let plain = |text: &str| sanitize(text.as_bytes(), 200);
    let check = |finding: &Finding| ContentCheck {
        rule: rule.name.clone(),
        kind: finding.kind.as_str().to_owned(),
        signed: finding.signed.word().to_owned(),
        signer: finding.signer.as_deref().map(plain).unwrap_or_default(),
        encrypted: finding.encrypted == Encrypted::Yes,
        reason: plain(&finding.reason),
        ..Default::default()
    };
    if findings.is_empty() {
        return vec![ContentCheck {
            rule: rule.name.clone(),
            signed: Signed::None.word().to_owned(),
            reason: "neither signed nor encrypted".to_owned(),
            ..Default::default()
        }];
    }
    findings.iter().map(check).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use content_document::Protection;

    fn finding(signed: Signed) -> Finding {
        Finding {
            kind: ContentFormat::Smime,
            signed,
            signer: Some("a\"b\r\n@x.example".to_owned()),
            encrypted: Encrypted::No,
            reason: "why".to_owned(),
            revocations: None,
            inline: false,
        }
    }

    #[test]
    fn a_refusal_names_the_rule_and_what_is_wrong() {
        let mut rule = ContentDocument {
            name: "court".to_owned(),
            signed: vec![Protection::Smime.into(), Protection::Pem.into()],
            ..Default::default()
        };
        assert_eq!(evaluate(&rule, &[finding(Signed::Pass)]), Ok(()));
        for (findings, status, word, hold) in [
            (vec![], "5.7.1", "Switch on signatures", "not signed with S/MIME or PEM"),
            (vec![finding(Signed::Policy)], "5.7.1", "S/MIME: why", "S/MIME: why"),
            (vec![finding(Signed::Fail)], "5.7.7", "S/MIME: why", "S/MIME: why"),
        ] {
            let unmet = evaluate(&rule, &findings).unwrap_err();
            assert_eq!(unmet.hold, format!("rule court: {hold}"));
            let reply = unmet.reply.to_string();
            assert!(reply.starts_with(&format!("550 {status} ")), "{reply}");
            assert!(reply.contains("rule court") && reply.contains(word), "{reply}");
        }
        rule.encrypted = vec![Protection::Openpgp.into()];
        let unmet = evaluate(&rule, &[finding(Signed::Pass)]).unwrap_err();
        assert!(unmet.reply.text.contains("encrypted with OpenPGP"));
        assert_eq!(unmet.hold, "rule court: not encrypted with OpenPGP");
    }

    #[test]
    fn the_entry_record_lists_each_finding_or_their_absence() {
        let rule = ContentDocument { name: "court".to_owned(), ..Default::default() };
        let text = |findings: &[Finding]| {
            let all = checks(&rule, findings).into_iter().map(|c| {
                assert_eq!(c.rule, "court");
                format!("{} {} {} {}", c.kind, c.signed, c.signer, c.reason)
            });
            all.collect::<Vec<_>>()
        };
        assert_eq!(text(&[]), [" none  neither signed nor encrypted"]);
        let found = [finding(Signed::Pass), finding(Signed::Neutral)];
        let expected = ["smime pass a\"b??@x.example why", "smime unknown a\"b??@x.example why"];
        assert_eq!(text(&found), expected);
    }

    #[test]
    fn a_mime_only_rule_does_not_count_inline_signatures() {
        let rule = ContentDocument { signed: vec![Protection::Smime.into()], ..Default::default() };
        for (inline, well) in [(false, true), (true, false)] {
            let mut found = finding(Signed::Pass);
            found.inline = inline;
            refuse_inline(&mut found);
            assert_eq!(evaluate(&rule, &[found]).is_ok(), well);
        }
    }

    #[test]
    fn an_untrusted_signer_name_cannot_inject_header_fields() {
        let rule = ContentDocument { signed: vec![Protection::Openpgp.into()], ..Default::default() };
        assert_eq!(
            results(&rule, &[finding(Signed::Fail)]),
            [";\r\n\tsmime=fail reason=\"why\"\r\n\tbody.smime-identifier=\"a?b??@x.example\"", ";\r\n\topenpgp=none"]
        );
    }
}
