//! Keeps the letters in group 0 and their messages in the shards in step.
//!
//! No log entry spans two groups, so the order of the two entries keeps every statement true:
//!
//! | what happens | first | then | if the node dies in between |
//! |---|---|---|---|
//! | a result, an expiry | group 0 | the shard | it is reported again, and counts once |
//! | a withdrawal | group 0 | the shard | the next attempt bounces the message |
//! | a hold, a release | the shard | group 0 | the next scan, answer or attempt tells group 0 |
//! | an answer, an opening | group 0 | the shard | the next attempt finds it |
//!
//! It may import `members` and `raft`.

pub(crate) use sealane_state_machine::letters::add_to_history;

use crate::members::proposer::Proposer;
use bytes::Bytes;
use sealane_evidence::{certified::Offer, sha256};
use sealane_state_machine::{
    cluster::brakes,
    letters::{self, certified, pickup},
    queries::{self, StoredMessage},
};
use sealane_types::{GroupId, MessageId};
use sealane_wire::{
    domain_of, gates,
    v1::{
        self, Letter, LetterMailKind, LetterStep, LetterStepKind, command::Op, pickup_op::Step, recipient_record::State,
    },
};
use std::{collections::BTreeMap, time::Duration};
use tonic::Status;

/// The maximum number of letters in one log entry or its reply.
const MAX_LETTERS_PER_ENTRY: usize = 100;
/// How long a caller waits for a shard to take a copy.
const COPY_TIMEOUT: Duration = Duration::from_secs(2);

/// The letters of one message, by the index of their recipient.
pub(crate) type LetterMap = BTreeMap<u32, Letter>;

/// A handle on the letters of one message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Letters<'a> {
    proposer: &'a Proposer,
    id: MessageId,
}

/// Whether the recipient with this index gets an offer in place of the message.
pub(crate) fn is_certified(m: &StoredMessage, recipient: u32) -> bool {
    let envelope = m.record.envelope.as_ref();
    envelope.is_some_and(|e| e.certified() == v1::CertifiedMail::Request && !e.is_copy(recipient))
}

impl<'a> Letters<'a> {
    pub(crate) fn of(proposer: &'a Proposer, id: MessageId) -> Self {
        Self { proposer, id }
    }

    /// Whether the cluster has the version that stores letters.
    pub(crate) fn are_stored(self) -> bool {
        self.proposer.groups.recorded_version() >= gates::LETTERS
    }

    fn raw_id(self) -> Bytes {
        Bytes::copy_from_slice(self.id.as_bytes())
    }

    /// Reads letters from this node's replica of group 0, which may lag.
    pub(crate) fn read(self, recipients: &[u32]) -> Result<LetterMap, Status> {
        self.proposer.groups.meta().read(|meta| {
            let mut found = LetterMap::new();
            for &n in recipients {
                let letter = letters::find(meta, self.id, n)?;
                found.extend(letter.map(|letter| (n, letter)));
            }
            Ok(found)
        })
    }

    /// Commits steps in group 0, and returns the letters of their recipients.
    pub(crate) async fn advance(self, steps: &[(u32, LetterStep)]) -> Result<LetterMap, Status> {
        let mut all = LetterMap::new();
        for part in steps.chunks(MAX_LETTERS_PER_ENTRY) {
            // A step may enter the evidence log with its time.
            self.proposer.groups.clock().confirmed_ms()?;
            let op = Op::AdvanceLetters(v1::AdvanceLettersOp {
                message: self.raw_id(),
                steps: part
                    .iter()
                    .cloned()
                    .map(|(recipient, step)| v1::RecipientStep { recipient, step: Some(step) })
                    .collect(),
            });
            let found: v1::RecipientLetters =
                self.proposer.ask_or(GroupId::META, op, |why| Status::unavailable(why.reason)).await?;
            all.extend(found.letters.into_iter().filter_map(|l| Some((l.recipient, l.letter?))));
        }
        Ok(all)
    }

    /// Whether a step would change a letter now.
    pub(crate) fn is_news(self, letter: &Letter, step: &LetterStep) -> bool {
        let mut next = letter.clone();
        next.advance(step.clone(), self.proposer.groups.clock().wall_ms());
        next != *letter
    }

    /// Copies letters into the queued message. If that fails, its next result brings them.
    pub(crate) async fn copy(self, letters: LetterMap) {
        let letters: Vec<_> = letters
            .into_iter()
            .map(|(recipient, letter)| v1::RecipientLetter { recipient, letter: Some(letter) })
            .collect();
        for part in letters.chunks(MAX_LETTERS_PER_ENTRY) {
            let op = Op::CopyLetters(v1::CopyLettersOp { message: self.raw_id(), letters: part.to_vec() });
            let copying = self.proposer.propose(self.id.shard().group(), op);
            if !matches!(tokio::time::timeout(COPY_TIMEOUT, copying).await, Ok(Ok(_))) {
                tracing::debug!(message_id = %self.id, "a letter is not copied to its shard");
                return;
            }
        }
    }

    /// Copies the letter of an offer that has been answered or has ended, and retries its message. If
    /// that fails, the next scheduled attempt finds the outcome anyway.
    pub(crate) async fn wake(self, recipient: u32, letter: Option<&Letter>) {
        if let Some(letter) = letter {
            self.copy([(recipient, letter.clone())].into()).await;
        }
        let retry = Op::Retry(v1::RetryOp { ids: vec![self.raw_id()], actor: "certified delivery".to_owned() });
        if let Err(e) = self.proposer.propose(self.id.shard().group(), retry).await {
            tracing::debug!(message_id = %self.id, error = %e, "a certified message waits for its next attempt");
        }
    }

    /// Whether all mail for the domain of `mailbox` is held.
    fn is_destination_held(self, mailbox: &str) -> Result<bool, Status> {
        self.proposer.groups.meta().read(|meta| queries::is_held(meta, &domain_of(mailbox)))
    }

    /// Whether a recipient has a hold that only group 0 stores: that of its destination, or the brake of the message's login.
    pub(crate) fn is_held_in_group_zero(self, m: &StoredMessage, recipient: u32) -> Result<bool, Status> {
        let is_braked = |entry| self.proposer.groups.meta().read(|meta| brakes::holds(meta, entry));
        Ok(self.is_destination_held(mailbox(m, recipient))? || m.record.entry.as_ref().map_or(Ok(false), is_braked)?)
    }

    /// Reads the message, if it is queued and this node has a replica of its shard.
    pub(crate) fn message(self) -> Result<Option<StoredMessage>, Status> {
        let groups = &self.proposer.groups;
        let shard = self.id.shard().group();
        let Some(group) = groups.group(shard).filter(|_| groups.holds(shard)) else {
            return Ok(None);
        };
        group.read(|tables| queries::message(tables, self.id))
    }

    /// Returns the step that says whether anything holds a recipient.
    pub(crate) fn hold_step(self, m: &StoredMessage, recipient: u32) -> Result<LetterStepKind, Status> {
        Ok(if is_held(m, recipient) || self.is_held_in_group_zero(m, recipient)? {
            LetterStepKind::Held
        } else {
            LetterStepKind::Released
        })
    }

    /// Returns the recipients whose copy of an open letter is wrong about their hold.
    pub(crate) fn stale_holds(self, m: &StoredMessage) -> Vec<u32> {
        let is_stale = |n: u32, letter: &Letter| {
            let differs = |step| (step == LetterStepKind::Held) != letter.is_held;
            letter.is_open() && self.hold_step(m, n).is_ok_and(differs)
        };
        let all = (0u32..).zip(&m.recipients);
        let stale = all.filter(|(n, r)| {
            matches!(r.state(), State::Waiting | State::Held) && r.letter().is_some_and(|l| is_stale(*n, l))
        });
        stale.map(|(n, _)| n).collect()
    }

    /// Makes the letters of these recipients show whether they are held. This node must lead the shard.
    pub(crate) async fn follow_holds(self, recipients: &[u32]) -> Result<(), Status> {
        let mut known = self.read(recipients)?;
        // A hold reaches the shard first, so this reading has every hold that the letters have.
        let Some(m) = self.message()? else {
            return Ok(());
        };
        let mut steps = Vec::new();
        for (n, letter) in &known {
            let step = LetterStep::from(self.hold_step(&m, *n)?);
            if self.is_news(letter, &step) {
                steps.push((*n, step));
            }
        }
        known.extend(self.advance(&steps).await?);
        self.copy(known).await;
        Ok(())
    }

    /// Before an acceptance, records a hold that the letter does not show: that of a destination or a brake, one
    /// after the deaths of relays, or one whose command was interrupted.
    pub(crate) async fn note_hold(self, recipient: u32) -> Result<(), Status> {
        let found = self.proposer.groups.meta().read(|meta| certified::find(meta, self.id, recipient))?;
        let record = found.unwrap_or_default();
        if !self.are_stored() || !certified::is_open(&record) || record.to_letter().is_held {
            return Ok(());
        }
        let to = Offer::of_note(&record.offer).map(|offer| offer.to);
        let step = self.message()?.map(|m| self.hold_step(&m, recipient)).transpose()?;
        if step == Some(LetterStepKind::Held) || self.is_destination_held(&to.unwrap_or_default())? {
            let held = self.advance(&[(recipient, LetterStepKind::Held.into())]).await?;
            // The attempt that follows the end of the hold records the release.
            self.wake(recipient, held.get(&recipient)).await;
        }
        Ok(())
    }

    /// Records the bounce of a notice, if the report has the hash of the secret of a failed recipient's
    /// link. Only those who handled the notice know that.
    pub(crate) async fn note_bounced_notice(self, report: &v1::Feedback) -> Result<(), Status> {
        let envelope = self.message()?.and_then(|m| m.record.envelope);
        let recipients = envelope.map(|e| e.recipients).unwrap_or_default();
        let mut steps = Vec::new();
        for (n, recipient) in (0u32..).zip(&recipients) {
            let Some(failure) = report.failures.iter().find(|f| f.address.eq_ignore_ascii_case(&recipient.mailbox))
            else {
                continue;
            };
            let step = LetterStep {
                reply: failure.reply.clone(),
                ..LetterStep::of_mail(LetterStepKind::MailBounced, LetterMailKind::Notice)
            };
            let link = self.link(n)?;
            // Both sides are hashed again, so that the time of the comparison tells nothing.
            let is_proven = |r: v1::PickupRegistration| {
                !r.secret.is_empty() && sha256(&sha256(&r.secret)) == sha256(&report.record_hash)
            };
            if link.registration.is_some_and(is_proven)
                && link.letter.is_some_and(|letter| self.is_news(&letter, &step))
            {
                steps.push((n, step));
            }
        }
        let changed = self.advance(&steps).await?;
        self.copy(changed).await;
        Ok(())
    }

    /// Reads a recipient's link to the message from this node's replica of group 0.
    fn link(self, recipient: u32) -> Result<v1::PickupReply, Status> {
        let look = v1::PickupOp {
            message: self.raw_id(),
            recipient,
            kind: v1::PickupKind::Message.into(),
            step: Some(Step::Notified(false)),
        };
        let groups = &self.proposer.groups;
        let now_ms = groups.clock().wall_ms();
        Ok(groups.meta().read(|meta| pickup::preview(meta, &look, now_ms))?.unwrap_or_default())
    }
}

/// Whether a recipient is held, or will be when its attempt has ended.
fn is_held(m: &StoredMessage, recipient: u32) -> bool {
    let stored = m.recipients.get(recipient as usize);
    !m.record.hold.is_empty() || stored.is_some_and(|r| r.state() == State::Held)
}

/// Returns the address of the recipient with this index.
pub(crate) fn mailbox(m: &StoredMessage, recipient: u32) -> &str {
    let envelope = m.record.envelope.as_ref();
    let given = envelope.and_then(|e| e.recipients.get(recipient as usize));
    given.map_or("", |r| &r.mailbox)
}
