//! Checks that the trace log gets time stamps, if an authority is configured.
//!
//! The findings are warnings, because mail does not wait for time stamps.
use super::{Finding, advise, ok, warn};
use sealane_admin_client::text::date;
use sealane_cluster_admin::{Cluster, NODE_TIMEOUT};
use sealane_types::sanitize;
use sealane_wire::v1::{self, evidence_client::EvidenceClient};
use std::collections::BTreeSet;

const SUBJECT: &str = "time stamps";
/// Maximum length of an error, which the authority may have influenced, in bytes.
const MAX_ERROR_BYTES: usize = 400;

pub(super) async fn check(cluster: &Cluster) -> Vec<Finding> {
    let asked = cluster.ask_all(NODE_TIMEOUT, |channel| async move {
        let request = v1::GetTimestampStatusRequest {};
        EvidenceClient::new(channel).get_timestamp_status(request).await
    });
    // A node that does not answer is too old to stamp anything, or is reported elsewhere.
    evaluate(&asked.await.replies)
}

fn evaluate(nodes: &[v1::TimestampStatus]) -> Vec<Finding> {
    let Some(configured) = nodes.iter().find(|node| !node.authority.is_empty()) else {
        return Vec::new();
    };
    let last = match nodes.iter().map(|node| node.last_at_ms).max() {
        Some(at_ms @ 1..) => format!("the last is of {}", date(at_ms)),
        _ => "there is none yet".to_owned(),
    };
    let mut all = Vec::new();
    if nodes.iter().any(|n| n.authority != configured.authority) {
        let text = "trace.timestamps is not the same on all nodes";
        let help = "set it on all of them: a leader without it leaves outcomes without a time stamp";
        all.push(warn(SUBJECT, text, help));
    }
    if let Some(failing) = nodes.iter().find(|node| !node.error.is_empty()) {
        let error = sanitize(failing.error.as_bytes(), MAX_ERROR_BYTES);
        let text = format!("none from {}: {error}; {last}", failing.authority);
        let help = "check trace.timestamps and the authority. Mail is not delayed, but its proofs get a later time";
        all.push(warn(SUBJECT, text, help));
    }
    let unlogged: BTreeSet<&u32> = nodes.iter().flat_map(|n| &n.unlogged_shards).collect();
    if !unlogged.is_empty() {
        let text = format!("{} shards do not log outcomes yet", unlogged.len());
        let help = "they begin within seconds, once all nodes are upgraded";
        all.push(advise(SUBJECT, text, help));
    }
    if all.is_empty() {
        all.push(ok(SUBJECT, format!("from {}; {last}", configured.authority)));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_keeps_an_outcome_from_its_time_stamp_is_named() {
        let off = v1::TimestampStatus::default();
        let on = v1::TimestampStatus { authority: "tsa.example".into(), last_at_ms: 1000, ..off.clone() };
        let slow = v1::TimestampStatus { error: "no answer within 20 s".into(), ..on.clone() };
        let upgrading = v1::TimestampStatus { unlogged_shards: vec![1, 2], ..on.clone() };
        assert!(evaluate(std::slice::from_ref(&off)).is_empty());
        for (other, expected) in [
            (on.clone(), "from tsa.example; the last is of 1970-01-01T00:00:01Z"),
            (off, "trace.timestamps is not the same"),
            (slow, "none from tsa.example: no answer within 20 s"),
            (upgrading, "2 shards do not log outcomes"),
        ] {
            let found = evaluate(&[on.clone(), other]);
            assert!(found.len() == 1 && found[0].text.starts_with(expected), "{found:?}");
        }
    }
}
