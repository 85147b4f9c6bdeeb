//! The entry point for all DNS queries, with optional DNSSEC validation here or in the server.
//!
//! ```text
//!  Validate::No  ──► hickory's resolver ─────────────────────────► name servers
//!  Validate::Yes ──► cache ──► libunbound ──► forwarder (hickory) ──┘
//! ```
mod anchors;
mod forwarder;
mod probe;
mod system_files;
mod unbound;
mod validator;

pub use anchors::{TrustAnchors, anchors};
pub use sealane_config::relay::{Dnssec, PRIVATE_ZONES, zone};
pub(crate) use system_files::Dns;

use crate::{
    ResolverOptions,
    dns::{self, Missing},
    name_servers::{self, Configuration, NameServers, Pool, Trust},
};
use hickory_resolver::{
    Hosts,
    lookup::Lookup,
    net::NetError,
    proto::{
        op::Query,
        rr::{Name, RecordType},
    },
};
use probe::Probe;
use std::sync::Arc;
use tokio::task::JoinSet;
use validator::Validator;

/// Whether a look-up needs DNSSEC validation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Validate {
    /// The caller acts on the security status. The name must be absolute.
    Yes,
    /// The caller takes what the name servers answer.
    No,
}

/// The name servers, with and without validation, for one state of the system's files.
pub(crate) struct Sources {
    mode: Dnssec,
    servers: Configuration,
    /// The resolver without validation. With `dnssec: server` it reports the servers' AD bit.
    plain: NameServers,
    own: Option<Arc<LocalValidation>>,
    /// `/etc/hosts`, which takes precedence over DNS. Its entries are insecure.
    hosts: Arc<Hosts>,
}

/// What `dnssec: auto` and `dnssec: require` need.
struct LocalValidation {
    validator: Arc<Validator>,
    probe: Arc<Probe>,
    anchors: Arc<TrustAnchors>,
    insecure_zones: Vec<Name>,
    /// The probe's task, which is aborted when this is dropped.
    _task: JoinSet<()>,
}

impl LocalValidation {
    fn start(options: &ResolverOptions, servers: &Configuration) -> Result<Self, NetError> {
        let zones = options.insecure_zones.iter().map(|zone| Name::from_ascii(format!("{zone}.")));
        let insecure_zones = zones.collect::<Result<Vec<_>, _>>()?;
        let pool = Pool::open(servers)?;
        let validator = Arc::new(Validator::start(options, servers, pool.clone(), &insecure_zones)?);
        let probe = Arc::new(Probe::new(options.dnssec == Dnssec::Require));
        let mut task = JoinSet::new();
        if !probe.is_on() {
            task.spawn(probe.clone().run(pool, validator.clone()));
        }
        Ok(Self { validator, probe, anchors: options.anchors.clone(), insecure_zones, _task: task })
    }
}

impl Sources {
    pub(crate) fn search_list(&self) -> Vec<String> {
        self.servers.search_list()
    }

    /// Sets up the name servers. Where this process validates, it starts tasks on the current
    /// runtime, which end when the result is dropped.
    fn open(
        options: &ResolverOptions,
        servers: Configuration,
        hosts: Hosts,
        old: Option<&Self>,
    ) -> Result<Self, NetError> {
        // The same servers keep their verdict, so that validation that is on stays on.
        let kept = old.filter(|old| old.servers.addresses() == servers.addresses()).and_then(|old| old.own.clone());
        let (trust, own) = match options.dnssec {
            Dnssec::Auto | Dnssec::Require if kept.is_some() => (Trust::Nothing, kept),
            Dnssec::Auto | Dnssec::Require => (Trust::Nothing, Some(LocalValidation::start(options, &servers)?.into())),
            Dnssec::Server => (Trust::Server, None),
            Dnssec::Ignore => (Trust::Nothing, None),
        };
        let hosts = Arc::new(hosts);
        let mut plain = name_servers::open(&servers, trust)?;
        plain.set_hosts(hosts.clone());
        Ok(Self { mode: options.dnssec, servers, plain, own, hosts })
    }

    pub(crate) async fn lookup(&self, name: Name, kind: RecordType, validate: Validate) -> Result<Lookup, Missing> {
        let query = Query::query(name.clone(), kind);
        if let Some(found) = self.hosts.lookup_static_host(&query) {
            return Ok(found);
        }
        let plain = async |name| self.plain.lookup(name, kind).await.or_else(dns::recover);
        let own = self
            .own
            .as_ref()
            .filter(|own| validate == Validate::Yes && !own.anchors.exempt(&own.insecure_zones, &name));
        let Some(own) = own else {
            return plain(name).await;
        };
        if !own.probe.is_on() && own.probe.why_off().await.is_some() {
            let found = plain(name).await;
            if !matches!(found, Err(Missing::Temporary(_))) {
                own.probe.server_answered();
            }
            if own.probe.why_off().await.is_some() {
                return found;
            }
        }
        Box::pin(own.validator.lookup(query)).await
    }

    /// Returns whether `/etc/hosts` has an address for an absolute name.
    pub(crate) fn is_in_hosts_file(&self, name: &Name) -> bool {
        let has = |kind| self.hosts.lookup_static_host(&Query::query(name.clone(), kind));
        has(RecordType::A).or_else(|| has(RecordType::AAAA)).is_some()
    }

    /// Returns why no answer can be secure, or `None` if answers are validated.
    pub(crate) async fn why_not_validated(&self) -> Option<String> {
        match &self.own {
            Some(own) => own.probe.why_off().await,
            None => (self.mode == Dnssec::Ignore).then(|| "DNSSEC is ignored".to_owned()),
        }
    }

    /// Returns whether answers can be secure at all.
    pub(crate) fn is_validating(&self) -> bool {
        self.mode == Dnssec::Server || self.own.as_ref().is_some_and(|own| own.probe.is_on())
    }

    /// Empties the cache.
    #[cfg(test)]
    pub(crate) fn clear_cache(&self) {
        self.plain.clear_cache();
    }
}
