//! Keeps a running node's record for healing current, and deletes the volume that it has set aside.
use super::read_record;
use crate::{config::ControlPlaneConfig, raft::Groups};
use prost::Message;
use sealane_runtime::{blocking, identity::Identity};
use sealane_store::{Store, files::Files, healing};
use sealane_types::DAY_MS;
use sealane_wire::v1;
use std::{io, path::Path, sync::Arc, time::Duration};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a failure, such as a full disk.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The longest time for which a node in sync keeps a damaged volume.
const MAX_KEEP: Duration = Duration::from_millis(DAY_MS);

/// Describes the damaged volume in `data_dir`, if there is one.
pub(crate) fn kept_volume(files: &dyn Files, data_dir: &Path) -> Option<v1::KeptVolume> {
    healing::has_kept(files).ok()?.then(|| {
        let record = read_record(files).unwrap_or_default();
        let folder = data_dir.join(healing::KEPT_FOLDER).display().to_string();
        v1::KeptVolume { folder, set_aside_ms: record.healed_ms, delete_at_ms: record.delete_at_ms }
    })
}

pub(crate) struct Upkeep {
    pub(crate) groups: Arc<Groups>,
    pub(crate) store: Arc<Store>,
    pub(crate) identity: Identity,
    pub(crate) ready: watch::Receiver<bool>,
}

impl Upkeep {
    /// Runs until `stop`. A node that has healed goes on even if `healing` has been switched off since.
    pub(crate) async fn run(self, config: ControlPlaneConfig, stop: CancellationToken) {
        let files = self.store.files();
        if !config.healing && !healing::has_history(files).unwrap_or(true) {
            return;
        }
        // The damaged volume holds mail that is delivered meanwhile, and nothing can erase that from it.
        let keep = Some(config.erase_data_within()).filter(|within| !within.is_zero());
        let keep_ms = u64::try_from(keep.unwrap_or(MAX_KEEP).min(MAX_KEEP).as_millis()).unwrap_or(DAY_MS);
        let mut record = read_record(files).unwrap_or_else(|| {
            // A kept volume is deleted even if its record has been damaged since.
            let is_kept = healing::has_kept(files).unwrap_or(false);
            let kept_cluster_id = if is_kept { self.groups.cluster_id() } else { "" }.to_owned();
            v1::HealingRecord { kept_cluster_id, ..Default::default() }
        });
        loop {
            let pause = match self.update(&mut record, keep_ms) {
                Ok(()) => POLL_INTERVAL,
                Err(e) => {
                    tracing::warn!(error = %e, "the files for healing could not be changed, will retry");
                    RETRY_INTERVAL
                }
            };
            if stop.run_until_cancelled(self.groups.metronome().sleep(pause)).await.is_none() {
                return;
            }
        }
    }

    fn update(&self, stored: &mut v1::HealingRecord, keep_ms: u64) -> io::Result<()> {
        let files = self.store.files();
        let mut record = stored.clone();
        self.groups.cluster_id().clone_into(&mut record.cluster_id);
        record.node_id = self.groups.node_id();
        let registry = self.groups.registry();
        // A node that has just joined knows neither yet.
        if registry.nodes.contains_key(&record.node_id) {
            record.addresses = registry.addresses_without(record.node_id);
            record.revocations = Some(self.identity.revocations().current().as_ref().clone());
        }
        // Being in sync with another cluster says nothing about the mail on that volume.
        if record.kept_cluster_id == record.cluster_id && self.is_in_sync() {
            let now_ms = self.groups.clock().wall_ms();
            let latest_ms = now_ms.saturating_add(keep_ms);
            if record.delete_at_ms == 0 || record.delete_at_ms > latest_ms {
                record.delete_at_ms = latest_ms;
            } else if record.delete_at_ms <= now_ms {
                blocking::in_place(|| healing::delete_kept(files))?;
                record.kept_cluster_id.clear();
                tracing::info!("the damaged volume that was set aside is deleted");
            }
        }
        if record != *stored {
            blocking::in_place(|| healing::write_record(files, &record.encode_to_vec()))?;
            *stored = record;
        }
        Ok(())
    }

    /// Returns whether this node is a voter wherever it is placed, and its replicas are in sync.
    fn is_in_sync(&self) -> bool {
        let me = self.groups.node_id();
        let registry = self.groups.registry();
        let mut placed = registry.placement.iter().filter(|(_, nodes)| nodes.contains(&me));
        *self.ready.borrow()
            && placed.all(|(group, _)| registry.reports.get(group).is_some_and(|r| r.voters.contains(&me)))
    }
}
