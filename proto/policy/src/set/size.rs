//! Size limits of a policy.
use crate::{FieldError, document_key};
use prost::Message;
use sealane_records::v1;
use std::{collections::BTreeSet, time::Duration};

/// Maximum encoded size of all documents of a policy, in bytes.
pub const MAX_POLICY: usize = 64 << 20;
/// Maximum size of one document in bytes. It must fit in one chunk of a snapshot or backup.
const MAX_DOCUMENT: usize = (8 << 20) - (64 << 10);
/// Maximum bytes of a request with a whole policy and the keys of the documents to remove.
pub const MAX_REQUEST: usize = MAX_POLICY + (1 << 20);
/// Maximum bytes of a response that contains a whole policy, or names each of its documents.
pub const MAX_RESPONSE_BYTES: usize = 2 * MAX_POLICY;

/// Returns the encoded size of the documents in bytes.
pub fn size(documents: &[v1::Document]) -> usize {
    documents.iter().map(bytes).sum()
}

/// Returns the encoded size of one document in bytes, with its framing.
pub(crate) fn bytes(document: &v1::Document) -> usize {
    framed(document.encoded_len())
}

/// Adds the Protobuf tag and length prefix to an encoded length.
fn framed(encoded: usize) -> usize {
    1 + prost::length_delimiter_len(encoded) + encoded
}

/// Formats a size rounded up and its limit rounded down, so that the two never look equal.
fn format_size_and_limit(bytes: usize, max: usize) -> (String, String) {
    let mib = |tenths: usize| format!("{}.{} MiB", tenths / 10, tenths % 10);
    let tenths = bytes.saturating_mul(10).div_ceil(1 << 20);
    (mib(tenths), mib(max * 10 / (1 << 20)))
}

/// Checks the size of each new document, and of the resulting policy. `live` gives the key and
/// encoded length of each current document. A change that only removes documents always passes.
pub fn check_size<'a>(
    live: impl IntoIterator<Item = (&'a str, usize)>,
    documents: &[v1::Document],
    remove: &[String],
) -> Result<(), FieldError> {
    let refused = |reason: String| Err(FieldError { field: "documents".to_owned(), reason });
    if documents.is_empty() {
        return Ok(());
    }
    let mut all = 0usize;
    let mut replaced: BTreeSet<String> = remove.iter().cloned().collect();
    for d in documents {
        let key = document_key(d);
        let size = bytes(d);
        if size > MAX_DOCUMENT {
            let (size, max) = format_size_and_limit(size, MAX_DOCUMENT);
            return refused(format!("{key} has {size}, and one may have {max}"));
        }
        all = all.saturating_add(size);
        replaced.insert(key);
    }
    let stays = live.into_iter().filter(|(key, _)| !replaced.contains(*key));
    all = stays.fold(all, |all, (_, length)| all.saturating_add(framed(length)));
    if all > MAX_POLICY {
        let (size, max) = format_size_and_limit(all, MAX_POLICY);
        return refused(format!("the policy would have {size}, and may have {max}"));
    }
    Ok(())
}

/// Returns the extra timeout for a call that carries this many bytes of policy: two seconds per
/// MiB, for slow links, forwarding by a follower, and replication.
pub fn extra_timeout(bytes: usize) -> Duration {
    Duration::from_secs(2) * u32::try_from(bytes >> 20).unwrap_or(u32::MAX)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_records::v1::document::Kind;

    /// Returns a Domain document that is slightly larger than `mib` MiB.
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
        let live = || keys.iter().map(String::as_str).zip(all.iter().map(Message::encoded_len));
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
        // Removing documents is allowed even if the policy is already too large.
        let more = live().chain(live());
        check_size(more, &[], &["Domain/3.example".to_owned()]).unwrap();
    }

    #[test]
    fn a_document_must_fit_in_one_snapshot_chunk() {
        check_size([], &[domain("a.example", 7)], &[]).unwrap();
        let refused = check_size([], &[domain("a.example", 8)], &[]).unwrap_err();
        let expected = "Domain/a.example has 8.1 MiB, and one may have 7.9 MiB";
        assert_eq!(refused.reason, expected);
    }

    #[test]
    fn the_extra_timeout_grows_with_the_policy_size() {
        assert_eq!(extra_timeout(100_000), Duration::ZERO);
        assert_eq!(extra_timeout(MAX_POLICY), Duration::from_secs(128));
    }
}
