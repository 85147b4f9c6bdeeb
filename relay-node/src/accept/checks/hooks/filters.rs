//! The hooks that judge the content, either before or after Flow rules.
use super::{
    super::check::{Check, Context, Message, Needs, Verdict},
    Round, describe_with_name, new_body, refuse_recipient,
};
use crate::{
    accept::{Refused, envelope::Recipient},
    config::Configured,
};
use futures_util::FutureExt;
use sealane_mail_checks::{Hook, MilterSession};
use sealane_runtime::blocking;
use sealane_types::MessageId;
use std::mem;

#[derive(Debug, Default)]
pub(in crate::accept::checks) struct Filters<const AFTER_FLOW: bool> {
    /// The id of the message, if any hook judges it.
    id: Option<MessageId>,
    /// A session for each hook, or none if no milter is asked at RCPT.
    sessions: Vec<MilterSession>,
}

impl<const AFTER_FLOW: bool> Check for Filters<AFTER_FLOW> {
    async fn rcpt(&mut self, cx: Context<'_>, recipient: &mut Recipient) -> Result<(), Refused> {
        if Self::hooks(cx).iter().any(|(_, config)| config.at_rcpt) {
            self.ask_recipient(cx, recipient).boxed().await?;
        }
        Ok(())
    }

    fn data(&mut self, cx: Context<'_>, id: MessageId) -> Needs {
        let hooks = Self::hooks(cx);
        if hooks.is_empty() {
            return Needs::Envelope;
        }
        self.id = Some(id);
        if hooks.iter().any(|(hook, _)| hook.needs_every_message()) { Needs::WholeBody } else { Needs::BodyIfItFits }
    }

    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        match self.id {
            // Erasing the type keeps the transports' futures within the compiler's recursion limit.
            Some(id) => self.ask_all(cx, id, message).boxed().await,
            None => Ok(Verdict::Accept),
        }
    }
}

impl<const AFTER_FLOW: bool> Filters<AFTER_FLOW> {
    fn hooks(cx: Context<'_>) -> Vec<&Configured<Hook>> {
        let mut hooks = cx.acceptor.inspector.filters(&cx.envelope.client);
        hooks.retain(|(_, config)| config.after_flow == AFTER_FLOW);
        hooks
    }

    async fn ask_recipient(&mut self, cx: Context<'_>, recipient: &mut Recipient) -> Result<(), Refused> {
        let hooks = Self::hooks(cx);
        let mail = describe_with_name(cx).await;
        let is_first = cx.envelope.draft.named().is_empty();
        self.sessions.resize_with(hooks.len(), MilterSession::default);
        for ((hook, config), session) in hooks.into_iter().zip(&mut self.sessions) {
            if !config.at_rcpt {
                continue;
            }
            let to = recipient.named.as_given();
            let (refusal, failure) = hook.ask_recipient(&mail, to, is_first, session).await;
            if let Some(e) = failure {
                tracing::warn!(hook = config.name, error = %e, "no verdict on a recipient");
            }
            if let Some(reply) = refusal {
                return Err(refuse_recipient(cx, &config.name, recipient, reply));
            }
        }
        Ok(())
    }

    async fn ask_all(&mut self, cx: Context<'_>, id: MessageId, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        let content = message.staged.as_ref().map(|staged| staged.bytes.clone());
        let mut round = Round::new(cx, id, message.results.sender.unwrap_or_default(), content);
        round.mail.supplied_fields = message.prefix.supplied_fields(&message.summary.fields);
        let mut sessions = mem::take(&mut self.sessions).into_iter();
        let mut holds = Vec::new();
        for (hook, config) in Self::hooks(cx) {
            cx.acceptor.inspector.warn_of_forgeries(config, &cx.envelope.client);
            let session = sessions.next().unwrap_or_default();
            let asked = round.ask(hook, session, &mut message.results.findings).await;
            if asked.as_ref().is_err_and(|refusal| refusal.is_by_hook) {
                message.results.refusing_rule = format!("hook {}", config.name);
            }
            holds.extend(asked.map_err(|refusal| refusal.refused)?);
        }
        if let Some((staged, edited)) = message.staged.as_mut().zip(round.mail.content) {
            if round.has_new_body {
                let envelope = &mut message.envelope;
                blocking::if_large(edited.len(), || new_body::describe(&edited, envelope));
            }
            round.memory.replace(staged, edited);
        }
        Ok(Verdict::hold_for(&holds))
    }
}
