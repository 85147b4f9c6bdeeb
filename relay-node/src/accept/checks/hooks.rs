//! Asks other programs, such as milters and rspamd, about a message, in the order of the
//! configuration. Each one sees the header changes of those before it.
mod editor;
mod edits;

use super::{
    check::{Check, Context, Message, Needs, Verdict},
    own_results,
};
use crate::{accept::Refused, metrics::Refusal};
use bytes::Bytes;
use sealane_mail_checks::{Change, Facts, Finding, Hook, Mail, Verdict as HookVerdict};
use sealane_types::{MessageId, sanitize};

/// The maximum length of the list of fields whose changes were withheld, in bytes.
const MAX_WITHHELD_BYTES: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Hooks {
    /// The id of the message, if any hook judges it.
    id: Option<MessageId>,
}

impl Check for Hooks {
    fn data(&mut self, cx: Context<'_>, id: MessageId) -> Needs {
        let hooks = cx.acceptor.inspector.hooks(&cx.envelope.client);
        if hooks.is_empty() {
            return Needs::Envelope;
        }
        self.id = Some(id);
        if hooks.iter().any(|hook| hook.needs_every_message()) {
            Needs::WholeBody
        } else {
            Needs::BodyIfItFits
        }
    }

    async fn finish(
        &mut self,
        cx: Context<'_>,
        message: &mut Message<'_>,
    ) -> Result<Verdict, Refused> {
        match self.id {
            Some(id) => Box::pin(ask_all(cx, id, message)).await,
            None => Ok(Verdict::Accept),
        }
    }
}

async fn ask_all(
    cx: Context<'_>,
    id: MessageId,
    message: &mut Message<'_>,
) -> Result<Verdict, Refused> {
    if cx.acceptor.inspector.has_editing_hook(&cx.envelope.client) {
        let staged = message.staged.as_mut().ok_or_else(Refused::unchecked)?;
        staged.bytes = own_results::remove(cx, &staged.bytes).await?;
    }
    let content = message.staged.as_ref().map(|staged| staged.bytes.clone());
    let mut mail = describe(cx, id, message.results.sender.unwrap_or_default(), content);
    mail.supplied_fields = message.prefix.supplied_fields(&message.summary.fields);
    let mut holds = Vec::new();
    for hook in prepare(cx, &mut mail).await {
        let asked = ask(cx, hook, &mut mail, &mut message.results.findings).await;
        if asked.as_ref().is_err_and(|refusal| refusal.is_by_hook) {
            message.results.refusing_rule = format!("hook {}", hook.settings().name);
        }
        holds.extend(asked.map_err(|refusal| refusal.refused)?);
    }
    if let Some((staged, edited)) = message.staged.as_mut().zip(mail.content) {
        staged.bytes = edited;
    }
    Ok(Verdict::hold_for(&holds))
}

/// Returns the hooks to ask, in their order, and adds the client's name to `mail` if one needs it.
pub(super) async fn prepare<'a>(cx: Context<'a>, mail: &mut Mail) -> Vec<&'a Hook> {
    let inspector = &cx.acceptor.inspector;
    let hooks = inspector.hooks(&cx.envelope.client);
    if mail.content.is_some() && hooks.iter().any(|hook| hook.needs_client_name()) {
        let name = Box::pin(inspector.client_name(mail.client)).await;
        mail.client_name = name.unwrap_or_default();
    }
    hooks
}

/// A refusal by a hook, or by us because its edits cannot be made.
pub(super) struct HookRefusal {
    pub(super) refused: Refused,
    is_by_hook: bool,
}

/// Asks one hook, and makes its edits in `mail`. Returns its reason to hold the message, if it has one.
pub(super) async fn ask(
    cx: Context<'_>,
    hook: &Hook,
    mail: &mut Mail,
    findings: &mut Vec<Finding>,
) -> Result<Option<String>, HookRefusal> {
    let (name, metrics) = (&hook.settings().name, &cx.acceptor.metrics);
    let (verdict, failure) = Box::pin(hook.ask(mail)).await;
    if let Some(e) = failure {
        tracing::warn!(hook = name, error = %e, "no verdict on a message");
    }
    match verdict {
        HookVerdict::Accept {
            mut finding,
            hold,
            changes,
        } => {
            if mail.content.is_some() && !changes.is_empty() {
                let edited = edit(cx, hook, mail, &changes, &mut finding).await;
                mail.content = Some(edited.map_err(|refused| HookRefusal {
                    refused,
                    is_by_hook: false,
                })?);
            }
            let result = hold.as_ref().map_or(finding.result, |_| "held");
            metrics.checked(&finding.method, result);
            findings.push(finding);
            Ok(hold)
        }
        HookVerdict::Refuse(reply) => {
            metrics.checked(&format!("x-{name}"), "refused");
            let why = Refusal::Hook;
            Err(HookRefusal {
                refused: Refused { reply, why },
                is_by_hook: true,
            })
        }
    }
}

/// Returns the message with the hook's changes, and notes in `finding` those that were left out.
async fn edit(
    cx: Context<'_>,
    hook: &Hook,
    mail: &Mail,
    changes: &[Change],
    finding: &mut Finding,
) -> Result<Bytes, Refused> {
    let edited = edits::apply(cx, mail, hook.settings().protocol, changes).await?;
    if !edited.withheld.is_empty() {
        let names = Vec::from_iter(edited.withheld).join(", ");
        let note = format!(
            "withheld: {}",
            sanitize(names.as_bytes(), MAX_WITHHELD_BYTES)
        );
        finding.reason = match finding.reason.as_str() {
            "" => note,
            reason => format!("{note} ({reason})"),
        };
    }
    Ok(edited.content)
}

/// Returns what hooks are told about a message, except for the client's host name and the fields that
/// we supply.
pub(super) fn describe(
    cx: Context<'_>,
    id: MessageId,
    facts: Facts,
    content: Option<Bytes>,
) -> Mail {
    let (envelope, client) = (cx.envelope, &cx.envelope.client);
    Mail {
        listener: client.listener.as_str(),
        client: client.ip().map(|ip| ip.to_canonical()),
        client_port: client.ip().map_or(0, |_| client.address.port()),
        client_name: String::new(),
        hostname: cx.acceptor.hostname.to_string(),
        queue_id: id.to_string(),
        helo: client.helo.clone(),
        tls_version: client.tls.version.clone(),
        tls_cipher: client.tls.cipher.clone(),
        submitter: client.submitter.clone().unwrap_or_default(),
        user: client.user_name().to_owned(),
        from: envelope.sender_address(),
        to: envelope
            .draft
            .recipients()
            .iter()
            .map(|r| r.mailbox.clone())
            .collect(),
        original_to: envelope.draft.named().to_vec(),
        facts,
        content,
        supplied_fields: String::new(),
    }
}
