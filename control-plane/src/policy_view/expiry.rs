//! Early warning of certificates and keys in the policy that are about to expire.
use super::{PolicyRevision, PolicyView};
use crate::{metrics::Metrics, raft::Groups};
use bytes::Bytes;
use prost::Message;
use sealane_runtime::{blocking, clock::Clock};
use sealane_types::{DAY_SECONDS, GroupId};
use sealane_wire::v1;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

const REMINDER_INTERVAL: Duration = Duration::from_secs(DAY_SECONDS);

/// Checks for expiring items after each policy change and once a day, until `stop`. Every node
/// updates the metric; the leader of group 0 also logs each item once a day.
pub(crate) async fn run(
    policy: PolicyView,
    groups: Arc<Groups>,
    clock: Arc<Clock>,
    metrics: Arc<Metrics>,
    stop: CancellationToken,
) {
    let mut revisions = policy.subscribe();
    let mut logged = Vec::new();
    let mut next = Instant::now();
    loop {
        if Instant::now() >= next {
            logged.clear();
            next = Instant::now() + REMINDER_INTERVAL;
        }
        let revision = revisions.borrow_and_update().clone();
        let now = clock.wall_ms() / 1000;
        if let Ok(found) = blocking::run(move || expiring(&revision, now)).await {
            metrics.expiring(found.len());
            if groups.group(GroupId::META).is_some_and(|g| g.is_leader()) {
                for what in found.iter().filter(|what| !logged.contains(*what)) {
                    tracing::warn!(
                        what,
                        "a certificate, revocation list or key in the policy has expired or will soon: renew it"
                    );
                }
                logged = found;
            }
        }
        tokio::select! {
            changed = revisions.changed() => if changed.is_err() { return },
            () = sleep_until(next) => {}
            () = stop.cancelled() => return,
        }
    }
}

fn expiring(revision: &PolicyRevision, now: u64) -> Vec<String> {
    /// The marker of a PEM block. Searching for it avoids decoding the many documents that have
    /// none.
    const BLOCK: &[u8] = b"-----BEGIN ";
    let has_block = |stored: &Bytes| stored.windows(BLOCK.len()).any(|part| part == BLOCK);
    let mut out = Vec::new();
    let all = revision.stored.iter().map(|(_, stored)| stored);
    for stored in all.filter(|stored| has_block(stored)) {
        let Ok(document) = v1::Document::decode(stored.clone()) else {
            continue;
        };
        for (location, text) in sealane_policy::pem_texts(&[document]) {
            let ends = sealane_content::expiring(text.as_bytes(), now);
            out.extend(ends.into_iter().map(|what| format!("{location}: {what}")));
        }
    }
    out
}
