//! What an attempt counts for TLS reports. One that carries a report counts nothing (RFC 8460
//! section 5.3).
use super::{Courier, waits::At};
use crate::{
    delivery::{ControlPlane, HopFailure, Lease},
    resolve::{
        Hop, ReportedPolicy, ResolveError, Resolved,
        sts::{FetchFailure, Mode},
    },
};
use sealane_tls_policy::{HostSecurity, Row, Tlsa};
use sealane_wire::v1::tls_requirement::Level;

impl<C: ControlPlane> Courier<C> {
    /// A session.
    pub(super) fn count(
        &self,
        lease: &Lease,
        hop: &Hop,
        reported: &ReportedPolicy,
        failure: Option<&HopFailure>,
    ) {
        if !lease.own {
            let domain = lease.destination.as_str();
            self.sessions.note(domain, hop, reported, failure);
        }
    }

    /// What is wrong with the signatures of a domain, or with the fetch of its MTA-STS policy.
    pub(super) fn count_look_up(&self, lease: &Lease, found: &Result<Resolved, ResolveError>) {
        let (reported, result) = match found {
            _ if lease.own => return,
            Err(ResolveError::Bogus) => (ReportedPolicy::default(), "dnssec-invalid"),
            Err(_) => return,
            // The domain is leaving MTA-STS, and its web server may go (RFC 8461 section 6).
            Ok(Resolved { sts: Some(sts), .. }) if sts.mode == Mode::None => return,
            Ok(resolved) => {
                let result = match resolved.sts_trouble.fetch {
                    Some(FetchFailure::NoFile) => "sts-policy-fetch-error",
                    Some(FetchFailure::Certificate) => "sts-webpki-invalid",
                    Some(FetchFailure::Invalid) => "sts-policy-invalid",
                    None => return,
                };
                (resolved.reported_sts(), result)
            }
        };
        let domain = lease.destination.as_str();
        self.sessions.add(domain, None, &reported, Some(result));
    }

    /// Addresses that get no connection because of what the domain publishes, by the result types
    /// of RFC 8460 section 4.3. The RFC has none for a host that falls short of `verified` or of
    /// REQUIRETLS.
    pub(super) fn count_unused(&self, lease: &Lease, at: &At<'_>, resolved: &Resolved) {
        if lease.own {
            return;
        }
        let dane_only = at.destination.tls.level() == Level::DaneOnly;
        for hop in &resolved.hops {
            let Some(requirement) = at.requirements.of(hop) else {
                continue;
            };
            let published = &requirement.reported;
            let (reported, result) = match requirement.decision.row {
                Row::D8 => (published, "dnssec-invalid"),
                Row::D17 if dane_only => match resolved.evidence(&hop.place()).security {
                    HostSecurity::Secure(Tlsa::Unusable) => (published, "tlsa-invalid"),
                    _ => (published, "dane-required"),
                },
                Row::D22 => (&resolved.reported_sts(), "validation-failure"),
                _ => continue,
            };
            let domain = lease.destination.as_str();
            self.sessions.add(domain, Some(hop), reported, Some(result));
        }
    }
}
