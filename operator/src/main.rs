//! The Kubernetes operator. `operator run` reconciles Sealane clusters with their resources, and
//! `operator crds` prints the CRDs.
//!
//! A reconciliation pass over one `RelayCluster` is a pipeline with one file per stage: observe
//! ([`observe`], [`control_client`]) → validate, plan, build (the pure crate sealane-plan) →
//! [`certificates`], [`volume_key`], [`apply`] → [`act`] → [`policies`] → [`status`].
//! [`reconcile`] runs the pipeline, [`controller`] schedules it, [`leader`] elects the process that
//! may run it, and [`run`] starts all tasks. Beside the passes, [`users`] signs the certificates of
//! `kubectl sealane`.
#![forbid(unsafe_code)]

mod act;
mod apply;
mod backoff;
mod backups;
mod certificates;
mod cleanup;
mod cli;
mod context;
mod control_client;
mod controller;
mod events;
mod failure;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod fake_api;
mod leader;
mod metrics;
mod observe;
mod policies;
mod reconcile;
mod restore;
mod run;
mod senders;
mod status;
mod users;
mod volume_key;

use clap::Parser;
use cli::{Cli, Command};
use std::process::ExitCode;

fn main() -> ExitCode {
    sealane_runtime::panics::abort_unless_contained();
    let done = match Cli::parse().command {
        Command::Crds => crds(),
        Command::Run(args) => start(*args),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("operator: {e:#}");
            ExitCode::FAILURE
        }
    }
}

fn start(args: cli::RunArgs) -> anyhow::Result<()> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().enable_all().thread_name("operator").worker_threads(2).build()?;
    let result = runtime.block_on(Box::pin(run::run(args)));
    // Do not wait for running tasks: a process that has lost the Lease must stop at once.
    runtime.shutdown_background();
    result
}

/// Prints the CRDs as YAML, one document each.
fn crds() -> anyhow::Result<()> {
    for crd in sealane_crd::crds() {
        print!("---\n{}", serde_saphyr::to_string(&crd)?);
    }
    Ok(())
}
