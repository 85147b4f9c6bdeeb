//! The record of a certified or pick-up message, as JSON and as a table.
use super::{reply_json, tls_json, when};
use crate::output::table;
use sealane_admin_client::message::{
    id_text,
    letter::{LetterStep, deadline_ms, status},
    recipients,
};
use sealane_wire::v1;
use serde_json::{Value, json};

/// Turns the name of a Protobuf value into a keyword such as "mail-queued", which is empty for none.
fn keyword(name: &str) -> String {
    let value = name.split_once("_KIND_").filter(|(_, value)| *value != "UNSPECIFIED");
    value.unwrap_or_default().1.to_ascii_lowercase().replace('_', "-")
}

fn state_json(letter: &v1::Letter) -> Value {
    // A letter that is known only from the reply of an older relay has no real times.
    let when = |ms| when(if letter.changed_at_ms > 0 { ms } else { 0 });
    json!({
        "state": letter.state().name(), "description": status(letter), "certified": letter.is_certified,
        "acceptedAt": when(letter.accepted_at_ms), "openedAt": when(letter.opened_at_ms),
        "endedAt": when(letter.ended_at_ms), "withdrawn": letter.is_withdrawn,
    })
}

/// Returns the state that a letter had at a result, or null for ordinary mail.
pub(crate) fn of_reply(reply: Option<&v1::Reply>) -> Value {
    reply.and_then(v1::Reply::to_letter).as_ref().map_or(Value::Null, state_json)
}

/// Names the letter to which an offer, a notice, a code mail or a receipt belongs.
pub(crate) fn mail_json(mail: &v1::LetterMail) -> Value {
    json!({ "kind": keyword(mail.kind().as_str_name()), "letter": id_text(&mail.message) })
}

pub(super) fn to_json(letter: &v1::Letter) -> Value {
    let steps = letter.steps.iter().map(|step| {
        json!({ "at": when(step.at_ms), "kind": keyword(step.kind().as_str_name()),
            "mail": keyword(step.mail().as_str_name()), "id": id_text(&step.mail_id),
            "reply": reply_json(step.reply.as_ref()), "tls": tls_json(step.tls.as_ref()) })
    });
    let mut value = state_json(letter);
    value["openUntil"] = when(deadline_ms(letter).unwrap_or(0)).into();
    value["steps"] = steps.collect();
    value["moreLeftOut"] = (letter.is_partial || letter.omitted_steps > 0).into();
    value
}

/// Formats a paragraph for each recipient that has a letter, each after an empty line.
pub(super) fn paragraphs(m: &v1::MessageHistory) -> String {
    recipients(m).into_iter().filter_map(|r| Some(paragraph(r.mailbox, r.letter?))).collect()
}

fn paragraph(mailbox: &str, letter: &v1::Letter) -> String {
    let mut steps = table(&["WHEN", "STEP", "MAIL", "HOST", "TLS", "REPLY"]);
    for step in &letter.steps {
        let s = LetterStep::new(step);
        steps.add_row([when(step.at_ms), s.title, s.mail_id, s.host, s.tls, s.reply]);
    }
    let until = deadline_ms(letter).map(|ms| format!(", open until {}", when(ms))).unwrap_or_default();
    let cut = if letter.is_partial || letter.omitted_steps > 0 { ", some steps left out" } else { "" };
    format!("\n\nThe letter to {mailbox}{until}{cut}:\n{steps}")
}
