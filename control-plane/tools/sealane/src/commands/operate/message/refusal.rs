//! `sealane message show` for the id of a refusal.
use super::{id_text, reply_json, reply_text};
use crate::{
    Output,
    output::{date, print},
};
use comfy_table::{Table, presets::NOTHING};
use sealane_types::MessageId;
use sealane_wire::v1;
use serde_json::json;

pub(super) fn show(refusal: &v1::RefusalRecord, output: Output) {
    let id = id_text(&refusal.id);
    let at = date(MessageId::from_slice(&refusal.id).map_or(0, MessageId::time_ms));
    let entry = refusal.entry.clone().unwrap_or_default();
    let envelope = refusal.envelope.clone().unwrap_or_default();
    let to: Vec<&str> = envelope.recipients.iter().map(|r| r.mailbox.as_str()).collect();
    let value = json!({
        "messages": [], "more": false,
        "refusal": {
            "id": id, "time": at, "state": v1::MailState::Refused.name(),
            "reversePath": envelope.reverse_path, "recipients": to,
            "subject": entry.subject, "messageId": entry.message_id, "author": entry.author,
            "reply": reply_json(refusal.reply.as_ref()), "rule": entry.rule, "reason": refusal.reason,
            "entry": { "listener": entry.listener, "peer": entry.peer, "helo": entry.helo,
                "submitter": entry.submitter, "user": entry.user, "relay": entry.relay },
        },
    });
    print(output, &value, || {
        let came_in = format!("{} of {} from {} (HELO {})", entry.listener, entry.relay, entry.peer, entry.helo);
        let facts = [
            ("refusal", id),
            ("Message-ID", entry.message_id),
            ("from", format!("<{}>", envelope.reverse_path)),
            ("author", entry.author),
            ("to", to.join("\n")),
            ("subject", entry.subject),
            ("refused", at),
            ("came in", came_in),
            ("submitter", entry.submitter),
            ("user", entry.user),
            ("reply", reply_text(refusal.reply.as_ref())),
            ("reason", refusal.reason.clone()),
            ("rule", entry.rule),
        ];
        let mut table = Table::new();
        table.load_preset(NOTHING);
        for (name, value) in facts.into_iter().filter(|(_, value)| !value.is_empty()) {
            table.add_row([name.to_owned(), value]);
        }
        table.to_string()
    });
}
