//! Runs mail-auth's DKIM and ARC verification with keys that our own resolver fetched.
//!
//! mail-auth insists on holding a hickory resolver, but asks a cache first. It gets a resolver
//! without name servers, and a "cache" that answers every question: with the key if it was fetched,
//! and with a temporary error otherwise.
//!
//! Each verification first runs without keys. That is cheap, and settles what needs no DNS query,
//! such as an expired signature or a changed body.
use crate::{domain::normalize, rsa};
use hickory_resolver::{
    TokioResolver,
    config::{ResolveHosts, ResolverConfig},
    net::runtime::TokioRuntimeProvider,
    proto::op::ResponseCode,
};
use mail_auth::{
    ArcOutput, AuthenticatedMessage, DkimResult, DnsError, Error, MessageAuthenticator, Parameters, ResolverCache, Txt,
    common::{
        parse::TxtRecordParser,
        resolver::ToFqdn,
        verify::{DomainKey, VerifySignature},
    },
};
use sealane_next_hop::{Missing, Resolver};
use std::{
    borrow::Borrow,
    hash::Hash,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::timeout_at;

pub(crate) struct Verifier {
    library: MessageAuthenticator,
    resolver: Arc<Resolver>,
    /// The timeout for fetching the key of one DKIM signature, or all keys of an ARC chain.
    timeout: Duration,
}

impl Verifier {
    pub(crate) fn new(resolver: Arc<Resolver>, timeout: Duration) -> Self {
        let no_servers = ResolverConfig::from_parts(None, Vec::new(), Vec::new());
        let mut unused = TokioResolver::builder_with_config(no_servers, TokioRuntimeProvider::default());
        unused.options_mut().use_hosts_file = ResolveHosts::Never;
        let unused = unused.build().expect("only the set-up of encrypted DNS can fail, and that is not compiled in");
        Self { library: MessageAuthenticator(unused), resolver, timeout }
    }

    /// Verifies the signature of a message that has exactly one.
    ///
    /// # Cancel safety
    /// Cancelling only abandons the pending DNS query.
    pub(crate) async fn dkim(&self, message: &AuthenticatedMessage<'_>) -> DkimResult {
        let result = self.verify_dkim(message, &NO_KEYS).await;
        if !matches!(result, DkimResult::TempError(_)) {
            return result;
        }
        let names = message.dkim_headers.iter().map(|h| h.header.domain_key());
        let keys = self.fetch(names.collect()).await;
        self.verify_dkim(message, &keys).await
    }

    /// Verifies the message's ARC chain.
    ///
    /// # Cancel safety
    /// Cancelling only abandons the pending DNS query.
    pub(crate) async fn arc<'x>(&self, message: &'x AuthenticatedMessage<'x>) -> ArcOutput<'x> {
        let output = self.verify_arc(message, &NO_KEYS).await;
        if !matches!(output.result(), DkimResult::TempError(_)) {
            return output;
        }
        // In the order of verification: the newest message signature, then the seals from the
        // newest to the oldest. mail-auth has checked that there are at most 50.
        let sets = output.sets();
        let signature = sets.last().map(|set| set.signature.header.domain_key());
        let seals = sets.iter().rev().map(|set| set.seal.header.domain_key());
        let names = signature.into_iter().chain(seals).collect();
        let keys = self.fetch(names).await;
        let result = self.verify_arc(message, &keys).await.result().clone();
        output.with_result(result)
    }

    async fn verify_dkim(&self, message: &AuthenticatedMessage<'_>, keys: &Keys) -> DkimResult {
        let parameters = Parameters::new(message).with_txt_cache(keys);
        let outputs = Box::pin(self.library.verify_dkim(parameters)).await;
        let result = outputs.last().map(|output| output.result().clone());
        result.unwrap_or(DkimResult::None)
    }

    async fn verify_arc<'x>(&self, message: &'x AuthenticatedMessage<'x>, keys: &'x Keys) -> ArcOutput<'x> {
        let parameters = Parameters::new(message).with_txt_cache(keys);
        Box::pin(self.library.verify_arc(parameters)).await
    }

    /// Fetches keys in order, until the timeout or the first failure. Verification ends there too.
    async fn fetch(&self, names: Vec<String>) -> Keys {
        let deadline = tokio::time::Instant::now() + self.timeout;
        let mut keys = Keys(Vec::new());
        for name in names {
            let Ok(key) = timeout_at(deadline, Box::pin(self.fetch_key(&name))).await else {
                break;
            };
            let has_failed = key.is_err();
            keys.0.push((name.to_fqdn().into(), key.into()));
            if has_failed {
                break;
            }
        }
        keys
    }

    /// Returns the first usable key among the TXT records, or why the last one is unusable.
    async fn fetch_key(&self, name: &str) -> Result<DomainKey, Error> {
        let texts = self.resolver.texts(&normalize(name)).await;
        let texts = texts.map_err(|missing| {
            Error::Dns(match missing {
                Missing::NoDomain => DnsError::RecordNotFound(ResponseCode::NXDomain),
                Missing::NoData { .. } => DnsError::RecordNotFound(ResponseCode::NoError),
                Missing::Bogus | Missing::Temporary(_) => no_answer(),
            })
        })?;
        first_key(&texts).map(|(key, record)| rsa::accelerate(key, record))
    }
}

/// Returns the first usable key with its record, or why the last record is unusable.
pub(crate) fn first_key(texts: &[Vec<u8>]) -> Result<(DomainKey, &[u8]), Error> {
    let mut key = Err(Error::Dns(DnsError::InvalidRecordType));
    for text in texts {
        key = key.or_else(|_| Ok((DomainKey::parse(text)?, text.as_slice())));
    }
    key
}

/// The error that mail-auth takes as temporary.
fn no_answer() -> DnsError {
    DnsError::Resolver("no answer".to_owned())
}

/// The keys of one verification, by the names under which mail-auth asks for them.
struct Keys(Vec<(Box<str>, Txt)>);

static NO_KEYS: Keys = Keys(Vec::new());

impl ResolverCache<Box<str>, Txt> for Keys {
    /// Never returns `None`, which would make mail-auth turn to its own resolver.
    fn get<Q>(&self, name: &Q) -> Option<Txt>
    where
        Box<str>: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let mut entries = self.0.iter();
        match entries.find(|(own, _)| Borrow::<Q>::borrow(own) == name) {
            Some((_, key)) => Some(key.clone()),
            None => Some(Txt::Error(Error::Dns(no_answer()))),
        }
    }

    fn remove<Q>(&self, _: &Q) -> Option<Txt>
    where
        Box<str>: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        None
    }

    fn insert(&self, _: Box<str>, _: Txt, _: Instant) {}
}
