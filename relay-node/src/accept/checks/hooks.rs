//! Asks other programs about a message, in the order of the configuration: first policy services, and
//! then filters such as milters and rspamd. Each filter sees the changes of the hooks before it.
mod editor;
mod edits;
mod filters;
mod new_body;
mod round;
mod services;

pub(super) use round::Round;

use super::{
    check::{Check, Context, Edit, Message, Needs, Verdict},
    own_results,
};
use crate::{
    accept::{Refused, RefusingRule, envelope::Recipient},
    metrics::Refusal,
};
use bytes::Bytes;
use filters::Filters;
use futures_util::FutureExt;
use sealane_mail_checks::Mail;
use sealane_types::{MessageId, Reply};
use services::Services;

/// The hooks with `afterFlow`.
pub(super) type AfterFlow = Filters<true>;

/// All other hooks.
#[derive(Debug, Default)]
pub(super) struct Hooks {
    services: Services,
    filters: Filters<false>,
}

impl Check for Hooks {
    async fn rcpt(&mut self, cx: Context<'_>, recipient: &mut Recipient) -> Result<(), Refused> {
        if !cx.acceptor.inspector.services(&cx.envelope.client).is_empty() {
            self.services.ask_all(cx, recipient).boxed().await?;
        }
        self.filters.rcpt(cx, recipient).await
    }

    fn data(&mut self, cx: Context<'_>, id: MessageId) -> Needs {
        self.services.sessions.clear();
        let needs = self.filters.data(cx, id);
        if self.services.has_fields() { needs.max(Needs::Header) } else { needs }
    }

    async fn header(&mut self, cx: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        if !cx.acceptor.inspector.has_editing_hook(&cx.envelope.client) {
            return Ok(Verdict::Accept);
        }
        let mut content = own_results::remove(cx, staged).await?;
        if self.services.has_fields() {
            content = self.services.prepend(cx, content).boxed().await?;
        }
        Ok(Verdict::Edit(Edit::Replace(content)))
    }

    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        let mut holds = Vec::from_iter(self.services.hold.take());
        if let Verdict::Hold(reason) = self.filters.finish(cx, message).await? {
            holds.push(reason);
        }
        Ok(Verdict::hold_for(&holds))
    }
}

/// Counts the refusal of a recipient, and names its `hook` for the log and the search.
fn refuse_recipient(cx: Context<'_>, hook: &str, recipient: &mut Recipient, reply: Reply) -> Refused {
    cx.acceptor.metrics.checked(&format!("x-{hook}"), "refused");
    recipient.refusing_rule = Some(RefusingRule { name: format!("hook {hook}"), ..RefusingRule::default() });
    let why = Refusal::Hook;
    Refused { reply, why }
}

/// Returns the client's host name, which is looked up once for a transaction.
async fn client_name(cx: Context<'_>) -> String {
    let Context { acceptor, envelope } = cx;
    if let Some(name) = envelope.client_name.get() {
        return name.clone();
    }
    let ip = envelope.client.ip().map(|ip| ip.to_canonical());
    let name = Box::pin(acceptor.inspector.client_name(ip)).await;
    envelope.client_name.get_or_init(|| name.unwrap_or_default()).clone()
}

async fn describe_with_name(cx: Context<'_>) -> Mail {
    Mail { client_name: client_name(cx).await, ..describe(cx) }
}

/// Returns what hooks are told about the client and the sender, except for the client's host name.
fn describe(cx: Context<'_>) -> Mail {
    let envelope = cx.envelope;
    let client = &cx.envelope.client;
    Mail {
        listener: client.listener.as_str(),
        client: client.ip().map(|ip| ip.to_canonical()),
        client_port: client.ip().map_or(0, |_| client.address.port()),
        hostname: cx.acceptor.hostname.to_string(),
        helo: client.helo.clone(),
        tls_version: client.tls.version.clone(),
        tls_cipher: client.tls.cipher.clone(),
        submitter: client.submitter.clone().unwrap_or_default(),
        user: client.user_name().to_owned(),
        // A login does not vouch for an outsider's mail, which a filter might sign because of it.
        is_trusted: client.is_trusted() || envelope.draft.may_be_forwarded(&envelope.policy),
        announced_size: envelope.parameters.size.unwrap_or(0),
        from: envelope.sender_address(),
        ..Mail::default()
    }
}
