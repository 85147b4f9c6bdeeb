//! A node whose volume is damaged sets it aside, and joins under a new id.
//!
//! ```text
//!  the volume is refused ─► ask the leaders ─► decide ─► set it aside ─► join ─► in sync ─► delete it
//!                           (`redundancy`)   (`decision`)                         (`upkeep`)
//! ```
//!
//! A damaged node takes part in no group, and a leader counts only the replicas that answer it after
//! the question. So two damaged nodes never count on each other.
mod decision;
pub(crate) mod redundancy;
pub(crate) mod upkeep;

use super::cluster_client;
use crate::config::ControlPlaneConfig;
use anyhow::Context;
use decision::{Facts, Obstacle, decide};
use futures_util::future::join_all;
use prost::Message;
use sealane_runtime::{blocking, identity::Identity};
use sealane_store::{Store, StoreError, files::Files, healing};
use sealane_wire::v1;
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// For how many maximum election timeouts a node asks. The groups that it led need new leaders first.
const ASKING_ELECTIONS: u32 = 12;
/// Time allowed for an answer, beyond the election timeout that it takes.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two rounds of questions.
const PAUSE: Duration = Duration::from_millis(250);

fn read_record(files: &dyn Files) -> Option<v1::HealingRecord> {
    v1::HealingRecord::decode(healing::read_record(files)?).ok()
}

/// Opens the volume in `files` with `open`. If it is damaged and the node may heal, sets it aside and
/// opens an empty one.
///
/// The wait for the other nodes ends with `stop`.
pub async fn open_or_heal<F: Future<Output = Result<Store, StoreError>>>(
    config: &ControlPlaneConfig,
    tls: &Identity,
    files: &dyn Files,
    stop: impl Future<Output = ()>,
    open: impl Fn() -> F,
) -> anyhow::Result<Store> {
    blocking::in_place(|| healing::finish(files))?;
    let damage = match open().await {
        Err(e) if config.healing && healing::may_set_aside(files, &e).unwrap_or(false) => e,
        opened => return Ok(opened?),
    };
    let permission = tokio::select! {
        permission = seek_permission(config, tls, read_record(files)) => permission,
        () = stop => return Err(damage.into()),
    };
    let record = match permission {
        Ok(record) => record,
        Err(obstacle) => {
            tracing::error!(reason = %obstacle, "the volume is not set aside");
            return Err(damage.into());
        }
    };
    blocking::in_place(|| healing::set_aside(files, &record.encode_to_vec())).context("setting the volume aside")?;
    tracing::warn!(
        folder = %config.data_dir.join(healing::KEPT_FOLDER).display(),
        %damage,
        "the damaged volume is set aside, and this node joins under a new id by itself"
    );
    Ok(open().await?)
}

/// Asks the other nodes until they allow the healing, or time is up. Returns the record for the new volume.
async fn seek_permission(
    config: &ControlPlaneConfig,
    tls: &Identity,
    record: Option<v1::HealingRecord>,
) -> Result<v1::HealingRecord, Obstacle> {
    let known = record.clone().unwrap_or_default();
    // A revoked node must not be believed.
    tls.revocations().replace(known.revocations.clone().unwrap_or_default());
    let mut addresses: BTreeSet<String> = config.cluster.peers.iter().chain(&known.addresses).cloned().collect();
    addresses.remove(&config.advertised());
    let deadline = Instant::now() + config.raft.election_max.0 * ASKING_ELECTIONS;
    loop {
        let replies = join_all(addresses.iter().map(|address| ask(config, tls, address))).await;
        let replies: Vec<_> = replies.into_iter().flatten().collect();
        match decide(&Facts { record: record.as_ref(), replies: &replies }) {
            Ok(cluster) => {
                return Ok(v1::HealingRecord {
                    addresses: cluster.addresses.clone(),
                    healed_ms: cluster.now_ms,
                    kept_cluster_id: cluster.cluster_id.clone(),
                    revocations: known.revocations,
                    ..Default::default()
                });
            }
            Err(obstacle) if obstacle.is_lasting() || addresses.is_empty() || Instant::now() >= deadline => {
                return Err(obstacle);
            }
            Err(_) => sleep(PAUSE).await,
        }
        addresses.extend(replies.into_iter().flat_map(|reply| reply.addresses));
    }
}

async fn ask(config: &ControlPlaneConfig, tls: &Identity, address: &str) -> Option<v1::CheckRedundancyReply> {
    let mut client = cluster_client(address, tls).ok()?;
    let asked = client.check_redundancy(v1::CheckRedundancyRequest { name: config.name.clone() });
    Some(timeout(config.raft.election_max.0 + PEER_TIMEOUT, asked).await.ok()?.ok()?.into_inner())
}

/// Returns the configuration with which a node gets its identity. One that has belonged to a cluster
/// never bootstraps another, and also asks the members that it knew.
pub(crate) fn for_joining(config: &ControlPlaneConfig, files: &dyn Files) -> std::io::Result<ControlPlaneConfig> {
    let mut config = config.clone();
    config.cluster.bootstrap &= !healing::has_history(files)?;
    let mut known = read_record(files).unwrap_or_default().addresses;
    known.retain(|address| !config.cluster.peers.contains(address));
    config.cluster.peers.extend(known);
    Ok(config)
}
