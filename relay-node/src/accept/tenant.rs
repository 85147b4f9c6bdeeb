//! The stage in front of an SMTP transaction, which finds out whether a provider's message is that of a tenant.
//!
//! ```text
//!  MAIL, RCPT as an unauthenticated client ─► header ─┬─► a tenant: a new transaction, as its submitter
//!                                                     └─► anybody else: it goes on, unless a recipient is provisional
//! ```
//!
//! No transaction has a submitter or a provisional recipient until the header has proved the tenant. So no check can
//! grant a right, or cause an effect, before that. The mail of all other clients passes through the stage untouched.
mod header;
mod watch;

pub(crate) use watch::TenantWatch;

use super::{
    Acceptor, Client, RecipientRefused, Refused, Transaction,
    envelope::Envelope,
    transaction::{AcknowledgedRecipient, contained},
};
use crate::metrics::Refusal;
use bytes::Bytes;
use header::HeaderBuffer;
use sealane_policy::TenantFields;
use sealane_smtp::{MailParameters, RcptParameters};
use sealane_types::{Mailbox, ReversePath};
use std::sync::Arc;

/// A [`Transaction`] whose client may be the mailbox provider of a tenant. It is driven in the same way, and its
/// methods have the same meaning.
#[derive(Debug)]
pub(crate) struct TenantStage {
    /// Boxed, because a transaction has several kilobytes, and its connection moves the stage for each recipient.
    transaction: Box<Transaction>,
    /// What a provider has sent, until the header shows whose message it is. It is `None` for any other client.
    undecided: Option<Box<Undecided>>,
}

/// The recipients and the first bytes of a message whose submitter is not known yet.
#[derive(Debug, Default)]
struct Undecided {
    recipients: Vec<AcknowledgedRecipient>,
    /// Whether one of them is provisional: only a tenant may send to it, and no check has seen it.
    has_provisional: bool,
    /// The "with" clause of our Received field, once the content has begun.
    protocol: Option<String>,
    header: HeaderBuffer,
}

impl TenantStage {
    pub(crate) async fn mail(
        acceptor: Arc<Acceptor>,
        client: Arc<Client>,
        reverse_path: ReversePath,
        parameters: MailParameters,
    ) -> Result<Self, Refused> {
        let transaction = Transaction::mail(acceptor, client, reverse_path, parameters).await.map(Box::new)?;
        let Envelope { client, policy, .. } = transaction.envelope();
        let is_provider = client.as_provider().is_some_and(|client| policy.tenants().is_provider(client));
        if !is_provider && policy.tenants().any() {
            transaction.acceptor().tenants.note_other_client(transaction.envelope());
        }
        Ok(Self { transaction, undecided: is_provider.then(Box::default) })
    }

    /// Returns the present transaction, which is that of an unauthenticated client until a tenant is proved.
    pub(crate) fn transaction(&self) -> &Transaction {
        &self.transaction
    }

    /// Whether the header may still prove a tenant.
    pub(crate) fn is_undecided(&self) -> bool {
        self.undecided.is_some()
    }

    pub(crate) fn into_transaction(self) -> Transaction {
        *self.transaction
    }

    pub(crate) async fn rcpt(&mut self, mailbox: Mailbox, parameters: &RcptParameters) -> Result<(), RecipientRefused> {
        let Some(undecided) = &mut self.undecided else {
            return self.transaction.rcpt(mailbox, parameters).await;
        };
        if self.transaction.envelope().policy.is_provisional(&mailbox) {
            undecided.has_provisional = true;
        } else if let Err(refused) = self.transaction.rcpt(mailbox.clone(), parameters).await {
            // After a panic the transaction defers every step, whoever the submitter is.
            if self.transaction.is_refused() {
                self.end_buffering();
            }
            return Err(refused);
        }
        undecided.recipients.push((mailbox, parameters.clone()));
        Ok(())
    }

    pub(crate) async fn data(&mut self, protocol: &str) -> Result<(), Refused> {
        match &mut self.undecided {
            Some(undecided) => {
                undecided.protocol = Some(protocol.to_owned());
                Ok(())
            }
            None => self.transaction.data(protocol).await,
        }
    }

    pub(crate) fn has_content(&self) -> bool {
        match &self.undecided {
            Some(undecided) => undecided.protocol.is_some(),
            None => self.transaction.has_content(),
        }
    }

    pub(crate) fn read_limit(&mut self) -> impl Future<Output = usize> {
        self.transaction.read_limit()
    }

    pub(crate) fn release_memory(&mut self) -> impl Future<Output = ()> {
        self.transaction.release_memory()
    }

    pub(crate) async fn write(&mut self, bytes: Bytes, received: Option<&[u8]>) {
        if self.undecided.is_none() {
            self.transaction.write(bytes, received).await;
        } else if let Err(refused) = contained(Box::pin(self.buffer(&bytes, received.unwrap_or(&bytes)))).await {
            self.refuse(refused);
        }
    }

    /// Takes the end of the content, and returns the transaction to [finish](Transaction::finish).
    pub(crate) async fn end(mut self) -> Box<Transaction> {
        // A message may consist of a header alone.
        if self.undecided.is_some()
            && let Err(refused) = contained(Box::pin(self.decide())).await
        {
            self.refuse(refused);
        }
        self.transaction
    }

    async fn buffer(&mut self, bytes: &[u8], received: &[u8]) -> Result<(), Refused> {
        if let Some(undecided) = &mut self.undecided {
            undecided.header.push(bytes, received, &self.transaction.acceptor().budget).await?;
            if undecided.header.is_full() {
                self.decide().await?;
            }
        }
        Ok(())
    }

    /// Decides whose message this is, and passes the buffered content to that client's transaction.
    async fn decide(&mut self) -> Result<(), Refused> {
        let Some(Undecided { recipients, has_provisional, protocol, header }) = self.end_buffering() else {
            return Ok(());
        };
        let (fields, marks) = header.read();
        let acceptor = self.transaction.acceptor().clone();
        let key = acceptor.trace_key();
        let check_loop = |mailbox: &Mailbox| match &key {
            Some(key) if marks.has(key, mailbox) => Err(looping()),
            _ => Ok(()),
        };
        acceptor.tenants.note_header(self.transaction.envelope(), fields.as_ref());
        match fields.and_then(|fields| tenant_envelope(self.transaction.envelope(), &fields)) {
            Some(envelope) => {
                *self.transaction = Transaction::unchecked(acceptor, envelope);
                self.transaction.check_late(&recipients, check_loop).await?;
            }
            None if has_provisional => return Err(relaying_denied()),
            None => recipients.iter().try_for_each(|(mailbox, _)| check_loop(mailbox))?,
        }
        // This comes first, because a message that waits for memory while it holds some could deadlock with others.
        let content = header.into_content();
        self.transaction.begin_content(&protocol.unwrap_or_default()).await?;
        self.transaction.write(content, None).await;
        Ok(())
    }

    /// Returns what was buffered. From now on, every step goes straight to the transaction.
    fn end_buffering(&mut self) -> Option<Undecided> {
        let undecided = self.undecided.take()?;
        self.transaction.note_acknowledged(&undecided.recipients);
        Some(*undecided)
    }

    fn refuse(&mut self, refused: Refused) {
        self.end_buffering();
        self.transaction.refuse(refused);
    }
}

/// Returns an envelope without recipients for the tenant that `fields` prove, if they prove one.
fn tenant_envelope(unauthenticated: &Envelope, fields: &TenantFields) -> Option<Envelope> {
    let Envelope { policy, client, reverse_path, parameters, .. } = unauthenticated;
    let name = policy.tenants().identify(client.as_provider()?, fields)?;
    let client = Arc::new(Client { submitter: Some(name.to_owned()), ..Client::clone(client) });
    let mut envelope = Envelope::new(policy.clone(), client, reverse_path.clone(), parameters.clone());
    envelope.draft.note_origin(policy.tenant_origin(name, reverse_path, fields)?);
    Some(envelope)
}

fn relaying_denied() -> Refused {
    let text = "Relaying denied: the header does not prove a tenant of this relay";
    Refused::new(Refusal::Recipient, 550, (5, 7, 1), text)
}

fn looping() -> Refused {
    let text = "Mail loop: this relay has already delivered the message to the tenant for this recipient\n\
                The tenant's outbound connector or routing rule must not send mail for its own mailboxes here";
    Refused::new(Refusal::Recipient, 554, (5, 4, 6), text)
}
