//! Follows the current policy through a watch stream to any control-plane node.
use crate::{
    backoff::Backoff,
    members::{Members, NodeChannel},
};
use sealane_policy::{MAX_RESPONSE_BYTES, PolicyAssembler, PolicySnapshot};
use sealane_runtime::blocking;
use sealane_wire::v1::{self, policy_client::PolicyClient};
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Timeout for a node's first response, after which the next node is tried.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A watcher of the policy. If its stream is lost, it logs that and keeps the last policy.
#[derive(Debug)]
pub struct PolicyWatch;

impl PolicyWatch {
    /// Follows the policy until `stop` is cancelled. The value is `None` until an operator has
    /// applied a policy. Before that, nodes send the empty revision 0, which is ignored: using it
    /// would reject all mail permanently (550) while the cluster is being set up.
    pub fn start(
        name: &str,
        members: Members,
        tasks: &TaskTracker,
        stop: CancellationToken,
    ) -> watch::Receiver<Option<Arc<PolicySnapshot>>> {
        let (tx, rx) = watch::channel(None);
        let name = name.to_owned();
        tasks.spawn(async move { stop.run_until_cancelled(follow(name, members, tx)).await });
        rx
    }
}

async fn follow(name: String, members: Members, tx: watch::Sender<Option<Arc<PolicySnapshot>>>) {
    let mut backoff = Backoff::connect();
    let mut turn = 0usize;
    loop {
        let addresses = members.addresses();
        let Some(address) = addresses.get(turn % addresses.len().max(1)) else {
            return;
        };
        turn = turn.wrapping_add(1);
        let generation = members.generation();
        let ended = tokio::select! {
            biased;
            () = members.until_after(generation) => Ok(()),
            ended = watch_one(&name, &members, address, generation, &tx, &mut backoff) => ended,
        };
        match ended {
            Ok(()) => {
                tracing::info!(%address, "policy stream ended; the last policy stays in force")
            }
            Err(e) => {
                tracing::info!(%address, error = %e, "no policy stream; the last policy stays in force")
            }
        }
        tokio::time::sleep(backoff.pause()).await;
    }
}

async fn watch_one(
    name: &str,
    members: &Members,
    address: &str,
    generation: u16,
    tx: &watch::Sender<Option<Arc<PolicySnapshot>>>,
    backoff: &mut Backoff,
) -> anyhow::Result<()> {
    // Older nodes send the whole policy set in one message, so allow a large one.
    let mut client = PolicyClient::new(members.dial(address)?).max_decoding_message_size(MAX_RESPONSE_BYTES);
    let request = v1::PolicyWatchRequest { watcher: name.to_owned(), pieces: true, webhooks: true };
    let mut sets = tokio::time::timeout(FIRST_RESPONSE_TIMEOUT, client.watch(request)).await??.into_inner();
    let mut first = true;
    let mut pieces = PolicyAssembler::default();
    loop {
        let piece = if first {
            tokio::time::timeout(FIRST_RESPONSE_TIMEOUT, sets.message()).await??
        } else {
            sets.message().await?
        };
        let Some(piece) = piece else { return Ok(()) };
        first = false;
        backoff.reset();
        let Some(set) = pieces.add(piece) else {
            continue;
        };
        // Ignore old revisions from a lagging node, and revision 0, which means no policy yet. The
        // revisions of another incarnation do not compare: its survivor may have lacked the last.
        let comparable = |now: &&Arc<PolicySnapshot>| now.generation() == generation;
        let known = tx.borrow().as_ref().filter(comparable).map_or(0, |now| now.revision());
        if set.revision <= known {
            if known == 0 {
                tracing::info!(%address, "nobody applied a policy yet: not ready, no mail is taken");
            }
            confirm(&mut client, name, known).await;
            continue;
        }
        let revision = set.revision;
        match blocking::in_place(|| PolicySnapshot::new(revision, set.documents)) {
            Ok(snapshot) => {
                tracing::info!(revision = snapshot.revision(), "policy in force");
                tx.send_replace(Some(Arc::new(snapshot.in_generation(generation))));
                confirm(&mut client, name, revision).await;
            }
            Err(e) => {
                tracing::error!(revision, error = %e, "policy not understood; the last one stays")
            }
        }
    }
}

/// Tells the node which policy revision this relay is using. Failure is harmless, and expected from
/// older nodes that lack this call.
async fn confirm(client: &mut PolicyClient<NodeChannel>, name: &str, revision: u64) {
    let call = client.confirm(v1::PolicyConfirmation { watcher: name.to_owned(), revision, holds: None });
    if !matches!(tokio::time::timeout(FIRST_RESPONSE_TIMEOUT, call).await, Ok(Ok(_))) {
        tracing::debug!(revision, "the node was not told which policy is in force");
    }
}
