//! The answer of `/readyz`.
use super::Cluster;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Keeps the readiness flag up to date. The relay is ready if it has a policy that is not outdated,
/// at least one shard has a leader, and it is not draining.
///
/// Full disks do not affect readiness, because the relay can
/// still reply 452. With ACME it must also have asked the cluster for the certificate. It need not
/// have one, because a load balancer has to pass on the CA's challenges.
pub(super) async fn run(
    cluster: Cluster,
    mut certificate_fetched: watch::Receiver<bool>,
    ready: watch::Sender<bool>,
    stop: CancellationToken,
) {
    let Cluster { submit, mut policy, mut policy_is_outdated, .. } = cluster;
    let fetched = certificate_fetched.wait_for(|is_fetched| *is_fetched);
    drop(stop.run_until_cancelled(fetched).await);
    let mut leaders = submit.changes();
    while !stop.is_cancelled() {
        let is_outdated = *policy_is_outdated.borrow_and_update();
        let now = policy.borrow_and_update().is_some() && !is_outdated && submit.led_shards() > 0;
        let changed = ready.send_if_modified(|was| std::mem::replace(was, now) != now);
        if changed {
            tracing::info!(ready = now, shards = submit.led_shards(), "readiness changed");
        }
        tokio::select! {
            alive = leaders.changed() => if !alive { break },
            alive = policy.changed() => if alive.is_err() { break },
            alive = policy_is_outdated.changed() => if alive.is_err() { break },
            () = stop.cancelled() => {}
        }
    }
    ready.send_replace(false);
}
