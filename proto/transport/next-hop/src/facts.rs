//! Builds the input of the TLS decision from the policy and the DNS results.
use crate::{Hop, Resolved};
use sealane_records::v1::{TlsRequirement, tls_requirement::Level};
use sealane_tls_policy::{HopFacts, PinnedRoute, PolicyLevel, StsPolicy};

/// Collects the facts about one host of a destination. `require_tls` and `tls_optional` are the
/// sender's REQUIRETLS and `TLS-Required: No` (RFC 8689).
pub fn hop_facts(
    tls: &TlsRequirement,
    resolved: &Resolved,
    hop: &Hop,
    require_tls: bool,
    tls_optional: bool,
) -> HopFacts {
    let (route, policy) = match Level::try_from(tls.level) {
        Ok(Level::Secure) => (Some(PinnedRoute::Secure), PolicyLevel::Encrypt),
        Ok(Level::Fingerprint) => (Some(PinnedRoute::Fingerprint), PolicyLevel::Encrypt),
        Ok(Level::Peer) => (Some(PinnedRoute::Peer), PolicyLevel::Encrypt),
        Ok(Level::Unspecified | Level::Encrypt) => (None, PolicyLevel::Encrypt),
        Ok(Level::DaneOnly) => (None, PolicyLevel::DaneOnly),
        // Treat a level from a newer version as `verified`, so that it is not weakened to
        // `encrypt`.
        Ok(Level::Verified) | Err(_) => (None, PolicyLevel::Verified),
    };
    HopFacts {
        route,
        mx: resolved.mx,
        host: resolved.evidence(&hop.evidence_key()).security,
        // MTA-STS applies only to MX hosts (RFC 8461 section 4.1), not to relay ports.
        sts: if hop.smtps_relay { StsPolicy::None } else { resolved.sts(&hop.host) },
        policy,
        require_tls,
        tls_required_no: tls_optional,
    }
}
