//! The CRLs of the issuers of learnt certificates. Each relay fetches them in the background, and keeps them in memory.
use crate::resolve::{Resolver, sts::WebClient};
use moka::{policy::EvictionPolicy, sync::Cache};
use sealane_content::{CertifiedPartner, CrlSource, FetchedCrl, Listing};
use sealane_runtime::{blocking, world};
use sealane_types::sanitize;
use sealane_wire::v1::Learning;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{Semaphore, watch},
    time::{Instant, timeout, timeout_at},
};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, debug_span};

/// The size of all lists together in DER, in bytes. Parsed, they take about three times as much.
const MAX_CACHED_BYTES: u64 = 32 << 20;
/// What an entry counts beside its list, in bytes. It bounds their number.
const ENTRY_BYTES: usize = 8 << 10;
const MAX_CONCURRENT_FETCHES: usize = 4;
/// Timeout for each address of a list.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause before a list is fetched again that is missing or has expired.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// How long after the start of a fetch a delivery waits for it.
const DELIVERY_WAIT: Duration = Duration::from_secs(10);
const MAX_FAILURE_BYTES: usize = 300;

/// What is known about the revocation of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Standing {
    Good,
    /// It is suspended, which a later list may lift.
    OnHold,
    Revoked,
    /// There is no current list, for this reason.
    Unknown(String),
}

/// What a relay has of one source.
#[derive(Debug, Default)]
struct State {
    list: Option<FetchedCrl>,
    /// When the latest fetch began.
    tried_at: Option<Instant>,
    is_fetching: bool,
    /// Why the latest fetch failed.
    failure: Option<String>,
}

impl State {
    /// Whether a fetch should begin. `now` is in seconds since 1970.
    fn is_due(&self, settings: &Learning, now: i64) -> bool {
        let is_current = self.failure.is_none() && self.list.as_ref().is_some_and(|list| now <= list.expires_at());
        let refresh = Duration::from_millis(settings.refresh_ms);
        let interval = if is_current { refresh } else { refresh.min(RETRY_INTERVAL) };
        !self.is_fetching && self.tried_at.is_none_or(|at| at.elapsed() >= interval)
    }

    /// An older list never replaces a newer one, because anybody on the path can replay one.
    fn record(&mut self, fetched: Result<FetchedCrl, String>) {
        self.is_fetching = false;
        self.failure = match fetched {
            Ok(new) if self.list.as_ref().is_some_and(|old| new.issued_at() < old.issued_at()) => {
                Some("the server has an older list than before".to_owned())
            }
            Ok(new) => {
                self.list = Some(new);
                None
            }
            Err(why) => Some(sanitize(why.as_bytes(), MAX_FAILURE_BYTES)),
        };
    }

    fn standing(&self, partner: &CertifiedPartner, settings: &Learning, now: i64) -> Standing {
        let grace = i64::try_from(settings.grace_ms / 1000).unwrap_or(i64::MAX);
        let what = match self.list.as_ref().map(|list| (list.lists(partner), list.expires_at())) {
            Some((Some(Listing::Revoked), _)) => return Standing::Revoked,
            Some((Some(Listing::OnHold), _)) => return Standing::OnHold,
            Some((Some(Listing::Good), expires_at)) if now <= expires_at.saturating_add(grace) => {
                return Standing::Good;
            }
            Some((Some(Listing::Good), _)) => "has expired",
            Some((None, _)) => "is about other certificates",
            None => "has not been fetched",
        };
        Standing::Unknown(match &self.failure {
            Some(why) => format!("its issuer's CRL {what} ({why})"),
            None => format!("its issuer's CRL {what}"),
        })
    }
}

type Entry = Arc<watch::Sender<State>>;

/// The cache of CRLs. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct RevocationLists {
    resolver: Arc<Resolver>,
    web: WebClient,
    /// The entries by [`CrlSource::id`].
    entries: Cache<Vec<u8>, Entry>,
    turns: Arc<Semaphore>,
    stop: CancellationToken,
}

fn now() -> i64 {
    i64::try_from(world::now_ms() / 1000).unwrap_or(i64::MAX)
}

impl RevocationLists {
    /// Creates an empty cache, whose fetches end with `stop`.
    pub(super) fn new(resolver: Arc<Resolver>, web: WebClient, stop: CancellationToken) -> Self {
        let weigh = |_: &Vec<u8>, entry: &Entry| {
            let bytes = entry.borrow().list.as_ref().map_or(0, FetchedCrl::size);
            u32::try_from(bytes + ENTRY_BYTES).unwrap_or(u32::MAX)
        };
        let entries = Cache::builder().max_capacity(MAX_CACHED_BYTES).weigher(weigh);
        Self {
            resolver,
            web,
            entries: entries.eviction_policy(EvictionPolicy::lru()).build(),
            turns: Arc::new(Semaphore::new(MAX_CONCURRENT_FETCHES)),
            stop,
        }
    }

    /// Looks a certificate up, and begins to fetch its list if that is due. Only with `may_wait` does that fetch
    /// count for this call.
    ///
    /// # Cancel safety
    /// A fetch goes on.
    pub(super) async fn standing(&self, partner: &CertifiedPartner, settings: &Learning, may_wait: bool) -> Standing {
        let Some(source) = partner.crl_source() else {
            return Standing::Good;
        };
        let entry = self.entries.get_with(source.id(), Entry::default);
        let begins = entry.send_if_modified(|state| {
            let is_due = state.is_due(settings, now());
            if is_due {
                state.is_fetching = true;
                state.tried_at = Some(Instant::now());
            }
            is_due
        });
        if begins {
            let fetch = self.clone().fetch(source, settings.private_hosts.clone(), entry.clone());
            tokio::spawn(self.stop.clone().run_until_cancelled_owned(fetch).instrument(debug_span!("crl.fetch")));
        }
        let (tried_at, has_failed) = {
            let state = entry.borrow();
            (state.tried_at, state.failure.is_some())
        };
        let standing = || entry.borrow().standing(partner, settings, now());
        // While a server is down, mail that the old list allows does not wait for each new try.
        if let Some(tried_at) = tried_at.filter(|_| may_wait && !(has_failed && standing() == Standing::Good)) {
            let mut changes = entry.subscribe();
            let _ = timeout_at(tried_at + DELIVERY_WAIT, changes.wait_for(|state| !state.is_fetching)).await;
        }
        standing()
    }

    async fn fetch(self, source: CrlSource, private_hosts: Vec<String>, entry: Entry) {
        let _turn = self.turns.acquire().await;
        let mut fetched = Err(String::new());
        for url in &source.urls {
            let download = timeout(FETCH_TIMEOUT, Box::pin(self.resolver.download_crl(&self.web, url, &private_hosts)));
            let reader = source.clone();
            let read = match download.await {
                Ok(Ok(file)) => blocking::run(move || reader.read(&file)).await.unwrap_or_else(|e| Err(e.to_string())),
                Ok(Err(why)) => Err(why),
                Err(_) => Err(format!("no answer within {} s", FETCH_TIMEOUT.as_secs())),
            };
            fetched = read.map_err(|why| format!("{url}: {why}"));
            match &fetched {
                Ok(_) => break,
                Err(why) => tracing::warn!(why, "a CRL cannot be fetched"),
            }
        }
        entry.send_modify(|state| state.record(fetched));
        // Inserting it again makes the cache weigh it.
        self.entries.insert(source.id(), entry);
    }
}
