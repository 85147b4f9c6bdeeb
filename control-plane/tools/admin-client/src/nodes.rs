//! The description of a node that cannot be reached.
use crate::text::{age, date};
use sealane_wire::v1;

/// Describes an unreachable node in a sentence.
pub fn describe(node: &v1::NodeInfo, since_ms: Option<u64>, now_ms: u64) -> String {
    let v1::NodeInfo { name, address, .. } = node;
    match since_ms {
        Some(at) => {
            let date = date(at);
            let age = age(now_ms.saturating_sub(at));
            format!("{name} ({address}) has been unreachable since {date} ({age})")
        }
        None => format!("{name} ({address}) is unreachable; no other node reports since when"),
    }
}
