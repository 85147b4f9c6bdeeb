//! Counts the TLS sessions and failures of an attempt for TLS reports. Messages that the cluster
//! generated itself, such as those reports, are not counted (RFC 8460 section 5.3).
use super::{DeliveryEngine, waits::AttemptContext};
use crate::{
    delivery::send::{connect::Requirement, connection::Connection},
    queue::lease::{ControlPlane, Envelope, HopFailure},
    resolve::{
        Hop, ReportedPolicy, ResolveError, Resolved,
        sts::{FetchFailure, Mode},
    },
};
use sealane_tls_policy::{HostSecurity, Row, Tlsa};
use sealane_wire::v1::tls_requirement::Level;

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Counts one TLS session with `hop`, by its connection or its failure.
    pub(super) fn count(
        &self,
        envelope: &Envelope,
        hop: &Hop,
        requirement: Option<&Requirement>,
        outcome: Result<&Connection, &HopFailure>,
    ) {
        if let Some(Requirement { reported, .. }) = requirement.filter(|_| !envelope.own) {
            let domain = envelope.destination.as_str();
            let outcome = outcome.map(|c| c.certificate_fault);
            self.sessions.note(domain, hop, reported, outcome);
        }
    }

    /// Counts a DNSSEC validation failure for the domain, or a failure to fetch its MTA-STS policy.
    pub(super) fn count_look_up(&self, envelope: &Envelope, found: &Result<Resolved, ResolveError>) {
        let (reported, result) = match found {
            _ if envelope.own => return,
            Err(ResolveError::Bogus) => (ReportedPolicy::default(), "dnssec-invalid"),
            Err(_) => return,
            // Mode `none` means that the domain is withdrawing from MTA-STS, so fetch failures are
            // expected and not reported (RFC 8461 section 6).
            Ok(Resolved { sts: Some(sts), .. }) if sts.mode == Mode::None => return,
            Ok(resolved) => {
                let result = match resolved.sts_problems.fetch {
                    Some(FetchFailure::NoFile) => "sts-policy-fetch-error",
                    Some(FetchFailure::Certificate) => "sts-webpki-invalid",
                    Some(FetchFailure::Invalid) => "sts-policy-invalid",
                    None => return,
                };
                (resolved.reported_sts(), result)
            }
        };
        let domain = envelope.destination.as_str();
        self.sessions.add(domain, None, &reported, Some(result));
    }

    /// Counts the addresses that are skipped because of the domain's DANE or MTA-STS policy, using
    /// the result types of RFC 8460 section 4.3. The RFC has no type for a host that cannot satisfy
    /// `verified` or REQUIRETLS.
    pub(super) fn count_unused(&self, envelope: &Envelope, cx: &AttemptContext<'_>, resolved: &Resolved) {
        if envelope.own {
            return;
        }
        let dane_only = cx.destination.tls.level() == Level::DaneOnly;
        for hop in &resolved.hops {
            let Some(requirement) = cx.requirements.of(hop) else {
                continue;
            };
            let published = &requirement.reported;
            let (reported, result) = match requirement.decision.row {
                Row::D8 => (published, "dnssec-invalid"),
                Row::D17 if dane_only => match resolved.evidence(&hop.evidence_key()).security {
                    HostSecurity::Secure(Tlsa::Unusable) => (published, "tlsa-invalid"),
                    _ => (published, "dane-required"),
                },
                Row::D22 => (&resolved.reported_sts(), "validation-failure"),
                _ => continue,
            };
            let domain = envelope.destination.as_str();
            self.sessions.add(domain, Some(hop), reported, Some(result));
        }
    }
}
