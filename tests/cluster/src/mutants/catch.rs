//! Runs a catcher, and decides whether it detected the mutant.

use std::fmt;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::process::Command;
use tokio::time::timeout;

use super::build::Built;
use super::table::Catcher;

/// The timeout for one catcher. A catcher that hangs has not caught the mutant.
const DEADLINE: Duration = Duration::from_secs(1200);

/// The result of running a catcher.
#[derive(Debug)]
pub(super) struct Run {
    /// The exit status, or `None` after a timeout.
    pub(super) status: Option<ExitStatus>,
    pub(super) output: String,
    /// The name of the mutant whose code the process reached, or empty.
    pub(super) reached: String,
    pub(super) took: Duration,
}

/// Whether a catcher detected a mutant.
#[derive(Debug)]
pub(super) enum Verdict {
    /// The catcher failed because of the mutant.
    Caught,
    /// The catcher passed despite the mutant.
    Missed,
    /// The catcher fails even without a mutant.
    Unsound,
    /// The catcher failed for another reason, which is given.
    Otherwise(&'static str),
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Caught => "caught",
            Self::Missed => "it saw nothing wrong",
            Self::Unsound => "it is not green without a mutant",
            Self::Otherwise(why) => why,
        })
    }
}

fn command(built: &Built, catcher: &Catcher) -> Result<Command> {
    let mut command = match catcher {
        Catcher::Test { target, name } => {
            let test = built.test(target)?;
            let mut command = Command::new(&test.executable);
            // Run outside the repository, because proptest and insta write files about failures.
            command
                .args(["--exact", name])
                .current_dir(std::env::temp_dir())
                .env("INSTA_UPDATE", "no")
                .env("CARGO_MANIFEST_DIR", &test.folder);
            command
        }
        Catcher::Simulation { first, seeds, .. } => {
            let mut command = Command::new(&built.simulation);
            command
                .args(["--once", "--first-red", "--first", &first.to_string()])
                .args(["--seeds", &seeds.to_string()]);
            command
        }
    };
    command.stdin(Stdio::null()).kill_on_drop(true).env_remove("SEALANE_MUTANT");
    Ok(command)
}

/// Runs a catcher, with or without a mutant.
pub(super) async fn run(built: &Built, catcher: &Catcher, mutant: Option<&str>) -> Result<Run> {
    let mut command = command(built, catcher)?;
    let folder = tempfile::tempdir()?;
    let reached = folder.path().join("reached");
    command.env("SEALANE_MUTANT_REACHED", &reached);
    if let Some(name) = mutant {
        command.env("SEALANE_MUTANT", name);
    }
    let started = Instant::now();
    let (status, output) = match timeout(DEADLINE, command.output()).await {
        Ok(ended) => {
            let ended = ended.with_context(|| catcher.to_string())?;
            let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
            let output = text(&ended.stdout) + &text(&ended.stderr);
            (Some(ended.status), output)
        }
        Err(_) => (None, String::new()),
    };
    Ok(Run { status, output, reached: std::fs::read_to_string(&reached).unwrap_or_default(), took: started.elapsed() })
}

/// Returns whether the catcher passed and actually tested something.
pub(super) fn passed(catcher: &Catcher, run: &Run) -> bool {
    let did = match catcher {
        Catcher::Test { .. } => run.output.contains("1 passed"),
        Catcher::Simulation { .. } => run.output.contains("faults in effect"),
    };
    run.status.is_some_and(|s| s.success()) && did
}

/// Returns the first seed that failed with the expected message.
pub(super) fn failing_seed(catcher: &Catcher, run: &Run) -> Option<u64> {
    let Catcher::Simulation { expected, .. } = catcher else {
        return None;
    };
    run.output
        .lines()
        .filter_map(|l| l.strip_prefix("seed ")?.split_once(": "))
        .find(|(_, what)| what.contains(expected))
        .and_then(|(seed, _)| seed.parse().ok())
}

/// Decides whether the catcher detected this mutant.
pub(super) fn judge(mutant: &str, catcher: &Catcher, run: &Run) -> Verdict {
    let Some(status) = run.status else {
        return Verdict::Otherwise("it did not end");
    };
    if status.success() {
        return Verdict::Missed;
    }
    if run.reached != mutant {
        return Verdict::Otherwise("the broken place was not reached");
    }
    let this = match catcher {
        Catcher::Test { name, .. } => {
            run.output.contains("0 passed; 1 failed") && run.output.contains(&format!("\n    {name}\n"))
        }
        Catcher::Simulation { .. } => failing_seed(catcher, run).is_some(),
    };
    if this { Verdict::Caught } else { Verdict::Otherwise("it failed for another reason") }
}
