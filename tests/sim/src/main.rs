//! Deterministic simulation of a Sealane cluster: `make sim SEEDS=200`, `make sim SEED=7`.
//!
//! ```text
//!  seed ─► plan ─► bootstrap, age ─► storm ─► settle ─► kill each node ─► durability scan
//!                    │                 │
//!                    whole nodes of the product, whole clients of the relays
//!                    over turmoil's network, a simulated disk, simulated clocks
//! ```
//!
//! The simulation replaces the network below TCP ([`world`]), the database below its write-ahead
//! log and the small files ([`disk`], [`files`]), wall clocks ([`clocks`]), and the machine's
//! randomness (`c/chance.c`). Everything above those is the product's code. The checks are
//! independent of it: [`ledger`] observes mail from outside, and [`witness`] and [`audit`] inspect
//! the disks.
//!
//! Every run is a separate process. Each seed is run twice to check determinism: the hashes over
//! all events must be equal.
#![forbid(unsafe_code)]

mod admin;
mod audit;
mod clocks;
mod disk;
mod events;
mod files;
mod firewall;
mod image;
mod ledger;
mod many;
mod node;
mod pki;
mod plan;
mod probes;
mod relay;
mod report;
mod run;
mod sink;
mod storm;
mod trace;
mod witness;
mod world;
mod zombie;

use clap::Parser;
use std::process::ExitCode;

/// Simulates Sealane clusters under faults. A seed determines the whole run.
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of seeds to run.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed. With 0, it is derived from the clock and printed.
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// Run only this seed, and print the events of its first run on standard error.
    #[arg(long)]
    seed: Option<u64>,
    /// A file of seeds to run before the others, one per line. `#` begins a comment.
    #[arg(long)]
    regressions: Option<std::path::PathBuf>,
    /// Make disks ignore syncs, to check that the simulation detects it. The runs must fail.
    #[arg(long)]
    lies: bool,
    /// Skew clocks by an hour or by years in every seed, instead of in two of five.
    #[arg(long)]
    wild_clocks: bool,
    /// Run each seed only once, which skips the check for determinism.
    #[arg(long)]
    once: bool,
    /// Start no further seed after one has failed.
    #[arg(long)]
    first_red: bool,
    /// Number of simulations to run in parallel.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// One run in this process; prints its report as JSON.
    #[arg(long, hide = true)]
    one: Option<u64>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let done = match arguments.one {
        Some(seed) => one(&arguments, seed),
        None => many::run(&arguments),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(e) => {
            eprintln!("sealane-sim: {e:#}");
            ExitCode::FAILURE
        }
    }
}

/// The watchdog's polling interval. `STUCK` intervals without a simulation step mean that the code
/// is in an endless loop.
const PULSE: std::time::Duration = std::time::Duration::from_millis(50);
const STUCK: u32 = 400;

/// Runs one seed. It uses a new thread, because the seeded randomness is counted per thread.
fn one(arguments: &Arguments, seed: u64) -> anyhow::Result<bool> {
    // Temporary file names are the same in every run of a seed, so each run needs its own folder.
    // The module `many` provides it.
    let temporary = std::env::temp_dir();
    anyhow::ensure!(
        std::fs::read_dir(&temporary)?.next().is_none(),
        "seed {seed}: {} is not empty: another run in it would change this one",
        temporary.display()
    );
    if arguments.seed.is_some() {
        trace::print();
    }
    let mut plan = plan::Plan::new(seed);
    plan.lies = arguments.lies;
    if arguments.wild_clocks {
        plan.skew_ms = plan::WILD_MS;
    }
    let worker = std::thread::Builder::new().stack_size(64 << 20);
    let run = worker.spawn(move || run::run(plan))?;
    let mut steps = 0;
    let mut silent = 0;
    let report = loop {
        if run.is_finished() {
            break run.join().map_err(|_| anyhow::anyhow!("the simulation panicked"))??;
        }
        std::thread::sleep(PULSE);
        let now = run::steps();
        silent = if now == steps { silent + 1 } else { 0 };
        steps = now;
        if silent >= STUCK {
            break report::Report {
                seed,
                violations: vec![format!("a task goes round without time passing, since {} ms", trace::now())],
                ..Default::default()
            };
        }
    };
    println!("{}", serde_json::to_string(&report)?);
    Ok(report.violations.is_empty())
}
