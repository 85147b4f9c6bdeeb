//! Discovers recipients' keys that are not in the policy: first in DNSSEC-signed records, then in
//! the Web Key Directory (WKD) of their domain.
use super::{learning::LearntKeys, revocation_lists::RevocationLists};
use crate::{
    memory::cache,
    resolve::{PublishedKeys, Resolver, WkdError, sts::WebClient},
};
use futures_util::{StreamExt, stream};
use moka::sync::Cache;
use sealane_client::{LearntKeyClient, Members};
use sealane_content::{Keyring, RecipientKey, Recipients};
use sealane_runtime::{blocking, world};
use sealane_types::Mailbox;
use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};
use tokio::{
    sync::Mutex as AsyncMutex,
    time::{Instant, timeout_at},
};
use tokio_util::sync::CancellationToken;

/// The timeout for all look-ups of one message together.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(25);
/// The maximum number of concurrent look-ups for one message.
const MAX_CONCURRENT_LOOKUPS: usize = 16;
/// The capacity of the cache of look-up results, in mailboxes.
const MAX_CACHED_MAILBOXES: u64 = 10_000;
/// How long a key that was found is cached. The next two constants apply if there is no key, and if
/// the look-up failed. Every result is cached, because each query reveals a recipient.
const POSITIVE_TTL: Duration = Duration::from_secs(3600);
const NEGATIVE_TTL: Duration = Duration::from_secs(600);
const FAILURE_TTL: Duration = Duration::from_secs(60);

/// The source of a recipient's key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// The Protection document.
    Policy,
    /// The recipient's own signed mail.
    Learnt,
    /// An SMIMEA record (RFC 8162).
    Smimea,
    /// An OPENPGPKEY record (RFC 7929).
    Openpgpkey,
    /// The Web Key Directory of the recipient's domain.
    Wkd,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Source::Policy => "policy",
            Source::Learnt => "signed mail",
            Source::Smimea => "SMIMEA",
            Source::Openpgpkey => "OPENPGPKEY",
            Source::Wkd => "WKD",
        })
    }
}

/// The usable certificates and OpenPGP keys that were found for one mailbox.
#[derive(Debug, Default)]
pub(crate) struct Found {
    certificates: Recipients,
    keys: Vec<Keyring>,
    on_web: bool,
}

pub(super) type Certificate = (Vec<u8>, Source);
pub(super) type Key = (RecipientKey, Source);

impl Found {
    fn in_dns(mailbox: &Mailbox, published: PublishedKeys) -> Self {
        let name = mailbox.to_string();
        let certificates = published.certificates.iter();
        Self {
            certificates: certificates.filter_map(|der| Recipients::discovered(&name, der).ok()).collect(),
            keys: usable(&name, published.openpgp),
            on_web: false,
        }
    }

    fn on_web(mailbox: &Mailbox, key: Option<Vec<u8>>) -> Self {
        Self { certificates: Recipients::default(), keys: usable(&mailbox.to_string(), key), on_web: true }
    }

    fn is_empty(&self) -> bool {
        self.certificates.is_empty() && self.keys.is_empty()
    }

    /// Returns the best certificate and the first OpenPGP key that are valid at `now`.
    fn valid(&self, name: &str, now: u64) -> (Option<Certificate>, Option<Key>) {
        let certificate = self.certificates.find(name, now).map(<[u8]>::to_vec);
        let key = self.keys.iter().find_map(|k| k.find(name, now));
        let source = if self.on_web { Source::Wkd } else { Source::Openpgpkey };
        (certificate.map(|c| (c, Source::Smimea)), key.map(|key| (key, source)))
    }
}

/// Parses OpenPGP keys, and keeps those that name the mailbox or its whole domain (RFC 7929 section
/// 5.3).
fn usable(name: &str, keys: impl IntoIterator<Item = Vec<u8>>) -> Vec<Keyring> {
    let keys = keys.into_iter().filter_map(|key| Keyring::read_discovered(&key).ok());
    keys.filter(|key| key.names(name)).collect()
}

/// The result of the look-up for one mailbox. An error is the reason for a temporary failure.
type Answer = Result<Arc<Found>, String>;

/// The results of the look-ups for one message, by mailbox.
#[derive(Debug, Default)]
pub(crate) struct DiscoveredKeys(BTreeMap<String, Answer>);

impl DiscoveredKeys {
    /// Returns the result for `mailbox`, or `None` if it was not looked up.
    pub(super) fn of(&self, mailbox: &Mailbox) -> Option<&Answer> {
        self.0.get(&mailbox.to_string())
    }

    /// Returns the valid keys of the first of `addresses` that has any. If none has, a look-up that
    /// failed is the error.
    pub(super) fn first_valid(
        &self,
        addresses: &[Mailbox],
        now: u64,
    ) -> Result<(Option<Certificate>, Option<Key>), &str> {
        let mut outcome = Ok((None, None));
        for address in addresses {
            match self.of(address) {
                Some(Ok(found)) => match found.valid(&address.to_string(), now) {
                    (None, None) => {}
                    keys => return Ok(keys),
                },
                Some(Err(why)) => outcome = Err(why.as_str()),
                None => {}
            }
        }
        outcome
    }

    /// Whether a key is published for any of `addresses`, valid or not.
    pub(super) fn lists(&self, addresses: &[Mailbox]) -> bool {
        addresses.iter().filter_map(|address| self.of(address)).flatten().any(|found| !found.is_empty())
    }

    /// Publishes `key` for `owner`, as a Web Key Directory would. This has an effect only if
    /// `owner` was looked up.
    #[cfg(test)]
    pub(super) fn with_published(mut self, owner: &Mailbox, key: &[u8]) -> Self {
        if let Some(answer) = self.0.get_mut(&owner.to_string()) {
            *answer = Ok(Arc::new(Found::on_web(owner, Some(key.to_vec()))));
        }
        self
    }

    /// Returns results in which the look-up for `mailbox` has failed.
    #[cfg(test)]
    pub(super) fn failed(mailbox: &str) -> Self {
        Self([(mailbox.to_owned(), Err("no answer".to_owned()))].into())
    }
}

/// A cached result with its expiry time. It is `None` until the first look-up has finished.
type Entry = Arc<AsyncMutex<Option<(Instant, Answer)>>>;

/// The service that looks up recipients' keys and caches the results.
#[derive(Debug)]
pub(crate) struct KeyFinder {
    /// The DNS and HTTPS clients. Only tests have none.
    clients: Option<(Arc<Resolver>, WebClient)>,
    /// Only tests have none.
    pub(super) learnt: Option<LearntKeys>,
    entries: Cache<String, Entry>,
}

impl KeyFinder {
    /// Creates a finder whose work in the background ends with `stop`.
    pub(crate) fn new(resolver: Arc<Resolver>, web: WebClient, members: Members, stop: CancellationToken) -> Self {
        Self {
            learnt: Some(LearntKeys {
                table: LearntKeyClient::new(members),
                lists: RevocationLists::new(resolver.clone(), web.clone(), stop),
            }),
            clients: Some((resolver, web)),
            entries: cache::lru(MAX_CACHED_MAILBOXES),
        }
    }

    /// Returns a finder for which nobody has published a key.
    #[cfg(test)]
    pub(crate) fn finding_nothing() -> Self {
        Self { clients: None, learnt: None, entries: cache::lru(0) }
    }

    pub(super) async fn find(&self, mailboxes: Vec<Mailbox>) -> DiscoveredKeys {
        let until = Instant::now() + LOOKUP_TIMEOUT;
        let one = |mailbox: Mailbox| async move {
            let answer = timeout_at(until, self.one(&mailbox)).await;
            let late = || Err("no answer within 25 s".to_owned());
            (mailbox.to_string(), answer.unwrap_or_else(|_| late()))
        };
        let all = stream::iter(mailboxes).map(one).buffer_unordered(MAX_CONCURRENT_LOOKUPS);
        DiscoveredKeys(all.collect().await)
    }

    async fn one(&self, mailbox: &Mailbox) -> Answer {
        let Some((resolver, web)) = &self.clients else {
            return Ok(Arc::default());
        };
        // The lock makes concurrent messages to one recipient share a single look-up.
        let entry = self.entries.get_with(mailbox.to_string(), Entry::default);
        let mut known = entry.lock().await;
        if let Some((end, answer)) = &*known
            && Instant::now() < *end
        {
            return answer.clone();
        }
        let had_key = matches!(&*known, Some((_, Ok(found))) if !found.is_empty());
        let answer = self.ask(resolver, web, mailbox, had_key).await.map(Arc::new);
        let has_key =
            |found: &Arc<Found>| !matches!(found.valid(&mailbox.to_string(), world::now_ms() / 1000), (None, None));
        if let Some(learnt) = self.learnt.as_ref().filter(|_| answer.as_ref().is_ok_and(has_key)) {
            learnt.note_published(mailbox).await;
        }
        let ttl = match &answer {
            Ok(found) if !found.is_empty() => POSITIVE_TTL,
            Ok(_) => NEGATIVE_TTL,
            Err(why) => {
                tracing::info!(%mailbox, why, "the look-up of a recipient's keys failed");
                FAILURE_TTL
            }
        };
        *known = Some((Instant::now() + ttl, answer.clone()));
        answer
    }

    async fn ask(
        &self,
        resolver: &Resolver,
        web: &WebClient,
        mailbox: &Mailbox,
        had_key: bool,
    ) -> Result<Found, String> {
        let published = resolver.keys_in_dns(mailbox).await?;
        // Parsing a key verifies its signatures, which is too slow for an async worker.
        let found = blocking::in_place(|| Found::in_dns(mailbox, published));
        if !found.is_empty() {
            return Ok(found);
        }
        let key = match (resolver.key_from_wkd(web, mailbox).await, &self.learnt) {
            (Ok(key), _) => key,
            // Whoever can reset connections must not be able to hide a key that was there.
            (Err(WkdError::ClosedWildcard(_)), Some(learnt))
                if !had_key && matches!(learnt.has_published(mailbox).await, Ok(false)) =>
            {
                None
            }
            (Err(failure), _) => return Err(failure.to_string()),
        };
        Ok(blocking::in_place(|| Found::on_web(mailbox, key)))
    }
}
