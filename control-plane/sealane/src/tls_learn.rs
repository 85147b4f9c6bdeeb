//! `sealane tls learn`: proposes stricter TLS policies for destinations, based on past deliveries.
//! It applies nothing.
use crate::{
    Connection, Output,
    connect::report_gaps,
    show::{now_ms, print},
};
use anyhow::Context;
use clap::Args;
use sealane_policy::{MAX_RESPONSE_BYTES, PolicySnapshot, to_yaml};
use sealane_tls_policy::{DecidedBy, Row};
use sealane_types::DomainName;
use sealane_wire::v1::{self, document::Kind, policy_client::PolicyClient, tls_requirement::Level};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

const DAY: u64 = 86_400_000;
/// Maximum number of hosts that a proposed policy names. A domain with more probably changes them
/// often.
const MAX_NAMED_HOSTS: usize = 8;
/// Rows of the TLS decision under which a valid certificate meets the level `verified`: MX records
/// are signed, or an MTA-STS policy names the host.
const VERIFIED_ROWS: [Row; 6] = [Row::D5, Row::D7, Row::D9, Row::D10, Row::D11, Row::D13];

#[derive(Args, Debug)]
pub(crate) struct LearnArgs {
    /// Consider only this domain.
    domain: Option<String>,
    /// Consider the messages accepted within this many days.
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u32).range(1..=365))]
    days: u32,
    /// Skip domains that received fewer messages than this.
    #[arg(long, default_value_t = 10)]
    least: u64,
}

/// A TLS requirement proposed for one destination domain.
#[derive(Debug, PartialEq)]
struct Proposal {
    level: Level,
    names: Vec<String>,
    reason: &'static str,
}

/// Returns the strictest TLS level that all these deliveries would have met, or `None` if no
/// stricter level fits them all.
fn propose(delivered: &[v1::DeliveredTls]) -> Option<Proposal> {
    let row = |d: &v1::DeliveredTls| d.tls_row.parse().map(DecidedBy::row);
    let by_dane = |d: &v1::DeliveredTls| {
        d.verification.starts_with("dane") && matches!(row(d), Ok(Row::D4 | Row::D5))
    };
    let valid = |d: &v1::DeliveredTls| matches!(&*d.verification, "webpki" | "dane+webpki");
    let meets_verified =
        |d: &v1::DeliveredTls| valid(d) && row(d).is_ok_and(|row| VERIFIED_ROWS.contains(&row));
    let level = |level, reason| {
        Some(Proposal {
            level,
            names: Vec::new(),
            reason,
        })
    };
    if delivered.iter().all(by_dane) {
        let reason = "Each host passed DANE, and its MX records were signed.";
        return level(Level::DaneOnly, reason);
    }
    if delivered.iter().all(|d| by_dane(d) || meets_verified(d)) {
        let reason =
            "Each host passed DANE or MTA-STS, or had a valid certificate and signed MX records.";
        return level(Level::Verified, reason);
    }
    let hosts: BTreeSet<&str> = delivered.iter().map(|d| d.host.as_str()).collect();
    let named = hosts.iter().all(|host| DomainName::parse(host).is_ok());
    (delivered.iter().all(valid) && named && hosts.len() <= MAX_NAMED_HOSTS).then(|| Proposal {
        level: Level::Secure,
        names: hosts.into_iter().map(str::to_owned).collect(),
        reason: "Each host had a valid certificate, but the domain publishes nothing that vouches for its hosts.\n\
                 So they are named here: add others before the domain uses them, or its mail waits.",
    })
}

/// Fetches the TLS statistics of past deliveries, grouped by domain.
async fn delivered(
    connection: &Connection,
    since_ms: u64,
) -> anyhow::Result<BTreeMap<String, Vec<v1::DeliveredTls>>> {
    let request = v1::TlsHistoryRequest {
        since_ms,
        shards: Vec::new(),
    };
    let summary = connection.cluster().await?.summarize_tls(&request).await?;
    report_gaps(summary.gaps.as_ref());
    if summary.more {
        eprintln!(
            "a node has more messages than it scans, so the statistics are incomplete: try --days 1"
        );
    }
    let mut all: BTreeMap<String, Vec<v1::DeliveredTls>> = BTreeMap::new();
    for d in summary.delivered {
        all.entry(d.destination.clone()).or_default().push(d);
    }
    Ok(all)
}

/// Returns the domain's Destination document, existing or new, with the proposed TLS requirement.
fn document(set: &v1::PolicySet, domain: &str, p: &Proposal) -> v1::Document {
    let known = set.documents.iter().find_map(|d| match &d.kind {
        Some(Kind::Destination(x)) if x.name == domain => Some(x.clone()),
        _ => None,
    });
    let tls = v1::TlsRequirement {
        level: p.level.into(),
        names: p.names.clone(),
        ..Default::default()
    };
    let destination = v1::DestinationDocument {
        name: domain.to_owned(),
        tls: Some(tls),
        ..known.unwrap_or_default()
    };
    v1::Document {
        kind: Some(Kind::Destination(destination)),
    }
}

pub(crate) async fn run(
    args: LearnArgs,
    connection: &Connection,
    output: Option<Output>,
) -> anyhow::Result<()> {
    let since = now_ms().saturating_sub(u64::from(args.days) * DAY);
    let mut all = delivered(connection, since).await?;
    if let Some(domain) = &args.domain {
        let domain = DomainName::parse(&domain.to_ascii_lowercase())
            .map_err(|e| anyhow::anyhow!("{domain:?} is not a valid domain: {e}"))?;
        all.retain(|name, _| name == domain.as_str());
    }
    let get = |c| async move {
        let mut client = PolicyClient::new(c).max_decoding_message_size(MAX_RESPONSE_BYTES);
        client.get(v1::PolicyGetRequest::default()).await
    };
    let set = connection.first(get).await?;
    let policy = PolicySnapshot::from_wire(&set).context("the policy in force")?;
    let (mut pages, mut values) = (Vec::new(), Vec::new());
    for (domain, mut delivered) in all {
        // Ignore deliveries whose sender waived the TLS checks (row D18), which say nothing about
        // the domain.
        delivered.retain(|d| d.tls_row != "D18");
        let messages: u64 = delivered.iter().map(|d| d.messages).sum();
        let current = policy.destination(&domain);
        let lax = matches!(current.tls.level(), Level::Unspecified | Level::Encrypt);
        if messages < args.least.max(1) || !lax || !current.is_mx_only() {
            continue;
        }
        let Some(p) = propose(&delivered) else {
            continue;
        };
        let yaml = to_yaml(&[document(&set, &domain, &p)]);
        let reason = p.reason.replace('\n', "\n# ");
        let days = args.days;
        pages.push(format!(
            "# {messages} messages were delivered within {days} d. {reason}\n{yaml}"
        ));
        values.push(json!({
            "domain": domain, "messages": messages, "names": p.names, "reason": p.reason.replace('\n', " "),
            "level": sealane_policy::level_name(p.level),
        }));
    }
    if pages.is_empty() {
        eprintln!(
            "nothing to propose: no domain with enough messages would have met a stricter level"
        );
    }
    // Default to YAML even in a pipe, so that the output can be redirected into a policy file.
    let output = output.unwrap_or(Output::Table);
    if output == Output::Json || !pages.is_empty() {
        print(output, &json!({ "proposals": values }), || {
            pages.join("---\n").trim_end().to_owned()
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivered(host: &str, verification: &str, row: &str) -> v1::DeliveredTls {
        v1::DeliveredTls {
            host: host.into(),
            verification: verification.into(),
            tls_row: row.into(),
            ..Default::default()
        }
    }

    #[test]
    fn a_proposal_is_what_every_delivery_would_have_met() {
        let dane = delivered("mx1.example", "dane", "D4");
        let sts = delivered("mx2.example", "webpki", "D16:D13");
        let plain = delivered("mx3.example", "webpki", "D15");
        let none = delivered("mx4.example", "failed:expired", "D15");
        for (all, expected) in [
            (vec![&dane], Some((Level::DaneOnly, 0))),
            (vec![&dane, &sts], Some((Level::Verified, 0))),
            (vec![&plain, &sts], Some((Level::Secure, 2))),
            // The level `secure` would lock out the host that only DANE authenticates.
            (vec![&dane, &plain], None),
            (vec![&plain, &none], None),
        ] {
            let all: Vec<_> = all.into_iter().cloned().collect();
            let proposed = propose(&all).map(|p| (p.level, p.names.len()));
            assert_eq!(proposed, expected, "{all:?}");
        }
    }

    #[test]
    fn a_proposal_keeps_the_other_fields_of_an_existing_document() {
        let limits = Some(v1::Limits::default());
        let known = v1::DestinationDocument {
            name: "a.example".into(),
            limits,
            ..Default::default()
        };
        let set = v1::PolicySet {
            documents: vec![v1::Document {
                kind: Some(Kind::Destination(known)),
            }],
            ..Default::default()
        };
        let proposal = propose(&[delivered("mx", "dane", "D4")]).expect("a proposal");
        let Some(Kind::Destination(d)) = document(&set, "a.example", &proposal).kind else {
            panic!("another kind")
        };
        assert_eq!(
            (d.limits, d.tls.map(|t| t.level())),
            (limits, Some(Level::DaneOnly))
        );
    }
}
