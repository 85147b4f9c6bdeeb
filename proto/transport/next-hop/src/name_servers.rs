//! Queries name servers one after another in their configured order, and uses the first real
//! answer.
mod connection;
mod liveness;

pub(super) use connection::set_security_status;

use connection::Connector;
use hickory_resolver::{
    NameServerPool, PoolContext, Resolver, TlsConfig,
    config::{ConnectionConfig, NameServerConfig, ResolveHosts, ResolverConfig, ResolverOpts, ServerOrderingStrategy},
    net::{
        DnsError, NetError,
        xfer::{DnsHandle, FirstAnswer},
    },
    proto::{
        dnssec::TrustAnchors,
        op::{DnsRequest, DnsRequestOptions, Message, OpCode, Query},
    },
    system_conf::parse_resolv_conf,
};
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

/// The minimum time for which a negative answer is cached, also if it has no SOA record.
pub(super) const MIN_NEGATIVE_TTL: Duration = Duration::from_secs(30);
/// The maximum time for which a negative answer is cached.
pub(super) const MAX_NEGATIVE_TTL: Duration = Duration::from_secs(3600);

/// A caching resolver over all name servers.
pub(super) type NameServers = Resolver<Connector>;

/// The basis on which an answer counts as secure.
#[derive(Clone)]
pub(super) enum Trust {
    /// No answer is secure.
    Nothing,
    /// Signatures that validate up to these trust anchors.
    Signatures(Arc<TrustAnchors>),
    /// The server's AD bit. All servers must be on this machine, because anyone on the network path
    /// could set the bit (RFC 4035 section 4.9.3).
    Server,
}

/// Which servers are asked, and how.
#[derive(Clone)]
pub(super) struct Configuration {
    config: ResolverConfig,
    options: ResolverOpts,
    /// How long each server has to answer a query.
    timeout: Duration,
}

impl Configuration {
    /// Describes these servers, without a search list.
    pub(super) fn of(servers: &[SocketAddr], timeout: Duration) -> Self {
        let servers = servers.iter().copied().map(name_server).collect();
        Self::new(ResolverConfig::from_parts(None, Vec::new(), servers), ResolverOpts::default(), timeout)
    }

    /// Parses the content of resolv.conf. Fails if it names no server.
    pub(super) fn parse(resolv_conf: &[u8], timeout: Duration) -> Result<Self, NetError> {
        let (config, options) = parse_resolv_conf(resolv_conf)?;
        Ok(Self::new(config, options, timeout))
    }

    fn new(config: ResolverConfig, mut options: ResolverOpts, timeout: Duration) -> Self {
        options.edns0 = true;
        options.server_ordering_strategy = ServerOrderingStrategy::UserProvidedOrder;
        options.num_concurrent_reqs = 1;
        options.negative_min_ttl = Some(MIN_NEGATIVE_TTL);
        options.negative_max_ttl = Some(MAX_NEGATIVE_TTL);
        options.use_hosts_file = ResolveHosts::Never;
        // The pool's timeout covers all servers together, so multiply it by their number.
        let servers = u32::try_from(config.name_servers().len()).unwrap_or(u32::MAX);
        options.timeout = timeout.saturating_mul(servers.max(1));
        Self { config, options, timeout }
    }

    pub(super) fn search_list(&self) -> Vec<String> {
        self.config.search().iter().map(crate::dns::name_to_string).collect()
    }

    pub(super) fn addresses(&self) -> Vec<IpAddr> {
        self.config.name_servers().iter().map(|server| server.ip).collect()
    }
}

pub(super) fn open(servers: &Configuration, trust: Trust) -> Result<NameServers, NetError> {
    let Configuration { config, options, timeout } = servers.clone();
    let trusts_ad_bit = matches!(trust, Trust::Server);
    let remote = config.name_servers().iter().find(|s| !s.ip.is_loopback());
    if let Some(remote) = remote.filter(|_| trusts_ad_bit) {
        let why = format!("resolver.dnssec: \"server\" needs name servers on this machine, and {} is none", remote.ip);
        return Err(NetError::from(why));
    }
    let connector = Connector::new(&config, timeout, trusts_ad_bit);
    let mut builder = Resolver::builder_with_config(config, connector);
    *builder.options_mut() = options;
    if let Trust::Signatures(anchors) = trust {
        builder = builder.with_trust_anchor(anchors);
    }
    builder.build()
}

/// A pool of the name servers for raw DNSSEC queries: no cache, no search list, no CNAME following.
#[derive(Clone)]
pub(super) struct Pool(NameServerPool<Connector>);

impl Pool {
    pub(super) fn open(servers: &Configuration) -> Result<Self, NetError> {
        let Configuration { config, options, timeout } = servers.clone();
        let context = Arc::new(PoolContext::new(options, TlsConfig::new()?));
        let servers = config.name_servers().to_vec();
        let connector = Connector::new(&config, timeout, false);
        Ok(Self(NameServerPool::from_config(servers, context, connector)))
    }

    /// Sends a query with the DO bit. The response has the code NOERROR or NXDOMAIN.
    pub(super) async fn query(&self, query: Query, checking_disabled: bool) -> Result<Message, NetError> {
        let mut options = DnsRequestOptions::default();
        options.use_edns = true;
        options.edns_set_dnssec_ok = true;
        let mut request = DnsRequest::from_query(query, options);
        request.metadata.checking_disabled = checking_disabled;
        match self.0.send(request).first_answer().await {
            Ok(response) => Ok(response.into_message()),
            // hickory makes an error of a negative answer, and keeps its authority section.
            Err(NetError::Dns(DnsError::NoRecordsFound(none))) => {
                let mut response = Message::error_msg(0, OpCode::Query, none.response_code);
                response.authorities = none.authorities.as_deref().unwrap_or_default().to_vec();
                Ok(response)
            }
            Err(error) => Err(error),
        }
    }
}

fn name_server(address: SocketAddr) -> NameServerConfig {
    let connections = [ConnectionConfig::udp(), ConnectionConfig::tcp()]
        .into_iter()
        .map(|mut c| {
            c.port = address.port();
            c
        })
        .collect();
    // Trust a server's negative answer, and do not ask the next server.
    let trusted = true;
    NameServerConfig::new(address.ip(), trusted, connections)
}
