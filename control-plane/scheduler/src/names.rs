//! A reference-counted string interner. It lets each of a million items refer to its destination
//! and its sender with four bytes each.
use std::collections::HashMap;

/// The id of a string in a [`Names`] table.
pub(crate) type Name = u32;

/// A table of interned strings. A string is removed when its reference count reaches zero.
#[derive(Debug, Default)]
pub(crate) struct Names {
    by_text: HashMap<Box<str>, Name>,
    entries: Vec<(Box<str>, u32)>,
    free: Vec<Name>,
}

impl Names {
    /// Interns `text`, increments its reference count and returns its id.
    pub(crate) fn take(&mut self, text: &str) -> Name {
        if let Some(n) = self.by_text.get(text).copied() {
            self.entries[n as usize].1 += 1;
            return n;
        }
        let n = match self.free.pop() {
            Some(n) => {
                self.entries[n as usize] = (text.into(), 1);
                n
            }
            None => {
                self.entries.push((text.into(), 1));
                u32::try_from(self.entries.len() - 1).unwrap_or(u32::MAX)
            }
        };
        self.by_text.insert(text.into(), n);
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
        let text = std::mem::take(&mut entry.0);
        self.by_text.remove(&text);
        self.free.push(n);
        true
    }

    pub(crate) fn find(&self, text: &str) -> Option<Name> {
        self.by_text.get(text).copied()
    }

    /// Returns the ids of the strings for which `is_wanted` is true, in ascending order.
    pub(crate) fn matching(&self, is_wanted: impl Fn(&str) -> bool) -> impl Iterator<Item = Name> {
        let entries = (0..).zip(&self.entries);
        let wanted = entries.filter(move |(_, (text, count))| *count > 0 && is_wanted(text));
        wanted.map(|(name, _)| name)
    }

    pub(crate) fn text(&self, n: Name) -> &str {
        &self.entries[n as usize].0
    }

    /// Returns the number of interned names.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.by_text.len()
    }
}
