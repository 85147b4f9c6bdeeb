//! Mutation tests: breaks the product one rule at a time, and checks that the tests detect it.
//!
//! ```text
//!  table ─► build once ─► for each catcher: it must fail with the mutant, for the expected reason,
//!                         and pass without it
//! ```
//!
//! A failure counts only if the process recorded that it reached the mutated code, and if the named
//! test or invariant is what failed. A test that does not even start proves nothing.

mod build;
mod catch;
mod table;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Parser;

use build::Built;
use catch::Verdict;
use table::{Catcher, MUTANTS, Mutant};

/// Breaks the product on purpose, one rule at a time, and shows which test detects it.
#[derive(Debug, Parser)]
pub struct Cli {
    /// Run only the mutants that unit tests catch, and do not build the simulation.
    #[arg(long)]
    quick: bool,
    /// Run only these mutants, for example M1,M14.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// The folder of the programs that users install. They must contain no mutants.
    #[arg(long, default_value = "target/release")]
    product: PathBuf,
    /// Print the output of the tests.
    #[arg(long)]
    verbose: bool,
}

/// One row of the result table.
struct Line {
    mutant: &'static Mutant,
    catcher: Catcher,
    verdict: Verdict,
    took: Duration,
}

fn chosen(cli: &Cli) -> Result<Vec<(&'static Mutant, &'static Catcher)>> {
    for name in &cli.only {
        if !MUTANTS.iter().any(|m| m.name == name) {
            bail!("--only: no mutant is named {name}");
        }
    }
    Ok(MUTANTS
        .iter()
        .filter(|m| cli.only.is_empty() || cli.only.iter().any(|name| name == m.name))
        .flat_map(|m| m.caught_by.iter().map(move |c| (m, c)))
        .filter(|(m, c)| {
            let first = m.caught_by.first() == Some(*c);
            !cli.quick || (first && matches!(c, Catcher::Test { .. }))
        })
        .collect())
}

/// Runs the chosen mutants, and returns whether all of them were caught.
///
/// # Errors
/// When the mutants cannot be built, or a catcher cannot be started.
pub async fn main(cli: Cli) -> Result<bool> {
    let work = chosen(&cli)?;
    let started = Instant::now();
    let built = Built::make(cli.quick, &cli.product).await?;
    println!("built in {:.0} s", started.elapsed().as_secs_f64());
    let mut lines = Vec::new();
    let mut baselines: BTreeMap<String, bool> = BTreeMap::new();
    for (mutant, catcher) in work {
        let run = catch::run(&built, catcher, Some(mutant.name)).await?;
        let mut verdict = catch::judge(mutant.name, catcher, &run);
        let catcher = catcher.narrowed(catch::failing_seed(catcher, &run));
        if matches!(verdict, Verdict::Caught) && !is_sound(&built, &catcher, &mut baselines).await? {
            verdict = Verdict::Unsound;
        }
        if cli.verbose || !matches!(verdict, Verdict::Caught) {
            println!("{} under {catcher}:\n{}", mutant.name, run.output);
        }
        eprintln!("{}: {verdict}, {:.0} s, {catcher}", mutant.name, run.took.as_secs_f64());
        lines.push(Line { mutant, catcher, verdict, took: run.took });
    }
    Ok(report(&lines, started.elapsed()))
}

/// Returns whether the catcher passes without a mutant. The result is cached in `baselines`.
async fn is_sound(built: &Built, catcher: &Catcher, baselines: &mut BTreeMap<String, bool>) -> Result<bool> {
    if let Some(known) = baselines.get(&catcher.run()) {
        return Ok(*known);
    }
    let run = catch::run(built, catcher, None).await?;
    let sound = catch::passed(catcher, &run);
    if !sound {
        println!("without a mutant: {catcher} is not green:\n{}", run.output);
    }
    baselines.insert(catcher.run(), sound);
    Ok(sound)
}

fn report(lines: &[Line], took: Duration) -> bool {
    println!("mutant  {:<62}  seconds  caught by", "what it breaks");
    for line in lines {
        let words = match &line.verdict {
            Verdict::Caught => line.catcher.to_string(),
            other => format!("NOT CAUGHT by {}: {other}", line.catcher),
        };
        println!("{:<6}  {:<62}  {:>7.1}  {words}", line.mutant.name, line.mutant.breaks, line.took.as_secs_f64());
    }
    let all: std::collections::BTreeSet<_> = lines.iter().map(|l| l.mutant.name).collect();
    let missed: std::collections::BTreeSet<_> =
        lines.iter().filter(|l| !matches!(l.verdict, Verdict::Caught)).map(|l| l.mutant.name).collect();
    println!(
        "{} mutants, {} caught by every test that must, in {:.0} s",
        all.len(),
        all.len() - missed.len(),
        took.as_secs_f64()
    );
    missed.is_empty() && !all.is_empty()
}
