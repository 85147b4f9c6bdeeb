//! Directory entries: the visible ones, the durable ones, and the unsynced changes between the two.

use std::collections::{BTreeMap, HashSet};
use std::ffi::{OsStr, OsString};

use crate::volume::{Ino, ROOT};

type Tree = BTreeMap<Ino, BTreeMap<OsString, Ino>>;

/// An atomic change of directory entries. Each entry is set to an inode, or removed.
#[derive(Debug)]
struct Change {
    /// The inode that is being linked, unlinked or renamed.
    about: Ino,
    sets: Vec<(Ino, OsString, Option<Ino>)>,
}

/// The directory tree, in its visible and its durable state.
#[derive(Debug, Default)]
pub(crate) struct Namespace {
    now: Tree,
    durable: Tree,
    /// The changes that turn `durable` into `now`, oldest first.
    pending: Vec<Change>,
}

impl Namespace {
    pub(crate) fn get(&self, folder: Ino, name: &OsStr) -> Option<Ino> {
        self.now.get(&folder)?.get(name).copied()
    }

    pub(crate) fn list(&self, folder: Ino) -> impl Iterator<Item = (&OsString, Ino)> {
        let names = self.now.get(&folder);
        names.into_iter().flatten().map(|(name, ino)| (name, *ino))
    }

    pub(crate) fn is_empty(&self, folder: Ino) -> bool {
        self.now.get(&folder).is_none_or(BTreeMap::is_empty)
    }

    /// How many names a file has.
    pub(crate) fn count(&self, ino: Ino) -> usize {
        let all = self.now.values().flat_map(BTreeMap::values);
        all.filter(|one| **one == ino).count()
    }

    pub(crate) fn add(&mut self, folder: Ino, name: &OsStr, ino: Ino) {
        self.change(ino, vec![(folder, name.to_owned(), Some(ino))]);
    }

    pub(crate) fn remove(&mut self, folder: Ino, name: &OsStr, ino: Ino) {
        self.change(ino, vec![(folder, name.to_owned(), None)]);
    }

    /// Moves an entry, replacing any existing entry at `to`.
    pub(crate) fn rename(&mut self, from: (Ino, &OsStr), to: (Ino, &OsStr), ino: Ino) {
        self.change(ino, vec![(from.0, from.1.to_owned(), None), (to.0, to.1.to_owned(), Some(ino))]);
    }

    fn change(&mut self, about: Ino, sets: Vec<(Ino, OsString, Option<Ino>)>) {
        let change = Change { about, sets };
        apply(&mut self.now, &change);
        self.pending.push(change);
    }

    pub(crate) fn unsynced(&self) -> usize {
        self.pending.len()
    }

    /// Makes the names of a file, or the entries of a folder, durable. Returns the affected inodes.
    pub(crate) fn sync(&mut self, ino: Ino) -> Vec<Ino> {
        let mut chosen: HashSet<usize> = HashSet::new();
        let mut keys: HashSet<(Ino, OsString)> = HashSet::new();
        // A file is durable only if the entries of all its ancestor folders are too.
        let mut folders: HashSet<Ino> = HashSet::new();
        loop {
            let before = chosen.len();
            for (at, change) in self.pending.iter().enumerate().rev() {
                if chosen.contains(&at) {
                    continue;
                }
                let asked = change.about == ino
                    || change.sets.iter().any(|(folder, _, _)| *folder == ino)
                    || folders.contains(&change.about);
                // An earlier change of the same entry must become durable no later than this one.
                let earlier = change.sets.iter().any(|(folder, name, _)| keys.contains(&(*folder, name.clone())));
                if asked || earlier {
                    chosen.insert(at);
                    for (folder, name, _) in &change.sets {
                        keys.insert((*folder, name.clone()));
                        folders.insert(*folder);
                    }
                }
            }
            if chosen.len() == before {
                break;
            }
        }
        let mut named = Vec::new();
        let mut rest = Vec::new();
        for (at, change) in std::mem::take(&mut self.pending).into_iter().enumerate() {
            if chosen.contains(&at) {
                apply(&mut self.durable, &change);
                named.push(change.about);
            } else {
                rest.push(change);
            }
        }
        self.pending = rest;
        named
    }

    /// Simulates a power cut that only the first `kept` pending changes survive. Returns their
    /// inodes.
    pub(crate) fn cut(&mut self, kept: usize) -> Vec<Ino> {
        let pending = std::mem::take(&mut self.pending);
        let mut named = Vec::new();
        for change in pending.iter().take(kept) {
            apply(&mut self.durable, change);
            named.push(change.about);
        }
        self.now = self.durable.clone();
        named
    }

    /// Returns the inodes that have a visible name for which `is` returns true.
    pub(crate) fn like(&self, is: impl Fn(&[u8]) -> bool) -> HashSet<Ino> {
        let all = self.now.values().flatten();
        all.filter(|(name, _)| is(name.as_encoded_bytes())).map(|(_, ino)| *ino).collect()
    }

    /// Returns the inodes that have a visible name.
    pub(crate) fn now(&self) -> HashSet<Ino> {
        self.now.values().flat_map(BTreeMap::values).copied().collect()
    }

    /// Returns the inodes that have a visible, durable or pending name.
    pub(crate) fn all(&self) -> HashSet<Ino> {
        let trees = self.now.values().chain(self.durable.values());
        trees
            .flat_map(BTreeMap::values)
            .copied()
            .chain(self.pending.iter().map(|change| change.about))
            .chain([ROOT])
            .collect()
    }
}

fn apply(tree: &mut Tree, change: &Change) {
    for (folder, name, ino) in &change.sets {
        let names = tree.entry(*folder).or_default();
        match ino {
            Some(ino) => names.insert(name.clone(), *ino),
            None => names.remove(name),
        };
    }
}
