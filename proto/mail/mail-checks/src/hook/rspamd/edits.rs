//! The header changes that rspamd's own milter makes for a response, as in
//! `rspamd_milter_process_milter_block` and `rspamd_milter_send_task_results`.
use super::RspamdResponse;
use crate::hook::changes::{Change, Changes, Operation, Unsupported, Value};
use serde_json::Value as Json;

/// The default of `spam_header` in rspamd's proxy worker.
const SPAM_FIELD: &str = "X-Spam";

/// Returns the change that is made whatever rspamd answers, and even if it does not. Its milter
/// removes the sender's `X-Spam` only from spam, but junk rules would believe it in any message.
pub(in crate::hook) fn removal_of_spam_field() -> Change {
    Change { name: SPAM_FIELD.to_owned(), operation: Operation::RemoveAll }
}

pub(super) fn requested(response: &RspamdResponse) -> Changes {
    let mut changes = Changes::default();
    let milter = &response.milter;
    let removal = removal_of_spam_field();
    changes.push(&removal.name, removal.operation);
    for (name, positions) in members(&milter["remove_headers"]) {
        for position in items(positions).iter().filter_map(Json::as_i64) {
            let nth = usize::try_from(position.unsigned_abs()).unwrap_or(usize::MAX);
            let operation = match position {
                0 => Operation::RemoveAll,
                1.. => Operation::Remove(nth),
                _ => Operation::RemoveFromEnd(nth),
            };
            changes.push(name, operation);
        }
    }
    for (name, additions) in members(&milter["add_headers"]) {
        for operation in items(additions).iter().filter_map(addition) {
            changes.push(name, operation);
        }
    }
    if milter["change_from"].is_string() {
        changes.refuse(Unsupported::Sender);
    }
    let has_addresses = |key| milter[key].as_array().is_some_and(|all| !all.is_empty());
    if has_addresses("add_rcpt") || has_addresses("del_rcpt") {
        changes.refuse(Unsupported::Recipients);
    }
    for (index, signature) in (1..).zip(items(&response.dkim_signature).iter().filter_map(value)) {
        changes.push("DKIM-Signature", Operation::Insert(index, signature));
    }
    mark(response, &mut changes);
    changes
}

/// Adds the changes by which the action itself marks the message.
fn mark(response: &RspamdResponse, changes: &mut Changes) {
    let mut set = |name: &str, value: Value| {
        changes.push(name, Operation::RemoveAll);
        changes.push(name, Operation::Append(value));
    };
    let text = |text: &str| Value::after_space(text.as_bytes());
    match (response.action.as_str(), &response.milter["spam_header"]) {
        ("add header", Json::String(custom)) => set(SPAM_FIELD, text(custom)),
        ("add header", Json::Object(fields)) => {
            for (name, value) in fields.iter().filter_map(|(n, v)| Some((n, value(v)?))) {
                set(name, value);
            }
        }
        (action, _) if response.milter["no_action"] == true => set("X-Rspamd-Action", text(action)),
        ("add header", _) => set(SPAM_FIELD, text("Yes")),
        ("rewrite subject", _) => {
            if let Some(subject) = value(&response.subject) {
                changes.push("Subject", Operation::Replace(1, subject));
            }
        }
        _ => {}
    }
}

/// Reads `"text"` or `{"value": "text", "order": 1}`. A negative order means the end of the header.
fn addition(json: &Json) -> Option<Operation> {
    let value = value(json).or_else(|| value(&json["value"]))?;
    let index = json["order"].as_u64().or(json["index"].as_u64());
    Some(match index.and_then(|index| index.try_into().ok()) {
        Some(index) => Operation::Insert(index, value),
        None => Operation::Append(value),
    })
}

fn value(json: &Json) -> Option<Value> {
    Some(Value::after_space(json.as_str()?.as_bytes()))
}

fn members(json: &Json) -> impl Iterator<Item = (&String, &Json)> {
    json.as_object().into_iter().flatten()
}

/// Returns the items of an array. rspamd writes a single item without the array.
fn items(json: &Json) -> &[Json] {
    json.as_array().map_or(std::slice::from_ref(json), |all| all)
}
