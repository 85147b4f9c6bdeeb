//! Sends a policy to relays in chunks, so that a node needs no full copy in memory per relay.
use crate::set::size::bytes;
use sealane_records::v1;

/// The size in bytes at which a chunk is closed. Its last document may exceed it.
const CHUNK_BYTES: usize = 1 << 20;

/// Splits a policy set into chunks. Only the last carries the revision; the others have 0.
pub fn pieces(
    revision: u64,
    documents: impl Iterator<Item = v1::Document> + Send,
) -> impl Iterator<Item = v1::PolicySet> + Send {
    let mut rest = documents.peekable();
    let mut more = true;
    std::iter::from_fn(move || {
        if !more {
            return None;
        }
        let mut piece = Vec::new();
        let mut size = 0;
        while size < CHUNK_BYTES
            && let Some(document) = rest.next()
        {
            size += bytes(&document);
            piece.push(document);
        }
        more = rest.peek().is_some();
        Some(v1::PolicySet { revision: if more { 0 } else { revision }, documents: piece })
    })
}

/// A reassembler of policy sets that arrive in chunks or whole.
#[derive(Debug, Default)]
pub struct PolicyAssembler(Vec<v1::Document>);

impl PolicyAssembler {
    /// Adds a chunk, and returns the complete set if it was the last.
    pub fn add(&mut self, piece: v1::PolicySet) -> Option<v1::PolicySet> {
        self.0.extend(piece.documents);
        if piece.revision == 0 && !self.0.is_empty() {
            return None;
        }
        Some(v1::PolicySet { revision: piece.revision, documents: std::mem::take(&mut self.0) })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use prost::Message;
    use sealane_records::v1::document::Kind;

    /// Returns a set with one document of about each of these sizes in bytes.
    fn set(revision: u64, documents: &[usize]) -> v1::PolicySet {
        let documents = documents.iter().map(|bytes| v1::Document {
            kind: Some(Kind::Domain(v1::DomainDocument {
                name: "a.example".to_owned(),
                recipients: vec!["r".repeat(*bytes)],
                ..Default::default()
            })),
        });
        v1::PolicySet { revision, documents: documents.collect() }
    }

    #[test]
    fn a_set_is_reassembled_from_chunks_of_bounded_size() {
        const HALF: usize = 1 << 19;
        let cases = [
            (set(0, &[]), 1),
            (set(7, &[]), 1),
            (set(7, &[9]), 1),
            (set(7, &[HALF; 2]), 1),
            (set(7, &[HALF; 3]), 2),
            (set(7, &[4 * HALF, 9, 4 * HALF]), 2),
            (set(7, &[1000; 5000]), 5),
        ];
        let mut taken = PolicyAssembler::default();
        for (set, expected) in cases {
            let all: Vec<_> = pieces(set.revision, set.documents.clone().into_iter()).collect();
            assert_eq!(all.len(), expected);
            let longest = all.iter().map(Message::encoded_len).max().unwrap();
            assert!(longest <= CHUNK_BYTES + 5 * HALF, "{longest}");
            let mut whole: Vec<_> = all.into_iter().map(|piece| taken.add(piece)).collect();
            assert_eq!(whole.pop().unwrap().unwrap(), set);
            assert!(whole.iter().all(Option::is_none), "more was to come");
            assert_eq!(taken.add(set.clone()).unwrap(), set, "whole");
        }
    }
}
