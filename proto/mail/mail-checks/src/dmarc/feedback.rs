//! What aggregate reports need (RFC 9990): the row for one message, and the addresses that may get a report.
use super::{
    DmarcResult, Identifier, Method, Policy, align,
    record::{Alignment, MAX_REPORT_URIS, Record, RequestedPolicy},
    tree_walk::{DnsFailure, organizational_domain, records_at},
};
use crate::{
    Finding, Report, Session,
    domain::{MAX_NAME_BYTES, normalize},
};
use sealane_next_hop::Resolver;
use sealane_records::v1;
use sealane_reports::addresses;
use sealane_types::{DomainName, Mailbox, sanitize};

/// Maximum number of DKIM results in a row.
const MAX_DKIM_RESULTS: usize = 4;

/// Returns the counts for one message, or `None` if no record asks for a report on it.
pub(crate) async fn counts(
    resolver: &Resolver,
    report: &Report,
    session: &Session,
    is_rejected: bool,
) -> Option<v1::DmarcCounts> {
    let dmarc = &report.assessment;
    let (found, requested) = dmarc.applied.as_ref()?;
    let record = &found.record;
    if record.rua.is_empty() || !matches!(dmarc.result, DmarcResult::Pass | DmarcResult::Fail) {
        return None;
    }
    let aligned = async |method| {
        let of_method = report.identifiers.iter().filter(|id| id.method == method);
        let identifiers: Vec<Identifier> = of_method.cloned().collect();
        align(resolver, &dmarc.domain, record, &identifiers).await == DmarcResult::Pass
    };
    let passes = dmarc.result == DmarcResult::Pass;
    let reason = match () {
        () if passes || is_rejected || *requested == Policy::None => "",
        () if report.has_trusted_sealer => "trusted_forwarder",
        () if record.is_testing => "policy_test_mode",
        () => "local_policy",
    };
    let mut dkim: Vec<_> = results(report, "dkim").collect();
    dkim.sort_by_key(|result| result.result != "pass");
    dkim.truncate(MAX_DKIM_RESULTS);
    let sender = session.reverse_path.rsplit_once('@');
    let row = v1::DmarcRow {
        source_ip: session.client?.to_canonical().to_string(),
        messages: 1,
        // Readers for RFC 7489 do not know the disposition "pass".
        disposition: if is_rejected { "reject" } else { "none" }.to_owned(),
        is_dkim_aligned: passes && aligned(Method::Dkim).await,
        is_spf_aligned: passes && aligned(Method::Spf).await,
        reason: reason.to_owned(),
        header_from: name(&dmarc.domain),
        envelope_from: sender.map(|(_, domain)| name(domain)).unwrap_or_default(),
        dkim,
        spf: results(report, "spf").next(),
    };
    Some(v1::DmarcCounts {
        domain: DomainName::parse(&found.domain).ok()?.as_str().to_owned(),
        rua: record.rua.clone(),
        policy: published(record),
        rows: vec![row],
        organizations: Vec::new(),
    })
}

/// Returns a name that the sender chose in canonical and printable form.
fn name(given: &str) -> String {
    sanitize(normalize(given).as_bytes(), MAX_NAME_BYTES)
}

/// Returns the results of SPF or DKIM that name a domain.
fn results<'a>(report: &'a Report, method: &'a str) -> impl Iterator<Item = v1::DmarcAuthResult> {
    let result = |finding: &Finding| {
        let selector = finding.properties.iter().find(|(property, _)| *property == "header.s");
        v1::DmarcAuthResult {
            domain: name(finding.about()),
            selector: selector.map(|(_, value)| name(value)).unwrap_or_default(),
            result: finding.result.to_owned(),
        }
    };
    report.findings.iter().filter(move |f| f.method == method && !f.about().is_empty()).map(result)
}

fn published(record: &Record) -> Option<v1::DmarcPolicy> {
    let RequestedPolicy::Valid(policies) = record.request else {
        return None;
    };
    Some(v1::DmarcPolicy {
        p: policies.domain.as_str().to_owned(),
        sp: policies.subdomain.as_str().to_owned(),
        np: policies.nonexistent.as_str().to_owned(),
        is_dkim_strict: record.dkim_alignment == Alignment::Strict,
        is_spf_strict: record.spf_alignment == Alignment::Strict,
        is_testing: record.is_testing,
    })
}

/// Returns those addresses in `rua` that may get the reports about `domain`. An address of another
/// organization must have agreed to that in DNS (RFC 9990 section 4). Returns `None` if no address is
/// left because DNS has failed.
pub async fn report_addresses(resolver: &Resolver, domain: &str, rua: &[String]) -> Option<Vec<Mailbox>> {
    let mut verified = Vec::new();
    let mut has_failed = false;
    for address in addresses(rua) {
        match verify(resolver, domain, address).await {
            Ok(agreed) => {
                for address in agreed {
                    if !verified.contains(&address) && verified.len() < MAX_REPORT_URIS {
                        verified.push(address);
                    }
                }
            }
            Err(DnsFailure) => has_failed = true,
        }
    }
    (!verified.is_empty() || !has_failed).then_some(verified)
}

/// Returns `address`, the addresses by which its host replaces it, or none.
async fn verify(resolver: &Resolver, domain: &str, address: Mailbox) -> Result<Vec<Mailbox>, DnsFailure> {
    let host = address.domain().map_or("", DomainName::as_str);
    if host.starts_with('[') {
        return Ok(Vec::new());
    }
    if host == domain || organizational_domain(resolver, host).await? == organizational_domain(resolver, domain).await?
    {
        return Ok(vec![address]);
    }
    let name = format!("{domain}._report._dmarc.{host}");
    if name.len() > MAX_NAME_BYTES {
        return Ok(Vec::new());
    }
    let records = records_at(resolver, &name).await?;
    let Some(consent) = records.first() else {
        return Ok(Vec::new());
    };
    if consent.rua.is_empty() {
        return Ok(vec![address]);
    }
    let mut replacing = addresses(&consent.rua);
    replacing.retain(|other| other.domain() == address.domain());
    Ok(replacing)
}
