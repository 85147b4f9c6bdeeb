//! Webhook documents: the HTTP endpoints to which the control plane posts events.
mod secrets;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod url;
mod yaml;

pub use secrets::webhook_key;
pub(crate) use secrets::{keep_secrets, secrets};
pub use url::WebhookUrl;
pub(crate) use yaml::YamlWebhook;

use crate::{FieldError, PolicySnapshot, document::err};
use sealane_records::v1::{self, document::Kind, event::Kind as EventKind};
use std::collections::BTreeSet;

/// Maximum length of a name, in bytes.
const MAX_NAME_BYTES: usize = 64;
/// Maximum number of entries in `submitters`, which every event is compared with.
const MAX_SUBMITTERS: usize = 1000;

/// Returns the values of `events`.
fn event_words() -> [(&'static str, EventKind); 8] {
    EventKind::OUTCOMES.map(|kind| (kind.word(), kind))
}

/// Validates a document. No error quotes the URL or a secret.
pub(crate) fn check(x: &v1::WebhookDocument) -> Result<(), FieldError> {
    // The name appears in labels of metrics, and in a header field of the format `sns`.
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"._-".contains(&b);
    if !(1..=MAX_NAME_BYTES).contains(&x.name.len()) || !x.name.bytes().all(is_allowed) {
        let why = format!("needs 1 to {MAX_NAME_BYTES} letters, digits, \".\", \"_\" or \"-\"");
        return err("name", why);
    }
    x.url.parse::<WebhookUrl>().or_else(|e| err("url", e))?;
    secrets::check(x)?;
    crate::server_tls::check(&x.roots_pem, x.server_identity.as_ref())?;
    let is_known = |given: &&String| event_words().iter().any(|(word, _)| *word == given.as_str());
    if let Some(unknown) = x.events.iter().find(|given| !is_known(given)) {
        return err("events", format!("{unknown:?} is unknown"));
    }
    if x.submitters.len() > MAX_SUBMITTERS || x.submitters.iter().any(String::is_empty) {
        let why = format!("takes up to {MAX_SUBMITTERS} names of Submitters");
        return err("submitters", why);
    }
    if v1::WebhookFormat::try_from(x.format).is_err() {
        return err("format", "is unknown: write ses or sns");
    }
    Ok(())
}

/// Whether an event passes the filters `events` and `submitters` of a webhook. One that is
/// [secret](v1::Event::is_secret) never does.
pub fn webhook_wants(webhook: &v1::WebhookDocument, event: &v1::Event) -> bool {
    let submitter = event.mail.as_ref().map_or("", |mail| &mail.submitter);
    event.kind() != EventKind::Unspecified
        && !event.is_secret()
        && allows(&webhook.events, event.kind().word())
        && allows(&webhook.submitters, submitter)
}

/// Whether a filter lets `value` through. An empty filter lets everything through.
fn allows(filter: &[String], value: &str) -> bool {
    filter.is_empty() || filter.iter().any(|entry| entry == value)
}

/// Returns the webhooks that get events about the mail of `submitter`, as "Webhook/name".
pub(crate) fn explain(policy: &PolicySnapshot, submitter: Option<&str>) -> Vec<String> {
    let matching = policy.webhooks.iter().filter(|x| allows(&x.submitters, submitter.unwrap_or_default()));
    matching.map(|x| format!("Webhook/{}", x.name)).collect()
}

/// Returns a warning for each name in the `submitters` of a Webhook among `documents` that no
/// Submitter has, neither there nor in `stored`.
pub fn unknown_submitters(documents: &[v1::Document], stored: &[v1::Document]) -> Vec<String> {
    let mut known = BTreeSet::new();
    for document in documents.iter().chain(stored) {
        if let Some(Kind::Submitter(submitter)) = &document.kind {
            known.insert(submitter.name.as_str());
        }
    }
    let mut warnings = Vec::new();
    for document in documents {
        if let Some(Kind::Webhook(x)) = &document.kind {
            let unknown = x.submitters.iter().filter(|n| !known.contains(n.as_str()));
            warnings
                .extend(unknown.map(|name| format!("Webhook/{}: submitters: there is no Submitter {name:?}", x.name)));
        }
    }
    warnings
}

impl PolicySnapshot {
    /// Whether the policy has any Webhook document.
    pub fn has_webhooks(&self) -> bool {
        !self.webhooks.is_empty()
    }
}
