//! The certified-delivery step of a delivery attempt: it sends offers, and releases a message once
//! its recipient has accepted.
use super::{MAX_CERTIFIED_BYTES, receipt, store::Cluster};
use crate::{
    letters::{
        addressing::Addressing,
        letter::{self, Lifetime},
        pickup::Pickups,
    },
    protection::{Lookup, MessageFacts, OutboundMessage, ProtectionFailure, Protector},
    queue::{
        lease::{ControlPlane, HopFailure, Lease, LeasedRecipient, OutcomeKind, RecipientOutcome},
        outbox::Outbox,
    },
};
use anyhow::{Context as _, ensure};
use futures_util::StreamExt;
use sealane_client::{AnyNode, Members};
use sealane_evidence::{
    SigningKey,
    certified::{FIELD, OFFER_FILE, Offer, SEALED_FILE, Secret, TOKEN_FIELD, bounce_token, tx},
    hex, note, sha256,
};
use sealane_next_hop::Resolver;
use sealane_policy::{Addressed, PolicySnapshot};
use sealane_runtime::{blocking, world};
use sealane_types::{DAY_MS, DAY_SECONDS, Mailbox, TraceContext};
use sealane_wire::v1::{self, CertifiedMail, certified_record::State};
use sealane_wording::ComposedMail;
use std::{slice, sync::Arc, time::Duration};
use tokio::sync::{Semaphore, watch};

/// The time that a recipient has to answer an offer, in milliseconds. A short queue lifetime reduces it.
const ANSWER_PERIOD_MS: u64 = 72 * 3_600_000;
/// The longest time for which delays can keep an offer open, in milliseconds.
const MAX_OPEN_MS: u64 = 30 * DAY_MS;
/// The time after the answer deadline by which the decryption key must be in the log, in seconds.
/// It allows for the log's witnesses to cosign.
const RELEASE_PERIOD_SECONDS: u64 = DAY_SECONDS;
/// The pauses between polls for an answer after an offer is sent. A domain that accepts
/// automatically does so within this time, so the message is delivered in the same attempt.
const POLL_PAUSES: [Duration; 4] =
    [Duration::from_millis(300), Duration::from_millis(700), Duration::from_secs(2), Duration::from_secs(3)];
/// The maximum number of messages that are sealed or checked concurrently. Each needs several
/// copies in memory.
const MAX_CONCURRENT_SEALS: usize = 2;

/// What an offer contains in place of a message that has to be encrypted, if its recipient has no key.
const WITHHELD_COPY: &str = "Subject: Certified message\r\n\r\n\
    This message may leave only encrypted, and no key of yours is known.\r\n\
    Once you have accepted it, you get a link at which you can read it.\r\n";

/// The dependencies of the [`Certifier`].
pub(crate) struct Context {
    pub(crate) outbox: Outbox,
    pub(crate) protector: Arc<Protector>,
    pub(crate) members: Members,
    /// The key that signs offers.
    pub(crate) key: watch::Receiver<Option<Arc<SigningKey>>>,
    pub(crate) resolver: Arc<Resolver>,
    pub(crate) pickups: Arc<Pickups>,
}

/// The service that carries out certified delivery. There is one per process.
pub(crate) struct Certifier {
    pub(super) context: Context,
    pub(super) store: Cluster,
    pub(super) permits: Semaphore,
}

impl std::fmt::Debug for Certifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Certifier").finish_non_exhaustive()
    }
}

/// The recipients of a lease, split into those whose outcome for this attempt is decided
/// (`settled`) and those to deliver to (`deliverable`).
#[derive(Debug, Default)]
pub(crate) struct Partition {
    pub(crate) settled: Vec<RecipientOutcome>,
    pub(crate) deliverable: Vec<LeasedRecipient>,
}

/// Fetches the whole content of a leased message. It fails if that exceeds `max_bytes` bytes.
pub(super) async fn read<C: ControlPlane>(control: &C, lease: &Lease, max_bytes: u64) -> anyhow::Result<Vec<u8>> {
    ensure!(lease.content.size <= max_bytes, "the message is too long");
    read_start(control, lease, usize::try_from(lease.content.size)?).await
}

/// Fetches the content of a leased message, up to its first `max_bytes` bytes.
pub(super) async fn read_start<C: ControlPlane>(
    control: &C,
    lease: &Lease,
    max_bytes: usize,
) -> anyhow::Result<Vec<u8>> {
    let wanted = usize::try_from(lease.content.size).map_or(max_bytes, |size| size.min(max_bytes));
    let is_whole = wanted as u64 == lease.content.size;
    let mut pieces = lease.fetch(control, TraceContext::default()).await?;
    let mut content = Vec::with_capacity(wanted);
    while let Some(piece) = pieces.next().await {
        content.extend_from_slice(&piece?);
        if !is_whole && content.len() >= wanted {
            content.truncate(wanted);
            break;
        }
    }
    ensure!(content.len() == wanted, "the content came in part");
    Ok(content)
}

/// Parses the offer in a signed note, without verifying the signature.
pub(super) fn offer_of(note: &str) -> Option<Offer> {
    let (text, _) = note.rsplit_once("\n\n")?;
    Offer::parse(note.get(..text.len() + 1)?)
}

/// Maps the record of an offer to a deferral or failure for its recipient. Returns `None` if the
/// message may be delivered.
fn settled(to: &Mailbox, record: &anyhow::Result<v1::CertifiedRecord>) -> Option<HopFailure> {
    match record {
        Ok(record) if record.state() == State::Released => None,
        Ok(record) => Some(letter::result(to, &record.to_letter(), world::now_ms())),
        Err(e) => Some(match e.downcast_ref::<ProtectionFailure>() {
            Some(failure) => HopFailure::own(failure.status(), &failure.text),
            None => HopFailure::own((4, 3, 0), format!("certified: {e:#}")),
        }),
    }
}

/// Returns the time to answer an offer. Every attempt gets the same result, and so signs the same offer.
fn answer_period(lease: &Lease, policy: &PolicySnapshot) -> v1::LetterPeriod {
    let lifetime = Lifetime::of(lease, policy.retry(lease.envelope.destination.as_str()).lifetime_ms);
    let period = lifetime.period_from(lifetime.begins_ms);
    v1::LetterPeriod {
        length_ms: period.length_ms.min(ANSWER_PERIOD_MS),
        latest_end_ms: period.latest_end_ms.min(lifetime.begins_ms + MAX_OPEN_MS),
    }
}

impl Certifier {
    pub(crate) fn new(context: Context) -> Self {
        Self {
            store: Cluster(AnyNode::new(context.members.clone())),
            context,
            permits: Semaphore::new(MAX_CONCURRENT_SEALS),
        }
    }

    /// Decides, before the next hop is resolved, which recipients of a lease the message is
    /// delivered to now.
    pub(crate) async fn before<C: ControlPlane>(
        &self,
        control: &C,
        lease: &Lease,
        policy: &PolicySnapshot,
    ) -> Partition {
        let deliverable = || Partition { settled: Vec::new(), deliverable: lease.envelope.recipients.clone() };
        match lease.certified {
            CertifiedMail::Request => self.request(control, lease, policy).await,
            CertifiedMail::Answer => match self.answered(control, lease, policy).await {
                Ok(false) => deliverable(),
                Ok(true) => Partition { settled: taken(lease), deliverable: Vec::new() },
                Err(e) => Partition {
                    settled: HopFailure::own((4, 3, 0), format!("certified: {e:#}")).for_all(&lease.envelope),
                    deliverable: Vec::new(),
                },
            },
            CertifiedMail::Offer | CertifiedMail::Unspecified => deliverable(),
        }
    }

    /// Handles a certified message: makes sure that each recipient has been sent an offer, and
    /// releases the message to those who accepted.
    async fn request<C: ControlPlane>(&self, control: &C, lease: &Lease, policy: &PolicySnapshot) -> Partition {
        let mut states = Vec::with_capacity(lease.envelope.recipients.len());
        let mut sorted = Partition::default();
        for recipient in &lease.envelope.recipients {
            let state = if recipient.awaits_pickup {
                self.follow(lease, recipient, false).await
            } else {
                Box::pin(self.offered(control, lease, policy, recipient)).await
            };
            states.push((recipient, state));
        }
        let waits = |record: &anyhow::Result<v1::CertifiedRecord>| {
            record.as_ref().is_ok_and(|record| record.state() == State::Offered)
        };
        for pause in POLL_PAUSES {
            if !states.iter().any(|(_, state)| waits(state)) {
                break;
            }
            tokio::time::sleep(pause).await;
            for (recipient, state) in &mut states {
                if waits(state) {
                    *state = self.follow(lease, recipient, false).await;
                }
            }
        }
        for (recipient, state) in states {
            match Box::pin(self.outcome(lease, recipient, state, policy)).await {
                None => sorted.deliverable.push(recipient.clone()),
                Some(outcome) => sorted.settled.push(outcome),
            }
        }
        sorted
    }

    /// Acts on the record of an offer. Returns `None` if the attempt goes on for its recipient.
    async fn outcome(
        &self,
        lease: &Lease,
        recipient: &LeasedRecipient,
        mut state: anyhow::Result<v1::CertifiedRecord>,
        policy: &PolicySnapshot,
    ) -> Option<RecipientOutcome> {
        if let Ok(record) = &state {
            if let Some(kept) = record.letter.as_deref().filter(|letter| letter.is_kept) {
                let pickups = &self.context.pickups;
                return Some(pickups.kept_outcome(lease, recipient, kept, policy).await);
            }
            // This recipient accepted before an earlier attempt kept the message for pick-up.
            if recipient.awaits_pickup {
                return None;
            }
            let receipt = self.send_owed_receipt(lease.key.id, record, policy).await;
            state = receipt.and(state);
        }
        Some(settled(&recipient.mailbox, &state)?.for_recipient(recipient.number))
    }

    async fn follow(
        &self,
        lease: &Lease,
        recipient: &LeasedRecipient,
        sent: bool,
    ) -> anyhow::Result<v1::CertifiedRecord> {
        let delivery = v1::FollowOfferOp {
            message: lease.key.id.as_bytes().to_vec().into(),
            recipient: recipient.number,
            sent,
            ..Default::default()
        };
        self.store.follow(delivery).await
    }

    /// Sends the offer to `recipient` unless an earlier attempt did, and returns the record of the
    /// offer.
    async fn offered<C: ControlPlane>(
        &self,
        control: &C,
        lease: &Lease,
        policy: &PolicySnapshot,
        recipient: &LeasedRecipient,
    ) -> anyhow::Result<v1::CertifiedRecord> {
        if lease.envelope.attempt() > 1 {
            let record = self.follow(lease, recipient, false).await?;
            if !matches!(record.state(), State::Unspecified | State::Submitted) {
                return Ok(record);
            }
        }
        let _permit = self.permits.acquire().await?;
        let key = self.context.key.borrow().clone();
        let key = key.context("the cluster has no key for offers yet")?;
        let message = read(control, lease, MAX_CERTIFIED_BYTES).await?;
        let id = lease.key.id;
        let tx = tx(id, recipient.number);
        let protected = self.protected_copy(lease, recipient, policy, &message).await?;
        let copy = protected.as_deref().unwrap_or(&message);
        let secret = match &protected {
            Some(copy) => blocking::if_large(copy.len(), || Secret::of_copy(&key, &tx, copy)),
            None => Secret::of(&key, &tx),
        };
        let secret = blocking::if_large(message.len(), || secret.covering(&message));
        let sealed = blocking::if_large(copy.len(), || secret.seal(copy));
        drop(protected);
        let sealed = sealed.context("too long to be sealed")?;
        let period = answer_period(lease, policy);
        let sent = id.time_ms() / 1000;
        let answer_by = period.latest_end_ms / 1000;
        let offer = Offer {
            from: lease.envelope.reverse_path.to_string(),
            to: recipient.mailbox.to_string(),
            sent,
            content: blocking::if_large(message.len(), || secret.content(&message)),
            sealed: blocking::if_large(sealed.len(), || sha256(&sealed)),
            key: secret.commitment(),
            log: key.public().id(),
            answer_by,
            release_by: answer_by + RELEASE_PERIOD_SECONDS,
            tx,
        };
        let summary = blocking::if_large(message.len(), || receipt::summary(&message));
        drop(message);
        let note = note::sign(&offer.text(), &key);
        let made = v1::OfferMessageOp {
            message: id.as_bytes().to_vec().into(),
            recipient: recipient.number,
            offer: note.clone(),
            key: secret.bytes().to_vec().into(),
            summary: Some(summary),
            period_ms: period.length_ms,
            submitter: lease.envelope.submitter.clone(),
            ..Default::default()
        };
        let record = self.store.offer(made).await?;
        if record.state() != State::Submitted {
            return Ok(record);
        }
        let now_ms = world::now_ms();
        let deadline_ms = record.to_letter().deadline_ms(now_ms);
        // After a long hold it may be too late for an offer.
        if deadline_ms < now_ms {
            return self.follow(lease, recipient, false).await;
        }
        let addressing = Addressing {
            purpose: "certified delivery",
            tx: &offer.tx,
            kind: CertifiedMail::Offer,
            letter: Some(lease.letter_mail(recipient.number, v1::LetterMailKind::Offer)),
            from: offer.from.clone(),
            reverse_path: &offer.from,
            to: &offer.to,
            addressed: Addressed::Mailbox,
            route: lease.envelope.route_of(recipient.number),
            fields: vec![(FIELD, offer.tx.clone()), (TOKEN_FIELD, bounce_token(&offer))],
            require_tls: lease.envelope.parameters.require_tls,
        };
        let link = self.context.pickups.new_offer_url(lease, recipient.number, &offer);
        let link = link.await?;
        let mail = compose_offer(&offer, note, sealed, link.as_deref(), deadline_ms, policy);
        addressing.send(&self.context.outbox, mail).await?;
        tracing::info!(message_id = %id, to = offer.to, "certified message offered");
        self.follow(lease, recipient, true).await
    }

    /// Returns the message as `recipient` may get it in an offer, or `None` if that is as it is. The key
    /// to that copy will be public, so it needs the protection that the recipient is owed.
    async fn protected_copy(
        &self,
        lease: &Lease,
        recipient: &LeasedRecipient,
        policy: &PolicySnapshot,
        message: &[u8],
    ) -> Result<Option<Vec<u8>>, ProtectionFailure> {
        let alone = lease.with_recipients(vec![recipient.clone()]);
        let protector = &self.context.protector;
        let mail = alone.mail();
        let Some(mut outbound) = OutboundMessage::new(policy, &mail) else {
            return protector.check_leaving(policy, lease.key.id, &mail, Some(message), &[]).map(|()| None);
        };
        let now = world::now_ms() / 1000;
        let messages = slice::from_mut(&mut outbound);
        let discovered = protector.look_up(policy, messages, Lookup::Delivery).await;
        blocking::in_place(|| {
            let facts = MessageFacts::of(message);
            if !protector.pickups(policy, &outbound, Some(&facts), &discovered, now).is_empty() {
                return Ok(Some(WITHHELD_COPY.into()));
            }
            let plan = protector.plan(policy, &outbound, &facts, &discovered, now)?;
            let copy =
                plan.encryption.as_ref().map(|_| protector.make(policy, &plan, message.to_vec(), now)).transpose()?;
            protector.check_leaving(
                policy,
                lease.key.id,
                &mail,
                Some(copy.as_deref().unwrap_or(message)),
                &plan.handling,
            )?;
            Ok(copy)
        })
    }
}

/// Writes the mail that carries an offer. `note` is the signed offer, `sealed` the encrypted message,
/// and `link` the URL of the page on which the recipient can answer. `deadline_ms` holds if nothing is
/// delayed, and the signed deadline is the latest that delays can make of it.
pub(super) fn compose_offer(
    offer: &Offer,
    note: String,
    sealed: Vec<u8>,
    link: Option<&str>,
    deadline_ms: u64,
    policy: &PolicySnapshot,
) -> ComposedMail {
    let number = hex(&offer.id());
    let facts = sealane_wording::Offer {
        sender: &offer.from,
        recipient: &offer.to,
        sent: offer.sent,
        answer_by: deadline_ms / 1000,
        latest_answer_by: offer.answer_by,
        number: &number,
        link,
        trusts_signatures: policy.trusts_signatures(&offer.to, &offer.from),
    };
    let mut mail = facts.compose(policy.domains().wording_style(&offer.from));
    mail.attach(OFFER_FILE, note.into_bytes());
    mail.attach(SEALED_FILE, sealed);
    mail
}

/// Returns "delivered" outcomes for an answer or a bounce that this relay has consumed instead of
/// relaying it.
fn taken(lease: &Lease) -> Vec<RecipientOutcome> {
    let mut outcomes = HopFailure::own((2, 0, 0), "certified: answer recorded").for_all(&lease.envelope);
    for outcome in &mut outcomes {
        outcome.kind = OutcomeKind::Delivered;
        outcome.dsn_passed_on = true;
    }
    outcomes
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn without_an_answer_from_the_log_nothing_is_delivered() {
        let record = |state: State| v1::CertifiedRecord { state: state.into(), ..Default::default() };
        let kind = |state: anyhow::Result<State>| {
            settled(&Mailbox::parse("bob@b.example").unwrap(), &state.map(record)).map(|failure| failure.kind)
        };
        for (state, expected) in [
            (Ok(State::Released), None),
            (Ok(State::Offered), Some(OutcomeKind::Deferred)),
            (Ok(State::Submitted), Some(OutcomeKind::Deferred)),
            (Ok(State::Unspecified), Some(OutcomeKind::Deferred)),
            (Ok(State::Refused), Some(OutcomeKind::Failed)),
            (Ok(State::Expired), Some(OutcomeKind::Failed)),
            (Err(anyhow::anyhow!("no quorum")), Some(OutcomeKind::Deferred)),
        ] {
            let text = format!("{state:?}");
            assert_eq!(kind(state), expected, "{text}");
        }
    }
}
