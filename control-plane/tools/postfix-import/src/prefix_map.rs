//! A map in which a key covers all keys that begin with it. Networks, domains and addresses nest in
//! this way, so a large set of them can be compared with a small one without reading all of it.
use std::{
    collections::BTreeMap,
    ops::Bound::{Included, Unbounded},
};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PrefixMap<V>(BTreeMap<Vec<u8>, V>);

impl<V: Clone> PrefixMap<V> {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.0.values()
    }

    pub(crate) fn insert(&mut self, key: Vec<u8>, value: V) {
        self.0.insert(key, value);
    }

    pub(crate) fn insert_all(&mut self, other: &Self) {
        for (key, value) in &other.0 {
            self.insert(key.clone(), value.clone());
        }
    }

    /// Whether the map has `key` or a prefix of it.
    pub(crate) fn covers(&self, mut key: &[u8]) -> bool {
        loop {
            let mut up_to = self.0.range::<[u8], _>((Unbounded, Included(key)));
            let Some((nearest, _)) = up_to.next_back() else {
                return false;
            };
            if key.starts_with(nearest) {
                return true;
            }
            // Any prefix of `key` in the map sorts before `nearest`, so it is a prefix of both.
            let common = key.iter().zip(nearest).take_while(|(a, b)| a == b).count();
            key = key.get(..common).unwrap_or_default();
        }
    }

    /// Whether each key of `other` is covered.
    pub(crate) fn covers_all(&self, other: &Self) -> bool {
        other.0.keys().all(|key| self.covers(key))
    }

    /// Returns the entries whose keys begin with `prefix`.
    fn within<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = (&'a Vec<u8>, &'a V)> {
        let from = self.0.range::<[u8], _>((Included(prefix), Unbounded));
        from.take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Whether some key begins with `prefix`.
    pub(crate) fn has_within(&self, prefix: &[u8]) -> bool {
        self.within(prefix).next().is_some()
    }

    /// Whether a key of one map covers a key of the other.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let (small, large) = by_size(self, other);
        small.0.keys().any(|key| large.covers(key) || large.has_within(key))
    }

    /// Returns the entries of each map that the other covers.
    pub(crate) fn intersection(&self, other: &Self) -> Self {
        let (small, large) = by_size(self, other);
        let mut common = BTreeMap::new();
        for (key, value) in &small.0 {
            if large.covers(key) {
                common.insert(key.clone(), value.clone());
            }
            for (inner_key, inner_value) in large.within(key) {
                common.insert(inner_key.clone(), inner_value.clone());
            }
        }
        Self(common)
    }
}

/// Returns the smaller map first.
fn by_size<'a, V>(a: &'a PrefixMap<V>, b: &'a PrefixMap<V>) -> (&'a PrefixMap<V>, &'a PrefixMap<V>) {
    if a.0.len() <= b.0.len() { (a, b) } else { (b, a) }
}

impl<V> FromIterator<(Vec<u8>, V)> for PrefixMap<V> {
    fn from_iter<I: IntoIterator<Item = (Vec<u8>, V)>>(entries: I) -> Self {
        Self(entries.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    const KEYS: [&str; 6] = ["a", "aa", "aab", "ab", "abb", "b"];

    /// Returns the map of the keys whose bits are set in `members`.
    fn subset(members: u32) -> PrefixMap<&'static str> {
        let keys = (0_u32..).zip(KEYS).filter(|(n, _)| members & (1 << *n) != 0);
        keys.map(|(_, key)| (key.as_bytes().to_vec(), key)).collect()
    }

    /// Returns the keys of `inner` that `outer` covers, by comparing all pairs.
    fn covered(inner: &PrefixMap<&'static str>, outer: &PrefixMap<&str>) -> BTreeSet<&'static str> {
        let keys = inner.values().copied();
        keys.filter(|key| outer.values().any(|wider| key.starts_with(*wider))).collect()
    }

    #[test]
    fn all_subsets_compare_as_they_do_pair_by_pair() {
        let subsets: Vec<_> = (0..64).map(subset).collect();
        for left in &subsets {
            for right in &subsets {
                let expected = &covered(left, right) | &covered(right, left);
                let found: BTreeSet<&str> = left.intersection(right).values().copied().collect();
                assert_eq!(found, expected);
                assert_eq!(left.overlaps(right), !expected.is_empty());
                assert_eq!(left.covers_all(right), covered(right, left).len() == right.len());
            }
        }
    }
}
