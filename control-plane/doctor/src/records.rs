//! Compares DNS with the DKIM, DMARC, MTA-STS, TLS-RPT and TLSA records of `sealane dns records`.
//!
//! These checks only warn. Scripts rely on the exit code, and an installation may have good reasons
//! to publish other records than ours.
use super::{Finding, dns::query, ok, warn};
use crate::{dkim::today, dns::domains};
use futures_util::{StreamExt, stream};
use hickory_resolver::proto::rr::{RData, RecordType};
use sealane_dns_records::{Data, Host, Purpose, Record, mta_sts_permits, records};
use sealane_next_hop::Resolver;
use sealane_wire::v1::{self, document::Kind};

/// Maximum number of records that are checked at once.
const CONCURRENCY: usize = 16;

/// The result of comparing a record with DNS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Publication {
    Published,
    Missing,
    Differs,
}

pub(super) async fn check(
    resolver: &Resolver,
    hosts: &[Host],
    policy: &v1::PolicySet,
) -> Vec<Finding> {
    let wanted = records(hosts, &domains(policy), &policy.documents, today());
    let checks = stream::iter(&wanted).map(|record| async move {
        let subject = record.name.trim_end_matches('.');
        match look_up(resolver, record).await {
            Ok(publication) => publication.map(|p| finding(subject, record, p)),
            Err(e) => Some(warn(subject, e, "check the name servers of this zone")),
        }
    });
    let found: Vec<_> = checks.buffered(CONCURRENCY).collect().await;
    let found = found.into_iter().flatten();
    found.chain(hosts_outside_mta_sts(hosts, policy)).collect()
}

/// Returns `None` for SRV records, which are a convenience, and for those that `dns` judges by
/// wider rules than equality.
async fn look_up(resolver: &Resolver, record: &Record) -> Result<Option<Publication>, String> {
    let name = &record.name;
    Ok(Some(match &record.data {
        Data::Txt(wanted) if record.purpose != Purpose::Spf => {
            let found = query(resolver, name, RecordType::TXT).await?;
            let texts = found.iter().filter_map(|data| match data {
                RData::TXT(txt) => Some(String::from_utf8_lossy(&txt.txt_data.concat()).into()),
                _ => None,
            });
            compare_texts(record.purpose, wanted, &texts.collect::<Vec<_>>())
        }
        Data::Tlsa(digest) => {
            let found = query(resolver, name, RecordType::TLSA).await?;
            let is_ours = |data: &RData| matches!(data, RData::TLSA(t) if t.cert_data == digest);
            let is_tlsa = |data: &RData| matches!(data, RData::TLSA(_));
            match (found.iter().any(is_tlsa), found.iter().any(is_ours)) {
                (false, _) => Publication::Missing,
                (true, true) => Publication::Published,
                (true, false) => Publication::Differs,
            }
        }
        // Any address will do, because the name may lead to a load balancer.
        Data::Cname(_) => {
            let mut found = query(resolver, name, RecordType::A).await?;
            found.extend(query(resolver, name, RecordType::AAAA).await?);
            if found.iter().any(|data| data.ip_addr().is_some()) {
                Publication::Published
            } else {
                Publication::Missing
            }
        }
        _ => return Ok(None),
    }))
}

/// Returns the value of a tag in a list such as `v=STSv1; id=1`, without white space.
fn tag(text: &str, name: &str) -> Option<String> {
    let mut tags = text.split(';').filter_map(|tag| tag.split_once('='));
    let (_, value) = tags.find(|(found, _)| found.trim() == name)?;
    Some(value.split_ascii_whitespace().collect())
}

/// Compares only the tag that has to be ours. The others are the administrator's choice.
fn compare_texts(purpose: Purpose, wanted: &str, found: &[String]) -> Publication {
    let agrees = |text: &str, name: &str| tag(text, name) == tag(wanted, name);
    let (selecting, deciding) = match purpose {
        // The version is optional in a key record (RFC 6376 section 3.6.1).
        Purpose::Dkim => (None, "p"),
        Purpose::MtaSts => (Some("v"), "id"),
        _ => (Some("v"), "v"),
    };
    let is_selected = |text: &&String| selecting.is_none_or(|name| agrees(text, name));
    // Several records of one kind invalidate each other.
    match found.iter().filter(is_selected).collect::<Vec<_>>()[..] {
        [] => Publication::Missing,
        [only] if agrees(only, deciding) => Publication::Published,
        _ => Publication::Differs,
    }
}

fn finding(subject: &str, record: &Record, publication: Publication) -> Finding {
    let what = match record.purpose {
        Purpose::Dane => "TLSA",
        Purpose::Dkim => "DKIM",
        Purpose::Dmarc => "DMARC",
        Purpose::MtaSts => "MTA-STS",
        Purpose::TlsReports => "TLS-RPT",
        _ => "address",
    };
    let publish = format!("publish: {record}");
    match (publication, record.purpose) {
        (Publication::Published, _) => ok(subject, format!("the {what} record is published")),
        (Publication::Missing, Purpose::Dane | Purpose::TlsReports) => {
            ok(subject, format!("has no {what} record, which is optional"))
        }
        (Publication::Missing, _) => warn(subject, format!("has no {what} record"), publish),
        (Publication::Differs, Purpose::Dane) => {
            let text = "no TLSA record names the relays' key: unless one names their certificate or CA, senders that check DANE defer all mail";
            warn(subject, text, publish)
        }
        (Publication::Differs, _) => {
            let text = format!("the {what} record is out of date, or there are several");
            warn(subject, text, publish)
        }
    }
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
        let help =
            "list every host of the MX records: senders that enforce the policy skip the others";
        Some(warn(&domain.name, text, help))
    };
    policy.documents.iter().filter_map(check).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::{Publication::*, *};

    #[test]
    fn a_text_is_judged_by_the_tag_that_has_to_be_ours() {
        let dkim = (Purpose::Dkim, "v=DKIM1; k=rsa; p=AAAA");
        let dmarc = (Purpose::Dmarc, "v=DMARC1; p=none");
        let sts = (Purpose::MtaSts, "v=STSv1; id=1");
        for ((purpose, wanted), found, expected) in [
            (dkim, &["p = AA AA; t=s"][..], Published),
            (dkim, &["v=DKIM1; p="], Differs),
            (dmarc, &["other", "v=DMARC1;p=reject"], Published),
            (dmarc, &["v=DMARC1; p=none", "v=DMARC1; p=reject"], Differs),
            (dmarc, &["v=spf1 -all"], Missing),
            (sts, &["v=STSv1;id=1;"], Published),
            (sts, &["v=STSv1; id=2"], Differs),
        ] {
            let found: Vec<String> = found.iter().map(|text| (*text).to_owned()).collect();
            assert_eq!(
                compare_texts(purpose, wanted, &found),
                expected,
                "{found:?}"
            );
        }
    }

    #[test]
    fn an_mta_sts_policy_must_permit_a_relay() {
        let yaml = "kind: Domain\nname: a.example\nmtaSts: { mode: enforce, mx: '*.a.example' }\n";
        let documents = sealane_policy::parse_yaml(yaml, "f", &mut || [0; 16]).unwrap();
        let policy = v1::PolicySet {
            revision: 1,
            documents: vec![documents[0].wire().clone()],
        };
        let warnings = |name: &str| {
            let host = Host {
                name: name.into(),
                ..Host::default()
            };
            hosts_outside_mta_sts(&[host], &policy).len()
        };
        assert_eq!(["mx.a.example", "mx.b.a.example"].map(warnings), [0, 1]);
    }
}
