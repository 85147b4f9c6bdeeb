//! rspamd's `/checkv2`: the message is the body of the request, and the envelope is in HTTP headers.
//!
//! Both directions follow rspamd's own milter (`src/libserver/milter.c`), so that scores and actions
//! mean what they mean behind Postfix.
mod edits;

pub(super) use edits::removal_of_spam_field;

use super::{Action, Answer, HookError, Mail, Settings, client::Request};
use serde::Deserialize;
use serde_json::Value;

/// Builds the request as `rspamd_milter_to_http` does.
pub(super) fn request(mail: &Mail, settings: &Settings) -> Request {
    let mut request = Request { body: mail.content.clone().unwrap_or_default(), ..Request::default() };
    let client = mail.client.map(|ip| ip.to_string()).unwrap_or_default();
    request.field("ip", &client);
    request.field("hostname", &mail.client_name);
    request.field("helo", &mail.helo);
    request.field("from", &format!("<{}>", mail.from));
    // Send the recipients before alias expansion. rspamd compares them with the To field, and would
    // treat an alias's members as forged.
    for to in &mail.original_to {
        request.field("rcpt", &format!("<{to}>"));
    }
    request.field("user", mail.login(settings).unwrap_or_default());
    request.field("tls-version", &mail.tls_version);
    request.field("tls-cipher", &mail.tls_cipher);
    request.field("queue-id", &mail.queue_id);
    request.field("mta-name", &mail.hostname);
    // The milter also sets `body_block`, which asks for the rewritten message behind the JSON.
    request.field("flags", "milter");
    request
}

/// The parts of a response that decide. The types of the `Value`s depend on rspamd's configuration.
#[derive(Deserialize)]
struct RspamdResponse {
    action: String,
    #[serde(default)]
    score: Option<f64>,
    #[serde(default)]
    messages: Value,
    /// "discard" or "quarantine", if `action` is a custom action that stands for one of them.
    #[serde(default)]
    reject: Value,
    /// Instructions that rules have left for the milter.
    #[serde(default)]
    milter: Value,
    /// The new subject, already encoded, if `action` is "rewrite subject".
    #[serde(default)]
    subject: Value,
    /// The value of one DKIM-Signature field, or a list of them.
    #[serde(default, rename = "dkim-signature")]
    dkim_signature: Value,
}

impl RspamdResponse {
    /// Decides as `rspamd_milter_send_task_results` does.
    fn action(&self) -> Action {
        let action = match self.reject.as_str().unwrap_or(&self.action) {
            // `greylist` is only a score band. If rspamd's greylist module wants the message
            // deferred, the action is `soft reject`.
            "no action" | "greylist" => return Action::Accept,
            "add header" | "rewrite subject" => Action::Tag,
            "soft reject" => Action::Defer,
            "reject" if self.milter["reject"] == "quarantine" => Action::Hold,
            // The milter drops discarded mail after a 250. We never lose accepted mail (INV-5).
            "reject" | "discard" => Action::Reject,
            "quarantine" => Action::Hold,
            _ => return Action::Neutral,
        };
        if self.milter["no_action"] == true { Action::Tag } else { action }
    }
}

pub(super) fn answer(body: &[u8]) -> Result<Answer, HookError> {
    // Texts may quote the message in any encoding, which must not make the verdict unreadable.
    let response = serde_json::from_str(&String::from_utf8_lossy(body));
    let response: RspamdResponse = response.map_err(|e| HookError::Answer(e.to_string()))?;
    let action = response.action();
    let message = response.messages["smtp_message"].as_str();
    let text = match action {
        Action::Defer | Action::Reject | Action::Reply(_) => message.unwrap_or_default(),
        Action::Accept if response.action == "no action" => message.unwrap_or_default(),
        // Ignore the SMTP message here: for `greylist` it reads "Try again later", although we
        // accept the mail.
        Action::Accept => &response.action,
        Action::Neutral | Action::Tag | Action::Hold => message.unwrap_or(&response.action),
    };
    Ok(Answer { action, text: text.to_owned(), score: response.score, changes: edits::requested(&response) })
}
