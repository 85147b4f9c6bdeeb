//! The interface of a check: its inputs and its possible results.
use crate::accept::{
    Acceptor, Refused,
    body::Staged,
    envelope::{Envelope, Recipient},
    header::{Prefix, Summary},
};
use crate::protection::OutboundMessage;
use bytes::Bytes;
use sealane_mail_checks::{Facts, Finding};
use sealane_types::{DomainName, MessageId};
use sealane_wire::v1;

/// A check, with its state for one message. It implements the steps that concern it; the default
/// for each step is to accept.
///
/// At every step a check can reject or defer, by returning [`Refused`] with a 5xx or 4xx reply.
/// Once it has seen content, it can also hold or edit the message: see [`Verdict`].
pub(super) trait Check: Default {
    /// Checks the client and the sender.
    async fn mail(&mut self, _cx: Context<'_>) -> Result<(), Refused> {
        Ok(())
    }

    /// Checks a recipient, which is not in the envelope yet. A refusal concerns only this one.
    async fn rcpt(&mut self, _cx: Context<'_>, _recipient: &mut Recipient) -> Result<(), Refused> {
        Ok(())
    }

    /// Prepares for the content of the message `id`, and returns what the check needs of it. This
    /// is called again if the client retries after a refusal of DATA.
    fn data(&mut self, _cx: Context<'_>, _id: MessageId) -> Needs {
        Needs::Envelope
    }

    /// Checks the next bytes of the content, before any edit.
    async fn stream(&mut self, _cx: Context<'_>, _chunk: &Chunk<'_>) -> Result<(), Refused> {
        Ok(())
    }

    /// Checks the header, with which `staged` begins. This is called once if any check needs the
    /// header or more, before the first byte leaves for the queue.
    async fn header(&mut self, _cx: Context<'_>, _staged: &Bytes) -> Result<Verdict, Refused> {
        Ok(Verdict::Accept)
    }

    /// Checks the complete message.
    async fn finish(&mut self, _cx: Context<'_>, _message: &mut Message<'_>) -> Result<Verdict, Refused> {
        Ok(Verdict::Accept)
    }
}

/// What a check needs of a message. Each variant includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Needs {
    /// Nothing of the content.
    Envelope,
    /// Each chunk as it passes. The message streams to the queue.
    Stream,
    /// The whole header at once. The body streams.
    Header,
    /// The whole message, unless it is large, slow, or memory is short.
    BodyIfItFits,
    /// The whole message. One that does not fit is refused.
    WholeBody,
}

/// The answer of a check that does not refuse the message.
#[derive(Debug)]
pub(super) enum Verdict {
    Accept,
    /// Accept the message, but hold it in the queue for an operator, for this reason.
    Hold(String),
    /// Accept the message with this change. Only staged content can be edited.
    Edit(Edit),
}

impl Verdict {
    /// Holds the message if there is any reason to.
    pub(super) fn hold_for(reasons: &[String]) -> Self {
        if reasons.is_empty() { Self::Accept } else { Self::Hold(reasons.join("; ")) }
    }
}

/// A change to staged content. Our signed trace covers the result.
#[derive(Debug)]
pub(super) enum Edit {
    /// Replace the staged bytes. Later checks see the new ones.
    Replace(Bytes),
    /// Put a header field, with its CRLF, on top of the client's. Later checks do not see it.
    Prepend(Bytes),
}

/// What a check is given at every step.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(super) acceptor: &'a Acceptor,
    pub(super) envelope: &'a Envelope,
}

impl<'a> Context<'a> {
    pub(crate) fn new(acceptor: &'a Acceptor, envelope: &'a Envelope) -> Self {
        Self { acceptor, envelope }
    }
}

/// The next bytes of a message.
#[derive(Debug)]
pub(crate) struct Chunk<'a> {
    /// The bytes, with CRLF line endings.
    pub(crate) bytes: &'a [u8],
    /// The same, but with the original line endings in the body, which is what a DKIM signature may cover.
    pub(crate) received: &'a [u8],
    /// The summary of the content up to the end of this chunk.
    pub(crate) summary: &'a Summary,
}

/// A message whose content has arrived completely.
#[derive(Debug)]
pub(crate) struct Message<'a> {
    pub(crate) summary: &'a Summary,
    /// The fields that we put in front of the message.
    pub(crate) prefix: &'a Prefix,
    /// The size in bytes, including the fields that we add and excluding staged content.
    pub(crate) streamed_size: u64,
    /// The whole content, unless the message streamed to the queue.
    pub(crate) staged: Option<Staged>,
    /// The envelope that will be queued.
    pub(crate) envelope: v1::Envelope,
    /// The entry record that will be queued.
    pub(crate) entry: v1::EntryRecord,
    pub(crate) results: Results,
}

impl Message<'_> {
    /// Returns the size in bytes, with the fields that we add and with the edits so far.
    pub(super) fn size(&self) -> u64 {
        let staged = self.staged.iter();
        let parts = staged.flat_map(|staged| staged.prepended.iter().chain([&staged.bytes]));
        self.streamed_size + parts.map(|part| part.len() as u64).sum::<u64>()
    }
}

/// What the earlier checks found, for the later ones.
#[derive(Debug, Default)]
pub(crate) struct Results {
    /// The results of SPF, DKIM, DMARC and ARC, if they were verified.
    pub(super) sender: Option<Facts>,
    /// The details of those results, and the verdicts of hooks.
    pub(super) findings: Vec<Finding>,
    /// The domains in the From field before any edit.
    pub(super) given_authors: Vec<DomainName>,
    /// The recipients, if the relay is to sign or encrypt the message.
    pub(super) protection: Option<Box<OutboundMessage>>,
    /// The results of Content rules, as clauses of Authentication-Results.
    pub(super) content: Vec<String>,
    /// The Access rule, Content document or hook that has refused the message, if it was one.
    pub(crate) refusing_rule: String,
    /// What a DMARC report says of the message, if one does.
    pub(crate) dmarc_counts: Option<Box<v1::DmarcCounts>>,
}
