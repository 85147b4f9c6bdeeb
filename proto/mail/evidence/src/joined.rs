//! Joins several batches into one Merkle tree, given only their roots.
//!
//! ```text
//!           joined root
//!          ┌─────┴──────┐
//!      padded root    ┌─┴──┐
//!       ┌──┴──┐      ┌┴┐   │
//!      ┌┴┐   ┌┴┐     │ │   │
//!      a a   a 0     b b   c      batches a, b and c, of 3, 2 and 1 records
//! ```
//!
//! Each batch is padded to a power of two, and the largest comes first. Every batch is then a
//! complete subtree, and the whole is an ordinary RFC 6962 tree. A verifier therefore checks a path
//! in it exactly as in a single batch, and need not know that batches were joined.
use crate::{
    Hash,
    merkle::{Batch, parent, split},
};
use std::cmp::Reverse;

/// The hash that stands in for an unused leaf. No input is known to have it, so no record can be
/// proven to be there.
const PADDING: Hash = [0; 32];

/// Builds the tree over these leaf hashes, padded to a power of two.
pub fn padded(mut leaves: Vec<Hash>) -> Batch {
    leaves.resize(leaves.len().next_power_of_two(), PADDING);
    Batch::new(leaves)
}

/// A batch that is to be joined.
#[derive(Debug, Clone, Copy)]
pub struct Subtree {
    /// The number of records, without padding.
    pub records: u32,
    /// The root of its [`padded`] tree.
    pub root: Hash,
}

impl Subtree {
    fn leaves(&self) -> u64 {
        u64::from(self.records).next_power_of_two()
    }
}

/// The position of a [`Subtree`] in the joined tree.
#[derive(Debug, Clone, Default)]
pub struct Position {
    /// The index of its first leaf.
    pub first: u64,
    /// The path from its root to the joined root, from the bottom up.
    pub path: Vec<Hash>,
}

/// The tree over several batches.
#[derive(Debug, Clone)]
pub struct JoinedTree {
    /// The number of leaves, including the padding.
    pub leaves: u64,
    /// The root hash.
    pub root: Hash,
    /// The position of each batch, in the order in which they were given.
    pub positions: Vec<Position>,
}

impl JoinedTree {
    /// Joins batches. Returns `None` if there are none.
    pub fn new(subtrees: &[Subtree]) -> Option<Self> {
        let mut sorted: Vec<_> = subtrees.iter().copied().enumerate().collect();
        sorted.sort_by_key(|(_, subtree)| Reverse(subtree.leaves()));
        let mut positions = vec![Position::default(); subtrees.len()];
        let root = join(&sorted, 0, &mut positions)?;
        Some(Self { leaves: subtrees.iter().map(Subtree::leaves).sum(), root, positions })
    }
}

/// Returns the root over `sorted`, whose leaves begin at `first`, and extends the path of each
/// subtree up to that root. Each subtree comes with its index in `positions`.
fn join(sorted: &[(usize, Subtree)], first: u64, positions: &mut [Position]) -> Option<Hash> {
    if let (only, []) = sorted.split_first()? {
        positions[only.0].first = first;
        return Some(only.1.root);
    }
    let left_leaves = split(sorted.iter().map(|(_, subtree)| subtree.leaves()).sum());
    // Descending powers of two add up to exactly this larger one, so no subtree is divided.
    let mut sum = 0;
    let last_left = sorted.iter().position(|(_, subtree)| {
        sum += subtree.leaves();
        sum == left_leaves
    })?;
    let (left, right) = sorted.split_at(last_left + 1);
    let left_root = join(left, first, positions)?;
    let right_root = join(right, first + left_leaves, positions)?;
    for (side, sibling) in [(left, right_root), (right, left_root)] {
        for (index, _) in side {
            positions[*index].path.push(sibling);
        }
    }
    Some(parent(&left_root, &right_root))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::merkle::{is_included, leaf};

    fn check(sizes: &[u8]) {
        let batches = (0..).zip(sizes).map(|(batch, size)| {
            let leaves = (0..*size).map(|record| leaf(&[batch, record]));
            leaves.collect::<Vec<_>>()
        });
        let batches: Vec<_> = batches.collect();
        let subtrees = batches.iter().map(|leaves| Subtree {
            records: u32::try_from(leaves.len()).unwrap(),
            root: padded(leaves.clone()).root(),
        });
        let tree = JoinedTree::new(&subtrees.collect::<Vec<_>>()).unwrap();
        let mut all = vec![PADDING; usize::try_from(tree.leaves).unwrap()];
        for (leaves, position) in batches.iter().zip(&tree.positions) {
            let own = padded(leaves.clone());
            for (n, leaf) in (0..).zip(leaves) {
                let path = [own.inclusion(n).unwrap(), position.path.clone()].concat();
                let at = position.first + n;
                let holds = is_included(*leaf, at, tree.leaves, &path, &tree.root);
                assert!(holds, "leaf {at} of {sizes:?}");
                all[usize::try_from(at).unwrap()] = *leaf;
            }
        }
        assert_eq!(Batch::new(all).root(), tree.root, "{sizes:?}");
    }

    #[test]
    fn joined_batches_are_an_ordinary_tree_in_which_every_record_can_be_proven() {
        let sizes = [1, 2, 3, 5, 8, 9];
        for a in sizes {
            check(&[a]);
            for b in sizes {
                check(&[a, b]);
                sizes.iter().for_each(|c| check(&[a, b, *c]));
            }
        }
        (1..=20).for_each(|batches| check(&(1..=batches).collect::<Vec<_>>()));
        check(&[1; 255]);
        assert!(JoinedTree::new(&[]).is_none());
    }
}
