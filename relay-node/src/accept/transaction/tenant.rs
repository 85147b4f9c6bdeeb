//! The transaction of a mailbox provider, which may turn out to be the submission of one of our tenants.
//!
//! ```text
//!  MAIL, RCPT as an unauthenticated client ─► header ─┬─► a tenant: MAIL and RCPT again, as its submitter
//!                                                     └─► anybody else: it goes on, unless a recipient is provisional
//! ```
//!
//! The envelope has no submitter and no provisional recipient until the header has proved the tenant. So no check can
//! grant a right, or cause an effect, before that.
use super::Transaction;
use crate::{
    accept::{
        Client, Refused, accounting,
        checks::{Checks, Context, has_bare_line_end},
        envelope::Envelope,
        header::LoopMarks,
    },
    memory::budget::Reservation,
    metrics::Refusal,
};
use bytes::BytesMut;
use sealane_message::{Header, Limits, Scanner};
use sealane_policy::TenantFields;
use sealane_runtime::blocking;
use sealane_smtp::RcptParameters;
use sealane_types::{EnhancedStatus, MAX_RECIPIENTS, Mailbox, Reply, sanitize};
use sealane_wire::v1;
use std::sync::Arc;

/// A header beyond these limits proves no tenant. The size is the same as for DKIM signing.
const LIMITS: Limits = Limits { max_bytes: 256 << 10, ..Limits::DEFAULT };
/// The maximum length of the reason in a bounce, in bytes.
const MAX_REASON_BYTES: usize = 300;
/// The status with which a check asks the client to send a recipient in another transaction.
const SEND_SEPARATELY: EnhancedStatus = EnhancedStatus(4, 5, 3);

/// The recipients and the first bytes of a message whose submitter is not known yet.
#[derive(Debug, Default)]
pub(super) struct Undecided {
    recipients: Vec<(Mailbox, RcptParameters)>,
    has_provisional: bool,
    /// The "with" clause of our Received field, once the content has begun.
    protocol: Option<String>,
    content: BytesMut,
    /// The content before line ends were converted.
    received: Vec<u8>,
    scanner: Scanner,
    reservation: Option<Reservation>,
}

impl Undecided {
    /// Returns `None` unless the client is the provider of a tenant.
    pub(super) fn begin(envelope: &Envelope) -> Option<Box<Self>> {
        let client = envelope.client.as_provider()?;
        envelope.policy.tenants().is_provider(client).then(Box::default)
    }

    /// Adds a recipient that has passed the checks for an unauthenticated client.
    pub(super) fn add(&mut self, mailbox: Mailbox, parameters: &RcptParameters) {
        self.recipients.push((mailbox, parameters.clone()));
    }

    /// Adds a recipient that nothing has checked.
    pub(super) fn add_provisional(&mut self, mailbox: Mailbox, parameters: &RcptParameters) {
        self.has_provisional = true;
        self.add(mailbox, parameters);
    }

    pub(super) fn begin_content(&mut self, protocol: &str) {
        self.protocol = Some(protocol.to_owned());
    }

    pub(super) fn has_content(&self) -> bool {
        self.protocol.is_some()
    }

    /// Frees the content of a message that is refused.
    pub(super) fn abandon(self) -> Box<LateRecipients> {
        LateRecipients::new(&self.recipients)
    }

    /// Reads the header. Returns no fields if the provider could have seen another header than we do: it writes its
    /// stamps at the end, where an early end of the header would hide them, and leave only a forged one.
    fn read_header(&self) -> (Option<TenantFields>, LoopMarks) {
        let Ok(header) = Header::parse_within(&self.received, LIMITS) else {
            return (None, LoopMarks::default());
        };
        let mut fields = TenantFields::default();
        let names = Vec::from_iter(TenantFields::names());
        for field in header.fields() {
            if let Some(name) = names.iter().find(|name| field.value_if_resembles(name).is_some()) {
                fields.add(name, &field.text());
            }
        }
        let is_ambiguous = has_bare_line_end(self.received.split_at(header.body_offset()).0);
        ((!is_ambiguous).then_some(fields), LoopMarks::read(header))
    }
}

/// The recipients of a message that was undecided.
#[derive(Debug)]
pub(super) struct LateRecipients {
    /// All of them, as the client named them.
    pub(super) named: Vec<String>,
    /// Those that the checks for a submitter have refused, after their 250.
    refused: Vec<(v1::Recipient, Refused)>,
}

impl LateRecipients {
    fn new(recipients: &[(Mailbox, RcptParameters)]) -> Box<Self> {
        Box::new(Self {
            named: recipients.iter().map(|(mailbox, _)| mailbox.as_given().to_owned()).collect(),
            refused: Vec::new(),
        })
    }

    /// Adds the refused recipients to an envelope that is complete otherwise, so that no rule or hook sees them. They
    /// bounce at their first lease.
    pub(super) fn add_refused(&self, envelope: &mut v1::Envelope) -> Result<(), Refused> {
        for (recipient, Refused { reply, .. }) in &self.refused {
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

fn too_many_recipients() -> Refused {
    Refused::new(Refusal::Recipient, 550, (5, 5, 3), "Too many recipients, send to fewer at once")
}

fn looping() -> Refused {
    let text = "Mail loop: this relay has already delivered the message to the tenant for this recipient\n\
                The tenant's outbound connector or routing rule must not send mail for its own mailboxes here";
    Refused::new(Refusal::Recipient, 554, (5, 4, 6), text)
}

impl Transaction {
    /// Keeps the next bytes, and decides once the header is complete or too long.
    pub(super) async fn write_undecided(&mut self, bytes: &[u8], received: Option<&[u8]>) -> Result<(), Refused> {
        let Some(undecided) = &mut self.undecided else {
            return Ok(());
        };
        let received = received.unwrap_or(bytes);
        let reservation = self.acceptor.budget.reserve(bytes.len() + received.len()).await?;
        reservation.add_to(&mut undecided.reservation);
        undecided.content.extend_from_slice(bytes);
        undecided.received.extend_from_slice(received);
        undecided.scanner.push(received, |_| ());
        // The empty line does not count towards the limit.
        if undecided.scanner.is_terminated() || undecided.received.len() > LIMITS.max_bytes + 2 {
            self.decide_tenant().await?;
        }
        Ok(())
    }

    /// Decides whose message this is, and continues the transaction as that client's.
    pub(super) async fn decide_tenant(&mut self) -> Result<(), Refused> {
        let Some(mut undecided) = self.undecided.take() else {
            return Ok(());
        };
        self.late = Some(LateRecipients::new(&undecided.recipients));
        let (fields, marks) = blocking::if_large(undecided.received.len(), || undecided.read_header());
        let policy = self.envelope.policy.clone();
        let client = self.envelope.client.clone();
        let key = self.acceptor.trace_key();
        let is_looping = |mailbox: &Mailbox| key.as_ref().is_some_and(|key| marks.has(key, mailbox));
        let proof = client.as_provider().zip(fields.as_ref());
        match proof.and_then(|(client, fields)| Some((policy.tenants().identify(client, fields)?, fields))) {
            Some((name, fields)) => {
                self.become_submitter(name, fields).await?;
                self.check_again(&undecided.recipients, is_looping).await?;
            }
            None if undecided.has_provisional => {
                let text = "Relaying denied: the header does not prove a tenant of this relay";
                return Err(Refused::new(Refusal::Recipient, 550, (5, 7, 1), text));
            }
            None if undecided.recipients.iter().any(|(mailbox, _)| is_looping(mailbox)) => {
                return Err(looping());
            }
            None => {}
        }
        // A message that waited for memory while it holds some could deadlock with others.
        undecided.reservation = None;
        self.try_data(undecided.protocol.as_deref().unwrap_or_default()).await?;
        let Undecided { content, received, .. } = *undecided;
        let received = Some(&received[..]).filter(|received| **received != content[..]);
        self.write_body(content.freeze(), received).await
    }

    /// Begins the transaction again, as that of the tenant `name`.
    async fn become_submitter(&mut self, name: &str, fields: &TenantFields) -> Result<(), Refused> {
        let Envelope { policy, client, reverse_path, parameters, .. } = &self.envelope;
        let client = Arc::new(Client { submitter: Some(name.to_owned()), ..Client::clone(client) });
        let mut envelope = Envelope::new(policy.clone(), client, reverse_path.clone(), parameters.clone());
        if policy.tenants().is_forwarded(name, reverse_path, fields) {
            envelope.draft.note_forwarded();
        }
        self.span = accounting::span(&envelope.client);
        self.envelope = envelope;
        self.checks = Checks::default();
        self.checks.mail(Context::new(&self.acceptor, &self.envelope)).await
    }

    /// Gives the `recipients` a submitter's checks. One reply is left for all of them, so a deferral defers the
    /// message, and a rejection rejects it only if no recipient remains.
    async fn check_again(
        &mut self,
        recipients: &[(Mailbox, RcptParameters)],
        is_looping: impl Fn(&Mailbox) -> bool,
    ) -> Result<(), Refused> {
        let mut rejected = Vec::new();
        let mut first_rule = None;
        for (mailbox, parameters) in recipients {
            let (refused, rule) = if is_looping(mailbox) {
                (looping(), None)
            } else {
                match self.add_recipient(mailbox.clone(), parameters).await {
                    Ok(()) => continue,
                    Err(refusal) => (refusal.refused, refusal.rule),
                }
            };
            let rule = rule.map(|rule| rule.name).unwrap_or_default();
            let refused = match refused.reply {
                // The provider would send the same recipients together again.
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
        if let Some(late) = &mut self.late {
            late.refused = rejected;
        }
        Ok(())
    }
}
