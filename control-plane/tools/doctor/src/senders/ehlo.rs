//! Evaluates SPF for the EHLO names of a site that passes on the mail of outsiders.
//!
//! Receivers check mail from `<>` against that name (RFC 7208 section 2.4). A record helps bounces to arrive. But if the
//! name aligns with a domain of ours, it also makes DMARC pass for a forgery from `<>` that a mailbox forwards.
use crate::{Finding, advise, warn};
use sealane_mail_checks::{DmarcResult, Preflight, SpfResult};
use sealane_types::is_within;
use sealane_wire::v1::{self, document::Kind};
use std::net::IpAddr;

/// Whether a submitter may pass on mail from `<>` that an outsider has written.
pub(super) fn is_forwarding(policy: &v1::PolicySet) -> bool {
    let mut kinds = policy.documents.iter().filter_map(|document| document.kind.as_ref());
    kinds.any(|kind| matches!(kind, Kind::Submitter(s) if s.tenant.is_some() || s.forwards || s.only_forwards))
}

/// Checks one EHLO `name`, which is used from `address`, against all sending `domains`.
pub(super) async fn check(
    preflight: Preflight<'_>,
    name: &str,
    address: IpAddr,
    domains: &[String],
) -> Option<Finding> {
    let spf = preflight.spf(name, address, name).await;
    let mut cannot_align = true;
    for domain in domains {
        let (result, _) = preflight.dmarc(domain, Some(name), None).await;
        if result == DmarcResult::Pass && spf == SpfResult::Pass {
            let text = format!("its SPF record lets a forgery from <> that we forward pass DMARC for {domain}");
            return Some(warn(name, text, "remove the SPF record of this host name").about("EHLO SPF"));
        }
        // Even strict alignment holds for a From address at the host name itself, which would look like ours.
        cannot_align &= result == DmarcResult::Fail && !is_within(name, domain);
    }
    let text = "has no SPF record, so some receivers refuse the bounces that leave through it";
    (spf == SpfResult::None && cannot_align)
        .then(|| advise(name, text, format!("publish: {name}. TXT \"v=spf1 a -all\"")))
}
