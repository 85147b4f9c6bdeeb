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
mod connections;
mod dkim;
mod erasure;
mod failover;
mod growth;
mod idle;
mod inspection;
mod load;
mod measure;
mod opendkim;
mod postfix;
mod profile;
mod report;
mod rsa;
mod run;
mod searches;
mod sender;
mod sink;
mod times;
mod waiting;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Parser, ValueEnum};

/// Benchmarks Sealane, alone or against another mail server with the same workload in the same run.
#[derive(Debug, Parser)]
#[command(name = "sealane-bench", version)]
struct Args {
    /// Cases to run, by name; all if none is given. `--list` names them.
    cases: Vec<String>,
    /// Also run the cases on this mail server, and print the ratio.
    #[arg(long, value_enum)]
    peer: Option<Peer>,
    /// Send only a few hundred messages per case, to check that the benchmark works. The figures
    /// are meaningless.
    #[arg(long)]
    smoke: bool,
    /// Number of runs per case, alternating with the peer. The run with the median delivery rate is
    /// reported.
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
    /// Print the report as the Markdown table of docs/performance.md.
    #[arg(long)]
    markdown: bool,
    /// Path of the JSON report. The Markdown table is saved beside it, with the extension `md`.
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
            "{:<24} leaders killed with -9 while mail flows: the longest gap in acceptance",
            cases::FAILOVER
        );
        println!(
            "{:<24} 3 → 5 → 3 control-plane nodes while mail flows",
            cases::GROWTH
        );
        println!(
            "{:<24} the memory of 10,000 idle clients, and an ordinary one beside 5,000 slow ones",
            cases::CONNECTIONS
        );
        println!(
            "{:<24} the CPU use of each process while no mail flows",
            cases::IDLE
        );
        println!(
            "{:<24} {} messages to 1,000 deferring destinations, then base again, a restart, and searches of as many delivered ones",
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
    let selected = cases::select(&args.cases)?;
    let mut report = report::Report::new(args.smoke);
    let rsa_period = Duration::from_millis(if args.smoke { 50 } else { 2000 });
    for case in selected.cases {
        let case = if args.smoke { case.small() } else { case };
        eprintln!("== {} ({})", case.name, case.describe());
        let with_postfix = args.peer == Some(Peer::Postfix) && case.peer;
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        // Alternate between the two systems, so that changes in the machine's speed affect both.
        for _ in 0..args.repeat.max(1) {
            let run =
                run::sealane(&case, rsa_period).with_context(|| format!("case {}", case.name))?;
            eprintln!("   sealane: {}", run.line());
            ours.push(run);
            if with_postfix {
                let run = postfix::run(&case)
                    .with_context(|| format!("case {} on Postfix", case.name))?;
                eprintln!("   postfix: {}", run.line());
                theirs.push(run);
            }
        }
        let ours = report::median(ours).context("no run")?;
        let theirs = report::median(theirs);
        if args.profile {
            let folder = args.report.with_file_name(case.name);
            for graph in run::profiled(&case, &folder)? {
                eprintln!("   profile: {}", graph.display());
            }
        }
        report.add(&case, ours, theirs);
        // Save the results so far, because a later case may fail.
        report.write(&args.report)?;
    }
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
        let (idle, messages) = if args.smoke {
            (100, 20)
        } else {
            (10_000, 3_000)
        };
        report.connections = Some(connections::run(idle, messages).context("case idle-and-slow")?);
        report.write(&args.report)?;
    }
    if selected.idle {
        eprintln!("== {}", cases::IDLE);
        let period = Duration::from_secs(if args.smoke { 1 } else { 60 });
        report.idle = Some(idle::run(period).context("case idle")?);
        report.write(&args.report)?;
    }
    if selected.waiting {
        let (count, probe, ended) = if args.smoke {
            (10_000, 200, 1000)
        } else {
            (args.waiting, 30_000, args.history)
        };
        eprintln!("== {} ({count} messages)", cases::WAITING);
        report.waiting = Some(waiting::run(count, probe, ended).context("case waiting")?);
        report.write(&args.report)?;
    }
    if selected.erasure {
        eprintln!("== {}", cases::ERASURE);
        let plan = if args.smoke {
            erasure::Plan::smoke()
        } else {
            erasure::Plan::full(args.backlogs)
        };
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
