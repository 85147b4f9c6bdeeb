//! `sealane tls learn`: proposes stricter TLS policies for destinations, based on past deliveries.
//! It applies nothing.
use crate::{
    Connection, Output,
    connect::{call_error, report_gaps},
    output::{now_ms, print},
};
use anyhow::Context;
use clap::Args;
use sealane_admin_client::{
    policy::current_within,
    tls::partners::{document, summarize},
};
use sealane_cluster_admin::NODE_TIMEOUT;
use sealane_policy::{PolicySnapshot, to_yaml};
use sealane_types::{DAY_MS, DomainName};
use serde_json::json;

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

pub(crate) async fn run(args: LearnArgs, connection: &Connection, output: Option<Output>) -> anyhow::Result<()> {
    let since = now_ms().saturating_sub(u64::from(args.days) * DAY_MS);
    let summary = summarize(&connection.cluster().await?, since).await?;
    report_gaps(Some(&summary.gaps));
    if summary.is_truncated {
        eprintln!("a node has more messages than it scans, so the statistics are incomplete: try --days 1");
    }
    let mut all = summary.partners;
    if let Some(domain) = &args.domain {
        let domain = DomainName::parse(&domain.to_ascii_lowercase())
            .map_err(|e| anyhow::anyhow!("{domain:?} is not a valid domain: {e}"))?;
        all.retain(|partner| partner.domain == domain.as_str());
    }
    let entries = connection.entries()?;
    let set = current_within(&entries, NODE_TIMEOUT).await;
    let set = set.map_err(call_error)?;
    let policy = PolicySnapshot::from_wire(&set).context("the policy in force")?;
    let mut pages = Vec::new();
    let mut values = Vec::new();
    for partner in all {
        let Some(p) = partner.proposal(&policy, args.least) else {
            continue;
        };
        let domain = partner.domain;
        let messages = p.messages;
        let yaml = to_yaml(&[document(&set, &domain, &p)]);
        let reason = p.reason.replace('\n', "\n# ");
        let days = args.days;
        pages.push(format!("# {messages} messages were delivered within {days} d. {reason}\n{yaml}"));
        values.push(json!({
            "domain": domain, "messages": messages, "names": p.names, "reason": p.reason.replace('\n', " "),
            "level": sealane_policy::level_name(p.level),
        }));
    }
    if pages.is_empty() {
        eprintln!("nothing to propose: no domain with enough messages would have met a stricter level");
    }
    // Default to YAML even in a pipe, so that the output can be redirected into a policy file.
    let output = output.unwrap_or(Output::Table);
    if output == Output::Json || !pages.is_empty() {
        print(output, &json!({ "proposals": values }), || pages.join("---\n").trim_end().to_owned());
    }
    Ok(())
}
