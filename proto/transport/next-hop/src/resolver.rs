//! The resolver of a relay node.
mod clients;
mod completions;
mod dane;
mod keys;
mod records;
mod relays;

pub use clients::SenderDomain;

use super::{
    AddressGuard, Dnssec, Hop, HopSource, HostEvidence, MAX_ADDRESSES, MAX_EXCHANGES, ResolveError, StaticRoute,
    TrustAnchors,
    dns::{self, Answer, Missing},
    dnssec::{Dns, PRIVATE_ZONES, Validate},
    exchange::{self, Exchange, Exchanges},
    sts::{Mode, StsPolicies, StsPolicy, StsProblems},
};
use completions::Completions;
use futures_util::future::join_all;
use hickory_resolver::net::NetError;
use sealane_tls_policy::{self as table, MxSecurity};
use sealane_types::DomainName;
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, timeout_at};

pub use keys::{PublishedKeys, WkdError};

/// Settings of the resolver.
#[derive(Clone)]
pub struct ResolverOptions {
    /// DNS servers in the order to ask them; empty: those of `resolv_conf`.
    pub nameservers: Vec<SocketAddr>,
    /// The system's name servers and search list. Default: `/etc/resolv.conf`.
    pub resolv_conf: PathBuf,
    /// The addresses that take precedence over DNS. Default: `/etc/hosts`.
    pub hosts_file: Option<PathBuf>,
    /// Where DNSSEC signatures are validated. Default: nowhere.
    pub dnssec: Dnssec,
    /// The DNSSEC trust anchors. Default: the root zone's keys.
    pub anchors: Arc<TrustAnchors>,
    /// Zones whose names this process does not validate. Default: [`PRIVATE_ZONES`].
    pub insecure_zones: Vec<DomainName>,
    /// The cache of MTA-STS policies. `None` disables MTA-STS.
    pub sts: Option<Arc<StsPolicies>>,
    /// Whether to connect to loopback, private and link-local addresses from DNS. Default: false.
    pub allow_private: bool,
    /// This relay's own host names in lower case, for detecting MX loops.
    pub own_names: Vec<String>,
    /// The port of MX hosts: 25, except in tests.
    pub exchange_port: u16,
    /// Timeout for one query to one server. Default 5 s.
    pub query_timeout: Duration,
    /// Timeout for all lookups of one destination. Default 30 s.
    pub deadline: Duration,
}

impl Default for ResolverOptions {
    fn default() -> Self {
        Self {
            nameservers: Vec::new(),
            resolv_conf: "/etc/resolv.conf".into(),
            hosts_file: Some("/etc/hosts".into()),
            dnssec: Dnssec::Ignore,
            anchors: Arc::default(),
            insecure_zones: PRIVATE_ZONES.map(|zone| DomainName::parse(zone).expect("a valid name")).into(),
            sts: None,
            allow_private: false,
            own_names: Vec::new(),
            exchange_port: 25,
            query_timeout: Duration::from_secs(5),
            deadline: Duration::from_secs(30),
        }
    }
}

impl std::fmt::Debug for ResolverOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ResolverOptions")
            .field("nameservers", &self.nameservers)
            .field("dnssec", &self.dnssec)
            .field("allow_private", &self.allow_private)
            .finish_non_exhaustive()
    }
}

/// The next hops of a destination, with its DANE and MTA-STS data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolved {
    /// The hops, in the order to try them. Never empty.
    pub hops: Vec<Hop>,
    /// The temporary lookup failure of an MX host that ranks before all of `hops`, if any.
    pub better_mx_failure: Option<ResolveError>,
    /// The temporary lookup failure of an MX host that ranks after one of `hops`, if any.
    pub worse_mx_failure: Option<ResolveError>,
    /// Whether the host names are authentic, through DNSSEC or a configured route.
    pub mx: MxSecurity,
    /// The DNSSEC status and TLSA records of each host, keyed by [`Hop::evidence_key`].
    pub hosts: BTreeMap<String, Arc<HostEvidence>>,
    /// The MTA-STS policy of the domain, if there is one.
    pub sts: Option<Arc<StsPolicy>>,
    /// Problems that occurred while looking for the MTA-STS policy.
    pub sts_problems: StsProblems,
}

impl Resolved {
    fn new(hops: Vec<Hop>, mx: MxSecurity) -> Self {
        Self {
            hops,
            better_mx_failure: None,
            worse_mx_failure: None,
            mx,
            hosts: BTreeMap::new(),
            sts: None,
            sts_problems: StsProblems::default(),
        }
    }

    /// Returns the one hop of a route that names a Unix socket, for which nothing is looked up.
    pub fn unix_socket(path: &str) -> Self {
        Self::new(vec![Hop::unix_socket(path)], MxSecurity::Secure)
    }

    /// Returns the DNSSEC status and TLSA records of a host. An unknown host is insecure.
    pub fn evidence(&self, host: &str) -> Arc<HostEvidence> {
        let known = self.hosts.get(host).cloned();
        known.unwrap_or_else(|| Arc::new(HostEvidence::INSECURE))
    }

    /// Returns how the MTA-STS policy applies to a host.
    pub fn sts(&self, host: &str) -> table::StsPolicy {
        match &self.sts {
            Some(policy) => match (policy.mode, policy.matches_host(host)) {
                (Mode::Enforce, true) => table::StsPolicy::Match,
                (Mode::Enforce, false) => table::StsPolicy::NoMatch,
                (Mode::Testing, _) => table::StsPolicy::Testing,
                (Mode::None, _) => table::StsPolicy::None,
            },
            None => table::StsPolicy::None,
        }
    }
}

/// Finds the addresses of destinations. Cheap to share; caches by TTL.
pub struct Resolver {
    dns: Dns,
    guard: AddressGuard,
    options: ResolverOptions,
    completions: Completions,
}

impl std::fmt::Debug for Resolver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Resolver").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Resolver {
    /// Fails if `dnssec: server` meets a name server on another machine. With `dnssec: auto`
    /// or `require` it must be called inside a runtime, on which it starts its tasks.
    pub fn new(options: ResolverOptions) -> Result<Self, NetError> {
        let guard = AddressGuard { allow_private: options.allow_private };
        Ok(Self { dns: Dns::open(&options)?, guard, options, completions: Completions::default() })
    }

    /// Ignores `/etc/hosts`, for a caller that wants to see what other machines see.
    #[must_use]
    pub fn without_hosts_file(mut self) -> Self {
        self.dns.ignore_hosts_file();
        self
    }

    /// Returns the filter for private addresses.
    pub fn guard(&self) -> AddressGuard {
        self.guard
    }

    /// Returns why no answer can be secure, or `None` if answers are validated.
    pub async fn why_not_validated(&self) -> Option<String> {
        self.dns.current().why_not_validated().await
    }

    /// Returns each host of a route that a search domain has recently completed although it has a dot, with the name
    /// that was found. The search domains of a Kubernetes cluster do not count.
    pub fn completed_hosts(&self) -> Vec<(String, String)> {
        self.completions.list()
    }

    /// Reports that no host met the domain's MTA-STS policy, so that a newer one is looked for.
    pub async fn mark_policy_stale(&self, domain: &DomainName) {
        if let Some(sts) = &self.options.sts {
            sts.mark_policy_stale(domain.as_str()).await;
        }
    }

    /// Whether `name` is one of this relay's own host names.
    pub fn is_own(&self, name: &str) -> bool {
        let own = &self.options.own_names;
        own.iter().any(|own| own.eq_ignore_ascii_case(name))
    }

    /// Resolves a destination to its hops. At the deadline, returns the hops found so far.
    ///
    /// # Cancel safety
    /// Cancel safe: only the pending queries are lost.
    pub async fn resolve(&self, domain: &DomainName, route: Option<&StaticRoute>) -> Result<Resolved, ResolveError> {
        let until = Instant::now() + self.options.deadline;
        match (route, domain.literal()) {
            (Some(route), _) => self.route(route, until).await,
            (None, Some(address)) => {
                let hops = self.literal(address)?;
                Ok(Resolved::new(hops, MxSecurity::Insecure))
            }
            (None, None) => {
                let domain = domain.as_str();
                let sts = async {
                    match &self.options.sts {
                        Some(sts) => sts.of(&self.dns, domain).await,
                        None => (None, StsProblems::default()),
                    }
                };
                let (resolved, sts) = tokio::join!(self.exchanges(domain, until), Box::pin(sts));
                let (sts, sts_problems) = sts;
                Ok(Resolved { sts, sts_problems, ..resolved? })
            }
        }
    }

    /// Resolves a static route. The operator chose its host name, so the name counts as secure.
    async fn route(&self, route: &StaticRoute, until: Instant) -> Result<Resolved, ResolveError> {
        let port = route.effective_port();
        let hop = |host: &str, ip| {
            let host = host.trim_end_matches('.').to_ascii_lowercase();
            Hop {
                lmtp: route.lmtp,
                implicit_tls: route.implicit_tls,
                smtps_relay: route.smtps_relay,
                login: route.login.clone(),
                ..Hop::new(host, SocketAddr::new(ip, port), HopSource::Route)
            }
        };
        if let Some(ip) = route.address() {
            let hops = vec![hop(&ip.to_string(), ip)];
            return Ok(Resolved::new(hops, MxSecurity::Secure));
        }
        // An unresolvable route is a configuration error or an outage, and never the recipient's
        // fault. So defer the mail instead of bouncing it.
        let found = dns::addresses(&self.dns, &route.host, Validate::No);
        let found = with_deadline(until, found).await.map_err(|missing| match missing {
            Missing::Temporary(text) => ResolveError::Temporary(text),
            Missing::Bogus => ResolveError::Bogus,
            Missing::NoDomain | Missing::NoData { .. } => {
                ResolveError::Temporary("the host of the route has no address".into())
            }
        })?;
        if let Some(queried) = found.value.names.last() {
            self.completions.note(&route.host, queried, &self.dns.current().search_list());
        }
        let (addresses, evidence) = self.route_evidence(found.value, port, until).await;
        let addresses = addresses.into_iter().take(MAX_ADDRESSES);
        let hops: Vec<Hop> = addresses.map(|ip| hop(&route.host, ip)).collect();
        let mut resolved = Resolved::new(hops, MxSecurity::Secure);
        if let Some(hop) = resolved.hops.first() {
            resolved.hosts.insert(hop.host.clone(), Arc::new(evidence));
        }
        Ok(resolved)
    }

    fn literal(&self, ip: IpAddr) -> Result<Vec<Hop>, ResolveError> {
        if !self.guard.permits(ip, HopSource::Literal) {
            return Err(ResolveError::NoRoute("the address is not routable from here"));
        }
        let address = SocketAddr::new(ip, self.options.exchange_port);
        Ok(vec![Hop::new(ip.to_string(), address, HopSource::Literal)])
    }

    async fn exchanges(&self, domain: &str, until: Instant) -> Result<Resolved, ResolveError> {
        let found = match with_deadline(until, dns::exchanges(&self.dns, domain, Validate::Yes)).await {
            Ok(found) => found,
            // Without MX records, the domain itself is the implicit MX (RFC 5321 section 5.1).
            Err(Missing::NoData { secure }) => {
                Answer { value: vec![Exchange { preference: 0, host: domain.to_owned() }], secure }
            }
            Err(Missing::NoDomain) => return Err(ResolveError::NoDomain),
            Err(Missing::Bogus) => return Err(ResolveError::Bogus),
            Err(Missing::Temporary(text)) => return Err(ResolveError::Temporary(text)),
        };
        let mx = if found.secure { MxSecurity::Secure } else { MxSecurity::Insecure };
        let own = &self.options.own_names;
        let hosts = match exchange::order(found.value, own, MAX_EXCHANGES, &mut rand::rng()) {
            Exchanges::Null => return Err(ResolveError::NullMx),
            Exchanges::Own => return Err(ResolveError::Loop),
            Exchanges::Hosts(hosts) => hosts,
        };
        // Resolve all hosts in parallel, so that one that times out does not use up the deadline.
        let all = join_all(hosts.iter().map(|host| self.addresses(host, until)));
        let relays = async {
            // Unsigned SRV records would be ignored, so query them only if the MX lookup was
            // secure.
            match mx {
                MxSecurity::Secure => self.relay_ports(domain, until).await,
                _ => Vec::new(),
            }
        };
        let (all, relays) = tokio::join!(all, Box::pin(relays));
        let mut hops = Vec::new();
        let mut evidence = BTreeMap::new();
        // The lookup failures of hosts that rank before the first hop, and after it.
        let mut better_mx_failure = None;
        let mut worse_mx_failure = None;
        let mut refused = false;
        for (host, found) in hosts.into_iter().zip(all) {
            match found {
                Ok((found, proven)) => {
                    evidence.insert(host.clone(), Arc::new(proven));
                    for ip in found {
                        if self.guard.permits(ip, HopSource::Exchange) {
                            let address = SocketAddr::new(ip, self.options.exchange_port);
                            hops.push(Hop::new(host.clone(), address, HopSource::Exchange));
                        } else {
                            refused = true;
                            tracing::info!(domain, host, %ip, "skipped a private address of an MX host");
                        }
                    }
                }
                Err(missing @ (Missing::Temporary(_) | Missing::Bogus)) => {
                    let failure = if hops.is_empty() { &mut better_mx_failure } else { &mut worse_mx_failure };
                    *failure = Some(match missing {
                        Missing::Temporary(text) => ResolveError::Temporary(text),
                        _ => ResolveError::Bogus,
                    });
                }
                Err(_) => {}
            }
            if hops.len() >= MAX_ADDRESSES {
                hops.truncate(MAX_ADDRESSES);
                break;
            }
        }
        if !relays.is_empty() {
            return Ok(relays::put_first(relays, hops, evidence, worse_mx_failure.or(better_mx_failure)));
        }
        match (hops.is_empty(), better_mx_failure, refused) {
            (false, better_mx_failure, _) => {
                Ok(Resolved { better_mx_failure, worse_mx_failure, hosts: evidence, ..Resolved::new(hops, mx) })
            }
            (true, Some(error), _) => Err(error),
            (true, None, true) => {
                Err(ResolveError::NoRoute("no mail exchange has an address that is routable from here"))
            }
            (true, None, false) => Err(ResolveError::NoRoute("no mail exchange has an address")),
        }
    }

    async fn addresses(&self, host: &str, until: Instant) -> Result<(Vec<IpAddr>, HostEvidence), Missing> {
        let name = format!("{host}.");
        let found = with_deadline(until, dns::addresses(&self.dns, &name, Validate::Yes)).await?;
        let port = self.options.exchange_port;
        let evidence = self.evidence(&found, port, until).await;
        Ok((found.value.all, evidence))
    }
}

/// Runs a lookup, and turns reaching `until` into a temporary failure.
async fn with_deadline<T>(until: Instant, lookup: impl Future<Output = Result<T, Missing>>) -> Result<T, Missing> {
    match timeout_at(until, lookup).await {
        Ok(answer) => answer,
        Err(_) => Err(Missing::Temporary("no answer in time".into())),
    }
}

#[cfg(test)]
mod tests;
