//! Validation by libunbound, with a cache of its verdicts.
use super::{TrustAnchors, forwarder::Forwarder};
use crate::{
    dns::{self, Missing},
    name_servers::{self, MAX_NEGATIVE_TTL, MIN_NEGATIVE_TTL, Pool},
};
use hickory_resolver::{
    lookup::Lookup,
    proto::{
        op::{Message, Query, ResponseCode},
        rr::{Name, Record},
    },
};
use moka::sync::Cache;
use sealane_unbound::{Config, Context, Error, Response, Security};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::task::JoinSet;

/// The maximum number of queries that libunbound has under way. Further ones wait for a socket.
const MAX_QUERIES: usize = 2048;
/// The size of our cache, counted in bytes of DNS messages.
const CACHE_BYTES: u64 = 4 << 20;
/// How long a bogus or failed look-up is cached.
const FAILURE_TTL: Duration = Duration::from_secs(5);

/// The options in which we differ from the defaults of unbound.conf(5).
const OPTIONS: [(&str, &str); 16] = [
    ("module-config", "validator iterator"),
    ("outgoing-interface", "127.0.0.1"),
    ("do-tcp", "no"),
    // The forwarder enforces the timeouts, so libunbound must never mark it as down. It resends a
    // query after three seconds in case loopback dropped it; the copy joins the pending query.
    ("infra-cache-min-rtt", "3000"),
    ("infra-host-ttl", "0"),
    ("outbound-msg-retry", "3"),
    ("val-max-restart", "1"),
    // This limits CNAME chains. The default of 11 is shorter than what name servers return.
    ("max-query-restarts", "30"),
    // A private name that public DNS denies must be deferred as bogus. These two would answer
    // NXDOMAIN from the cache without asking our name servers, and its mail would bounce.
    ("aggressive-nsec", "no"),
    ("harden-below-nxdomain", "no"),
    // Both send queries that only a full resolver has reason to send.
    ("qname-minimisation", "no"),
    ("trust-anchor-signaling", "no"),
    ("msg-cache-size", "2m"),
    ("rrset-cache-size", "8m"),
    ("key-cache-size", "4m"),
    ("neg-cache-size", "1m"),
];

#[derive(Clone)]
struct Cached {
    result: Result<Lookup, Missing>,
    expires: Instant,
    /// The size of the response in bytes.
    size: u32,
}

pub(super) struct Unbound {
    context: Arc<Context>,
    /// A cache in front of libunbound, which saves a round trip to its thread for each lookup.
    cache: Cache<Query, Cached>,
    /// The forwarder and the dispatcher of results. They end when this is dropped.
    _tasks: JoinSet<()>,
}

impl Unbound {
    pub(super) fn start(pool: Pool, anchors: &TrustAnchors, insecure_zones: &[Name]) -> Result<Self, Error> {
        let (forwarder, address) = Forwarder::bind(pool)?;
        let mut options = Vec::from(OPTIONS.map(|(name, value)| (name, value.to_owned())));
        options.push(("outgoing-range", MAX_QUERIES.to_string()));
        // Tell libunbound about the insecure zones too, because a public CNAME may lead into them.
        options.extend(insecure_zones.iter().map(|z| ("domain-insecure", z.to_ascii())));
        let context = Arc::new(Context::new(&Config {
            forwarder: address,
            trust_anchors: anchors.lines(),
            options,
            forwarded_local_zones: &["test.", "home.arpa."],
        })?);
        let mut tasks = JoinSet::new();
        tasks.spawn(forwarder.serve());
        let dispatcher = context.clone();
        tasks.spawn(async move {
            let Err(error) = dispatcher.dispatch().await;
            tracing::error!(%error, "DNSSEC validation stopped: restart this process");
        });
        let cache = Cache::builder().max_capacity(CACHE_BYTES).weigher(|_, cached: &Cached| cached.size);
        Ok(Self { context, cache: cache.build(), _tasks: tasks })
    }

    /// Looks up an absolute name. All records get the security status of the whole response.
    pub(super) async fn lookup(&self, query: Query) -> Result<Lookup, Missing> {
        let cached = self.cache.get(&query);
        if let Some(cached) = cached.filter(|cached| Instant::now() < cached.expires) {
            return cached.result;
        }
        let name = query.name().to_ascii();
        let response = self.context.resolve(&name, query.query_type().into()).await;
        let response = response.map_err(|e| Missing::Temporary(e.to_string()))?;
        if let Security::Bogus(reason) = &response.security {
            tracing::info!(name, reason, "DNSSEC validation failed");
        }
        let cached = read(&query, &response, Instant::now());
        self.cache.insert(query, cached.clone());
        cached.result
    }
}

fn read(query: &Query, response: &Response, now: Instant) -> Cached {
    let cached = |result, ttl| Cached {
        result,
        expires: now + ttl,
        // Charge at least 128 bytes, because even the entry for a short failure takes memory.
        size: u32::try_from(response.message.len().max(128)).unwrap_or(u32::MAX),
    };
    let failed = |why: String| cached(Err(Missing::Temporary(why)), FAILURE_TTL);
    let secure = match response.security {
        Security::Secure => true,
        Security::Insecure => false,
        Security::Bogus(_) => return cached(Err(Missing::Bogus), FAILURE_TTL),
    };
    let mut message = match Message::from_vec(&response.message) {
        Ok(message) => message,
        Err(error) => return failed(error.to_string()),
    };
    let code = message.metadata.response_code;
    if !matches!(code, ResponseCode::NoError | ResponseCode::NXDomain) {
        return failed("no name server could answer".to_owned());
    }
    let records = message.answers.iter().chain(&message.authorities);
    let ttl = records.map(|record| record.ttl).min().unwrap_or(0);
    let ttl = Duration::from_secs(ttl.into());
    let is_wanted = |record: &Record| record.record_type() == query.query_type();
    if !message.answers.iter().any(is_wanted) {
        let ttl = ttl.clamp(MIN_NEGATIVE_TTL, MAX_NEGATIVE_TTL);
        return cached(Err(dns::absent(code, secure)), ttl);
    }
    name_servers::set_security_status(&mut message, secure);
    let found = Lookup::new_with_deadline(query.clone(), message.answers, now + ttl);
    cached(Ok(found), ttl)
}
