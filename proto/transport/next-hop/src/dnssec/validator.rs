//! The library that validates: libunbound, or hickory's validator where that is not installed.
use super::unbound::Unbound;
use crate::{
    ResolverOptions,
    dns::{self, Missing},
    name_servers::{self, Configuration, NameServers, Pool, Trust},
};
use hickory_resolver::{
    lookup::Lookup,
    net::NetError,
    proto::{op::Query, rr::Name},
};
use std::sync::Arc;

pub(super) enum Validator {
    Unbound(Box<Unbound>),
    /// The fallback for machines without libunbound. It judges some valid zones bogus and so defers
    /// their mail, which is still better than delivering without DANE or failing to start.
    Hickory(Box<NameServers>),
}

impl Validator {
    pub(super) fn start(
        options: &ResolverOptions,
        servers: &Configuration,
        pool: Pool,
        insecure_zones: &[Name],
    ) -> Result<Self, NetError> {
        match Unbound::start(pool, &options.anchors, insecure_zones) {
            Ok(unbound) => Ok(Self::Unbound(Box::new(unbound))),
            Err(error) => {
                tracing::warn!(
                    %error,
                    "libunbound cannot be used, and the built-in DNSSEC validator defers mail for \
                     some valid zones: install the package libunbound8, version 1.17.1 or newer"
                );
                Self::hickory(options, servers)
            }
        }
    }

    pub(super) fn hickory(options: &ResolverOptions, servers: &Configuration) -> Result<Self, NetError> {
        let trust = Trust::Signatures(Arc::new(options.anchors.for_hickory()));
        let servers = name_servers::open(servers, trust)?;
        Ok(Self::Hickory(Box::new(servers)))
    }

    /// Looks up an absolute name. Each record carries its security status.
    pub(super) async fn lookup(&self, query: Query) -> Result<Lookup, Missing> {
        match self {
            Self::Unbound(unbound) => unbound.lookup(query).await,
            Self::Hickory(servers) => {
                let found = servers.lookup(query.name().clone(), query.query_type());
                found.await.or_else(dns::recover)
            }
        }
    }
}
