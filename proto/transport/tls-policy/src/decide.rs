//! The decision table.
use crate::{
    Checks, HopFacts, HopRequirement, HostSecurity, MxSecurity, OnFailure, PinnedRoute, PolicyLevel, Row, StsPolicy,
    Tlsa,
};
use sealane_mutants::mutant;

/// Selects the row of the decision table for one host. Every input has a row. The order matters:
///
/// 1. A route with its own certificate check decides alone (D19).
/// 2. A failed MX lookup (D1, D2, D3) or address lookup (D1) prevents the connection.
/// 3. `TLS-Required: No` waives the certificate checks (D18), unless the message also has
///    REQUIRETLS (RFC 8689 section 4.1).
/// 4. A host is skipped if MTA-STS does not list it and DANE does not override that (D22), or if
///    its TLSA lookup failed (D8).
/// 5. DANE and MTA-STS determine the certificate checks, and the level that passing them reaches.
/// 6. If that is below the required level, WebPKI may make up for it under a secure MX. Otherwise
///    the result is D16 or D17.
/// 7. The strongest level reached selects the row.
pub fn decide(facts: HopFacts) -> HopRequirement {
    if let Some(route) = facts.route {
        return stop(Row::D19, route_checks(route), OnFailure::DeferTls);
    }
    match facts.mx {
        MxSecurity::Failed => return stop(Row::D1, Checks::default(), OnFailure::DeferDns),
        MxSecurity::NxDomain => return stop(Row::D2, Checks::default(), OnFailure::BounceNoDomain),
        MxSecurity::NullMx => return stop(Row::D3, Checks::default(), OnFailure::BounceNullMx),
        MxSecurity::Secure | MxSecurity::Insecure => {}
    }
    let tlsa = match facts.host {
        HostSecurity::Failed => return stop(Row::D1, Checks::default(), OnFailure::NextHostDns),
        HostSecurity::Insecure => None,
        HostSecurity::Secure(tlsa) => Some(tlsa),
    };
    if facts.tls_required_no && !facts.require_tls {
        return stop(Row::D18, Checks::default(), OnFailure::DeferNoTls);
    }
    if facts.sts == StsPolicy::NoMatch && !dane_overrides_sts(facts) {
        return stop(Row::D22, Checks::default(), OnFailure::NextHostRefetch);
    }
    if tlsa == Some(Tlsa::Error) && !mutant!(IgnoresTlsaFailure) {
        return stop(Row::D8, Checks::default(), OnFailure::NextHostTls);
    }
    published(facts, tlsa)
}

/// Whether DANE authenticates the host as a mail exchange of the domain. MTA-STS then adds nothing,
/// and is "designed not to interfere" (RFC 8461 section 2). Under an insecure MX record it still
/// applies: whoever forges that record can name a host with TLSA records of their own.
fn dane_overrides_sts(facts: HopFacts) -> bool {
    facts.mx == MxSecurity::Secure && facts.host == HostSecurity::Secure(Tlsa::Usable)
}

/// Applies the domain's published policies and the required level: steps 5 to 7 of [`decide`].
fn published(facts: HopFacts, tlsa: Option<Tlsa>) -> HopRequirement {
    let secure_mx = facts.mx == MxSecurity::Secure;
    let sts = facts.sts == StsPolicy::Match && !dane_overrides_sts(facts);
    let dane = tlsa == Some(Tlsa::Usable);
    let mut checks = Checks { dane, webpki: sts, ..Checks::default() };
    let level = match (dane && secure_mx, sts) {
        (true, _) => Some(VerifiedLevel::Dane),
        (false, true) => Some(VerifiedLevel::Sts),
        (false, false) => None,
    };
    let policy =
        if facts.require_tls && facts.policy == PolicyLevel::Encrypt { PolicyLevel::Verified } else { facts.policy };
    let level = match (policy, level) {
        (PolicyLevel::DaneOnly, l) if l != Some(VerifiedLevel::Dane) => {
            return stop(Row::D17, checks, OnFailure::DeferTls);
        }
        (PolicyLevel::Verified, None) if secure_mx => {
            checks.webpki = true;
            Some(VerifiedLevel::SecureMx)
        }
        (PolicyLevel::Verified, None) if facts.require_tls => {
            return stop(Row::D16, checks, OnFailure::BounceRequireTls);
        }
        (PolicyLevel::Verified, None) => return stop(Row::D17, checks, OnFailure::DeferTls),
        (_, level) => level,
    };
    let row = match level {
        Some(VerifiedLevel::Dane) if matches!(facts.sts, StsPolicy::Match | StsPolicy::NoMatch) => Row::D5,
        Some(VerifiedLevel::Dane) => Row::D4,
        Some(VerifiedLevel::Sts) if secure_mx => Row::D9,
        Some(VerifiedLevel::Sts) => Row::D13,
        Some(VerifiedLevel::SecureMx) if tlsa == Some(Tlsa::Unusable) => Row::D7,
        Some(VerifiedLevel::SecureMx) => Row::D11,
        None if dane => Row::D12,
        None if tlsa == Some(Tlsa::Unusable) => Row::D6,
        None if facts.sts == StsPolicy::Testing && !secure_mx => Row::D14,
        None if secure_mx => Row::D10,
        None => Row::D15,
    };
    HopRequirement { row, require_tls: facts.require_tls, checks, on_failure: OnFailure::NextHost }
}

/// The strongest verified level that passing the checks will reach.
#[derive(Clone, Copy, PartialEq, Eq)]
enum VerifiedLevel {
    Dane,
    Sts,
    SecureMx,
}

fn route_checks(route: PinnedRoute) -> Checks {
    match route {
        PinnedRoute::Secure => Checks { secure: true, ..Checks::default() },
        PinnedRoute::Fingerprint => Checks { fingerprint: true, ..Checks::default() },
        PinnedRoute::Peer => Checks { peer: true, ..Checks::default() },
    }
}

fn stop(row: Row, checks: Checks, on_failure: OnFailure) -> HopRequirement {
    HopRequirement { row, require_tls: false, checks, on_failure }
}
