//! `sealane-chaos` injects faults into a cluster of real processes under load. `make chaos` runs
//! it.
#![forbid(unsafe_code)]

use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use clap::{Parser, ValueEnum, value_parser};
use rand::Rng;
use sealane_tests::chaos::certified;
use sealane_tests::chaos::damage::healing::{self, Healing};
use sealane_tests::chaos::damage::{self, Damage};
use sealane_tests::chaos::space::{self, AffectedNodes, DiskFault};
use sealane_tests::chaos::{chosen, mixed, power};

/// The set of faults to inject.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum Plan {
    /// All kinds of fault, chosen at random.
    Mixed,
    /// Power losses of one, of two and of all nodes at once.
    Powerloss,
    /// Flipped bits and stale copies of a volume, one volume at a time. Then nodes that heal by themselves.
    Damage,
    /// Full and slow disks.
    Space,
    /// Certified mail while nodes are killed.
    Certified,
    /// Retrying clients of the HTTPS API, a failing webhook and a follower of the events, while
    /// processes and the network fail.
    Api,
}

/// Injects faults into a cluster of real processes under load. Exits with 0 if all guarantees held.
#[derive(Debug, Parser)]
struct Args {
    #[arg(long, value_enum, default_value = "mixed")]
    plan: Plan,
    /// Repeats the random choices of an earlier run. The timing of the processes will still differ.
    #[arg(long)]
    seed: Option<u64>,
    /// Duration of the plans mixed, certified and api, in minutes. A full run of mixed continues
    /// until it has had every kind of fault.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..))]
    minutes: u64,
    /// Number of messages that stay queued throughout the mixed plan.
    #[arg(long, default_value_t = 20_000)]
    backlog: usize,
    /// Replication factor for the mixed plan, 3 or 5. With 5, two nodes at a time are killed,
    /// partitioned or replaced.
    #[arg(long, default_value_t = 3)]
    replicas: usize,
    /// Number of power losses for each number of affected nodes.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u16).range(1..))]
    rounds: u16,
    /// Run only the named faults, numbers of nodes, kinds of damage, or cases of the plan.
    #[arg(long)]
    only: Vec<String>,
    /// Checks the harness itself, with the plan powerloss: all disks ignore syncs, and all nodes
    /// lose power. The run should lose mail and exit with 1. It exits with 2 if no loss was
    /// detected.
    #[arg(long)]
    lie: bool,
}

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let args = Args::parse();
    let seed = args.seed.unwrap_or_else(|| rand::rng().random_range(0..1_000_000));
    ensure!(
        !args.lie || matches!(args.plan, Plan::Powerloss),
        "--lie is for --plan powerloss: only there the judge has to see what lying disks lose"
    );
    ensure!(matches!(args.replicas, 3 | 5), "--replicas {}: there may be 3 or 5", args.replicas);
    ensure!(
        args.replicas == 3 || matches!(args.plan, Plan::Mixed),
        "--replicas is for --plan mixed: the others have three copies"
    );
    match args.plan {
        Plan::Mixed => {
            let time = std::time::Duration::from_secs(60 * args.minutes);
            let plan =
                mixed::Plan { seed, time, backlog: args.backlog, replicas: args.replicas, only: args.only.clone() };
            Box::pin(mixed::run(&plan)).await?.hold()?;
        }
        Plan::Powerloss => {
            let together = match (args.lie, args.only.as_slice()) {
                (true, _) => vec![3],
                (false, only) => chosen([1, 2, 3], |n| format!("{n}"), only)?,
            };
            let rounds = usize::from(args.rounds);
            let stats =
                Box::pin(power::run(&power::Plan { rounds, together: together.clone(), lie: args.lie, seed })).await?;
            if args.lie {
                let lost = stats.verdict.lost.len();
                let lies = stats.disks.lies;
                if lost == 0 || lies == 0 {
                    eprintln!("NO LOSS SEEN: disks lied {lies} times and all nodes lost power, so the judge is blind");
                    return Ok(ExitCode::from(2));
                }
                bail!("{lost} messages are lost after 250, as it has to be with disks that lie");
            }
            stats.hold()?;
            ensure!(
                stats.faults.values().sum::<usize>() == together.len() * rounds,
                "not every power loss took effect: {stats}"
            );
        }
        Plan::Damage => {
            let of_damages = Damage::ALL.map(|damage| format!("{damage:?}"));
            let of_healings = Healing::ALL.map(|case| format!("{case:?}"));
            let names = chosen(of_damages.into_iter().chain(of_healings), String::clone, &args.only)?;
            let damages: Vec<_> = Damage::ALL.into_iter().filter(|one| names.contains(&format!("{one:?}"))).collect();
            if !damages.is_empty() {
                Box::pin(damage::run(&damages)).await?.hold()?;
            }
            for case in Healing::ALL.into_iter().filter(|one| names.contains(&format!("{one:?}"))) {
                Box::pin(healing::run(case)).await?;
            }
        }
        Plan::Space => {
            let faults = [DiskFault::Full, DiskFault::Exhausted, DiskFault::Slow(1000), DiskFault::Slow(3000)];
            let affected_nodes = [AffectedNodes::Leader, AffectedNodes::Follower, AffectedNodes::Everywhere];
            let more = [
                (DiskFault::Full, AffectedNodes::Followers),
                (DiskFault::Squeezed, AffectedNodes::Everywhere),
                (DiskFault::Filled, AffectedNodes::Everywhere),
            ];
            let all = affected_nodes.into_iter().flat_map(|p| faults.map(|fault| (fault, p))).chain(more);
            let cases = chosen(all, |(fault, affected)| format!("{fault:?} {affected:?}"), &args.only)?;
            Box::pin(space::run(&cases)).await?.hold()?;
        }
        Plan::Certified => {
            let plan = certified::Plan {
                seed,
                time: std::time::Duration::from_secs(60 * args.minutes),
                only: args.only.clone(),
            };
            Box::pin(certified::run(&plan)).await?;
        }
        Plan::Api => {
            let plan = mixed::api::Plan {
                seed,
                time: std::time::Duration::from_secs(60 * args.minutes),
                only: args.only.clone(),
            };
            Box::pin(mixed::api::run(&plan)).await?;
        }
    }
    println!("all promises held");
    Ok(ExitCode::SUCCESS)
}
