//! The automatic acceptance of a domain with `certified: accept`.
//!
//! It is signed before the offer is delivered, because the offer can be read only under its lease.
//! It is queued after the mailbox server has taken the offer.
use super::{
    Certifier, MAX_CERTIFIED_BYTES, answers,
    certifier::{offer_of, read},
    keys,
};
use crate::{
    letters::addressing::{Addressing, mailer_daemon},
    queue::lease::{ControlPlane, Lease},
};
use anyhow::{Context as _, ensure};
use sealane_evidence::{
    certified::{Offer, read_offer},
    sha256,
};
use sealane_policy::{Addressed, PolicySnapshot};
use sealane_runtime::blocking;
use sealane_wire::v1::CertifiedMail;
use sealane_wording::{ComposedMail, DomainAcceptance};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Bytes of the largest offer. Signing, encrypting and attaching the message can each encode it in base64.
const MAX_OFFER: u64 = 3 * MAX_CERTIFIED_BYTES;
/// The pause before the first retry. It doubles up to [`MAX_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// No attempt to queue an acceptance begins later than this after the first one.
const RETRY_FOR: Duration = Duration::from_secs(3600);

/// A signed acceptance that is not queued yet.
#[derive(Debug)]
pub(crate) struct Acceptance {
    offer: Offer,
    /// The mail with the signed answer.
    mail: ComposedMail,
    require_tls: bool,
}

impl Acceptance {
    /// Checks the offer in `mail` and signs the answer. An error is permanent.
    fn new(mail: &[u8], lease: &Lease, policy: &PolicySnapshot) -> anyhow::Result<Self> {
        let (note, sealed) = read_offer(mail).context("the mail brings no offer")?;
        let offer = offer_of(&note).context("the offer cannot be read")?;
        ensure!(lease.envelope.recipients.iter().any(|r| r.is_named(&offer.to)), "the offer is for somebody else");
        ensure!(sha256(&sealed) == offer.sealed, "the sealed message was changed");
        let domain = lease.envelope.destination.as_str();
        let answer = keys::accept(policy, domain, offer.id());
        let answer = answer.with_context(|| format!("{domain} has no DKIM key that is in use"))?;
        let recipient = offer.to.as_str();
        let mut mail = DomainAcceptance { domain, recipient }.compose(policy.domains().wording_style(recipient));
        mail.attach(answers::DOMAIN, answer.into_bytes());
        Ok(Self { offer, mail, require_tls: lease.envelope.parameters.require_tls })
    }
}

impl Certifier {
    /// Signs the acceptance of a leased offer. Returns `None` if its domain does not accept for its
    /// users, or cannot accept this offer.
    ///
    /// # Errors
    /// If the offer cannot be fetched now. Its delivery must then be deferred.
    pub(crate) async fn acceptance<C: ControlPlane>(
        &self,
        control: &C,
        lease: &Lease,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<Option<Acceptance>> {
        if lease.certified != CertifiedMail::Offer || !policy.domains().accepts_certified(&lease.envelope.destination) {
            return Ok(None);
        }
        let signed = if lease.content.size > MAX_OFFER {
            Err(anyhow::anyhow!("the message is too long"))
        } else {
            let _permit = self.permits.acquire().await?;
            let mail = read(control, lease, MAX_OFFER).await?;
            blocking::in_place(|| Acceptance::new(&mail, lease, policy))
        };
        let log = |e: &anyhow::Error| {
            let error = format!("{e:#}");
            tracing::warn!(message_id = %lease.key.id, error, "no certified message accepted for a domain");
        };
        Ok(signed.inspect_err(log).ok())
    }

    /// Puts an acceptance into the queue, and retries for up to [`RETRY_FOR`]. An attempt with an
    /// unknown outcome may leave a second copy there; the log records only the first answer.
    pub(crate) async fn queue_acceptance(&self, acceptance: &Acceptance) {
        let Offer { tx, to, from, .. } = &acceptance.offer;
        let send = || {
            let addressing = Addressing {
                purpose: "certified delivery",
                tx,
                kind: CertifiedMail::Answer,
                letter: None,
                from: mailer_daemon(&self.context.outbox.hostname),
                reverse_path: "",
                to: from,
                // The relay of that domain takes the answer, so that it reaches no mailbox.
                addressed: Addressed::Mailbox,
                route: None,
                fields: Vec::new(),
                require_tls: acceptance.require_tls,
            };
            addressing.send(&self.context.outbox, acceptance.mail.clone())
        };
        match retry(send).await {
            Ok(()) => tracing::info!(tx, to, "certified message accepted for a domain"),
            Err(e) => {
                let error = format!("{e:#}");
                tracing::error!(tx, to, error, "no certified message accepted for a domain");
            }
        }
    }
}

/// Repeats `attempt` with growing pauses until it succeeds or [`RETRY_FOR`] is over.
async fn retry<F>(mut attempt: impl FnMut() -> F) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<()>>,
{
    let deadline = Instant::now() + RETRY_FOR;
    let mut pause = FIRST_PAUSE;
    loop {
        match attempt().await {
            Err(e) if Instant::now() + pause <= deadline => {
                tracing::debug!(error = %format!("{e:#}"), "acceptance not queued, will retry");
            }
            result => return result,
        }
        sleep(pause).await;
        pause = MAX_PAUSE.min(pause * 2);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `retry` on an operation that fails `failures` times. Returns whether it succeeded, and
    /// the start of each attempt in milliseconds of paused time.
    async fn attempts(failures: usize) -> (bool, Vec<u128>) {
        let began = Instant::now();
        let mut times = Vec::new();
        let result = retry(|| {
            times.push(began.elapsed().as_millis());
            let fails = times.len() <= failures;
            async move {
                ensure!(!fails, "no shard has a leader");
                Ok(())
            }
        });
        (result.await.is_ok(), times)
    }

    #[tokio::test(start_paused = true)]
    async fn an_acceptance_is_retried_with_backoff_until_it_is_queued() {
        assert_eq!(attempts(0).await, (true, vec![0]));
        let times = vec![0, 250, 750, 1_750, 3_750, 7_750, 12_750, 17_750];
        assert_eq!(attempts(7).await, (true, times));
    }

    #[tokio::test(start_paused = true)]
    async fn retries_of_an_acceptance_end_after_an_hour() {
        let (queued, times) = attempts(usize::MAX).await;
        assert_eq!((queued, times.last()), (false, Some(&3_597_750)));
    }
}
