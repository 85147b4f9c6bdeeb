//! Adds and removes nodes while mail flows, to see whether throughput stays above 500 messages a
//! second, with no loss and no duplicates.

use std::time::Duration;

use anyhow::Result;
use sealane_tests::cluster::{Cluster, encryption_wanted};
use sealane_tests::membership;
use serde::Serialize;

use crate::run::runtime;

/// 100 connections that pause between messages offer up to 1,600 a second.
const CONNECTIONS: usize = 100;
const PAUSE: Duration = Duration::from_millis(60);
/// The number of connections in a smoke run.
const SMOKE_CONNECTIONS: usize = 10;

#[derive(Debug, Clone, Serialize)]
pub(crate) struct Figures {
    pub(crate) seconds: f64,
    pub(crate) accepted_per_second: f64,
    pub(crate) accepted: usize,
    pub(crate) delivered: usize,
    pub(crate) lost: usize,
    pub(crate) duplicates: usize,
}

/// Grows the cluster from 3 to 5 nodes and shrinks it again, under load.
///
/// # Errors
/// When mail is lost or duplicated, or the replicas are not balanced after a step.
pub(crate) fn run(smoke: bool) -> Result<Figures> {
    let connections = if smoke { SMOKE_CONNECTIONS } else { CONNECTIONS };
    let builder = Cluster::builder().default_shards().settings(|s| s.encryption = encryption_wanted());
    let resizing = membership::grow_and_shrink(builder, connections, PAUSE);
    let grown = runtime("main", 2)?.block_on(resizing)?;
    eprintln!("   {grown}");
    Ok(Figures {
        seconds: grown.seconds,
        accepted_per_second: grown.per_second,
        accepted: grown.verdict.accepted,
        delivered: grown.verdict.delivered,
        lost: grown.verdict.lost.len(),
        duplicates: grown.verdict.duplicates,
    })
}
