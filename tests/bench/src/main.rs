#![forbid(unsafe_code)]
//! `make bench`: measures the throughput, latency and resource use of the whole system.
//!
//! ```text
//!  load ── SMTP+TLS ──▶ the system under test (Sealane or Postfix) ── SMTP+TLS ──▶ sink
//!   └──────────────── one table of times per message number ───────────────────────┘
//! ```
//!
//! The load generator and the sink run in this process on separate threads, and do as little work
//! as the protocol allows. Every case starts a fresh system on empty volumes. Syncs are never
//! disabled.

mod answers;
mod api;
mod backlog;
mod cases;
mod cgroup;
mod connections;
mod cost;
mod dkim;
mod erasure;
mod failover;
mod growth;
mod idle;
mod inspection;
mod keys;
mod load;
mod measure;
mod opendkim;
mod policy_changes;
mod postfix;
mod profile;
mod report;
mod rsa;
mod run;
mod searches;
mod sender;
mod sink;
mod small_machine;
mod soak;
mod times;
mod waiting;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};

use crate::cases::Case;
use crate::cgroup::Cgroup;
use crate::report::{Figures, Report};

/// Benchmarks Sealane, alone or against another mail server with the same workload in the same run.
#[derive(Debug, Parser)]
#[command(name = "sealane-bench", version)]
struct Args {
    /// Cases to run, by name; all if none is given. `--list` names them.
    cases: Vec<String>,
    /// Also run the cases on this mail server, and print the ratio.
    #[arg(long, value_enum)]
    peer: Option<Peer>,
    /// Also run `idle` and the cases of the main table on the build in this folder, and print the ratio. The
    /// folder needs control-plane, relay-node and sealane.
    #[arg(long, value_name = "FOLDER")]
    against: Option<PathBuf>,
    /// Count the work for one message under Valgrind, instead of measuring times. With --against, only
    /// that build is counted.
    #[arg(long, conflicts_with_all = ["peer", "smoke", "repeat", "profile"])]
    cost: bool,
    /// With --cost: count only bytes and Raft entries, which slows the nodes down far less.
    #[arg(long, requires = "cost")]
    bytes_only: bool,
    /// Send this many messages under faults, instead of running cases. It needs root.
    #[arg(long, value_name = "MESSAGES", conflicts_with_all = ["cases", "cost", "against", "peer", "smoke"])]
    soak: Option<usize>,
    /// Run a site of one machine with this many MiB of memory, instead of running cases. It needs root.
    #[arg(long, value_name = "MIB", conflicts_with_all = ["cases", "cost", "soak", "against", "peer", "smoke"])]
    #[arg(value_parser = clap::value_parser!(u64).range(128..=1_048_576))]
    memory: Option<u64>,
    /// With --soak: the seconds from one fault to the next, at least 6.
    #[arg(long, requires = "soak", default_value_t = 60, value_parser = clap::value_parser!(u64).range(6..=3600))]
    interval: u64,
    /// Send this percentage of the usual number of messages, in the cases of the main table.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..))]
    percent: u16,
    /// Send only a few hundred messages per case, to check that the benchmark works. The figures
    /// are meaningless.
    #[arg(long)]
    smoke: bool,
    /// Number of runs per case, alternating with the peer and the other build. The run with the
    /// median delivery rate is reported.
    #[arg(long, default_value_t = 1)]
    repeat: usize,
    /// Size of the backlog in the case `waiting`, in messages.
    #[arg(long, default_value_t = 1_000_000)]
    waiting: usize,
    /// Number of delivered messages that the case `waiting` searches, besides the backlog.
    #[arg(long, default_value_t = 1_000_000)]
    history: usize,
    /// Sizes of the backlogs in the case `erasure`, in MB. Rates are measured beside the last one.
    #[arg(long, value_delimiter = ',', default_value = "200,2000", value_parser = clap::value_parser!(u32).range(1..))]
    backlogs: Vec<u32>,
    /// Run every case once more under perf, and write a flame graph of each process next to the
    /// report.
    #[arg(long)]
    profile: bool,
    /// Keep the samples beside the flame graphs, for `perf report`.
    #[arg(long, requires = "profile")]
    keep_perf: bool,
    /// Print the report as the Markdown table of docs/performance.md.
    #[arg(long)]
    markdown: bool,
    /// Path of the JSON report. The Markdown table is saved beside it, with the extension `md`. --soak saves its
    /// plot there instead, as `svg`, and --memory saves nothing.
    #[arg(long, default_value = "target/bench/report.json")]
    report: PathBuf,
    /// List the cases with their descriptions.
    #[arg(long)]
    list: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Peer {
    /// Debian's Postfix, with OpenDKIM in the cases that sign or verify.
    Postfix,
}

fn main() -> Result<()> {
    let args = Args::parse();
    if args.list {
        for case in cases::all() {
            println!("{:<24} {}", case.name, case.describe());
        }
        println!(
            "{:<24} the four cases with limited processes, as root; {} and {} are its halves",
            cases::SCALE_OUT,
            cases::SCALE_OUT_NODES,
            cases::SCALE_OUT_RELAYS
        );
        println!("{:<24} leaders killed with -9 while mail flows: the longest gap in acceptance", cases::FAILOVER);
        println!("{:<24} 3 → 5 → 3 control-plane nodes while mail flows", cases::GROWTH);
        println!(
            "{:<24} the memory of 10,000 idle clients, and an ordinary one beside 5,000 slow ones",
            cases::CONNECTIONS
        );
        println!("{:<24} the CPU use of each process while no mail flows", cases::IDLE);
        println!(
            "{:<24} {} messages to 1,000 deferring destinations, then base again, a restart, \
             and searches of as many delivered ones, then changes of the policy",
            cases::WAITING,
            args.waiting
        );
        println!(
            "{:<24} what a round of erasure writes beside backlogs of {:?} MB, and base with and without rounds",
            cases::ERASURE,
            args.backlogs
        );
        return Ok(());
    }
    if args.cost {
        return count(&args);
    }
    if let Some(messages) = args.soak {
        return soak::run(messages, Duration::from_secs(args.interval), &args.report);
    }
    if let Some(mib) = args.memory {
        println!("{}", small_machine::run(&own_build()?, mib)?);
        return Ok(());
    }
    let selected = cases::select(&args.cases)?;
    let mut report = Report::new(args.smoke);
    run_table(&args, &runnable(&args, selected.cases)?, &mut report)?;
    if selected.failover {
        eprintln!("== {}", cases::FAILOVER);
        let kills = if args.smoke { 1 } else { 5 };
        report.failover = Some(failover::run(kills).context("case failover")?);
        report.write(&args.report)?;
    }
    if selected.growth {
        eprintln!("== {}", cases::GROWTH);
        report.growth = Some(growth::run(args.smoke).context("case growth")?);
        report.write(&args.report)?;
    }
    if selected.connections {
        eprintln!("== {}", cases::CONNECTIONS);
        let (idle, messages) = if args.smoke { (100, 20) } else { (10_000, 3_000) };
        report.connections = Some(connections::run(idle, messages).context("case idle-and-slow")?);
        report.write(&args.report)?;
    }
    if selected.idle {
        eprintln!("== {}", cases::IDLE);
        let period = Duration::from_secs(if args.smoke { 1 } else { 60 });
        let other = args.against.as_deref().map(build_in).transpose()?;
        report.idle = Some(idle::run(period, &own_build()?).context("case idle")?);
        report.idle_against =
            other.map(|build| idle::run(period, &build)).transpose().context("case idle (against)")?;
        report.write(&args.report)?;
    }
    if selected.waiting {
        let (count, probe, ended) = if args.smoke { (10_000, 200, 1000) } else { (args.waiting, 30_000, args.history) };
        eprintln!("== {} ({count} messages)", cases::WAITING);
        report.waiting = Some(waiting::run(count, probe, ended).context("case waiting")?);
        report.write(&args.report)?;
    }
    if selected.erasure {
        eprintln!("== {}", cases::ERASURE);
        let plan = if args.smoke { erasure::Plan::smoke() } else { erasure::Plan::full(args.backlogs) };
        report.erasure = Some(erasure::run(&plan).context("case erasure")?);
    }
    report.write(&args.report)?;
    if args.markdown {
        println!("{}", report::Markdown(&report));
    } else {
        println!("{report}");
    }
    println!("JSON: {}", args.report.display());
    Ok(())
}

/// Runs `make cost`. The profiles are saved beside the report.
fn count(args: &Args) -> Result<()> {
    let build = args.against.as_deref().map_or_else(own_build, build_in)?;
    let folder = args.report.parent().context("folder of the report")?;
    let report = cost::run(&args.cases, args.percent, args.bytes_only, &build, folder)?;
    std::fs::write(&args.report, serde_json::to_vec_pretty(&report)?)?;
    println!("{report}\nJSON: {}", args.report.display());
    Ok(())
}

/// Scales the cases as the options say. Those that need a cgroup are skipped if none can be created,
/// unless the user named them.
fn runnable(args: &Args, mut cases: Vec<Case>) -> Result<Vec<Case>> {
    if cases.iter().any(|case| case.limited.is_some())
        && let Err(error) = Cgroup::probe()
    {
        if !args.cases.is_empty() {
            return Err(error);
        }
        eprintln!("== {} is skipped: {error:#}", cases::SCALE_OUT);
        cases.retain(|case| case.limited.is_none());
    }
    let scale = |case: Case| {
        let case = if args.smoke { case.small() } else { case };
        case.scaled(args.percent)
    };
    Ok(cases.into_iter().map(scale).collect())
}

/// Checks that a folder has the programs of a cluster. Returns its absolute path, because each
/// process starts in a folder of its own.
fn build_in(folder: &Path) -> Result<PathBuf> {
    for name in ["control-plane", "relay-node", "sealane"] {
        let program = folder.join(name);
        ensure!(program.is_file(), "{} is missing", program.display());
    }
    Ok(folder.canonicalize()?)
}

/// Returns the folder of the programs that were built with this one.
fn own_build() -> Result<PathBuf> {
    let program = std::env::current_exe()?;
    build_in(program.parent().context("folder of this program")?)
}

/// The runs of one case, by system.
#[derive(Debug, Clone, Default)]
struct Runs {
    sealane: Vec<Figures>,
    against: Vec<Figures>,
    peer: Vec<Figures>,
}

/// Runs the cases of the main table. Whatever is compared runs in turn, so that changes in the
/// machine's speed affect both sides: the systems, and the two cases of each half of `scale-out`.
fn run_table(args: &Args, cases: &[Case], report: &mut Report) -> Result<()> {
    let own = own_build()?;
    let other = args.against.as_deref().map(build_in).transpose()?;
    let rsa_period = Duration::from_millis(if args.smoke { 50 } else { 2000 });
    let rsa_period = rsa_period * u32::from(args.percent) / 100;
    for compared in cases.chunk_by(|a, b| a.limited.is_some() && a.limited == b.limited) {
        let mut all_runs = vec![Runs::default(); compared.len()];
        for _ in 0..args.repeat.max(1) {
            for (case, runs) in compared.iter().zip(&mut all_runs) {
                eprintln!("== {} ({})", case.name, case.describe());
                let logged = |system: &str, run: Result<Figures>| {
                    run.inspect(|figures| eprintln!("   {system}: {}", figures.line()))
                        .with_context(|| format!("case {} ({system})", case.name))
                };
                let run = run::sealane(case, &own, rsa_period);
                runs.sealane.push(logged("sealane", run)?);
                if let Some(other) = &other {
                    let run = run::measure_and_inspect(case, other);
                    runs.against.push(logged("against", run)?);
                }
                if args.peer == Some(Peer::Postfix) && case.peer {
                    runs.peer.push(logged("postfix", postfix::run(case))?);
                }
            }
        }
        for (case, runs) in compared.iter().zip(all_runs) {
            let [ours, peer, against] = [runs.sealane, runs.peer, runs.against].map(report::median);
            report.add(case, ours.context("no run")?, peer, against);
            // Save the results so far, because a later case may fail.
            report.write(&args.report)?;
            if args.profile {
                let folder = args.report.with_file_name(case.name);
                for graph in run::profiled(case, &own, &folder, args.keep_perf)? {
                    eprintln!("   profile: {}", graph.display());
                }
            }
        }
    }
    Ok(())
}
