//! A reference-counted interner. It lets each of a million items refer to its destination
//! and its sender with four bytes each.
use std::{borrow::Borrow, collections::HashMap, hash::Hash};

/// The id of a value in a [`Names`] table.
pub(crate) type Name = u32;

/// A table of interned values. A value is removed when its reference count reaches zero.
#[derive(Debug)]
pub(crate) struct Names<T: ToOwned + ?Sized = str> {
    by_value: HashMap<T::Owned, Name>,
    entries: Vec<(T::Owned, u32)>,
    free: Vec<Name>,
}

impl<T: ToOwned + ?Sized> Default for Names<T> {
    fn default() -> Self {
        Self { by_value: HashMap::new(), entries: Vec::new(), free: Vec::new() }
    }
}

impl<T> Names<T>
where
    T: ToOwned<Owned: Default + Eq + Hash> + Eq + Hash + ?Sized,
{
    /// Interns `value`, increments its reference count and returns its id.
    pub(crate) fn take(&mut self, value: &T) -> Name {
        if let Some(n) = self.by_value.get(value).copied() {
            self.entries[n as usize].1 += 1;
            return n;
        }
        let n = match self.free.pop() {
            Some(n) => {
                self.entries[n as usize] = (value.to_owned(), 1);
                n
            }
            None => {
                self.entries.push((value.to_owned(), 1));
                u32::try_from(self.entries.len() - 1).unwrap_or(u32::MAX)
            }
        };
        self.by_value.insert(value.to_owned(), n);
        n
    }

    /// Increments the reference count of an interned name.
    pub(crate) fn again(&mut self, n: Name) {
        self.entries[n as usize].1 += 1;
    }

    /// Decrements a name's reference count. Returns true if that removed the name.
    pub(crate) fn drop_one(&mut self, n: Name) -> bool {
        let entry = &mut self.entries[n as usize];
        entry.1 = entry.1.saturating_sub(1);
        if entry.1 > 0 {
            return false;
        }
        let value = std::mem::take(&mut entry.0);
        self.by_value.remove(value.borrow());
        self.free.push(n);
        true
    }

    pub(crate) fn find(&self, value: &T) -> Option<Name> {
        self.by_value.get(value).copied()
    }

    /// Returns the ids of the values for which `is_wanted` is true, in ascending order.
    pub(crate) fn matching(&self, is_wanted: impl Fn(&T) -> bool) -> impl Iterator<Item = Name> {
        let entries = (0..).zip(&self.entries);
        let wanted = entries.filter(move |(_, (value, count))| *count > 0 && is_wanted(value.borrow()));
        wanted.map(|(name, _)| name)
    }

    pub(crate) fn get(&self, n: Name) -> &T {
        self.entries[n as usize].0.borrow()
    }

    /// Returns the number of interned names.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.by_value.len()
    }
}
