//! Recipient verification by callout: for domains that are configured for it, asks the next hop at
//! RCPT whether the mailbox exists.
use super::check::{Check, Context};
use crate::{
    accept::{Refused, envelope::Recipient},
    memory::cache,
    metrics::Refusal,
    queue::callout::{CalloutClient, CalloutResult},
};
use moka::sync::Cache;
use sealane_types::{DAY_SECONDS, EnhancedStatus, Mailbox, Reply, sanitize};
use sealane_wire::v1;
use std::{
    collections::{BTreeMap, HashMap},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// How long a positive callout result is cached before the mailbox is verified again.
const POSITIVE_TTL: Duration = Duration::from_secs(3600);
/// How long a positive result stays usable while the next hop gives no definite answer.
const MAX_STALE_AGE: Duration = Duration::from_secs(7 * DAY_SECONDS);
/// How long a negative result is cached. It is short, because the mailbox may be created soon.
const NEGATIVE_TTL: Duration = Duration::from_secs(300);
/// How long callouts for a domain are suspended after one timed out. Each callout that waits keeps
/// an inbound connection busy.
const TIMEOUT_BACKOFF: Duration = Duration::from_secs(60);
/// How long a callout without a result is reported, unless another one follows.
const FAILURE_LIFETIME: Duration = Duration::from_secs(3600);
/// The capacity of the cache of existing mailboxes.
const MAX_EXISTING: u64 = 50_000;
/// The capacity of the cache of rejected mailboxes.
const MAX_REFUSED: u64 = 10_000;
/// The maximum number of bytes of the next hop's reply that are quoted to the client.
const MAX_QUOTED_BYTES: usize = 300;

#[derive(Debug, Default)]
pub(super) struct Callout;

impl Check for Callout {
    async fn rcpt(&mut self, cx: Context<'_>, recipient: &mut Recipient) -> Result<(), Refused> {
        let policy = &cx.envelope.policy;
        let named = &*policy.domains().redirected(&recipient.named);
        if cx.envelope.client.is_submission() || !policy.domains().asks_next_hop(named) {
            return Ok(());
        }
        let identity = policy.domains().identity(named);
        let document = policy.domains().key_of(named);
        cx.acceptor.callouts.check(named, identity, document).await
    }
}

#[derive(Debug, Clone)]
struct CachedResult {
    /// The next hop's rejection, or `None` if it accepted the recipient.
    rejection: Option<Reply>,
    at: Instant,
}

/// The recipient verifier, with this relay's caches of callout results.
#[derive(Debug)]
pub(crate) struct RecipientVerifier {
    call_outs: CalloutClient,
    existing: Cache<String, CachedResult>,
    /// Rejected addresses have their own cache, because any client can fill it by guessing, and
    /// guesses must not evict existing mailboxes.
    refused: Cache<String, CachedResult>,
    /// The Domain documents whose latest callout timed out, and when. Domains would not do as keys,
    /// because a client can invent any number of subdomains.
    timed_out: Mutex<HashMap<String, Instant>>,
    /// The Domain documents whose latest callout has deferred its recipient, each with the time and the cause.
    failed: Mutex<BTreeMap<String, (Instant, String)>>,
}

impl RecipientVerifier {
    pub(crate) fn new(call_outs: CalloutClient) -> Self {
        Self {
            call_outs,
            existing: cache::lru(MAX_EXISTING),
            refused: cache::lru(MAX_REFUSED),
            timed_out: Mutex::default(),
            failed: Mutex::default(),
        }
    }

    /// Returns the domains whose recipients are deferred, because their callouts have no result.
    pub(crate) fn failures(&self) -> Vec<v1::CalloutFailure> {
        let mut failed = self.failed();
        failed.retain(|_, (at, _)| at.elapsed() < FAILURE_LIFETIME);
        let failures = failed.iter().map(|(document, (_, cause))| (document.clone(), cause.clone()));
        failures.map(|(document, cause)| v1::CalloutFailure { document, cause }).collect()
    }

    fn failed(&self) -> MutexGuard<'_, BTreeMap<String, (Instant, String)>> {
        self.failed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks that `mailbox` exists, from the cache or by a callout. `identity` is the cache key,
    /// which is the same for all spellings of the address. `document` is the key of its Domain.
    async fn check(&self, mailbox: &Mailbox, identity: String, document: String) -> Result<(), Refused> {
        let known = self.refused.get(&identity);
        let known = known.or_else(|| self.existing.get(&identity));
        let age = known.as_ref().map(|k| k.at.elapsed());
        let result = match (&known, age) {
            (Some(CachedResult { rejection: None, .. }), Some(age)) if age < POSITIVE_TTL => return Ok(()),
            (Some(CachedResult { rejection: Some(no), .. }), Some(age)) if age < NEGATIVE_TTL => {
                return Err(refused(no));
            }
            _ => self.ask(mailbox, document.clone()).await,
        };
        if !matches!(result, CalloutResult::Unknown(_) | CalloutResult::TimedOut) {
            self.failed().remove(&document);
        }
        match result {
            CalloutResult::Accepted => {
                self.remember(identity, None);
                Ok(())
            }
            CalloutResult::Rejected(reply) => {
                let no = refused(&reply);
                self.remember(identity, Some(reply));
                Err(no)
            }
            // Not cached, because an ASCII spelling of the address may have the same identity.
            CalloutResult::NeedsSmtpUtf8 => {
                let text = "The mailbox server does not accept non-ASCII addresses";
                Err(Refused { reply: Reply::new(553, (5, 6, 7), text), why: Refusal::Recipient })
            }
            CalloutResult::Unknown(_) | CalloutResult::TimedOut => {
                let why = match result {
                    CalloutResult::Unknown(why) => why,
                    _ => "no answer in time".to_owned(),
                };
                let existed = known.is_some_and(|k| k.rejection.is_none());
                let kept = existed && age.is_some_and(|age| age < MAX_STALE_AGE);
                tracing::info!(
                    recipient = %mailbox,
                    why,
                    taken = kept,
                    "the callout gave no definite result for the recipient"
                );
                if kept {
                    return Ok(());
                }
                self.failed().insert(document, (Instant::now(), why));
                let text = "This recipient cannot be checked now, try again later";
                Err(Refused { reply: Reply::new(451, (4, 4, 1), text), why: Refusal::Recipient })
            }
        }
    }

    async fn ask(&self, mailbox: &Mailbox, document: String) -> CalloutResult {
        let since = self.timed_out().get(&document).copied();
        if since.is_some_and(|since| since.elapsed() < TIMEOUT_BACKOFF) {
            return CalloutResult::TimedOut;
        }
        let result = self.call_outs.ask(mailbox.clone()).await;
        let mut timed_out = self.timed_out();
        if result == CalloutResult::TimedOut {
            timed_out.retain(|_, since| since.elapsed() < TIMEOUT_BACKOFF);
            timed_out.insert(document, Instant::now());
        } else {
            timed_out.remove(&document);
        }
        result
    }

    fn remember(&self, identity: String, rejection: Option<Reply>) {
        let (right, wrong) = match rejection {
            None => (&self.existing, &self.refused),
            Some(_) => (&self.refused, &self.existing),
        };
        wrong.invalidate(&identity);
        let at = Instant::now();
        right.insert(identity, CachedResult { rejection, at });
    }

    fn timed_out(&self) -> MutexGuard<'_, HashMap<String, Instant>> {
        self.timed_out.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Builds the 550 reply for a rejected recipient. It quotes the next hop's text, which may tell the
/// sender what to do.
fn refused(rejection: &Reply) -> Refused {
    let status = match rejection.enhanced {
        Some(EnhancedStatus(5, subject, detail)) => (5, subject, detail),
        _ => (5, 1, 1),
    };
    let words = sanitize(rejection.text.replace('\n', " ").as_bytes(), MAX_QUOTED_BYTES);
    Refused { reply: Reply::new(550, status, format!("The mailbox server says: {words}")), why: Refusal::Recipient }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use tokio::{sync::watch, time::advance};

    /// Returns a verifier with a fake next hop, a sender that sets its answer, and a count of its
    /// callouts.
    fn next_hop() -> (RecipientVerifier, watch::Sender<CalloutResult>, watch::Receiver<u32>) {
        let (call_outs, mut questions) = CalloutClient::new();
        let (set_result, result) = watch::channel(CalloutResult::Accepted);
        let (count, counted) = watch::channel(0);
        tokio::spawn(async move {
            while let Some(asked) = questions.recv().await {
                count.send_modify(|n| *n += 1);
                let answer = result.borrow().clone();
                asked.answer.send(answer).unwrap();
            }
        });
        (RecipientVerifier::new(call_outs), set_result, counted)
    }

    #[test]
    fn guessed_recipients_displace_only_the_oldest_guesses() {
        let recipients = RecipientVerifier::new(CalloutClient::new().0);
        recipients.remember("bob".into(), None);
        let no = Reply::new(550, (5, 1, 1), "no such user");
        for guess in 0..MAX_REFUSED + 10 {
            recipients.remember(guess.to_string(), Some(no.clone()));
        }
        recipients.refused.run_pending_tasks();
        assert_eq!(recipients.refused.entry_count(), MAX_REFUSED);
        assert!(recipients.refused.contains_key(&MAX_REFUSED.to_string()));
        assert!(recipients.existing.contains_key("bob"));
    }

    #[tokio::test(start_paused = true)]
    async fn callout_results_are_cached_and_outlive_their_ttl_while_the_next_hop_is_down() {
        let (recipients, set_result, asked) = next_hop();
        let check = async |local: &str| {
            let mailbox = Mailbox::parse(&format!("{local}@served.example")).unwrap();
            let checked = recipients.check(&mailbox, local.to_owned(), String::new()).await;
            checked.map_err(|refused| refused.reply.to_string())
        };
        assert_eq!(check("bob").await, Ok(()));
        let no = Reply::new(550, (5, 1, 1), "no such user");
        set_result.send_replace(CalloutResult::Rejected(no));
        assert_eq!(check("bob").await, Ok(()), "it is known");
        let result = "550 5.1.1 The mailbox server says: no such user";
        for _ in 0..2 {
            assert_eq!(check("eve").await, Err(result.to_owned()));
        }
        assert_eq!(*asked.borrow(), 2);

        set_result.send_replace(CalloutResult::Unknown("connection refused".into()));
        advance(POSITIVE_TTL).await;
        assert_eq!(check("bob").await, Ok(()), "it existed");
        for unknown in ["eve", "new"] {
            let result = check(unknown).await.unwrap_err();
            assert!(result.starts_with("451 4.4.1 "), "{result}");
        }
        assert_eq!(recipients.failures()[0].cause, "connection refused");
        advance(MAX_STALE_AGE).await;
        assert!(check("bob").await.is_err());

        set_result.send_replace(CalloutResult::Accepted);
        assert_eq!(check("eve").await, Ok(()), "somebody made it");
        assert_eq!((*asked.borrow(), recipients.failures()), (7, Vec::new()));

        set_result.send_replace(CalloutResult::NeedsSmtpUtf8);
        let result = check("j\u{fc}rgen").await.unwrap_err();
        assert!(result.starts_with("553 5.6.7 "), "{result}");
    }
}
