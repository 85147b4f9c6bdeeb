//! The certified-delivery step of a delivery attempt: it sends offers, and releases a message once
//! its recipient has accepted.
use super::{
    MAX_CERTIFIED_BYTES,
    letters::{self, Addressing},
    store::Cluster,
};
use crate::delivery::{
    ControlPlane, HopFailure, Lease, LeasedRecipient, OutcomeKind, RecipientOutcome,
};
use anyhow::{Context as _, ensure};
use futures_util::StreamExt;
use sealane_client::{Members, SubmitClient};
use sealane_evidence::{
    SigningKey,
    certified::{Letter, Offer, Secret, tx},
    note, sha256,
};
use sealane_next_hop::Resolver;
use sealane_policy::PolicySnapshot;
use sealane_runtime::blocking;
use sealane_types::TraceContext;
use sealane_wire::v1::{self, CertifiedMail, certified_record::State};
use std::{sync::Arc, time::Duration};
use tokio::sync::{Semaphore, watch};

/// The time that a recipient has to answer an offer, in seconds. A short queue lifetime reduces it.
const ANSWER_PERIOD_SECONDS: u64 = 72 * 3600;
/// The time after the answer deadline by which the decryption key must be in the log, in seconds.
/// It allows for the log's witnesses to cosign.
const RELEASE_PERIOD_SECONDS: u64 = 24 * 3600;
/// The pauses between polls for an answer after an offer is sent. A domain that accepts
/// automatically does so within this time, so the message is delivered in the same attempt.
const POLL_PAUSES: [Duration; 4] = [
    Duration::from_millis(300),
    Duration::from_millis(700),
    Duration::from_secs(2),
    Duration::from_secs(3),
];
/// The maximum number of messages that are sealed or checked concurrently. Each needs several
/// copies in memory.
const MAX_CONCURRENT_SEALS: usize = 2;

/// The dependencies of the [`Certifier`].
pub(crate) struct Context {
    /// The name of this relay in the cluster.
    pub(crate) name: String,
    pub(crate) hostname: String,
    pub(crate) submit: SubmitClient,
    pub(crate) members: Members,
    /// The key that signs offers.
    pub(crate) key: watch::Receiver<Option<Arc<SigningKey>>>,
    pub(crate) resolver: Arc<Resolver>,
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
pub(super) async fn read<C: ControlPlane>(
    control: &C,
    lease: &Lease,
    max_bytes: u64,
) -> anyhow::Result<Vec<u8>> {
    ensure!(lease.size <= max_bytes, "the message is too long");
    let mut pieces = control.fetch_body(lease, TraceContext::default()).await?;
    let mut content = Vec::with_capacity(usize::try_from(lease.size)?);
    while let Some(piece) = pieces.next().await {
        content.extend_from_slice(&piece?);
    }
    ensure!(
        content.len() as u64 == lease.size,
        "the content came in part"
    );
    Ok(content)
}

/// Parses the offer in a signed note, without verifying the signature.
pub(super) fn offer_of(note: &str) -> Option<Offer> {
    let (text, _) = note.rsplit_once("\n\n")?;
    Offer::parse(note.get(..text.len() + 1)?)
}

/// Maps the state of an offer to a deferral or failure for its recipient. Returns `None` if the
/// message may be delivered.
fn settled(to: &str, state: &anyhow::Result<State>) -> Option<HopFailure> {
    Some(match state {
        Ok(State::Released) => return None,
        Ok(State::Refused) => {
            HopFailure::own((5, 7, 1), format!("{to} refuses this certified message"))
        }
        Ok(State::Expired) => {
            let why = format!("{to} did not accept this certified message in time");
            HopFailure::own((5, 4, 7), why)
        }
        Ok(_) => HopFailure::own((4, 7, 0), format!("certified: waits until {to} accepts it")),
        Err(e) => HopFailure::own((4, 3, 0), format!("certified: {e:#}")),
    })
}

impl Certifier {
    pub(crate) fn new(context: Context) -> Self {
        Self {
            store: Cluster(context.members.clone()),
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
        let deliverable = || Partition {
            settled: Vec::new(),
            deliverable: lease.recipients.clone(),
        };
        match lease.certified {
            CertifiedMail::Request => self.request(control, lease, policy).await,
            CertifiedMail::Answer => match self.answered(control, lease, policy).await {
                Ok(false) => deliverable(),
                Ok(true) => Partition {
                    settled: taken(lease),
                    deliverable: Vec::new(),
                },
                Err(e) => Partition {
                    settled: HopFailure::own((4, 3, 0), format!("certified: {e:#}")).for_all(lease),
                    deliverable: Vec::new(),
                },
            },
            CertifiedMail::Offer | CertifiedMail::Unspecified => deliverable(),
        }
    }

    /// Handles a certified message: makes sure that each recipient has been sent an offer, and
    /// releases the message to those who accepted.
    async fn request<C: ControlPlane>(
        &self,
        control: &C,
        lease: &Lease,
        policy: &PolicySnapshot,
    ) -> Partition {
        let mut states = Vec::with_capacity(lease.recipients.len());
        for recipient in &lease.recipients {
            let state = Box::pin(self.offered(control, lease, policy, recipient)).await;
            states.push((recipient, state));
        }
        let waits = |state: &anyhow::Result<State>| matches!(state, Ok(State::Offered));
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
        let mut sorted = Partition::default();
        for (recipient, state) in states {
            match settled(&recipient.mailbox.to_string(), &state) {
                None => sorted.deliverable.push(recipient.clone()),
                Some(failure) => {
                    let outcomes = failure.for_all(lease).into_iter();
                    let mut outcomes = outcomes.filter(|o| o.number == recipient.number);
                    sorted.settled.extend(outcomes.next());
                }
            }
        }
        sorted
    }

    async fn follow(
        &self,
        lease: &Lease,
        recipient: &LeasedRecipient,
        sent: bool,
    ) -> anyhow::Result<State> {
        let delivery = v1::FollowOfferOp {
            message: lease.key.id.as_bytes().to_vec().into(),
            recipient: recipient.number,
            sent,
            ..Default::default()
        };
        Ok(self.store.follow(delivery).await?.state())
    }

    /// Sends the offer to `recipient` unless an earlier attempt did, and returns the state of the
    /// offer.
    async fn offered<C: ControlPlane>(
        &self,
        control: &C,
        lease: &Lease,
        policy: &PolicySnapshot,
        recipient: &LeasedRecipient,
    ) -> anyhow::Result<State> {
        if lease.attempt() > 1 {
            let state = self.follow(lease, recipient, false).await?;
            if !matches!(state, State::Unspecified | State::Submitted) {
                return Ok(state);
            }
        }
        let _permit = self.permits.acquire().await?;
        let key = self.context.key.borrow().clone();
        let key = key.context("the cluster has no key for offers yet")?;
        let message = read(control, lease, MAX_CERTIFIED_BYTES).await?;
        let id = lease.key.id;
        let tx = tx(id, recipient.number);
        let secret = Secret::of(&key, &tx);
        let sealed = blocking::if_large(message.len(), || secret.seal(&message));
        let sealed = sealed.context("too long to be sealed")?;
        let sent = id.time_ms() / 1000;
        let lifetime = policy.retry(lease.destination.as_str()).lifetime_ms / 1000;
        // Use at most three quarters of the queue lifetime, so that there is time to deliver the
        // message after the answer.
        let answer_by = sent + ANSWER_PERIOD_SECONDS.min(lifetime / 4 * 3);
        let offer = Offer {
            from: lease.reverse_path.to_string(),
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
        drop(message);
        let note = note::sign(&offer.text(), &key);
        let made = v1::OfferMessageOp {
            message: id.as_bytes().to_vec().into(),
            recipient: recipient.number,
            offer: note.clone(),
            key: secret.bytes().to_vec().into(),
            ..Default::default()
        };
        let state = self.store.offer(made).await?.state();
        if state != State::Submitted {
            return Ok(state);
        }
        let addressing = Addressing {
            tx: &offer.tx,
            kind: CertifiedMail::Offer,
            from: offer.from.clone(),
            reverse_path: &offer.from,
            to: &offer.to,
            subject: format!("Certified message from {}", offer.from),
            require_tls: lease.require_tls,
        };
        let letter = Letter::offer(&offer, &note, sealed);
        self.send(addressing, letter).await?;
        tracing::info!(message_id = %id, to = offer.to, "certified message offered");
        self.follow(lease, recipient, true).await
    }

    pub(super) async fn send(
        &self,
        addressing: Addressing<'_>,
        letter: Letter,
    ) -> anyhow::Result<()> {
        let Context {
            submit,
            name,
            hostname,
            ..
        } = &self.context;
        Box::pin(letters::send(submit, name, hostname, addressing, letter)).await
    }
}

/// Returns "delivered" outcomes for an automatic answer that this relay has consumed instead of
/// relaying it.
fn taken(lease: &Lease) -> Vec<RecipientOutcome> {
    let mut outcomes = HopFailure::own((2, 0, 0), "certified: answer recorded").for_all(lease);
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
        let kind = |state| settled("bob@b.example", &state).map(|failure| failure.kind);
        for (state, expected) in [
            (Ok(State::Released), None),
            (Ok(State::Offered), Some(OutcomeKind::Deferred)),
            (Ok(State::Submitted), Some(OutcomeKind::Deferred)),
            (Ok(State::Unspecified), Some(OutcomeKind::Deferred)),
            (Ok(State::Refused), Some(OutcomeKind::Failed)),
            (Ok(State::Expired), Some(OutcomeKind::Failed)),
            (
                Err(anyhow::anyhow!("no quorum")),
                Some(OutcomeKind::Deferred),
            ),
        ] {
            let text = format!("{state:?}");
            assert_eq!(kind(state), expected, "{text}");
        }
    }
}
