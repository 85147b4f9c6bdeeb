//! In-memory counts of outbound TLS sessions since the last upload to the control plane.
use crate::{
    queue::lease::HopFailure,
    resolve::{Hop, HopSource, PolicyKind, ReportedPolicy},
    tls::CertificateFault,
};
use sealane_runtime::world;
use sealane_types::{EnhancedStatus, day_of, matches_mx_patterns};
use sealane_wire::v1::{self, tls_policy_sessions::PolicyType};
use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
};

/// The maximum number of domains counted between uploads. `MAX_FAILURES` limits the distinct
/// failures per policy of a domain.
const MAX_DOMAINS: usize = 10_000;
const MAX_FAILURES: usize = 100;

/// The counts, by day since the Unix epoch and recipient domain.
type Counted = BTreeMap<(u32, String), v1::TlsSessions>;

/// The session counters, which all delivery attempts of a relay share.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sessions(Arc<Mutex<Counted>>);

impl Sessions {
    /// Counts a new connection to a host of `domain`. The `outcome` is what is wrong with the
    /// certificate of a session that may carry mail, or else its TLS failure.
    pub(crate) fn note(
        &self,
        domain: &str,
        hop: &Hop,
        applied: &ReportedPolicy,
        outcome: Result<Option<CertificateFault>, &HopFailure>,
    ) {
        let result = match outcome {
            Ok(fault) => unenforced_result(hop, applied, fault),
            Err(failure) => Some(result(failure)),
        };
        self.add(domain, Some(hop), applied, result);
    }

    /// Counts a success, or a failure with the RFC 8460 result type `result`. Without a `hop`, the
    /// failure concerns the whole domain. Static routes and `smtpsRelay` hops are ignored, because
    /// they say nothing about the domain's MX hosts.
    pub(crate) fn add(&self, domain: &str, hop: Option<&Hop>, applied: &ReportedPolicy, result: Option<&str>) {
        if hop.is_some_and(|hop| hop.source != HopSource::Exchange || hop.smtps_relay) {
            return;
        }
        let day = day_of(world::now_ms());
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (day, domain.to_owned());
        if all.len() >= MAX_DOMAINS && !all.contains_key(&key) {
            return;
        }
        let sessions =
            all.entry(key).or_insert_with(|| v1::TlsSessions { domain: domain.to_owned(), ..Default::default() });
        let kind = match applied.kind {
            PolicyKind::Tlsa => PolicyType::Tlsa,
            PolicyKind::Sts => PolicyType::Sts,
            PolicyKind::None => PolicyType::NoPolicyFound,
        };
        let policies = &mut sessions.policies;
        let same = |p: &v1::TlsPolicySessions| {
            p.r#type() == kind && p.policy == applied.policy && p.mx_host == applied.mx_host
        };
        let n = policies.iter().position(same).unwrap_or_else(|| {
            policies.push(v1::TlsPolicySessions {
                r#type: kind.into(),
                policy: applied.policy.clone(),
                mx_host: applied.mx_host.clone(),
                ..Default::default()
            });
            policies.len() - 1
        });
        let policy = &mut policies[n];
        let Some(result) = result else {
            policy.successful += 1;
            return;
        };
        let address = hop.and_then(|h| h.address.tcp());
        let new = v1::TlsFailures {
            result: result.to_owned(),
            sending_ip: String::new(),
            mx_host: hop.map(|h| h.host.clone()).unwrap_or_default(),
            receiving_ip: address.map(|a| a.ip().to_string()).unwrap_or_default(),
            sessions: 1,
        };
        let same = |f: &v1::TlsFailures| {
            f.result == new.result && f.mx_host == new.mx_host && f.receiving_ip == new.receiving_ip
        };
        match policy.failures.iter().position(same) {
            Some(known) => policy.failures[known].sessions += 1,
            None if policy.failures.len() < MAX_FAILURES => policy.failures.push(new),
            None => {}
        }
    }

    /// Removes and returns all counts, grouped by day.
    pub(crate) fn take(&self) -> BTreeMap<u32, Vec<v1::TlsSessions>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut days: BTreeMap<u32, Vec<v1::TlsSessions>> = BTreeMap::new();
        for ((day, _), sessions) in std::mem::take(&mut *all) {
            days.entry(day).or_default().push(sessions);
        }
        days
    }
}

/// Fills in the local source address for each failure. It is found by connecting a UDP socket,
/// which sends no packet.
pub(super) async fn add_sending_addresses(sessions: &mut v1::TlsSessions) {
    for failure in sessions.policies.iter_mut().flat_map(|p| &mut p.failures) {
        let Ok(to) = failure.receiving_ip.parse::<IpAddr>() else {
            continue;
        };
        let any = if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
        if let Ok(socket) = tokio::net::UdpSocket::bind(any).await
            && socket.connect((to, 25)).await.is_ok()
            && let Ok(from) = socket.local_addr()
        {
            failure.sending_ip = from.ip().to_string();
        }
    }
}

/// Returns the result type (RFC 8460 section 4.3) for a failure that TLS caused.
fn result(failure: &HopFailure) -> &'static str {
    if let Some(EnhancedStatus(_, 7, 4)) = failure.reply.enhanced {
        return "starttls-not-supported";
    }
    certificate_result(failure.certificate_fault.unwrap_or(CertificateFault::Other))
}

/// Returns the result type for a session that is used although it violates the MTA-STS policy. Mode
/// `testing` exists so that a domain learns of these (RFC 8461 section 5).
fn unenforced_result(hop: &Hop, applied: &ReportedPolicy, fault: Option<CertificateFault>) -> Option<&'static str> {
    if applied.kind != PolicyKind::Sts {
        return None;
    }
    if !matches_mx_patterns(&applied.mx_host, &hop.host) {
        return Some("validation-failure");
    }
    fault.map(certificate_result)
}

fn certificate_result(fault: CertificateFault) -> &'static str {
    match fault {
        CertificateFault::NoTlsaMatch => "tlsa-invalid",
        CertificateFault::Expired => "certificate-expired",
        CertificateFault::HostMismatch => "certificate-host-mismatch",
        CertificateFault::NotTrusted => "certificate-not-trusted",
        CertificateFault::Other => "validation-failure",
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn hop(source: HopSource) -> Hop {
        Hop::new("mx.a.example".into(), "127.0.0.1:25".parse().unwrap(), source)
    }

    #[tokio::test]
    async fn sessions_are_counted_by_result_and_only_where_dns_leads() {
        let sessions = Sessions::default();
        let exchange = hop(HopSource::Exchange);
        let failed = |status, text: &str| HopFailure::own(status, text).tls_caused();
        let rejected =
            |fault| HopFailure { certificate_fault: Some(fault), ..failed((4, 7, 5), "certificate not accepted") };
        let none = ReportedPolicy::default();
        sessions.note("a.example", &hop(HopSource::Route), &none, Ok(None));
        sessions.note("a.example", &exchange, &none, Ok(Some(CertificateFault::Expired)));
        let reasons = [
            failed((4, 7, 4), "no STARTTLS"),
            rejected(CertificateFault::Expired),
            rejected(CertificateFault::Expired),
            rejected(CertificateFault::HostMismatch),
            rejected(CertificateFault::NotTrusted),
            failed((4, 7, 5), "TLS handshake timed out"),
        ];
        for failure in &reasons {
            sessions.note("a.example", &exchange, &none, Err(failure));
        }
        let mut taken: Vec<_> = sessions.take().into_values().flatten().collect();
        assert_eq!(taken.len(), 1);
        add_sending_addresses(&mut taken[0]).await;
        let policy = &taken[0].policies[0];
        assert_eq!(policy.successful, 1);
        let failures: Vec<_> = policy.failures.iter().map(|f| (f.result.as_str(), f.sessions)).collect();
        let expected = [
            ("starttls-not-supported", 1),
            ("certificate-expired", 2),
            ("certificate-host-mismatch", 1),
            ("certificate-not-trusted", 1),
            ("validation-failure", 1),
        ];
        assert_eq!(failures, expected);
        assert_eq!(policy.failures[0].sending_ip, "127.0.0.1");
        assert!(sessions.take().is_empty());
    }
}
