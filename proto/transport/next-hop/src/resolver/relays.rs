//! Discovers a domain's implicit-TLS relay ports through signed SRV records. They are authenticated
//! with DANE.
use super::{Hop, HopSource, HostEvidence, MAX_ADDRESSES, MAX_EXCHANGES, Resolved, Resolver, with_deadline};
use crate::{ResolveError, dns, dnssec::Validate, srv};
use futures_util::future::join_all;
use sealane_tls_policy::{HostSecurity, MxSecurity, Tlsa};
use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};
use tokio::time::Instant;

/// The hops of one announced host, and its DANE evidence.
type Relay = (Vec<Hop>, HostEvidence);

impl Resolver {
    /// Returns the domain's relay ports that DANE can authenticate. If there are none, for whatever
    /// reason, mail goes to the MX hosts under the domain's usual TLS policies.
    pub(super) async fn relay_ports(&self, domain: &str, until: Instant) -> Vec<Relay> {
        let found = match with_deadline(until, dns::srv_records(&self.dns, domain)).await {
            Ok(found) if found.secure => found.value,
            _ => return Vec::new(),
        };
        let own = &self.options.own_names;
        let all = srv::order(found, own, MAX_EXCHANGES, &mut rand::rng());
        let each = all.iter().map(|one| async move {
            let name = format!("{}.", one.host);
            let found = with_deadline(until, dns::addresses(&self.dns, &name, Validate::Yes)).await.ok()?;
            let evidence = self.evidence(&found, one.port, until).await;
            // A failed TLSA lookup may be an attack, so keep the host: delivery to it is then
            // deferred.
            let is_proven = matches!(evidence.security, HostSecurity::Secure(Tlsa::Usable | Tlsa::Error));
            if !is_proven {
                tracing::info!(
                    domain,
                    host = one.host,
                    port = one.port,
                    "skipped an announced relay port that has no usable TLSA records"
                );
                return None;
            }
            let addresses = found.value.all.into_iter().filter(|ip| self.guard.permits(*ip, HopSource::Exchange));
            let hops = addresses.map(|ip| Hop {
                implicit_tls: true,
                smtps_relay: true,
                ..Hop::new(one.host.clone(), SocketAddr::new(ip, one.port), HopSource::Exchange)
            });
            Some((hops.collect::<Vec<Hop>>(), evidence)).filter(|(hops, _)| !hops.is_empty())
        });
        join_all(each).await.into_iter().flatten().collect()
    }
}

/// Puts the relay ports before the MX hosts. Only MX hosts with usable TLSA records are kept, so
/// that blocking a relay port cannot cause a downgrade.
pub(super) fn put_first(
    relays: Vec<Relay>,
    mut exchanges: Vec<Hop>,
    mut evidence: BTreeMap<String, Arc<HostEvidence>>,
    worse_mx_failure: Option<ResolveError>,
) -> Resolved {
    exchanges.retain(|hop| {
        let known = evidence.get(&hop.host);
        known.is_some_and(|e| e.security == HostSecurity::Secure(Tlsa::Usable))
    });
    let mut hops = Vec::new();
    for (own, proven) in relays {
        if let Some(first) = own.first() {
            evidence.insert(first.evidence_key(), Arc::new(proven));
        }
        hops.extend(own);
    }
    hops.extend(exchanges);
    hops.truncate(MAX_ADDRESSES);
    Resolved { worse_mx_failure, hosts: evidence, ..Resolved::new(hops, MxSecurity::Secure) }
}
