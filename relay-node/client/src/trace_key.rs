//! Fetches the key with which relays sign the `Relay-Trace` field.
use crate::{backoff::Backoff, members::Members};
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
    let mut turn = 0usize;
    loop {
        let addresses = members.addresses();
        let Some(address) = addresses.get(turn % addresses.len().max(1)) else {
            return;
        };
        turn = turn.wrapping_add(1);
        let generation = members.generation();
        let pause = match ask(&members, address).await {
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
                tracing::debug!(%address, error = %format!("{e:#}"), "no key for traces");
                // Only the leader of group 0 can generate the first key, so ask every node before
                // pausing.
                match turn % addresses.len() {
                    0 => backoff.pause(),
                    _ => Duration::ZERO,
                }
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

async fn ask(members: &Members, address: &str) -> anyhow::Result<SigningKey> {
    let mut client = EvidenceClient::new(members.dial(address)?);
    let asked = client.signing_key(v1::SigningKeyRequest {});
    let key = tokio::time::timeout(CALL_TIMEOUT, asked).await??.into_inner();
    Ok(SigningKey::new(&key.name, &key.seed)?)
}
