//! Runs many seeds, each twice and each in its own process.
use crate::{Arguments, ledger::FEW, report::Report};
use anyhow::Context;
use std::{
    collections::VecDeque,
    process::{Command, Stdio},
    sync::{Mutex, PoisonError},
    time::{Instant, SystemTime, UNIX_EPOCH},
};

/// The environment variable that seeds the randomness of `c/chance.c`.
const CHANCE: &str = "SEALANE_SIM_CHANCE";

/// One seed to run.
#[derive(Debug, Clone, Copy)]
struct Job {
    seed: u64,
    /// Whether to force large clock skew, regardless of what the seed would choose.
    wild_clocks: bool,
}

/// At most one in this many seeds may prove nothing, because no mail was acknowledged or no fault
/// took effect.
const IDLE_ONE_IN: usize = 10;

/// Over all seeds, [`FEW`] duplicate deliveries are allowed, plus one for every this many
/// deliveries.
const REPEATED_ONE_IN: u64 = 100;

/// The word after a seed in the regressions file that forces large clock skew.
const WILD: &str = "wild-clocks";

fn simulate(arguments: &Arguments, job: Job, print: bool) -> anyhow::Result<Report> {
    let seed = job.seed;
    // Temporary file names are deterministic too. In a shared folder a name could be taken, and the
    // retry would change the run.
    let folder = tempfile::tempdir()?;
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args(["--one", &seed.to_string()])
        .env(CHANCE, seed.to_string())
        .env("TMPDIR", folder.path())
        .stdout(Stdio::piped());
    for (yes, flag) in [(arguments.lies, "--lies"), (job.wild_clocks, "--wild-clocks")] {
        if yes {
            command.arg(flag);
        }
    }
    if print {
        command.args(["--seed", &seed.to_string()]);
    }
    let out = command.spawn()?.wait_with_output()?;
    let text = String::from_utf8_lossy(&out.stdout);
    let last = text.lines().last().unwrap_or_default();
    serde_json::from_str(last).with_context(|| format!("seed {seed}: {} without a report", out.status))
}

/// Runs a seed twice and compares the runs. If `print` is set, the first run prints its events.
fn twice(arguments: &Arguments, job: Job, print: bool) -> Report {
    let seed = job.seed;
    let run = |print| match simulate(arguments, job, print) {
        Ok(report) => report,
        Err(e) => Report { seed, violations: vec![format!("{e:#}")], ..Report::default() },
    };
    let mut first = run(print);
    if arguments.once {
        return first;
    }
    let second = run(false);
    if first.hash != second.hash {
        first.violations.push(format!(
            "two runs differ: {} events with hash {:016x}, {} with {:016x}",
            first.number("events"),
            first.hash,
            second.number("events"),
            second.hash
        ));
    }
    first
}

fn regressions(arguments: &Arguments) -> anyhow::Result<Vec<Job>> {
    let Some(path) = &arguments.regressions else {
        return Ok(Vec::new());
    };
    let text = std::fs::read_to_string(path).with_context(|| path.display().to_string())?;
    let seeds = text.lines().map(|l| l.split('#').next().unwrap_or_default().trim()).filter(|l| !l.is_empty());
    seeds
        .map(|l| {
            let (number, wild) = match l.strip_suffix(WILD) {
                Some(number) => (number.trim(), true),
                None => (l, false),
            };
            let seed = number.parse().with_context(|| format!("{}: {l:?}", path.display()))?;
            Ok(Job { seed, wild_clocks: wild || arguments.wild_clocks })
        })
        .collect()
}

/// Runs the requested seeds, and returns true if all passed.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<bool> {
    if let Some(seed) = arguments.seed {
        let job = Job { seed, wild_clocks: arguments.wild_clocks };
        let report = twice(arguments, job, true);
        println!("{}", line(seed, &report));
        print_violations(seed, &report);
        print(&report, 1);
        if report.is_idle() {
            println!("nothing is proven: no fault took effect, or nothing was acknowledged");
        }
        return Ok(report.violations.is_empty() && !report.is_idle());
    }
    let first = match arguments.first {
        0 => SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() * 1000,
        n => n,
    };
    let mut seeds: VecDeque<Job> = regressions(arguments)?.into();
    seeds.extend((first..first + arguments.seeds).map(|seed| Job { seed, wild_clocks: arguments.wild_clocks }));
    let count = seeds.len();
    println!("{count} seeds, each {}; new ones begin at {first}", if arguments.once { "once" } else { "twice" });
    let started = Instant::now();
    let queue = Mutex::new(seeds);
    let done = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..arguments.jobs.max(1) {
            scope.spawn(|| {
                loop {
                    let next = queue.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
                    let Some(job) = next else { return };
                    let report = twice(arguments, job, false);
                    if arguments.first_red && !report.violations.is_empty() {
                        queue.lock().unwrap_or_else(PoisonError::into_inner).clear();
                    }
                    let mut done = done.lock().unwrap_or_else(PoisonError::into_inner);
                    println!("{:>5} of {count}: {}", done.len() + 1, line(job.seed, &report));
                    print_violations(job.seed, &report);
                    if !report.violations.is_empty() {
                        println!("replay: {}", replay(job));
                    }
                    done.push(report);
                }
            });
        }
    });
    let done = done.into_inner().unwrap_or_else(PoisonError::into_inner);
    let mut sum = Report::default();
    done.iter().for_each(|r| sum.add(r));
    print(&sum, count);
    println!("{:>12.0} s of real time", started.elapsed().as_secs_f64());
    let mut red: Vec<u64> = done.iter().filter(|r| !r.violations.is_empty()).map(|r| r.seed).collect();
    red.sort_unstable();
    if !red.is_empty() {
        println!("FAILED seeds: {red:?}");
    }
    let idle = done.iter().filter(|r| r.is_idle()).count();
    let vacuous = idle > count / IDLE_ONE_IN;
    if vacuous {
        println!("FAILED: in {idle} seeds no fault took effect, or nothing was acknowledged");
    }
    let repeated = repeated(&sum);
    if let Some(what) = &repeated {
        println!("FAILED: {what}");
    }
    let missing = sum.missing(count);
    if !missing.is_empty() {
        println!("FAILED: in {count} seeds there was not one of {missing:?}");
    }
    Ok(red.is_empty() && !vacuous && repeated.is_none() && missing.is_empty())
}

/// Returns a violation if there were too many duplicate deliveries.
fn repeated(sum: &Report) -> Option<String> {
    let again = sum.number("duplicates");
    let all = sum.number("recipients delivered");
    let most = FEW + all / REPEATED_ONE_IN;
    (again > most).then(|| format!("INV-9 (duplicates): {again} of {all} deliveries were repeated, {most} at most"))
}

/// Returns the command that replays a seed and prints its events.
fn replay(job: Job) -> String {
    let wild = if job.wild_clocks { " ARGS=--wild-clocks" } else { "" };
    format!("make sim SEED={}{wild}", job.seed)
}

fn print_violations(seed: u64, report: &Report) {
    for what in &report.violations {
        println!("seed {seed}: {what}");
    }
}

/// Formats the result of one seed as a line. The hash must be the same on every machine.
fn line(seed: u64, report: &Report) -> String {
    format!(
        "seed {seed}, {} offered, {} acknowledged, {} faults, hash {:016x}, {}",
        report.number("offered"),
        report.number("acknowledged"),
        report.faults(),
        report.hash,
        if report.violations.is_empty() { "all well" } else { "RED" }
    )
}

fn print(report: &Report, seeds: usize) {
    println!("{seeds:>12} seeds");
    for (what, n) in &report.numbers {
        println!("{n:>12} {what}");
    }
    println!("{:>12} faults in effect", report.faults());
    println!("{:>12} violations", report.violations.len());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_than_one_delivery_in_a_hundred_must_not_be_repeated_over_many_seeds() {
        let sum = |again, all| {
            let mut sum = Report::default();
            sum.count("duplicates", again);
            sum.count("recipients delivered", all);
            sum
        };
        assert_eq!(repeated(&sum(109, 88_778)), None);
        assert!(repeated(&sum(1_000, 88_778)).is_some());
        assert_eq!(repeated(&sum(15, 30)), None, "few seeds prove nothing");
    }
}
