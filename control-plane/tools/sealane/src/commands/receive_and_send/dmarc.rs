//! `sealane dmarc report`, which adds up the DMARC reports about our domains.
use crate::{
    Connection, Output,
    connect::call_error,
    input,
    output::{print, table},
};
use anyhow::{Context, ensure};
use clap::{Args, Subcommand, ValueEnum};
use sealane_admin_client::{
    Count,
    dmarc::{Source, Summary, Tally, fetch, keep_domain},
    tls::reports::date,
};
use sealane_doctor::{name_sources, own_addresses};
use sealane_wire::v1;
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    fs::File,
    io::Read,
    net::SocketAddr,
    path::{Path, PathBuf},
};

/// The number of failing sources, and of passing ones, that the table lists with their names.
const LISTED_SOURCES: usize = 20;
const MAX_FILE_BYTES: u64 = 32 << 20;

#[derive(Subcommand, Debug)]
pub(crate) enum DmarcCommand {
    /// Show which sources send in our name, which of them fail, and what p=reject would have stopped.
    ///
    /// Reports (RFC 9990) are collected from mail to the `dmarcReports` address of a Domain document.
    /// Only those count whose own mail passes DMARC.
    Report(ReportArgs),
}

#[derive(Args, Debug)]
pub(crate) struct ReportArgs {
    /// Show only reports about this domain and its subdomains.
    domain: Option<String>,
    /// The UTC days before today whose reports are added to today's.
    #[arg(long, value_enum, default_value_t = Period::Week)]
    period: Period,
    /// Show only what this reporter has sent, such as google.com.
    #[arg(long, value_name = "DOMAIN", conflicts_with = "file")]
    reporter: Option<String>,
    /// Read saved reports of any date instead of asking the cluster: XML, gzip, zip or a whole message.
    #[arg(long, short, num_args = 1.., value_name = "FILE", conflicts_with = "period")]
    file: Vec<PathBuf>,
    /// The DNS server to query, as address:port. Default: this machine's name servers.
    #[arg(long)]
    name_server: Option<SocketAddr>,
    /// Do not look up the names of the sources.
    #[arg(long)]
    no_names: bool,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum Period {
    /// Yesterday.
    Day = 1,
    /// 7 days.
    Week = 7,
    /// 30 days.
    Month = 30,
}

pub(crate) async fn run(
    DmarcCommand::Report(args): DmarcCommand,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    let mut days = Vec::new();
    let mut own = BTreeSet::new();
    let mut notes = Vec::new();
    if args.file.is_empty() {
        let cluster = connection.entries()?;
        let received = fetch(&cluster, args.domain.as_deref(), args.period as u32).await;
        let mut received = received.map_err(call_error)?;
        (own, notes) = own_addresses(args.name_server, &received.own_sources).await;
        if let Some(name) = &args.reporter {
            received.keep_reporter(name);
        }
        days = received.days;
    }
    let mut faults = Vec::new();
    for path in &args.file {
        for report in read_file(path) {
            match report.with_context(|| path.display().to_string()) {
                Ok(report) => add_report(report, &mut days),
                Err(fault) => faults.push(fault),
            }
        }
    }
    if days.is_empty() {
        input::all(faults.drain(..).map(Err::<(), _>))?;
    }
    if let Some(domain) = &args.domain {
        keep_domain(&mut days, domain);
    }
    let mut summary = Summary::of(&days, &own);
    let failing = summary.sources.partition_point(|source| !source.passes);
    if !args.no_names {
        let (failing, passing) = summary.sources.split_at_mut(failing);
        let name = |all| name_sources(args.name_server, listed(all));
        tokio::join!(name(failing), name(passing));
    }
    let knows_relays = !own.is_empty() && notes.is_empty();
    let is_filtered = args.domain.is_some() || args.reporter.is_some();
    for note in notes {
        eprintln!("warning: {note}");
    }
    print(output, &as_json(&summary), || as_text(&summary, knows_relays, is_filtered));
    let count = faults.len();
    input::all(faults.into_iter().map(Err::<(), _>))
        .map(drop)
        .with_context(|| format!("reports that are not counted: {count}"))
}

fn listed(sources: &mut [Source]) -> &mut [Source] {
    let length = sources.len().min(LISTED_SOURCES);
    &mut sources[..length]
}

fn read_file(path: &Path) -> Vec<anyhow::Result<v1::ReceivedDmarcReport>> {
    let read = || {
        let mut content = Vec::new();
        let size = File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut content)?;
        ensure!(size as u64 <= MAX_FILE_BYTES, "it is larger than {} MiB", MAX_FILE_BYTES >> 20);
        Ok(sealane_reports::dmarc::read_file(&content))
    };
    read().map_or_else(|fault| vec![Err(fault)], |reports| reports.into_iter().map(|report| Ok(report?)).collect())
}

/// Adds a report from a file, unless it is in `days` already. Its reporter is the name that it gives.
fn add_report(report: v1::ReceivedDmarcReport, days: &mut Vec<v1::ReceivedDmarcDay>) {
    if !days.iter().flat_map(|day| &day.reports).any(|known| report.repeats(known)) {
        days.push(v1::ReceivedDmarcDay {
            day: report.day(),
            domain: report.domain.clone(),
            reporter: report.organization.clone(),
            reports: vec![report],
            unread: Vec::new(),
        });
    }
}

fn as_json(summary: &Summary) -> Value {
    let tally = |t: Tally| json!({ "passing": t.passing, "failing": t.failing });
    let days =
        summary.days.iter().map(|(day, t)| json!({ "day": date(*day), "passing": t.passing, "failing": t.failing }));
    let sources = summary.sources.iter().map(|s| {
        json!({
            "address": s.address, "name": s.name, "own": s.is_own, "domain": s.domain, "messages": s.messages,
            "passes": s.passes, "spf": s.spf, "dkim": s.dkim, "reporters": s.reporters,
        })
    });
    let reporters = summary.reporters.iter().map(|(name, r)| {
        json!({
            "reporter": name, "reports": r.reports, "overlapping": r.overlapping,
            "passing": r.tally.passing, "failing": r.tally.failing,
        })
    });
    let unread = summary.unread.iter().map(|u| {
        let cause = u.cause.as_str_name().to_ascii_lowercase();
        json!({ "reporter": u.reporter, "cause": cause, "count": u.count })
    });
    json!({
        "total": tally(summary.total), "own": tally(summary.own), "stopped": summary.stopped,
        "unlisted": summary.unlisted,
        "excepted": summary.excepted,
        "days": Value::from_iter(days),
        "sources": Value::from_iter(sources),
        "reporters": Value::from_iter(reporters), "unread": Value::from_iter(unread),
    })
}

fn as_text(summary: &Summary, knows_relays: bool, is_filtered: bool) -> String {
    let mut parts = Vec::new();
    if summary.reporters.is_empty() && is_filtered {
        let text = "No report matches, or none has arrived yet. \
                    Check the spelling, or leave out the domain and --reporter to see all.";
        parts.push(text.to_owned());
    } else if summary.reporters.is_empty() {
        let text = "No reports. They come a day after a Domain's dmarcReports address is in the rua of its DMARC \
                    record, which `sealane dns records` prints.";
        parts.push(text.to_owned());
    } else {
        parts.push(summary.effect_of_reject(knows_relays));
        parts.push(sources_table(&summary.sources));
        let mut t = table(&["REPORTER", "REPORTS", "PASSING", "FAILING", "NOTE"]);
        for (name, r) in &summary.reporters {
            let counts = [r.reports, r.tally.passing, r.tally.failing].map(|n| Count(n).to_string());
            t.add_row([name.clone()].into_iter().chain(counts).chain([r.note()]));
        }
        parts.push(t.to_string());
    }
    if !summary.unread.is_empty() {
        let mut t = table(&["NOT COUNTED", "REPORTER", "CAUSE"]);
        for unread in &summary.unread {
            t.add_row([&Count(unread.count).to_string(), unread.reporter(), unread.text()]);
        }
        parts.push(t.to_string());
    }
    parts.join("\n\n")
}

fn sources_table(sources: &[Source]) -> String {
    let mut t = table(&["SOURCE", "NAME", "DOMAIN", "MESSAGES", "DMARC", "SPF", "DKIM", "REPORTERS"]);
    let mut unlisted = 0;
    for alike in sources.chunk_by(|a, b| a.passes == b.passes) {
        unlisted += alike.len().saturating_sub(LISTED_SOURCES);
        for source in alike.iter().take(LISTED_SOURCES) {
            t.add_row([
                source.label() + if source.is_own { " (ours)" } else { "" },
                source.name.clone(),
                source.domain.clone(),
                Count(source.messages).to_string(),
                if source.passes { "pass" } else { "FAIL" }.to_owned(),
                source.spf.clone(),
                source.dkim.clone(),
                source.reporters_text(),
            ]);
        }
    }
    match unlisted {
        0 => t.to_string(),
        _ => format!("{t}\n{unlisted} more rows with fewer messages are in the output of -o json."),
    }
}
