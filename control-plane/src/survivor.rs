//! `control-plane force-new-cluster`: makes the intact volume of a lone survivor a cluster of one.
//!
//! 1. Read and verify the whole volume, without changing it (`plan`).
//! 2. Refuse while another node of the cluster answers.
//! 3. Print what is kept and what may be lost (`report`). Without `--yes`, stop here.
//! 4. Begin the new incarnation (`rewrite`).
//!
//! The module imports only `config`, `members`, `node` and `registry`.
mod plan;
mod report;
mod rewrite;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use crate::{config::ControlPlaneConfig, members::peer_check, node};
use anyhow::{Context, ensure};
use clap::builder::NonEmptyStringValueParser;
use plan::Plan;
use rewrite::Request;
use sealane_runtime::{blocking, identity::Identity, world};
use sealane_store::{Options, Store};
use std::{io::Write, sync::Arc};

/// The arguments of the command.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Hold all queued mail with this reason, so that none is sent until it is released.
    #[arg(long, value_name = "REASON", value_parser = NonEmptyStringValueParser::new())]
    hold: Option<String>,
    /// Change the volume. Without it, the command only reports what may be lost, and exits with 1.
    #[arg(long)]
    yes: bool,
}

/// Runs the command, and writes its report to `out`.
///
/// # Cancel safety
/// Cancel safe: nothing is changed before the last await.
pub async fn run(config: &ControlPlaneConfig, arguments: Arguments, mut out: impl Write) -> anyhow::Result<()> {
    let volume = &config.data_dir;
    let unchanged = || format!("dataDir {} was not changed", volume.display());
    let tls = Identity::load(&config.identity).context("identity")?;
    let options = Options {
        // The failed call returns the error too, and an abort would hide it.
        on_fatal: Arc::new(|_| ()),
        ..node::store_options(config, crate::config::volume_keys(&config.encryption).await?)
    };
    let plan = blocking::in_place(|| Plan::read(volume, options.clone(), &config.name));
    let plan = plan.with_context(unchanged)?;
    let registered = plan.others.iter().map(|node| &node.address);
    let peers = registered.chain(&config.cluster.peers).cloned().collect();
    let alone = peer_check::check_alone(peers, &tls, &plan.identity).await;
    alone.with_context(unchanged)?;
    write!(out, "{plan}")?;
    ensure!(
        arguments.yes,
        "{}. To accept these losses, run the command again with --yes. Add --hold REASON to review \
         the queue before any of it is delivered",
        unchanged()
    );

    let request = Request {
        address: config.advertised(),
        hold: arguments.hold,
        actor: tls.workload().to_string(),
        now_ms: world::now_ms(),
        key_seed: rand::random(),
    };
    let rewritten = blocking::in_place(|| {
        let store = Store::open(volume, options)?;
        let rewritten = rewrite::rewrite(&store, &plan, &request);
        store.shutdown();
        rewritten
    });
    let identity = rewritten.context("the command did not finish: remove the cause, and run it again")?;
    Ok(report::write_done(out, &identity, &request)?)
}
