//! The section Overview: the findings of `sealane doctor`, and the mail of the last day.
//!
//! No failed call makes this page fail, because it is needed most when the cluster is down.
use crate::{
    page::{StatusPage, Visit},
    ui::{Count, Gaps, Series, Share, ShareBar, TimeSeries, Tone},
};
use askama::Template;
use axum::{Router, response::Response, routing::get};
use sealane_admin_client::{status::group_name, unreached};
use sealane_cluster_admin::{Cluster, access::Ability};
use sealane_doctor::{Finding, Severity, diagnose, fail, no_cluster, warn};
use sealane_wire::v1;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for all checks, and for the counts.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for one node's status, after the checks have timed out.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);
const UPDATE_INTERVAL: Duration = Duration::from_secs(30);
const BUCKET_MINUTES: u32 = 15;

pub(super) fn routes() -> Router {
    Router::new().route("/overview", get(overview)).route("/overview/live", get(live))
}

#[derive(Template)]
#[template(path = "overview/page.html")]
struct OverviewPage {
    summary: Summary,
}

#[derive(Template)]
#[template(path = "overview/summary.html")]
struct Summary {
    failures: Vec<Failure>,
    warnings: Vec<Finding>,
    passed: Vec<Finding>,
    /// The charts, or why there are none.
    traffic: Result<Traffic, String>,
}

struct Failure {
    title: String,
    text: String,
    help: String,
}

struct Traffic {
    gaps: Gaps,
    totals: Vec<Total>,
    chart: TimeSeries,
    /// `None` if nothing was delivered.
    verification: Option<ShareBar>,
}

struct Total {
    tone: Tone,
    label: String,
    count: Count,
}

async fn overview(visit: Visit) -> Result<Response, StatusPage> {
    let summary = fetch_summary(visit.clone()).await?;
    Ok(visit.page("Overview", &OverviewPage { summary }))
}

async fn live(visit: Visit) -> Result<Response, StatusPage> {
    visit.require(Ability::SeePolicy)?;
    visit.live(UPDATE_INTERVAL, fetch_summary)
}

async fn fetch_summary(visit: Visit) -> Result<Summary, StatusPage> {
    // The checks read the policy.
    visit.require(Ability::SeePolicy)?;
    let (findings, traffic) =
        tokio::join!(Box::pin(fetch_findings(&visit.cluster)), Box::pin(fetch_traffic(&visit.cluster)));
    Ok(Summary::new(findings, traffic))
}

async fn fetch_findings(cluster: &Cluster) -> Vec<Finding> {
    if let Ok(findings) = timeout(CALL_TIMEOUT, Box::pin(diagnose(cluster))).await {
        return findings;
    }
    let survey = Box::pin(cluster.survey(SURVEY_TIMEOUT)).await;
    findings_after_timeout(survey.status(), &survey.unreached)
}

/// Says what the nodes' status alone shows, when nodes that hang have kept the checks from ending.
fn findings_after_timeout(status: Option<v1::ClusterStatusReply>, silent: &[v1::UnreachedNode]) -> Vec<Finding> {
    let Some(status) = status else {
        return vec![no_cluster(unreached::Unreachable::new(silent).to_string())];
    };
    let mut findings = Vec::new();
    let stuck: Vec<_> = status.groups.iter().filter(|group| !group.quorum).map(group_name).collect();
    if !stuck.is_empty() {
        let text = format!("no quorum: {}", stuck.join(", "));
        findings.push(fail("quorum", text, "start the nodes that are down"));
    }
    for node in silent {
        let help = "start it, or repair its network";
        findings.push(warn(&node.address, node.cause.as_str(), help));
    }
    let text = format!("they did not end within {} s", CALL_TIMEOUT.as_secs());
    findings.push(warn("checks", text, "run sealane doctor, which waits longer"));
    findings
}

async fn fetch_traffic(cluster: &Cluster) -> Result<Traffic, String> {
    let request = v1::SummarizeTrafficRequest { bucket_minutes: BUCKET_MINUTES };
    match timeout(CALL_TIMEOUT, Box::pin(cluster.summarize_traffic(&request))).await {
        Ok(Ok(summary)) => Ok(Traffic::new(summary)),
        Ok(Err(error)) => Err(unreached::describe(&error)),
        Err(_) => Err("The nodes did not answer in time.".to_owned()),
    }
}

impl Summary {
    fn new(findings: Vec<Finding>, traffic: Result<Traffic, String>) -> Self {
        let mut failures = Vec::new();
        let mut warnings = Vec::new();
        let mut passed = Vec::new();
        for finding in findings {
            match finding.severity {
                Severity::Fail => failures.push(Failure {
                    title: format!("Failure: {}", finding.subject),
                    text: finding.text,
                    help: finding.help,
                }),
                Severity::Warn => warnings.push(finding),
                Severity::Ok => passed.push(finding),
            }
        }
        Self { failures, warnings, passed, traffic }
    }
}

impl Traffic {
    fn new(summary: v1::TrafficSummary) -> Self {
        let line = |label: &str, tone, count: fn(&v1::TrafficBucket) -> u64| Series {
            label: label.to_owned(),
            tone,
            counts: summary.buckets.iter().map(count).collect(),
        };
        let series = [
            line("Accepted", Tone::Info, |bucket| bucket.accepted),
            line("Delivered", Tone::Good, |bucket| bucket.delivered),
            line("Deferred", Tone::Warning, |bucket| bucket.deferred),
            line("Bounced", Tone::Bad, |bucket| bucket.bounced),
            line("Refused", Tone::Violet, |bucket| bucket.refused),
        ];
        let totals = series.iter().map(|line| Total {
            tone: line.tone,
            label: line.label.clone(),
            count: Count(line.counts.iter().copied().fold(0, u64::saturating_add)),
        });
        let start_ms = summary.buckets.first().map_or(0, |bucket| bucket.start_ms);
        let title = "Recipients in the last 24 hours";
        let delivered = summary.total.as_ref().filter(|total| total.delivered > 0);
        Self {
            gaps: Gaps::new(summary.gaps.as_ref()),
            totals: totals.collect(),
            chart: TimeSeries::new(title, start_ms, summary.bucket_ms, &series),
            verification: delivered.map(verification),
        }
    }
}

fn verification(total: &v1::TrafficBucket) -> ShareBar {
    let shares = [
        ("DANE", Tone::Good, total.tls_dane),
        ("Trusted CA", Tone::Info, total.tls_ca),
        ("Pinned key", Tone::Violet, total.tls_pinned),
        ("Encrypted only", Tone::Warning, total.tls_unverified),
        ("Local, without TLS", Tone::Neutral, total.local),
    ];
    let shares = shares.map(|(label, tone, count)| Share { label: label.to_owned(), tone, count });
    ShareBar::new("Delivered mail by TLS verification", shares.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_doctor::ok;

    #[test]
    fn failures_come_first_and_need_no_charts() {
        let findings = vec![ok("a", ""), warn("b", "", ""), fail("c", "<b>", "")];
        let summary = Summary::new(findings, Err("no node".to_owned()));
        let html = summary.to_string();
        let positions = (html.find("Failure: c"), html.find("<li><strong>b</strong>"));
        assert!(matches!(positions, (Some(failure), Some(warning)) if failure < warning), "{html}");
        assert!(html.contains("no node"), "{html}");
        assert!(!html.contains("All is well") && !html.contains("<b>"), "{html}");
    }

    #[test]
    fn a_lost_quorum_is_named_even_if_the_checks_time_out() {
        let status = v1::ClusterStatusReply { groups: vec![v1::GroupStatus::default()], ..Default::default() };
        let findings = findings_after_timeout(Some(status), &[]);
        assert!(findings[0].text.starts_with("no quorum"), "{findings:?}");
        let findings = findings_after_timeout(None, &[]);
        assert_eq!(Severity::worst(&findings), Severity::Fail);
    }

    #[test]
    fn the_totals_add_up_the_day() {
        let bucket = |accepted, refused| v1::TrafficBucket { accepted, refused, ..Default::default() };
        let traffic =
            Traffic::new(v1::TrafficSummary { buckets: vec![bucket(2, 1), bucket(3, 0)], ..Default::default() });
        let counts: Vec<u64> = traffic.totals.iter().map(|total| total.count.0).collect();
        assert_eq!(counts, [5, 0, 0, 0, 1]);
        assert!(traffic.verification.is_none());
    }
}
