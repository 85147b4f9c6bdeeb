//! The JSON protocol for custom hooks, which docs/filters.md describes.
use super::{
    Action, Answer, HookError, Mail, Sent,
    changes::{Changes, Operation, Value},
    client::Request,
};
use crate::finding::Facts;
use data_encoding::BASE64;
use sealane_message::{Fields, unfold};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct JsonRequest<'a> {
    listener: &'a str,
    client: Option<String>,
    helo: &'a str,
    tls: &'a str,
    submitter: &'a str,
    from: &'a str,
    to: &'a [String],
    facts: Facts,
    #[serde(skip_serializing_if = "Option::is_none")]
    header: Option<Vec<(String, String)>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content: Option<String>,
}

#[derive(Deserialize)]
struct JsonResponse {
    action: JsonAction,
    #[serde(default)]
    text: String,
}

/// The part of a response that is read only if the hook may edit.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct JsonEdits {
    remove_headers: Option<Vec<String>>,
    add_headers: Option<BTreeMap<String, String>>,
}

impl JsonEdits {
    /// Returns the changes. As in a Flow rule, new fields go on top after the removals.
    fn changes(self) -> Changes {
        let mut changes = Changes::default();
        for name in self.remove_headers.into_iter().flatten() {
            changes.push(&name, Operation::RemoveAll);
        }
        for (index, (name, text)) in self.add_headers.into_iter().flatten().enumerate() {
            changes.push(&name, Operation::Insert(index, Value::Text(text)));
        }
        changes
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum JsonAction {
    Accept,
    Tag,
    Hold,
    Tempfail,
    Reject,
}

/// Returns the header fields as names and unfolded values (RFC 5322 section 2.2.3).
fn fields(content: &[u8]) -> Vec<(String, String)> {
    let fields = Fields::new(content).filter(|field| !field.is_malformed());
    let pairs = fields.map(|field| {
        let name = String::from_utf8_lossy(field.name()).into_owned();
        let value = unfold(field.value());
        (name, String::from_utf8_lossy(&value).trim_start().to_owned())
    });
    pairs.collect()
}

pub(super) fn request(mail: &Mail, sent: Sent) -> Result<Request, HookError> {
    let content = mail.content.as_deref().unwrap_or_default();
    let json_request = JsonRequest {
        listener: mail.listener,
        client: mail.client.map(|ip| ip.to_string()),
        helo: &mail.helo,
        tls: &mail.tls_version,
        submitter: &mail.submitter,
        from: &mail.from,
        to: &mail.to,
        facts: mail.facts,
        header: (sent != Sent::Envelope).then(|| fields(content)),
        content: (sent == Sent::Content).then(|| BASE64.encode(content)),
    };
    let body = serde_json::to_vec(&json_request).map_err(|e| HookError::Connection(e.to_string()))?;
    let mut request = Request { body: body.into(), ..Request::default() };
    request.field("content-type", "application/json");
    Ok(request)
}

pub(super) fn answer(body: &[u8], edits: bool) -> Result<Answer, HookError> {
    let invalid = |e: serde_json::Error| HookError::Answer(e.to_string());
    let response: JsonResponse = serde_json::from_slice(body).map_err(invalid)?;
    let action = match response.action {
        JsonAction::Accept => Action::Accept,
        JsonAction::Tag => Action::Tag,
        JsonAction::Hold => Action::Hold,
        JsonAction::Tempfail => Action::Defer,
        JsonAction::Reject => Action::Reject,
    };
    let changes = match edits.then(|| serde_json::from_slice::<JsonEdits>(body)) {
        Some(Ok(edits)) => edits.changes(),
        // A mistake in the edits must not cancel a refusal or a hold.
        Some(Err(e)) if matches!(action, Action::Accept | Action::Tag) => return Err(invalid(e)),
        Some(Err(_)) | None => Changes::default(),
    };
    Ok(Answer { action, text: response.text, score: None, changes })
}
