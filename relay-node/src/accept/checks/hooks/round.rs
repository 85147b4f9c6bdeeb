//! One message on its way through the filters, at acceptance or after decryption.
use super::{super::check::Context, client_name, describe, edits, new_body};
use crate::{
    accept::{Refused, body::ReplacementMemory},
    metrics::Refusal,
};
use bytes::Bytes;
use sealane_mail_checks::{Change, Facts, Finding, Hook, Mail, MilterSession, Verdict};
use sealane_runtime::blocking;
use sealane_types::{MessageId, sanitize};

/// The maximum length of the list of fields whose changes were withheld, in bytes.
const MAX_WITHHELD_BYTES: usize = 100;

/// A message with the edits of the hooks so far.
pub(in crate::accept::checks) struct Round<'a> {
    cx: Context<'a>,
    pub(in crate::accept::checks) mail: Mail,
    pub(super) memory: ReplacementMemory<'a>,
    pub(super) has_new_body: bool,
}

/// A refusal by a hook, or by us because its edits cannot be made.
pub(in crate::accept::checks) struct HookRefusal {
    pub(in crate::accept::checks) refused: Refused,
    pub(super) is_by_hook: bool,
}

impl<'a> Round<'a> {
    pub(in crate::accept::checks) fn new(cx: Context<'a>, id: MessageId, facts: Facts, content: Option<Bytes>) -> Self {
        let acceptor = cx.acceptor;
        let draft = &cx.envelope.draft;
        let mail = Mail {
            queue_id: id.to_string(),
            to: draft.recipients().iter().map(|r| r.mailbox.clone()).collect(),
            original_to: draft.named().to_vec(),
            facts,
            content,
            ..describe(cx)
        };
        let memory = ReplacementMemory::new(&acceptor.budget, acceptor.inspector.max_message_bytes);
        Self { cx, mail, memory, has_new_body: false }
    }

    /// Asks one hook, and makes its edits. Returns its reason to hold the message, if it has one.
    pub(in crate::accept::checks) async fn ask(
        &mut self,
        hook: &Hook,
        session: MilterSession,
        findings: &mut Vec<Finding>,
    ) -> Result<Option<String>, HookRefusal> {
        let cx = self.cx;
        let name = &hook.settings().name;
        let metrics = &cx.acceptor.metrics;
        if self.mail.content.is_some() && hook.needs_client_name() {
            self.mail.client_name = client_name(cx).await;
        }
        let memory = &mut self.memory;
        let mut reserve = |bytes: usize| memory.cover(bytes).map_err(|refused| refused.reply);
        let (verdict, failure) = Box::pin(hook.ask(&self.mail, session, &mut reserve)).await;
        if let Some(e) = failure {
            tracing::warn!(hook = name, error = %e, "no verdict on a message");
        }
        match verdict {
            Verdict::Accept { mut finding, hold, changes, body } => {
                let edited = self.edit(hook, &changes, body, &mut finding).await;
                edited.map_err(|refused| HookRefusal { refused, is_by_hook: false })?;
                let result = hold.as_ref().map_or(finding.result, |_| "held");
                metrics.checked(&finding.method, result);
                findings.push(finding);
                Ok(hold)
            }
            Verdict::Refuse(reply) => {
                metrics.checked(&format!("x-{name}"), "refused");
                let why = Refusal::Hook;
                Err(HookRefusal { refused: Refused { reply, why }, is_by_hook: true })
            }
        }
    }

    /// Makes a hook's changes, or none if it fails. `finding` gets a note of what is unusual about them.
    async fn edit(
        &mut self,
        hook: &Hook,
        changes: &[Change],
        body: Option<Bytes>,
        finding: &mut Finding,
    ) -> Result<(), Refused> {
        let Some(mut content) = self.mail.content.clone() else {
            return Ok(());
        };
        if !changes.is_empty() {
            let protocol = hook.settings().protocol;
            let edited = edits::apply(self.cx, &self.mail, protocol, changes, body.is_some()).await?;
            content = edited.content;
            if !edited.withheld.is_empty() {
                let names = Vec::from_iter(edited.withheld).join(", ");
                let names = sanitize(names.as_bytes(), MAX_WITHHELD_BYTES);
                add_note(finding, &format!("withheld: {names}"));
            }
        }
        if let Some(body) = body {
            let is_binary = self.cx.envelope.parameters.binary;
            let replace = || new_body::replace(&content, &body, is_binary);
            content = blocking::if_large(content.len() + body.len(), replace);
            self.memory.cover(content.len())?;
            self.has_new_body = true;
            add_note(finding, "body replaced");
        }
        self.mail.content = Some(content);
        Ok(())
    }
}

fn add_note(finding: &mut Finding, note: &str) {
    finding.reason = match finding.reason.as_str() {
        "" => note.to_owned(),
        reason => format!("{note} ({reason})"),
    };
}
