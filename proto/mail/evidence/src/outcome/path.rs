//! The path from an outcome to the root of a checkpoint, as a text with one step on each line.
//!
//! | line | the next hash is that of |
//! |---|---|
//! | `left HASH` | a node whose left child is `HASH`, in Base64 |
//! | `right HASH` | a node whose right child is `HASH` |
//! | `batch SHARD BATCH RECORDS` | the log entry of a batch whose root is the hash so far |
//!
//! The steps name sides instead of positions, so that a shell script can follow them. Each one hashes
//! the result of the one before, which is all it takes to show that the outcome existed first.
use crate::{
    Hash,
    merkle::{leaf, parent, split},
    proof::entry,
};
use data_encoding::BASE64;
use std::fmt::Write;

/// A path under construction, from the bottom up.
#[derive(Debug, Clone, Default)]
pub struct Path(String);

impl Path {
    /// Appends the inclusion proof `siblings` of leaf `index` in a tree of `size` leaves (RFC 6962
    /// section 2.1.1).
    pub fn climb(&mut self, mut index: u64, mut size: u64, siblings: &[impl AsRef<[u8]>]) {
        let mut sides = Vec::new();
        while size > 1 {
            let left = split(size);
            if index < left {
                sides.push("right");
                size = left;
            } else {
                sides.push("left");
                index -= left;
                size -= left;
            }
        }
        for (side, sibling) in sides.iter().rev().zip(siblings) {
            let _ = writeln!(self.0, "{side} {}", BASE64.encode(sibling.as_ref()));
        }
    }

    /// Appends the step from the root of a batch to its entry in the log.
    pub fn enter_log(&mut self, shard: u32, batch: u64, records: u64) {
        let _ = writeln!(self.0, "batch {shard} {batch} {records}");
    }

    /// Returns the text of the path.
    pub fn into_text(self) -> String {
        self.0
    }
}

/// Returns the hash to which `path` leads from `start`, or `None` if a line is malformed.
pub(super) fn follow(start: Hash, path: &str) -> Option<Hash> {
    let sibling = |text: &str| -> Option<Hash> { BASE64.decode(text.as_bytes()).ok()?.try_into().ok() };
    path.lines().try_fold(start, |hash, line| {
        let words: Vec<&str> = line.splitn(4, ' ').collect();
        Some(match words[..] {
            ["left", other] => parent(&sibling(other)?, &hash),
            ["right", other] => parent(&hash, &sibling(other)?),
            ["batch", shard, batch, records] => {
                let shard = shard.parse().ok()?;
                let batch = batch.parse().ok()?;
                leaf(entry(shard, batch, records.parse().ok()?, &hash).as_bytes())
            }
            _ => return None,
        })
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::merkle::Batch;

    #[test]
    fn a_path_leads_from_every_leaf_to_the_root() {
        for size in 1..=17_u8 {
            let tree = Batch::new((0..size).map(|n| leaf(&[n])).collect());
            for n in 0..size {
                let mut path = Path::default();
                path.climb(n.into(), size.into(), &tree.inclusion(n.into()).unwrap());
                let top = follow(leaf(&[n]), &path.into_text());
                assert_eq!(top, Some(tree.root()), "{n} of {size}");
            }
        }
    }

    #[test]
    fn a_step_that_is_not_understood_is_not_skipped() {
        for path in ["up AAAA\n", "left AAAA\n", "batch 0 1\n", "\n"] {
            assert_eq!(follow([0; 32], path), None, "{path}");
        }
    }
}
