//! Checking an envelope after the client has had 250 for MAIL and every RCPT, as for the message of a tenant.
use super::Transaction;
use crate::{
    accept::{
        Acceptor, RecipientRefused, Refused,
        checks::{Checks, Context},
        envelope::Envelope,
    },
    metrics::Refusal,
};
use sealane_smtp::RcptParameters;
use sealane_types::{EnhancedStatus, MAX_RECIPIENTS, Mailbox, Reply, sanitize};
use sealane_wire::v1;
use std::sync::Arc;

/// The maximum length of the reason in a bounce, in bytes.
const MAX_REASON_BYTES: usize = 300;
/// The status with which a check asks the client to send a recipient in another transaction.
const SEND_SEPARATELY: EnhancedStatus = EnhancedStatus(4, 5, 3);

/// A recipient for which the client has had 250.
pub(in crate::accept) type AcknowledgedRecipient = (Mailbox, RcptParameters);

/// The recipients for which the client has had 250 from a stage in front of the transaction.
#[derive(Debug, Default)]
pub(super) struct LateRecipients {
    /// All of them, as the client named them.
    pub(super) named: Vec<String>,
    /// Those that the checks have rejected since.
    rejected: Vec<(v1::Recipient, Refused)>,
}

impl LateRecipients {
    /// Adds the rejected recipients to an envelope that is complete otherwise, so that no rule or hook sees them. They
    /// bounce at their first lease.
    pub(super) fn add_rejected(&self, envelope: &mut v1::Envelope) -> Result<(), Refused> {
        for (recipient, Refused { reply, .. }) in &self.rejected {
            let number =
                u32::try_from(envelope.recipients.len()).ok().filter(|_| envelope.recipients.len() < MAX_RECIPIENTS);
            envelope.plan.get_or_insert_default().refused.push(v1::LateRefusal {
                recipient: number.ok_or_else(too_many_recipients)?,
                enhanced: reply.enhanced.unwrap_or(EnhancedStatus(5, 7, 1)).to_string(),
                text: sanitize(reply.text.replace('\n', " ").as_bytes(), MAX_REASON_BYTES),
            });
            envelope.recipients.push(recipient.clone());
        }
        Ok(())
    }
}

impl Transaction {
    /// Returns a transaction whose sender no check has seen. It gets its recipients from [`Self::check_late`], and
    /// cannot be queued without any.
    pub(in crate::accept) fn unchecked(acceptor: Arc<Acceptor>, envelope: Envelope) -> Self {
        Self::new(acceptor, envelope, Checks::default())
    }

    /// Notes all `recipients` that the client believes the message to have, so that the record of a refusal names them.
    pub(in crate::accept) fn note_acknowledged(&mut self, recipients: &[AcknowledgedRecipient]) {
        let named = recipients.iter().map(|(mailbox, _)| mailbox.as_given().to_owned());
        self.late.get_or_insert_default().named = named.collect();
    }

    /// Checks the sender, and adds those `recipients` that pass `check_first` and then the checks. One reply is left
    /// for all of them, so a deferral defers the message, and a rejection rejects it only if no recipient remains.
    pub(in crate::accept) async fn check_late(
        &mut self,
        recipients: &[AcknowledgedRecipient],
        check_first: impl Fn(&Mailbox) -> Result<(), Refused>,
    ) -> Result<(), Refused> {
        self.note_acknowledged(recipients);
        self.checks.mail(Context::new(&self.acceptor, &self.envelope)).await?;
        let mut rejected = Vec::new();
        let mut first_rule = None;
        for (mailbox, parameters) in recipients {
            let added = match check_first(mailbox) {
                Ok(()) => self.add_recipient(mailbox.clone(), parameters).await,
                Err(refused) => Err(RecipientRefused { refused, rule: None }),
            };
            let Err(RecipientRefused { refused, rule }) = added else {
                continue;
            };
            let rule = rule.map(|rule| rule.name).unwrap_or_default();
            let refused = match refused.reply {
                // The client would send the same recipients together again.
                Reply { enhanced: Some(SEND_SEPARATELY), .. } => too_many_recipients(),
                Reply { code: ..500, .. } => {
                    self.refusing_rule = rule;
                    return Err(refused);
                }
                _ => refused,
            };
            first_rule.get_or_insert(rule);
            let recipient = v1::Recipient {
                mailbox: mailbox.as_given().to_owned(),
                orcpt: parameters.orcpt.clone(),
                notify: parameters.notify.bits(),
            };
            rejected.push((recipient, refused));
        }
        if let ([], Some((_, first))) = (self.envelope.draft.recipients(), rejected.first()) {
            self.refusing_rule = first_rule.unwrap_or_default();
            return Err(first.clone());
        }
        self.late.get_or_insert_default().rejected = rejected;
        Ok(())
    }
}

fn too_many_recipients() -> Refused {
    Refused::new(Refusal::Recipient, 550, (5, 5, 3), "Too many recipients, send to fewer at once")
}
