//! Asks policy services about each recipient, as one list of restrictions in Postfix does.
use super::{super::check::Context, describe_with_name, edits, refuse_recipient};
use crate::accept::{Refused, envelope::Recipient};
use bytes::Bytes;
use sealane_mail_checks::{Change, HookError, Mail, Operation, PolicyAction, PolicyService, PolicySession, Protocol};
use sealane_types::Reply;
use std::collections::BTreeMap;

/// The maximum number of fields that policy services add to one message. Further ones are left out.
const MAX_FIELDS: usize = 20;

/// What the policy services have asked for in one transaction.
#[derive(Debug, Default)]
pub(super) struct Services {
    /// The number by which a service recognises the requests of this transaction.
    instance: Option<u64>,
    /// The sessions by the names of their services, until the last recipient has been named.
    pub(super) sessions: BTreeMap<String, PolicySession>,
    /// The names of the services for which further recipients do not wait again.
    timed_out: Vec<String>,
    fields: Vec<Change>,
    /// The first reason to hold the message.
    pub(super) hold: Option<String>,
}

impl Services {
    pub(super) async fn ask_all(&mut self, cx: Context<'_>, recipient: &mut Recipient) -> Result<(), Refused> {
        let mut mail = describe_with_name(cx).await;
        // A service signs nothing, and its quota for a login must cover forwarded mail too.
        mail.is_trusted = cx.envelope.client.is_trusted();
        let mut refusal = None;
        let mut instead_of_rejection = None;
        for (service, config) in cx.acceptor.inspector.services(&cx.envelope.client) {
            let name = config.name.as_str();
            match self.ask(cx, service, &mail, recipient.named.as_given()).await {
                PolicyAction::Permit => break,
                PolicyAction::Refuse(reply) => {
                    let deferral = instead_of_rejection.filter(|_| reply.is_permanent());
                    refusal = deferral.or(Some((name, reply)));
                    break;
                }
                PolicyAction::DeferIfPermit(reply) => refusal = refusal.or(Some((name, reply))),
                PolicyAction::DeferIfReject(reply) => {
                    instead_of_rejection.get_or_insert((name, reply));
                }
                PolicyAction::Prepend(name, value) if config.edits() && self.fields.len() < MAX_FIELDS => {
                    let operation = Operation::Insert(self.fields.len(), value);
                    self.fields.push(Change { name, operation });
                }
                PolicyAction::Hold(reason) => {
                    self.hold.get_or_insert(format!("hook {name}: {reason}"));
                }
                PolicyAction::Log(text) => tracing::info!(hook = name, text, "note on a recipient"),
                PolicyAction::Dunno | PolicyAction::Prepend(..) => {}
            }
        }
        match refusal {
            Some((name, reply)) => Err(refuse_recipient(cx, name, recipient, reply)),
            None => Ok(()),
        }
    }

    /// Returns the action of one service, or that which `onFailure` selects.
    async fn ask(&mut self, cx: Context<'_>, service: &PolicyService, mail: &Mail, to: &str) -> PolicyAction {
        let name = &service.settings().name;
        if !self.timed_out.contains(name) {
            let instance = *self.instance.get_or_insert_with(rand::random);
            let session = self.sessions.entry(name.clone()).or_default();
            let error = match service.ask(session, mail, to, instance).await {
                Ok(action) => return action,
                Err(error) => error,
            };
            tracing::warn!(hook = name, %error, "no verdict on a recipient");
            if error == HookError::TimedOut {
                self.timed_out.push(name.clone());
            }
        }
        if service.settings().fails_open {
            cx.acceptor.metrics.checked(&format!("x-{name}"), "temperror");
            return PolicyAction::Dunno;
        }
        let text = "The recipient cannot be checked now, try again later";
        PolicyAction::Refuse(Reply::new(451, (4, 3, 5), text))
    }

    pub(super) fn has_fields(&self) -> bool {
        !self.fields.is_empty()
    }

    /// Returns `staged` below the fields that services have asked for.
    pub(super) async fn prepend(&self, cx: Context<'_>, staged: Bytes) -> Result<Bytes, Refused> {
        let mail = Mail { content: Some(staged), ..Mail::default() };
        let edited = edits::apply(cx, &mail, Protocol::Policy, &self.fields, false).await?;
        Ok(edited.content)
    }
}
