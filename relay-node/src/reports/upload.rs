//! Uploads a relay's counts to the control plane. A request that fails is repeated with its sequence number,
//! so that a failover neither loses counts nor doubles them.
use super::{
    Context,
    sessions::add_sending_addresses,
    store::{Store, is_refusal},
};
use crate::resolve::Resolver;
use futures_util::{StreamExt, stream};
use prost::Message;
use sealane_mail_checks::report_addresses;
use sealane_reports::{registered_domain, tls};
use sealane_types::Mailbox;
use sealane_wire::{
    reports::{MAX_COUNTED_BYTES, compact, messages},
    v1::{self, ReportKind},
};
use std::{
    cmp::Reverse,
    collections::{BTreeSet, VecDeque},
};

/// The maximum number of concurrent DNS look-ups.
const MAX_CONCURRENT_LOOKUPS: usize = 16;
/// The maximum number of domains in one request. A request also ends once it has `REQUEST_BYTES`.
const MAX_DOMAINS_PER_REQUEST: usize = 500;
const REQUEST_BYTES: usize = 512 << 10;
/// The number of domains, those with the most mail, whose DMARC counts are uploaded at a time.
const MAX_DMARC_DOMAINS: usize = 1_000;
/// The bytes of requests that wait for the control plane. Beyond them, the oldest are dropped.
const MAX_PENDING_BYTES: usize = 16 << 20;

/// The counts that have left the counters, and that the control plane has not yet confirmed.
#[derive(Debug)]
pub(crate) struct Uploader {
    session: u64,
    sequence: u64,
    pending: VecDeque<v1::CountTlsSessionsRequest>,
}

impl Uploader {
    pub(crate) fn new() -> Self {
        Self { session: rand::random(), sequence: 0, pending: VecDeque::new() }
    }

    /// Uploads the counts for the domains that request reports, and discards the others.
    pub(crate) async fn upload(&mut self, context: &Context, store: &impl Store) -> anyhow::Result<()> {
        self.collect_tls(context).await;
        self.collect_dmarc(context).await;
        while self.pending.iter().map(Message::encoded_len).sum::<usize>() > MAX_PENDING_BYTES {
            self.pending.pop_front();
        }
        while let Some(request) = self.pending.front() {
            let result = store.count(request.clone()).await;
            if result.as_ref().err().is_none_or(is_refusal) {
                self.pending.pop_front();
            }
            result?;
        }
        Ok(())
    }

    async fn collect_tls(&mut self, context: &Context) {
        let counted = context.sessions.take();
        if context.submitter(ReportKind::Tls).is_none() {
            return;
        }
        for (day, domains) in counted {
            let wanted = look_up(domains, |sessions| with_rua(&context.resolver, sessions)).await;
            self.queue(day, wanted, |request| &mut request.domains);
        }
    }

    async fn collect_dmarc(&mut self, context: &Context) {
        let counted = context.dmarc.take();
        if !counted.is_empty() && context.submitter(ReportKind::Dmarc).is_none() {
            tracing::warn!("mail is not counted for DMARC reports, because no DKIM key would sign them");
            return;
        }
        for (day, mut domains) in counted {
            domains.sort_by_cached_key(|counts| Reverse(messages(&counts.rows)));
            domains.truncate(MAX_DMARC_DOMAINS);
            let wanted = look_up(domains, |counts| verified(&context.resolver, counts)).await;
            self.queue(day, wanted, |request| &mut request.dmarc);
        }
    }

    /// Divides `domains` among new requests, in whose `list` they go.
    fn queue<T: Message>(
        &mut self,
        day: u32,
        domains: Vec<T>,
        list: fn(&mut v1::CountTlsSessionsRequest) -> &mut Vec<T>,
    ) {
        let mut domains = domains.into_iter().peekable();
        while domains.peek().is_some() {
            self.sequence += 1;
            let mut request = v1::CountTlsSessionsRequest {
                session: self.session,
                sequence: self.sequence,
                day,
                ..Default::default()
            };
            let list = list(&mut request);
            let mut bytes = 0;
            while bytes < REQUEST_BYTES
                && list.len() < MAX_DOMAINS_PER_REQUEST
                && let Some(domain) = domains.next()
            {
                bytes += domain.encoded_len();
                list.push(domain);
            }
            self.pending.push_back(request);
        }
    }
}

/// Asks DNS about several domains at a time, and returns those that `ask` keeps.
async fn look_up<T, F: Future<Output = Option<T>>>(domains: Vec<T>, ask: impl Fn(T) -> F) -> Vec<T> {
    let asked = stream::iter(domains).map(ask).buffer_unordered(MAX_CONCURRENT_LOOKUPS);
    asked.collect::<Vec<_>>().await.into_iter().flatten().collect()
}

/// Adds the report destinations (`rua`) that the domain publishes in DNS. A failed look-up gives none.
async fn with_rua(resolver: &Resolver, mut sessions: v1::TlsSessions) -> Option<v1::TlsSessions> {
    let texts = resolver.texts(&format!("_smtp._tls.{}", sessions.domain)).await;
    let text = |record: &Vec<u8>| String::from_utf8_lossy(record).into_owned();
    let records: Vec<String> = texts.unwrap_or_default().iter().map(text).collect();
    sessions.rua = tls::destinations(&records);
    if sessions.rua.is_empty() {
        return None;
    }
    add_sending_addresses(&mut sessions).await;
    Some(sessions)
}

/// Adds the organizations whose limits the report counts against, unless no address may get it. If DNS
/// fails, the counts are kept, because the addresses are verified again before sending.
async fn verified(resolver: &Resolver, mut counts: v1::DmarcCounts) -> Option<v1::DmarcCounts> {
    let to = report_addresses(resolver, &counts.domain, &counts.rua).await;
    if to.as_ref().is_some_and(Vec::is_empty) {
        return None;
    }
    let hosts = to.iter().flatten().filter_map(Mailbox::domain);
    let names = hosts.map(|host| host.as_str()).chain([counts.domain.as_str()]);
    let organizations: BTreeSet<_> = names.map(|name| registered_domain(name).to_owned()).collect();
    counts.organizations = organizations.into_iter().collect();
    counts.rows = compact(counts.rows, MAX_COUNTED_BYTES);
    Some(counts)
}
