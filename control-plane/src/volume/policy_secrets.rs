//! Erases removed private keys and passwords from the policy history.
//!
//! A round of [`super::erasure`] waits a sixth of `eraseWithin` before it rewrites any file. A secret
//! that leaves the history within that time of its removal therefore leaves the files as early as if
//! it had never been kept. Until then, a mistaken removal can be rolled back.
use crate::raft::{Group, Groups};
use bytes::Bytes;
use sealane_runtime::blocking;
use sealane_state_machine::{policy::secrets, queries};
use sealane_wire::v1::{self, command::Op};
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Number of checks within `eraseWithin`. A secret is erased by the second check after its removal.
/// If that fails, the third is still within a sixth of the time.
const CHECKS: u32 = 20;
/// Timeout for committing an erasure.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Erases removed secrets while this node leads group 0, until `stop`. They then leave the files
/// `within` the given time. Does nothing without one.
pub(crate) async fn run(groups: Arc<Groups>, within: Option<Duration>, stop: CancellationToken) {
    let Some(within) = within else {
        return;
    };
    let checks = async {
        let mut erased_through = 0;
        loop {
            // Followers note the revision too, so that a new leader does not begin to wait afresh.
            let revision = || queries::policy_revision(&groups.meta().store().reader());
            let through = blocking::in_place(revision).unwrap_or(erased_through);
            sleep(within / CHECKS).await;
            let meta = groups.meta();
            if through == erased_through || !meta.is_leader() {
                continue;
            }
            match erase(&meta, through).await {
                Ok(()) => erased_through = through,
                Err(e) => tracing::warn!(
                    cause = %format!("{e:#}"),
                    "removed keys and passwords are not erased from the policy history yet, will retry"
                ),
            }
        }
    };
    stop.run_until_cancelled(checks).await;
}

/// Erases the secrets that left the policy with a revision up to `through`. Proposes nothing if
/// there are none.
async fn erase(meta: &Group, through: u64) -> anyhow::Result<()> {
    if blocking::in_place(|| secrets::is_any_removed(&meta.store().reader(), through))? {
        let op = Op::ErasePolicySecrets(v1::ErasePolicySecretsOp { through });
        timeout(COMMIT_TIMEOUT, meta.propose(op, Bytes::new())).await??;
        tracing::info!(revision = through, "removed keys and passwords were erased from the policy history");
    }
    Ok(())
}
