//! Compares the DNS records that an installation should publish with what DNS serves.
use super::look_ups::{DEADLINE, no_answer, run_until};
use super::{
    Severity,
    dns::{is_spf, query, resolver, text, texts},
};
use futures_util::FutureExt;
use hickory_resolver::proto::rr::{RData, RecordType};
use sealane_admin_client::dns::{stored, today};
use sealane_dns_records::{Data, Host, Purpose, Record, records};
use sealane_next_hop::Resolver;
use sealane_wire::v1;
use std::net::{IpAddr, SocketAddr};
use tokio::time::Instant;

/// A record that is wanted, beside what is published.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Comparison {
    pub record: Record,
    /// The data of the records that have its name and its purpose. TXT records are not quoted. For
    /// a CNAME record, these are the addresses to which the name leads.
    pub published: Vec<String>,
    pub verdict: Verdict,
}

/// The result of comparing a record with DNS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The record is there, or one that differs only in what the administrator may choose.
    Published,
    Missing,
    /// Another record is there, or there are several that invalidate each other.
    Differs,
    /// A record is there that may do, such as an SPF record that could permit the relays through
    /// an `include`.
    Undecided,
    /// The lookup failed with this error.
    LookupFailed(String),
}

impl Comparison {
    /// Rates the verdict. It is never a failure, because an installation may have good reasons to
    /// publish other records than ours.
    pub fn severity(&self) -> Severity {
        match self.verdict {
            Verdict::Published | Verdict::Undecided => Severity::Ok,
            Verdict::Missing if is_optional(self.record.purpose) => Severity::Ok,
            Verdict::Missing | Verdict::Differs | Verdict::LookupFailed(_) => Severity::Warn,
        }
    }
}

pub(super) fn is_optional(purpose: Purpose) -> bool {
    matches!(purpose, Purpose::Dane | Purpose::TlsReports | Purpose::Submission)
}

/// Looks up each record that `sealane dns records` prints for `domain`, at `name_server` or else at
/// the system's servers. Nothing is cached between calls. Without `hosts`, the records that name a
/// relay are left out.
///
/// Fails only if the system's resolver configuration is needed and cannot be read.
pub async fn compare_records(
    name_server: Option<SocketAddr>,
    hosts: &[Host],
    domain: &str,
    policy: &v1::PolicySet,
) -> Result<Vec<Comparison>, String> {
    let wanted = records(hosts, &[stored(domain)], &policy.documents, today());
    let resolver = resolver(name_server)?;
    Ok(compare_all(&resolver, wanted).await)
}

/// Compares the records concurrently, and keeps their order.
pub(super) async fn compare_all(resolver: &Resolver, wanted: Vec<Record>) -> Vec<Comparison> {
    let mut pending = Vec::new();
    for record in &wanted {
        pending.push(look_up(resolver, record).boxed());
    }
    let found = run_until(Instant::now() + DEADLINE, pending).await;
    wanted.into_iter().zip(found).map(|(record, found)| compare(record, found)).collect()
}

fn compare(record: Record, found: Option<Result<Vec<RData>, String>>) -> Comparison {
    let (published, verdict) = match found.unwrap_or_else(|| Err(no_answer(&record.name))) {
        Ok(found) => judge(&record, &found),
        Err(e) => (Vec::new(), Verdict::LookupFailed(e)),
    };
    Comparison { record, published, verdict }
}

async fn look_up(resolver: &Resolver, record: &Record) -> Result<Vec<RData>, String> {
    let kinds: &[RecordType] = match record.data {
        Data::Address(IpAddr::V4(_)) | Data::UnknownAddress => &[RecordType::A],
        Data::Address(IpAddr::V6(_)) => &[RecordType::AAAA],
        Data::Cname(_) => &[RecordType::A, RecordType::AAAA],
        Data::Ptr(_) => &[RecordType::PTR],
        Data::Mx(_) => &[RecordType::MX],
        Data::Srv(..) => &[RecordType::SRV],
        Data::Txt(_) => &[RecordType::TXT],
        Data::Tlsa(_) => &[RecordType::TLSA],
    };
    let mut found = Vec::new();
    for kind in kinds {
        found.extend(query(resolver, &record.name, *kind).await?);
    }
    Ok(found)
}

/// Returns the text of the `found` records that bear on the wanted one, and the verdict.
fn judge(record: &Record, found: &[RData]) -> (Vec<String>, Verdict) {
    let verdict = match &record.data {
        Data::Txt(wanted) => return compare_texts(record.purpose, wanted, texts(found)),
        _ if found.is_empty() => Verdict::Missing,
        Data::UnknownAddress => Verdict::Undecided,
        wanted if found.iter().any(|data| agrees(wanted, data)) => Verdict::Published,
        _ => Verdict::Differs,
    };
    (found.iter().map(RData::to_string).collect(), verdict)
}

fn agrees(wanted: &Data, found: &RData) -> bool {
    match (wanted, found) {
        (Data::Address(address), _) => found.ip_addr() == Some(*address),
        // Any address will do, because the name may lead to a load balancer.
        (Data::Cname(_), _) => found.ip_addr().is_some(),
        (Data::Ptr(host), RData::PTR(name)) => text(&name.0) == *host,
        (Data::Mx(host), RData::MX(mx)) => text(&mx.exchange) == *host,
        (Data::Srv(port, host), RData::SRV(srv)) => srv.port == *port && text(&srv.target) == *host,
        (Data::Tlsa(digest), RData::TLSA(tlsa)) => tlsa.cert_data == digest,
        _ => false,
    }
}

/// Returns the value of a tag in a list such as `v=STSv1; id=1`, without white space.
fn tag(text: &str, name: &str) -> Option<String> {
    let mut tags = text.split(';').filter_map(|tag| tag.split_once('='));
    let (_, value) = tags.find(|(found, _)| found.trim() == name)?;
    Some(value.split_ascii_whitespace().collect())
}

/// Compares only the part that has to be ours. The rest is the administrator's choice. Also returns
/// those of the `found` texts that have the same purpose.
fn compare_texts(purpose: Purpose, wanted: &str, mut found: Vec<String>) -> (Vec<String>, Verdict) {
    let agrees = |text: &str, name: &str| tag(text, name) == tag(wanted, name);
    match purpose {
        Purpose::Spf => found.retain(|text| is_spf(text)),
        // The version is optional in a key record (RFC 6376 section 3.6.1).
        Purpose::Dkim => {}
        _ => found.retain(|text| agrees(text, "v")),
    }
    let deciding = match purpose {
        Purpose::Dkim => "p",
        Purpose::MtaSts => "id",
        _ => "v",
    };
    // Several records of one kind invalidate each other.
    let verdict = match found.as_slice() {
        [] => Verdict::Missing,
        [only] if purpose == Purpose::Spf => compare_spf(wanted, only),
        [only] if agrees(only, deciding) => Verdict::Published,
        _ => Verdict::Differs,
    };
    (found, verdict)
}

/// Looks for the mechanisms that allow our sources. It does not evaluate the record, because the relays'
/// addresses may be unknown.
fn compare_spf(wanted: &str, found: &str) -> Verdict {
    let found = found.to_ascii_lowercase();
    // Mechanisms after `all` are ignored (RFC 7208 section 5.1).
    let is_before_all = |term: &&str| term.trim_start_matches(['+', '-', '~', '?']) != "all";
    let terms: Vec<&str> = found.split(' ').take_while(is_before_all).collect();
    let mut relays = wanted.split(' ').filter(|term| term.contains(':'));
    if relays.all(|relay| terms.contains(&relay)) { Verdict::Published } else { Verdict::Undecided }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::{Verdict::*, *};
    use sealane_next_hop::testing::{dns_server, mx, txt};

    #[test]
    fn a_text_is_judged_by_the_tag_that_has_to_be_ours() {
        let dkim = (Purpose::Dkim, "v=DKIM1; k=rsa; p=AAAA");
        let dmarc = (Purpose::Dmarc, "v=DMARC1; p=none");
        let sts = (Purpose::MtaSts, "v=STSv1; id=1");
        let spf = (Purpose::Spf, "v=spf1 a:mx.example -all");
        let egress = (Purpose::Spf, "v=spf1 ip4:192.0.2.9 a:mx.example -all");
        for ((purpose, wanted), found, expected) in [
            (dkim, &["p = AA AA; t=s"][..], Published),
            (dkim, &["v=DKIM1; p="], Differs),
            (dmarc, &["other", "v=DMARC1;p=reject"], Published),
            (dmarc, &["v=DMARC1; p=none", "v=DMARC1; p=reject"], Differs),
            (dmarc, &["v=spf1 -all"], Missing),
            (sts, &["v=STSv1;id=1;"], Published),
            (sts, &["v=STSv1; id=2"], Differs),
            (spf, &["other", "v=spf1 mx A:MX.example ~all"], Published),
            (egress, &["v=spf1 a:mx.example -all"], Undecided),
            (spf, &["v=spf1 include:b.example -all"], Undecided),
            (spf, &["v=spf1 -all a:mx.example"], Undecided),
            (spf, &["v=spf1 a:mx.example -all", "v=spf1 -all"], Differs),
        ] {
            let found: Vec<String> = found.iter().map(|text| (*text).to_owned()).collect();
            let (_, verdict) = compare_texts(purpose, wanted, found.clone());
            assert_eq!(verdict, expected, "{found:?}");
        }
    }

    #[tokio::test]
    async fn each_record_of_a_domain_stands_beside_what_is_published() {
        let server = dns_server(|name, kind| {
            Ok(match (name, kind) {
                ("a.example", RecordType::MX) => vec![mx(5, "old.a.example.")],
                ("a.example", RecordType::TXT) => {
                    vec![txt("site=1"), txt("v=spf1 a:mx.a.example -all")]
                }
                _ => Vec::new(),
            })
        });
        let server = Some(server.await);
        let yaml = "kind: Domain\nname: a.example\n";
        let policy =
            v1::PolicySet { revision: 1, documents: sealane_policy::parse_with_passwords(yaml, "t").unwrap().0 };
        let hosts = [Host { name: "mx.a.example".into(), ..Host::default() }];
        // The task also shows that a web server can run the lookups on any of its threads.
        let task = async move { compare_records(server, &hosts, "A.example.", &policy).await };
        let all = tokio::spawn(Box::pin(task)).await.unwrap().unwrap();
        let spf = "v=spf1 a:mx.a.example -all";
        for (purpose, published, verdict, severity) in [
            (Purpose::Mx, "5 old.a.example.", Differs, Severity::Warn),
            (Purpose::Spf, spf, Published, Severity::Ok),
            (Purpose::Dmarc, "", Missing, Severity::Warn),
            (Purpose::Submission, "", Missing, Severity::Ok),
        ] {
            let found = all.iter().find(|c| c.record.purpose == purpose).unwrap();
            assert_eq!(found.published.join("\n"), published);
            assert_eq!((&found.verdict, found.severity()), (&verdict, severity));
        }
    }
}
