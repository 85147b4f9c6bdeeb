//! Builds the programs that contain mutants.
//!
//! Unit tests always contain the mutants of their crate. The simulation is built a second time with
//! the feature. That build shares Cargo's intermediate files (`build-dir`), so RocksDB is not
//! compiled again. Its output goes to a separate folder, so that `make sim` never starts a mutant.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use tokio::process::Command;

use crate::tools;

/// The string in every binary that contains mutants (`sealane_mutants::MARKER`).
const MARKER: &[u8] = b"sealane-mutant-build";
const SIMULATION: &str = "sealane-sim";
/// The programs that link a crate with mutants.
const BREAKABLE: [&str; 3] = ["control-plane", "relay-node", SIMULATION];
/// The programs that users install.
const PRODUCT: [&str; 3] = ["control-plane", "relay-node", "sealane"];

/// A test executable.
#[derive(Debug)]
pub(super) struct Test {
    pub(super) executable: PathBuf,
    /// The folder of its package, in which Cargo would run it.
    pub(super) folder: PathBuf,
}

/// The executables of a mutation run.
#[derive(Debug)]
pub(super) struct Built {
    /// The simulation with mutants. A quick run does not build it.
    pub(super) simulation: PathBuf,
    /// The test executables, by the name of their target.
    tests: BTreeMap<String, Test>,
}

#[derive(Deserialize)]
struct Message {
    reason: String,
    manifest_path: Option<PathBuf>,
    target: Option<Target>,
    profile: Option<Profile>,
    executable: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

/// Whether a file has the marker in it.
fn is_marked(file: &Path) -> Result<bool> {
    let bytes = fs::read(file).with_context(|| file.display().to_string())?;
    Ok(memchr::memmem::find(&bytes, MARKER).is_some())
}

/// Runs a command that ends in `cargo build`, and returns Cargo's JSON messages.
async fn build(command: &mut Command) -> Result<Vec<u8>> {
    let output = command
        .arg("--message-format=json-render-diagnostics")
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .await
        .context("cargo")?;
    let status = output.status;
    ensure!(status.success(), "cargo build ended with {status}");
    Ok(output.stdout)
}

/// Checks that these programs exist and contain no mutants.
fn ensure_unmarked(folder: &Path, names: &[&str]) -> Result<()> {
    for name in names {
        let program = folder.join(name);
        let marked = is_marked(&program).context("`make mutants` builds it")?;
        ensure!(!marked, "{} holds mutants", program.display());
    }
    Ok(())
}

impl Built {
    /// Builds the unit tests. Unless `quick` is set, also builds the simulation, and checks that no
    /// other program contains mutants, above all none in the folder `product`.
    pub(super) async fn make(quick: bool, product: &Path) -> Result<Self> {
        ensure!(Path::new("Cargo.lock").is_file(), "to be run in the root of the clone (make mutants does)");
        let normal = tools::folder()?;
        let shared = normal.parent().context("the target folder")?;
        let target = shared.join("mutants");
        let built = Self {
            simulation: target.join("debug").join(SIMULATION),
            tests: tests(&build(Command::new("tests/scripts/quick").arg("build")).await?)?,
        };
        if quick {
            return Ok(built);
        }
        ensure_unmarked(&normal, &BREAKABLE)?;
        ensure_unmarked(product, &PRODUCT)?;
        // Include a test target, so that libraries get the same features as in the first build and
        // are not recompiled.
        let mut cargo = Command::new("cargo");
        cargo
            .args(["build", "--workspace", "--locked", "--bin", SIMULATION])
            .args(["--test", "slice", "--features", "sealane-mutants/mutants"])
            .env("CARGO_TARGET_DIR", &target)
            .env("CARGO_BUILD_BUILD_DIR", shared);
        build(&mut cargo).await?;
        ensure!(
            is_marked(&built.simulation)?,
            "{} holds no mutants: the build is not what it should be",
            built.simulation.display()
        );
        Ok(built)
    }

    /// The test executable of a target.
    pub(super) fn test(&self, target: &str) -> Result<&Test> {
        self.tests.get(target).with_context(|| format!("no test target is named {target}"))
    }
}

/// Extracts the test executables from Cargo's JSON messages.
fn tests(output: &[u8]) -> Result<BTreeMap<String, Test>> {
    let mut found = BTreeMap::new();
    for line in output.split(|b| *b == b'\n').filter(|l| !l.is_empty()) {
        let message: Message = serde_json::from_slice(line).context("what Cargo says")?;
        if message.reason != "compiler-artifact" || !message.profile.is_some_and(|p| p.test) {
            continue;
        }
        if let (Some(target), Some(executable), Some(manifest)) =
            (message.target, message.executable, message.manifest_path)
        {
            let folder = manifest.parent().context("manifest_path")?.to_owned();
            found.insert(target.name, Test { executable, folder });
        }
    }
    Ok(found)
}
