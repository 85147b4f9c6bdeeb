//! The append-only Merkle tree of RFC 6962 section 2.1.
//!
//! The caller stores the hashes of all complete subtrees, by level and index. Level 0 holds the
//! leaves, and node `n` of level `l` covers the leaves from `n << l` on. The tiles of C2SP
//! tlog-tiles consist of the same hashes.
use crate::{Hash, sha256};

/// Returns the leaf hash of a log entry.
pub fn leaf(entry: &[u8]) -> Hash {
    sha256(&[&[0], entry].concat())
}

pub(crate) fn parent(left: &Hash, right: &Hash) -> Hash {
    sha256(&[&[1], &left[..], right].concat())
}

/// Appends a leaf to a tree of `size` leaves. Returns the level, index and hash of each subtree
/// that is now complete, for the caller to store.
pub fn append<E>(
    size: u64,
    leaf: Hash,
    mut read: impl FnMut(u8, u64) -> Result<Hash, E>,
) -> Result<Vec<(u8, u64, Hash)>, E> {
    let mut full = vec![(0, size, leaf)];
    let mut level = 0;
    let mut number = size;
    let mut hash = leaf;
    while number % 2 == 1 {
        hash = parent(&read(level, number - 1)?, &hash);
        level += 1;
        number /= 2;
        full.push((level, number, hash));
    }
    Ok(full)
}

/// Returns the largest power of two below `n`, which must be greater than 1.
pub(crate) fn split(n: u64) -> u64 {
    1 << (n - 1).ilog2()
}

/// A view of a Merkle tree whose hashes the caller stores.
#[derive(Debug)]
pub struct Tree<F> {
    read: F,
}

impl<E, F: FnMut(u8, u64) -> Result<Hash, E>> Tree<F> {
    /// Creates a view in which `read(level, index)` returns the hash of a complete subtree.
    pub fn new(read: F) -> Self {
        Self { read }
    }

    /// Returns the root hash over the first `size` leaves.
    pub fn root(&mut self, size: u64) -> Result<Hash, E> {
        if size == 0 {
            return Ok(sha256(b""));
        }
        self.range(0, size)
    }

    /// Returns the hash over `n` leaves from `first`, which must be a multiple of `n` rounded up to
    /// a power of two.
    fn range(&mut self, first: u64, n: u64) -> Result<Hash, E> {
        if n.is_power_of_two() {
            let level = n.trailing_zeros();
            return (self.read)(u8::try_from(level).unwrap_or(u8::MAX), first >> level);
        }
        let k = split(n);
        Ok(parent(&self.range(first, k)?, &self.range(first + k, n - k)?))
    }

    /// Returns the inclusion proof of leaf `index` in the tree of `size` leaves, from the bottom up
    /// (RFC 6962 section 2.1.1).
    pub fn inclusion(&mut self, index: u64, size: u64) -> Result<Vec<Hash>, E> {
        let mut first = 0;
        let mut n = size;
        let mut path = Vec::new();
        while n > 1 {
            let k = split(n);
            if index - first < k {
                path.push(self.range(first + k, n - k)?);
                n = k;
            } else {
                path.push(self.range(first, k)?);
                first += k;
                n -= k;
            }
        }
        path.reverse();
        Ok(path)
    }

    /// Returns the consistency proof between the trees of `old` and `new` leaves (RFC 6962 section
    /// 2.1.2).
    pub fn consistency(&mut self, old: u64, new: u64) -> Result<Vec<Hash>, E> {
        let mut m = old;
        let mut first = 0;
        let mut n = new;
        let mut path = Vec::new();
        if old == 0 || old >= new {
            return Ok(path);
        }
        while m < n {
            let k = split(n);
            if m <= k {
                path.push(self.range(first + k, n - k)?);
                n = k;
            } else {
                path.push(self.range(first, k)?);
                m -= k;
                first += k;
                n -= k;
            }
        }
        // If the remaining subtree is the whole old tree, the verifier already has its hash.
        if first > 0 {
            path.push(self.range(first, n)?);
        }
        path.reverse();
        Ok(path)
    }
}

/// Whether `path` leads from leaf `index` to the root of a tree of `size` leaves.
pub fn is_included(leaf: Hash, index: u64, size: u64, path: &[Hash], root: &Hash) -> bool {
    root_from_path(leaf, index, size, path).is_some_and(|top| top == *root)
}

/// Computes the root hash from a leaf and its inclusion proof (RFC 9162 section 2.1.3.2). Returns
/// `None` if `path` does not fit `index` and `size`.
pub fn root_from_path(leaf: Hash, index: u64, size: u64, path: &[Hash]) -> Option<Hash> {
    if index >= size {
        return None;
    }
    let mut at = index;
    let mut last = size - 1;
    let mut hash = leaf;
    for other in path {
        if last == 0 {
            return None;
        }
        if at % 2 == 1 || at == last {
            hash = parent(other, &hash);
            while at.is_multiple_of(2) && at != 0 {
                at /= 2;
                last /= 2;
            }
        } else {
            hash = parent(&hash, other);
        }
        at /= 2;
        last /= 2;
    }
    (last == 0).then_some(hash)
}

/// Whether `path` proves that the `old` tree is a prefix of the `new` one (RFC 9162 section
/// 2.1.4.2). Each tree is given as its size and root hash.
pub fn is_consistent(old: (u64, &Hash), new: (u64, &Hash), path: &[Hash]) -> bool {
    let (old, old_root) = old;
    let (new, new_root) = new;
    if old == new || old == 0 {
        return path.is_empty() && (old == 0 || old_root == new_root);
    }
    if old > new {
        return false;
    }
    let mut at = old - 1;
    let mut last = new - 1;
    while at % 2 == 1 {
        at /= 2;
        last /= 2;
    }
    let mut path = path.iter();
    let begin = if old.is_power_of_two() { Some(old_root) } else { path.next() };
    let Some(begin) = begin else { return false };
    let mut in_old = *begin;
    let mut in_new = *begin;
    for other in path {
        if last == 0 {
            return false;
        }
        if at % 2 == 1 || at == last {
            in_old = parent(other, &in_old);
            in_new = parent(other, &in_new);
            while at % 2 == 0 && at != 0 {
                at /= 2;
                last /= 2;
            }
        } else {
            in_new = parent(&in_new, other);
        }
        at /= 2;
        last /= 2;
    }
    last == 0 && in_old == *old_root && in_new == *new_root
}

/// An in-memory Merkle tree over one batch of records.
#[derive(Debug, Clone, Default)]
pub struct Batch(Vec<Vec<Hash>>);

impl Batch {
    /// Builds the tree over these leaf hashes.
    pub fn new(leaves: Vec<Hash>) -> Self {
        let mut levels = vec![leaves];
        while let Some(below) = levels.last().filter(|below| below.len() > 1) {
            let pairs = below.chunks_exact(2);
            let above = pairs.filter_map(|two| Some(parent(two.first()?, two.get(1)?)));
            levels.push(above.collect());
        }
        Self(levels)
    }

    /// Returns the number of leaves.
    pub fn size(&self) -> u64 {
        self.0.first().map_or(0, |leaves| leaves.len() as u64)
    }

    pub(crate) fn tree(&self) -> Tree<impl FnMut(u8, u64) -> Result<Hash, Missing>> {
        Tree::new(|level, number| {
            let hashes = self.0.get(usize::from(level)).ok_or(Missing)?;
            let number = usize::try_from(number).map_err(|_| Missing)?;
            hashes.get(number).copied().ok_or(Missing)
        })
    }

    /// Returns the root hash.
    pub fn root(&self) -> Hash {
        self.tree().root(self.size()).unwrap_or_default()
    }

    /// Returns the inclusion proof of leaf `index`, or `None` if the index is out of range.
    pub fn inclusion(&self, index: u64) -> Option<Vec<Hash>> {
        let known = index < self.size();
        known.then(|| self.tree().inclusion(index, self.size()).ok())?
    }
}

/// The error for a subtree hash that is not in the tree.
pub(crate) struct Missing;

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::hex;

    /// The standard test vectors of Certificate Transparency implementations.
    const LEAVES: [&[u8]; 8] = [
        b"",
        b"\x00",
        b"\x10",
        b"\x20\x21",
        b"\x30\x31",
        b"\x40\x41\x42\x43",
        b"\x50\x51\x52\x53\x54\x55\x56\x57",
        b"\x60\x61\x62\x63\x64\x65\x66\x67\x68\x69\x6a\x6b\x6c\x6d\x6e\x6f",
    ];
    const ROOTS: [&str; 9] = [
        "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
        "6e340b9cffb37a989ca544e6bb780a2c78901d3fb33738768511a30617afa01d",
        "fac54203e7cc696cf0dfcb42c92a1d9dbaf70ad9e621f4bd8d98662f00e3c125",
        "aeb6bcfe274b70a14fb067a5e5578264db0fa9b51af5e0ba159158f329e06e77",
        "d37ee418976dd95753c1c73862b9398fa2a2cf9b4ff0fdfe8b30cd95209614b7",
        "4e3bbb1f7b478dcfe71fb631631519a3bca12c9aefca1612bfce4c13a86264d4",
        "76e67dadbcdf1e10e1b74ddc608abd2f98dfb16fbce75277b5232a127f2087ef",
        "ddb89be403809e325750d3d263cd78929c2942b7942a34b77e122c9594a74c8c",
        "5dc9da79a70659a9ad559cb701ded9a2ab9d823aad2f4960cfe370eff4604328",
    ];

    fn batch(leaves: usize) -> Batch {
        let entries = (0..leaves).map(|n| match LEAVES.get(n) {
            Some(entry) => leaf(entry),
            None => leaf(&n.to_be_bytes()),
        });
        Batch::new(entries.collect())
    }

    #[test]
    fn roots_are_those_that_all_implementations_have() {
        for (n, root) in ROOTS.iter().enumerate() {
            let found = if n == 0 { sha256(b"") } else { batch(n).root() };
            assert_eq!(hex(&found), *root, "{n} leaves");
        }
    }

    #[test]
    fn a_tree_that_grows_by_one_leaf_at_a_time_is_the_same() {
        let all = batch(70);
        let mut kept = std::collections::BTreeMap::new();
        for size in 0..70 {
            let read = |l, n| kept.get(&(l, n)).copied().ok_or("not kept");
            let full = append(size, all.0[0][usize::try_from(size).unwrap()], read).unwrap();
            kept.extend(full.into_iter().map(|(l, n, hash)| ((l, n), hash)));
            let mut tree = Tree::new(|l, n| kept.get(&(l, n)).copied().ok_or("not kept"));
            let grown = batch(usize::try_from(size + 1).unwrap());
            assert_eq!(tree.root(size + 1), Ok(grown.root()));
        }
    }

    #[test]
    fn every_leaf_is_proven_to_be_in_its_place_and_in_no_other() {
        for size in 1..=40 {
            let all = batch(size);
            for (n, leaf) in all.0[0].iter().enumerate() {
                let n = n as u64;
                let path = all.inclusion(n).unwrap();
                let holds = |n, path: &[Hash]| is_included(*leaf, n, all.size(), path, &all.root());
                assert!(holds(n, &path), "{n} of {size}");
                assert!(!holds(n + 1, &path), "{n} of {size}");
                if let Some((_, shorter)) = path.split_last() {
                    assert!(!holds(n, shorter), "{n} of {size}");
                }
                assert!(!holds(n, &[&path[..], &[[0; 32]]].concat()));
            }
            assert_eq!(all.inclusion(all.size()), None);
        }
    }

    #[test]
    fn a_tree_is_proven_to_begin_with_an_older_one() {
        for new in 1..=40 {
            let all = batch(new);
            for old in 1..=new {
                let before = batch(old);
                let old = before.size();
                let new = all.size();
                let path = all.tree().consistency(old, new).ok().unwrap();
                let holds = |root| is_consistent((old, &root), (new, &all.root()), &path);
                assert!(holds(before.root()), "{old} of {new}");
                assert!(!holds([1; 32]), "{old} of {new}");
            }
        }
    }
}
