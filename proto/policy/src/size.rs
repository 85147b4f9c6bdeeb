//! How large a policy may be.
use crate::{FieldError, document_key};
use prost::Message;
use sealane_records::v1;
use std::{collections::BTreeSet, time::Duration};

/// Octets of all documents of a policy, as relays are sent them.
pub const MAX_POLICY: usize = 64 << 20;
/// Octets of a document. A snapshot or a backup has it in one piece.
const MAX_DOCUMENT: usize = (8 << 20) - (64 << 10);
/// Octets of a request that brings a whole policy, and names what goes.
pub const MAX_REQUEST: usize = MAX_POLICY + (1 << 20);
/// Octets of an answer that has a whole policy, or names each of its documents.
pub const MAX_ANSWER: usize = 2 * MAX_POLICY;

/// Octets of documents in a set.
pub fn size(documents: &[v1::Document]) -> usize {
    documents.iter().map(octets).sum()
}

/// Octets of one.
pub(crate) fn octets(document: &v1::Document) -> usize {
    framed(document.encoded_len())
}

/// With what is before it in a set.
fn framed(encoded: usize) -> usize {
    1 + prost::length_delimiter_len(encoded) + encoded
}

/// A size and its limit, rounded apart: what is too large never looks as if it were not.
fn beyond(octets: usize, most: usize) -> (String, String) {
    let mib = |tenths: usize| format!("{}.{} MiB", tenths / 10, tenths % 10);
    let tenths = octets.saturating_mul(10).div_ceil(1 << 20);
    (mib(tenths), mib(most * 10 / (1 << 20)))
}

/// Refuses `documents` that are too large, or make a policy too large together with what stays of
/// `live`: the key and the encoded length of each document there. What only removes is always
/// taken.
pub fn check_size<'a>(
    live: impl IntoIterator<Item = (&'a str, usize)>,
    documents: &[v1::Document],
    remove: &[String],
) -> Result<(), FieldError> {
    let refused = |reason: String| {
        Err(FieldError {
            field: "documents".to_owned(),
            reason,
        })
    };
    if documents.is_empty() {
        return Ok(());
    }
    let mut all = 0usize;
    let mut replaced: BTreeSet<String> = remove.iter().cloned().collect();
    for d in documents {
        let (key, size) = (document_key(d), octets(d));
        if size > MAX_DOCUMENT {
            let (size, most) = beyond(size, MAX_DOCUMENT);
            return refused(format!("{key} has {size}, and one may have {most}"));
        }
        all = all.saturating_add(size);
        replaced.insert(key);
    }
    let stays = live.into_iter().filter(|(key, _)| !replaced.contains(*key));
    all = stays.fold(all, |all, (_, length)| all.saturating_add(framed(length)));
    if all > MAX_POLICY {
        let (size, most) = beyond(all, MAX_POLICY);
        return refused(format!("the policy would have {size}, and may have {most}"));
    }
    Ok(())
}

/// How much longer than others a call may take that carries so many octets of a policy: over slow
/// lines, through a follower and into the disks of a majority.
pub fn allowance(octets: usize) -> Duration {
    Duration::from_secs(2) * u32::try_from(octets >> 20).unwrap_or(u32::MAX)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_records::v1::document::Kind;

    /// Of so many MiB and some octets.
    fn domain(name: &str, mib: usize) -> v1::Document {
        v1::Document {
            kind: Some(Kind::Domain(v1::DomainDocument {
                name: name.to_owned(),
                recipients: vec!["r".repeat(1 << 20); mib],
                ..Default::default()
            })),
        }
    }

    #[test]
    fn a_policy_has_64_mib_whatever_way_it_grows() {
        let all: Vec<_> = (0..9).map(|n| domain(&format!("{n}.example"), 7)).collect();
        let keys: Vec<String> = all.iter().map(document_key).collect();
        let live = || {
            keys.iter()
                .map(String::as_str)
                .zip(all.iter().map(Message::encoded_len))
        };
        let small = [domain("new.example", 0)];
        check_size(live(), &small, &[]).unwrap();
        let large = [domain("new.example", 1)];
        let refused = check_size(live(), &large, &[]).unwrap_err().to_string();
        let expected = "documents: the policy would have 64.1 MiB, and may have 64.0 MiB";
        assert_eq!(refused, expected);
        assert!(check_size([], &[&all[..], &large[..]].concat(), &[]).is_err());
        // What is replaced or removed does not count.
        check_size(live(), &[domain("3.example", 7)], &[]).unwrap();
        check_size(live(), &large, &["Domain/3.example".to_owned()]).unwrap();
        // Whatever is there, less may be.
        let more = live().chain(live());
        check_size(more, &[], &["Domain/3.example".to_owned()]).unwrap();
    }

    #[test]
    fn a_document_fits_what_carries_single_ones() {
        check_size([], &[domain("a.example", 7)], &[]).unwrap();
        let refused = check_size([], &[domain("a.example", 8)], &[]).unwrap_err();
        let expected = "Domain/a.example has 8.1 MiB, and one may have 7.9 MiB";
        assert_eq!(refused.reason, expected);
    }

    #[test]
    fn a_whole_policy_has_minutes_and_a_usual_one_no_second_more() {
        assert_eq!(allowance(100_000), Duration::ZERO);
        assert_eq!(allowance(MAX_POLICY), Duration::from_secs(128));
    }
}
