//! What the relay did to the content of a message, and what operators have decided about it.
use super::when;
use comfy_table::{Table, presets::NOTHING};
use sealane_admin_client::message::{handling_facts, mailbox};
use sealane_wire::v1::{self, Omission};
use serde_json::{Value, json};

/// Formats the facts of each recipient's last attempt. The text is empty if there are none.
pub(super) fn paragraph(m: &v1::MessageHistory) -> String {
    let mut table = Table::new();
    table.load_preset(NOTHING);
    for part in &m.recipients {
        let mut facts = handling_facts(part.reply.as_ref());
        let decision = |d: &v1::Decision| ("Decision", format!("{}, at {}", d.text(), when(d.at_ms)));
        facts.extend(part.decisions.iter().map(decision));
        let first = part.recipients.first().map_or("", |n| mailbox(m, *n));
        let mut to = match part.recipients.len() {
            0 | 1 => first.to_owned(),
            n => format!("{first} and {} more", n - 1),
        };
        for (label, text) in facts {
            table.add_row([std::mem::take(&mut to), label.to_owned(), text]);
        }
    }
    if table.is_empty() { String::new() } else { format!("\n\nWhat was done to the content:\n{}", table.trim_fmt()) }
}

pub(super) fn check_json(c: &v1::MailCheck) -> Value {
    json!({ "method": c.method, "result": c.result, "about": c.about, "reason": c.reason })
}

pub(super) fn content_json(c: &v1::ContentCheck, is_planned: bool) -> Value {
    json!({ "rule": c.rule, "kind": c.kind, "signed": c.signed, "signer": c.signer,
        "encrypted": c.encrypted, "reason": c.reason, "planned": is_planned })
}

pub(super) fn decision_json(decision: &v1::Decision) -> Value {
    json!({ "action": decision.word(), "actor": decision.actor, "at": when(decision.at_ms) })
}

/// Returns the keyword of an omission, such as `expired-certificate`.
fn word(omission: Omission) -> Option<String> {
    let name = omission.as_str_name().strip_prefix("OMISSION_")?;
    (omission != Omission::Unspecified).then(|| name.to_ascii_lowercase().replace('_', "-"))
}

fn key_json(key: Option<&v1::AppliedKey>, omission: Omission, text: &str) -> Value {
    json!({ "applied": key.is_some(), "format": key.map(|key| &key.format),
        "fingerprint": key.map(v1::AppliedKey::fingerprint_text),
        "source": key.map(|key| &key.source).filter(|source| !source.is_empty()),
        "omitted": word(omission), "text": text })
}

pub(super) fn to_json(h: &v1::Handling) -> Value {
    let mut value = json!({
        "dkim": {
            "applied": !h.dkim_keys.is_empty(),
            "keys": h.dkim_keys,
            "omitted": word(h.no_dkim()),
            "text": h.dkim_text(),
        },
        "signature": key_json(h.signature.as_ref(), h.no_signature(), &h.signature_text()),
        "encryption": key_json(h.encryption.as_ref(), h.no_encryption(), &h.encryption_text()),
    });
    if !h.arc_text().is_empty() {
        value["arc"] = json!({
            "applied": !h.arc_key.is_empty(),
            "key": h.arc_key,
            "omitted": word(h.no_arc()),
            "text": h.arc_text(),
        });
    }
    if !h.learning.is_empty() {
        value["learning"] = json!(h.learning);
    }
    if let Some(d) = &h.decryption {
        value["decryption"] = json!({ "applied": !d.format.is_empty(), "format": d.format, "failure": d.failure,
            "checks": d.verdicts.iter().map(check_json).collect::<Vec<_>>(),
            "content": d.content.iter().map(|c| content_json(c, false)).collect::<Vec<_>>(),
            "overruled": d.overruled });
    }
    value
}
