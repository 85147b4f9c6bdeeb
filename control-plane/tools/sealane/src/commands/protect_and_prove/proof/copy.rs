//! The option `--message`: how somebody's copy compares with the message of a proof.
use super::sanitize;
use crate::input;
use anyhow::Context;
use sealane_proof::{Comparison, Statement};
use serde_json::{Value, json};
use std::path::Path;

/// Maximum size of a copy, in bytes.
const MAX_COPY_BYTES: usize = 1 << 30;

pub(super) fn compare(statement: &Statement, path: &Path) -> anyhow::Result<Comparison> {
    let copy = input::read(path, MAX_COPY_BYTES)?;
    sealane_proof::compare(statement, &copy).with_context(|| format!("--message {}", path.display()))
}

pub(super) fn to_json(c: &Comparison) -> Value {
    let attachments = c.attachments.iter().map(|(a, matches)| json!({ "name": a.name, "matches": matches }));
    json!({
        "matches": c.is_same(),
        "headerMatches": c.header,
        "bodyMatches": c.body,
        "withoutBcc": c.without_bcc,
        "withAddedFields": c.with_added_fields,
        "asSent": c.is_as_sent,
        "subjectMatches": c.subject,
        "attachments": attachments.collect::<Vec<_>>(),
        "otherAttachments": c.other_attachments,
    })
}

pub(super) fn describe(c: &Comparison) -> String {
    if c.is_as_sent {
        return "The copy is the message as the server sent it on, after it had signed, encrypted, decrypted or \
                re-encoded it.\nThe server's signature in the copy's Relay-Trace field shows that."
            .to_owned();
    }
    let word = |is_same: bool| if is_same { "same" } else { "DIFFERENT" };
    let mut lines = vec![if c.is_same() {
        "The copy is the message that the server accepted.".to_owned()
    } else {
        "The copy is NOT the message that the server accepted.".to_owned()
    }];
    let mut add = |name: &str, value: &str| lines.push(format!("  {name:<11} {}", sanitize(value)));
    add("header", word(c.header));
    if c.without_bcc {
        add("", "but for Bcc, which the server removed: nothing proves that field");
    }
    if c.with_added_fields {
        add("", "but for the Date or Message-ID that the server added");
    }
    add("body", word(c.body));
    if !c.is_same() {
        add("", "compared with the message as it was queued, after any edits by rules and filters");
    }
    if let Some(is_same) = c.subject {
        add("subject", word(is_same));
    }
    for (attachment, is_same) in &c.attachments {
        let word = if *is_same { "same" } else { "NOT IN THE COPY" };
        add("attachment", &format!("{word}: {}", attachment.name));
    }
    for name in &c.other_attachments {
        add("attachment", &format!("ONLY IN THE COPY: {name}"));
    }
    if !c.is_same() {
        let why = "Some mail programs, such as Outlook, encode their own copy anew, and rules or filters \
                   may have edited the message. A recipient's copy may match.";
        lines.push(why.to_owned());
    }
    lines.join("\n")
}
