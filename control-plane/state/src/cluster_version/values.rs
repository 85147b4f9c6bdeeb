//! The values of old policy fields that only later cluster versions allow. An older node would store
//! such a document, and then fail to load the whole policy.
use super::fields;

/// A value that was first allowed in cluster version `version`.
struct NewValue {
    version: u32,
    /// The field numbers that lead to its field, beginning in `Document`.
    path: &'static [u32],
    matches: fn(&[u8]) -> bool,
}

const NEW_VALUES: &[NewValue] = &[
    NewValue {
        version: 6,
        path: &[1, 1], // domain.name
        matches: |name| name.starts_with(b"."),
    },
    NewValue {
        version: 6,
        path: &[1, 5, 1], // domain.aliases.local_part
        matches: |name| name == b"*",
    },
    NewValue {
        version: 6,
        path: &[2, 3], // submitter.senders
        matches: |sender| sender.starts_with(b"@."),
    },
];

/// The paths from `Command` to `apply_policy.documents` and `restore_cluster.documents`.
const DOCUMENTS: [&[u32]; 2] = [&[42, 1], &[47, 5]];

/// Returns the highest cluster version among the new values in an encoded `Command`.
pub(super) fn highest_version(command: &[u8]) -> Option<u32> {
    let is_used = |value: &&NewValue| {
        let has_it = |document: &[u8]| any(document, value.path, &value.matches);
        DOCUMENTS.iter().any(|path| any(command, path, &has_it))
    };
    let used = NEW_VALUES.iter().filter(is_used);
    used.map(|value| value.version).max()
}

/// Whether the content of any field at `path` in `message` satisfies `matches`.
fn any(message: &[u8], path: &[u32], matches: &impl Fn(&[u8]) -> bool) -> bool {
    let Some((number, rest)) = path.split_first() else {
        return matches(message);
    };
    let named = fields(message).filter(|field| field.number == *number);
    named
        .filter_map(|field| field.content)
        .any(|content| any(content, rest, matches))
}
