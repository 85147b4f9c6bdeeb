//! Search over the mail of all shards, and the deletion of a person's records.
mod export;
mod forget;
mod list;

pub use export::messages_csv;
pub use list::MAX_MESSAGES_PER_PAGE;

use crate::{
    CallError, Survey,
    cluster::{is_transient, unreached_node},
};
use std::collections::BTreeMap;
use tonic::{Code, Status};

/// The outcome of a call for one shard: its number, the address of the node, and the reply.
type ShardOutcome<T> = (u32, String, Result<T, Status>);

/// Returns the replies by shard, and adds the nodes that failed to the survey. A node that refuses
/// only leaves a gap while another one answers, because an older node refuses what it does not know.
fn replies<T>(survey: &mut Survey, outcomes: Vec<ShardOutcome<T>>) -> Result<BTreeMap<u32, T>, CallError> {
    let mut replies = BTreeMap::new();
    let mut refusal = None;
    for (shard, address, outcome) in outcomes {
        let status = match outcome {
            Ok(reply) => {
                replies.insert(shard, reply);
                continue;
            }
            Err(status) if status.code() == Code::InvalidArgument => {
                return Err(CallError::Refused(status));
            }
            Err(status) => status,
        };
        let node = unreached_node(&address, &status);
        if !survey.unreached.contains(&node) {
            survey.unreached.push(node);
        }
        if !is_transient(&status) {
            refusal = Some(status);
        }
    }
    match refusal {
        _ if !replies.is_empty() => Ok(replies),
        Some(status) => Err(CallError::Refused(status)),
        None => Err(CallError::Unreachable(survey.unreached.clone())),
    }
}
