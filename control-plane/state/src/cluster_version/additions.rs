//! The fields that were added to existing commands after cluster version 2.
use super::{NeedsUpgrade, fields};
use prost::encoding::{WireType, encode_key, encode_varint};

/// A field that was added in cluster version `version`.
struct Addition {
    version: u32,
    /// The field numbers that lead to it, beginning in `Command`.
    path: &'static [u32],
    /// Whether a command that has it is refused for an older node. Otherwise the field is removed.
    is_required: bool,
}

const fn optional(version: u32, path: &'static [u32]) -> Addition {
    Addition {
        version,
        path,
        is_required: false,
    }
}

const fn required(version: u32, path: &'static [u32]) -> Addition {
    Addition {
        version,
        path,
        is_required: true,
    }
}

const ADDITIONS: &[Addition] = &[
    optional(3, &[16, 3]),         // release.holder_died
    optional(3, &[21, 4, 4, 11]),  // restore.message.recipients.dead_holders
    required(3, &[42, 1, 2, 44]),  // apply_policy.documents.submitter.author_check
    required(3, &[47, 5, 2, 44]),  // restore_cluster.documents.submitter.author_check
    required(3, &[42, 1, 6, 16]),  // apply_policy.documents.protection.smime_users
    required(3, &[47, 5, 6, 16]),  // restore_cluster.documents.protection.smime_users
    optional(5, &[40, 5, 115]),    // init_cluster.first.zone
    optional(5, &[41, 115]),       // allocate_node.zone
    optional(4, &[17, 91]),        // sweep.last_logged_batch
    optional(4, &[59, 5]),         // log_trace_batch.padded_root
    required(6, &[42, 1, 1, 200]), // apply_policy.documents.domain.mta_sts
    required(6, &[47, 5, 1, 200]), // restore_cluster.documents.domain.mta_sts
    required(6, &[47, 200]),       // restore_cluster.acme
    // Flow documents, and what their rules record with a message.
    required(5, &[42, 1, 120]),       // apply_policy.documents.flow
    required(5, &[47, 5, 120]),       // restore_cluster.documents.flow
    required(5, &[10, 2, 120]),       // enqueue.envelope.flow
    required(5, &[10, 3, 120]),       // enqueue.entry.flow
    required(5, &[15, 4, 2, 120]),    // results.dsn.envelope.flow
    required(5, &[15, 4, 3, 120]),    // results.dsn.entry.flow
    required(5, &[18, 1, 4, 2, 120]), // results_batch.items.dsn.envelope.flow
    required(5, &[18, 1, 4, 3, 120]), // results_batch.items.dsn.entry.flow
    required(5, &[21, 4, 3, 1, 120]), // restore.message.record.envelope.flow
    required(5, &[21, 4, 3, 2, 120]), // restore.message.record.entry.flow
    required(5, &[24, 1, 4, 2, 120]), // return_recipients.results.dsn.envelope.flow
    required(5, &[24, 1, 4, 3, 120]), // return_recipients.results.dsn.entry.flow
    required(5, &[57, 3, 2, 120]),    // notice.report.envelope.flow
    required(5, &[57, 3, 3, 120]),    // notice.report.entry.flow
];

#[cfg(test)]
pub(super) fn is_listed(path: &[u32]) -> bool {
    ADDITIONS.iter().any(|addition| addition.path == path)
}

fn used_by(command: &[u8]) -> impl Iterator<Item = &'static Addition> {
    ADDITIONS.iter().filter(|a| contains(command, a.path))
}

/// Returns the highest cluster version among the additions that an encoded `Command` uses.
pub(super) fn highest_version(command: &[u8]) -> Option<u32> {
    used_by(command).map(|addition| addition.version).max()
}

/// Returns an encoded `Command` without the additions above `version`, or `None` if it uses none.
pub(super) fn remove_above(version: u32, command: &[u8]) -> Result<Option<Vec<u8>>, NeedsUpgrade> {
    let mut reduced: Option<Vec<u8>> = None;
    for addition in used_by(command).filter(|addition| addition.version > version) {
        if addition.is_required {
            return Err(NeedsUpgrade);
        }
        let current = reduced.as_deref().unwrap_or(command);
        reduced = Some(without(current, addition.path));
    }
    Ok(reduced)
}

fn contains(message: &[u8], path: &[u32]) -> bool {
    let Some((number, rest)) = path.split_first() else {
        return true;
    };
    fields(message).any(|f| f.number == *number && contains(f.content.unwrap_or_default(), rest))
}

fn without(message: &[u8], path: &[u32]) -> Vec<u8> {
    let mut out = Vec::with_capacity(message.len());
    for field in fields(message) {
        match (path, field.content) {
            ([last], _) if *last == field.number => {}
            ([number, rest @ ..], Some(content)) if *number == field.number => {
                let mut inner = without(content, rest);
                encode_key(field.number, WireType::LengthDelimited, &mut out);
                encode_varint(u64::try_from(inner.len()).unwrap_or(u64::MAX), &mut out);
                out.append(&mut inner);
            }
            _ => out.extend_from_slice(field.bytes),
        }
    }
    out
}
