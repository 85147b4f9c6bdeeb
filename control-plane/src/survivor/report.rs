//! The output of the command, in lines that each begin with a keyword, and its audit record.
use super::{plan::Plan, rewrite::Request};
use jiff::Timestamp;
use sealane_store::NodeIdentity;
use sealane_types::{ClusterIncarnation, GroupId};
use std::{fmt, io};

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for replica in &self.replicas {
            let group = replica.group;
            let last = replica.last;
            let what = match group {
                GroupId::META => "group 0 with the policy".to_owned(),
                _ => format!("shard {group} with {} queued messages", replica.messages),
            };
            write!(f, "kept: {what}, up to {last}")?;
            let seconds = i64::try_from(replica.last_change_ms / 1000).unwrap_or(0);
            match Timestamp::from_second(seconds) {
                Ok(time) if seconds > 0 => writeln!(f, ", last changed {time}")?,
                _ => writeln!(f)?,
            }
            if !replica.is_voter {
                writeln!(f, "stale: this node did not vote in group {group}, so its replica may be far behind")?;
            }
        }
        for shard in &self.missing {
            writeln!(
                f,
                "lost: shard {shard} has no replica here. It begins empty: its mail, history and \
                 proofs are gone, and no bounce is sent"
            )?;
        }
        for node in &self.others {
            writeln!(f, "removed: node {} ({}), for good", node.id, node.name)?;
        }
        f.write_str(
            "risk: whatever only the other nodes had is lost, without a bounce: the newest mail, \
             policy changes and revocations\n\
             risk: mail whose delivery only they had recorded is delivered again, and so may be mail \
             whose client got no 250\n",
        )
    }
}

/// Returns the detail of the audit record.
pub(super) fn audit_detail(plan: &Plan, new: &NodeIdentity, request: &Request) -> String {
    let removed: Vec<u64> = plan.others.iter().map(|node| node.id).collect();
    let missing: Vec<u32> = plan.missing.iter().map(|shard| shard.0).collect();
    let hold = request.hold.as_ref();
    format!(
        "node {} continues {} as {}, removed nodes {removed:?}, lost shards {missing:?}{}",
        new.node_id,
        plan.identity.cluster_id,
        new.cluster_id,
        hold.map_or_else(String::new, |reason| format!(", held all mail: {reason}"))
    )
}

/// Writes the lines that follow a successful change.
pub(super) fn write_done(mut out: impl io::Write, new: &NodeIdentity, request: &Request) -> io::Result<()> {
    let id = &new.cluster_id;
    let log = ClusterIncarnation::of(id).trace_log(&new.cluster_name);
    writeln!(
        out,
        "done: this is the only node of the cluster {id}, whose trace log is {log}\n\
         next: start this node, and then new nodes with empty volumes\n\
         next: give the output of `sealane trace keys` to your witnesses and verifiers"
    )?;
    if request.hold.is_some() {
        writeln!(
            out,
            "next: review `sealane queue list`, and release the mail with `sealane queue release --recovered`"
        )?;
    }
    Ok(())
}
