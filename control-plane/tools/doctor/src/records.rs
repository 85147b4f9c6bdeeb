//! Compares DNS with the DKIM, DMARC, MTA-STS, TLS-RPT and TLSA records of `sealane dns records`.
//!
//! These checks only warn. Scripts rely on the exit code, and an installation may have good reasons
//! to publish other records than ours.
use super::{
    Concern, Finding, advise,
    comparison::{Comparison, Verdict, compare_all, is_optional},
    ok, warn,
};
use sealane_admin_client::dns::{domains, today};
use sealane_dns_records::{Data, Host, Purpose, Record, mta_sts_permits, records};
use sealane_next_hop::Resolver;
use sealane_wire::v1::{self, document::Kind};

pub(super) async fn check(resolver: &Resolver, hosts: &[Host], policy: &v1::PolicySet) -> Vec<Finding> {
    let mut wanted = records(hosts, &domains(policy), &policy.documents, today());
    wanted.retain(is_checked);
    let comparisons = compare_all(resolver, wanted).await;
    let found = comparisons.iter().map(finding);
    found.chain(hosts_outside_mta_sts(hosts, policy)).collect()
}

/// Leaves out SRV records, which are a convenience, and those that `dns` judges by wider rules than
/// equality.
fn is_checked(record: &Record) -> bool {
    match record.data {
        Data::Txt(_) => record.purpose != Purpose::Spf,
        Data::Tlsa(_) | Data::Cname(_) => true,
        _ => false,
    }
}

fn finding(comparison: &Comparison) -> Finding {
    let record = &comparison.record;
    let subject = record.name.trim_end_matches('.');
    let what = match record.purpose {
        Purpose::Dane => "TLSA",
        Purpose::Dkim => "DKIM",
        Purpose::Dmarc => "DMARC",
        Purpose::MtaSts => "MTA-STS",
        Purpose::TlsReports => "TLS-RPT",
        _ => "address",
    };
    let publish = format!("publish: {record}");
    let finding = match (&comparison.verdict, record.purpose) {
        (Verdict::LookupFailed(e), _) => return advise(subject, e, "check the name servers of this zone"),
        (Verdict::Published | Verdict::Undecided, _) => ok(subject, format!("the {what} record is published")),
        (Verdict::Missing, purpose) if is_optional(purpose) => {
            return ok(subject, format!("has no {what} record, which is optional"));
        }
        (Verdict::Missing, _) => warn(subject, format!("has no {what} record"), publish),
        (Verdict::Differs, Purpose::Dane) => {
            let text = "no TLSA record names the relays' key: unless one names their certificate or CA, \
                        senders that check DANE defer all mail";
            warn(subject, text, publish)
        }
        (Verdict::Differs, _) => {
            let text = format!("the {what} record is out of date, or there are several");
            warn(subject, text, publish)
        }
    };
    finding.with_concern(Concern::FaultIfLost)
}

/// Warns about MTA-STS policies that permit none of the relays.
fn hosts_outside_mta_sts(hosts: &[Host], policy: &v1::PolicySet) -> Vec<Finding> {
    let check = |document: &v1::Document| {
        let Some(Kind::Domain(domain)) = &document.kind else {
            return None;
        };
        let is_permitted = |host: &Host| mta_sts_permits(domain, host);
        let first = hosts.first().filter(|_| !hosts.iter().any(is_permitted))?;
        let text = format!("mtaSts.mx does not list {}", first.name);
        let help = "list every host of the MX records: senders that enforce the policy skip the others";
        Some(warn(&domain.name, text, help))
    };
    policy.documents.iter().filter_map(check).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn an_mta_sts_policy_must_permit_a_relay() {
        let yaml = "kind: Domain\nname: a.example\nmtaSts: { mode: enforce, mx: '*.a.example' }\n";
        let documents = sealane_policy::parse_yaml(yaml, "f", &mut || [0; 16]).unwrap();
        let policy = v1::PolicySet { revision: 1, documents: vec![documents[0].wire().clone()] };
        let warnings = |name: &str| {
            let host = Host { name: name.into(), ..Host::default() };
            hosts_outside_mta_sts(&[host], &policy).len()
        };
        assert_eq!(["mx.a.example", "mx.b.a.example"].map(warnings), [0, 1]);
    }
}
