//! Finds the TLSA records of a host (RFC 7672 section 2.2).
use super::{Resolver, with_deadline};
use crate::{
    HostEvidence,
    dns::{self, Addresses, Answer, Missing},
    dnssec::Validate,
    tlsa,
};
use sealane_tls_policy::{HostSecurity, Tlsa};
use std::{net::IpAddr, slice};
use tokio::time::Instant;

fn secure_host(tlsa: Tlsa, base: &str) -> HostEvidence {
    HostEvidence { security: HostSecurity::Secure(tlsa), base: base.to_owned(), records: Vec::new() }
}

impl Resolver {
    /// Returns what DNSSEC proves of a host whose addresses were validated.
    ///
    /// TLSA records are looked up only at names in signed zones, because some name servers of
    /// unsigned zones fail such queries (RFC 7672 section 2.2.2).
    pub(super) async fn evidence(&self, host: &Answer<Addresses>, port: u16, until: Instant) -> HostEvidence {
        match host.value.names.as_slice() {
            // Try the final CNAME target first, then the original name (RFC 7672 section 2.2.3).
            names if host.secure => self.first_tlsa(names, port, until).await,
            // The chain ends in an unsigned zone, but its first name may still be signed.
            [_, alias] if self.dns.current().is_validating() => {
                match with_deadline(until, dns::is_secure_alias(&self.dns, alias)).await {
                    Ok(true) => self.first_tlsa(slice::from_ref(alias), port, until).await,
                    Ok(false) | Err(Missing::NoData { .. } | Missing::NoDomain) => HostEvidence::INSECURE,
                    Err(Missing::Bogus | Missing::Temporary(_)) => secure_host(Tlsa::Error, alias),
                }
            }
            _ => HostEvidence::INSECURE,
        }
    }

    /// Returns the addresses of a route's host and what DNSSEC proves of it, given the addresses
    /// that were found without validation.
    ///
    /// The operator chose the host, and its name is often a private one that public DNS denies or
    /// does not know. So a failed validation does not defer the mail, and DANE applies only where
    /// it is proven.
    pub(super) async fn route_evidence(
        &self,
        unvalidated: Addresses,
        port: u16,
        until: Instant,
    ) -> (Vec<IpAddr>, HostEvidence) {
        // Use the absolute name that the search list produced.
        let name = unvalidated.names.last().cloned().unwrap_or_default();
        let absolute = format!("{name}.");
        let validated = dns::addresses(&self.dns, &absolute, Validate::Yes);
        let evidence = match with_deadline(until, validated).await {
            Ok(found) => {
                let evidence = self.evidence(&found, port, until).await;
                return (found.value.all, evidence);
            }
            // Even with bogus addresses, secure TLSA records still authenticate the host.
            Err(Missing::Bogus) => Some(self.first_tlsa(&[name], port, until).await),
            Err(_) => None,
        };
        let evidence = evidence.filter(|e| e.security == HostSecurity::Secure(Tlsa::Usable));
        (unvalidated.all, evidence.unwrap_or(HostEvidence::INSECURE))
    }

    /// Returns the records at the first of the candidate base domains that has secure ones.
    async fn first_tlsa(&self, candidates: &[String], port: u16, until: Instant) -> HostEvidence {
        let mut last = secure_host(Tlsa::NoData, "");
        for base in candidates {
            match with_deadline(until, dns::tlsa(&self.dns, base, port)).await {
                Ok(found) if found.secure => {
                    let records = tlsa::usable(found.value);
                    let tlsa = if records.is_empty() { Tlsa::Unusable } else { Tlsa::Usable };
                    return HostEvidence { records, ..secure_host(tlsa, base) };
                }
                Ok(_) => last = secure_host(Tlsa::Insecure, ""),
                Err(Missing::NoData { .. } | Missing::NoDomain) => {}
                Err(Missing::Bogus | Missing::Temporary(_)) => {
                    return secure_host(Tlsa::Error, base);
                }
            }
        }
        last
    }
}
