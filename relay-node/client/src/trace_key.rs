//! Fetches the key with which relays sign the `Relay-Trace` field.
use crate::{any_node::AnyNode, backoff::Backoff, members::Members};
use sealane_evidence::SigningKey;
use sealane_policy::PolicySnapshot;
use sealane_wire::v1::{self, evidence_client::EvidenceClient};
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Timeout for one call, which includes the time that the node may need to generate the key.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between fetches, and so the time until all relays use a rotated key.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// A watcher of the trace signing key. It keeps the last key while no node is reachable.
#[derive(Debug)]
pub struct TraceKeyWatch;

impl TraceKeyWatch {
    /// Polls for the key until `stop` is cancelled. The value is `None` until the first key
    /// arrives.
    pub fn start(
        members: Members,
        policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
        tasks: &TaskTracker,
        stop: CancellationToken,
    ) -> watch::Receiver<Option<Arc<SigningKey>>> {
        let (tx, rx) = watch::channel(None);
        tasks.spawn(async move { stop.run_until_cancelled(follow(members, policy, tx)).await });
        rx
    }
}

async fn follow(
    members: Members,
    mut policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    tx: watch::Sender<Option<Arc<SigningKey>>>,
) {
    let mut backoff = Backoff::connect();
    let nodes = AnyNode::new(members.clone());
    loop {
        let generation = members.generation();
        let pause = match ask(&nodes).await {
            Ok(key) => {
                let id = key.public().id();
                let known = tx.borrow().as_ref().map(|key| key.public().id());
                if known.as_ref() != Some(&id) {
                    tracing::info!(key = %id, "traces are signed");
                    tx.send_replace(Some(Arc::new(key)));
                }
                REFRESH_INTERVAL
            }
            Err(e) => {
                tracing::debug!(error = %format!("{e:#}"), "no key for traces");
                backoff.pause()
            }
        };
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            // Another cluster or incarnation has another key.
            () = members.until_after(generation) => {}
            // A restore replaces the key before it brings the policy.
            Ok(()) = policy.changed() => {}
        }
    }
}

async fn ask(nodes: &AnyNode) -> anyhow::Result<SigningKey> {
    let call = |channel| async move { EvidenceClient::new(channel).signing_key(v1::SigningKeyRequest {}).await };
    let key = nodes.ask(CALL_TIMEOUT, call).await?;
    Ok(SigningKey::new(&key.name, &key.seed)?)
}
