//! Round-robin queues of destinations, one for each class of mail.
use crate::lanes::MAX_OVERTAKES;
use std::{
    collections::{HashMap, VecDeque},
    hash::Hash,
};

/// A class of due mail. A higher class is served first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Class {
    /// Mail of a submitter with `priority: bulk`.
    Bulk,
    Normal,
    /// Mail with an MT-PRIORITY above 0.
    Urgent,
}

/// The classes in which a destination has due mail.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Due {
    /// The highest class other than bulk.
    pub(crate) other: Option<Class>,
    pub(crate) bulk: bool,
}

impl Due {
    pub(crate) fn highest(self) -> Class {
        self.other.unwrap_or(if self.bulk { Class::Bulk } else { Class::Normal })
    }

    pub(crate) fn lowest(self) -> Class {
        if self.bulk { Class::Bulk } else { self.highest() }
    }
}

/// The queues that a destination is in.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Queued {
    urgent: bool,
    normal: bool,
    bulk: bool,
}

/// The destinations that wait for their turn. A class goes before the lower ones, but at most
/// [`MAX_OVERTAKES`] times in a row.
#[derive(Debug)]
pub(crate) struct Turns<T> {
    urgent: VecDeque<T>,
    normal: VecDeque<T>,
    bulk: VecDeque<T>,
    queued: HashMap<T, Queued>,
    /// How many times in a row `urgent` was served ahead of `normal`.
    urgent_streak: u32,
    /// How many times in a row `bulk` was passed over.
    bulk_passed_over: u32,
}

impl<T> Default for Turns<T> {
    fn default() -> Self {
        Self {
            urgent: VecDeque::new(),
            normal: VecDeque::new(),
            bulk: VecDeque::new(),
            queued: HashMap::new(),
            urgent_streak: 0,
            bulk_passed_over: 0,
        }
    }
}

impl<T: Copy + Eq + Hash> Turns<T> {
    /// Queues a destination for its due mail, unless it is queued already. Bulk mail gets a turn of
    /// its own, so that other mail for the same destination does not wait for that turn.
    pub(crate) fn push(&mut self, destination: T, due: Due) {
        if due.other.is_none() && !due.bulk {
            return;
        }
        let queued = self.queued.entry(destination).or_default();
        if due.bulk && !queued.bulk {
            queued.bulk = true;
            self.bulk.push_back(destination);
        }
        if due.other == Some(Class::Urgent) && !queued.urgent {
            queued.urgent = true;
            self.urgent.push_back(destination);
        } else if due.other.is_some() && !queued.urgent && !queued.normal {
            queued.normal = true;
            self.normal.push_back(destination);
        }
    }

    /// Removes the destination whose turn it is, among the classes from `lowest` upwards.
    pub(crate) fn pop(&mut self, lowest: Class) -> Option<T> {
        let class = self.next_class(lowest)?;
        let destination = match class {
            Class::Urgent => self.urgent.pop_front(),
            Class::Normal => self.normal.pop_front(),
            Class::Bulk => self.bulk.pop_front(),
        }?;
        let queued = self.queued.get_mut(&destination)?;
        match class {
            Class::Urgent => queued.urgent = false,
            Class::Normal => queued.normal = false,
            Class::Bulk => queued.bulk = false,
        }
        if *queued == Queued::default() {
            self.queued.remove(&destination);
        }
        Some(destination)
    }

    fn next_class(&mut self, lowest: Class) -> Option<Class> {
        let due = self.due();
        let is_bulk_turn = due.other.is_none() || self.bulk_passed_over >= MAX_OVERTAKES;
        if due.bulk && is_bulk_turn && lowest == Class::Bulk {
            self.bulk_passed_over = 0;
            return Some(Class::Bulk);
        }
        let highest = due.other?;
        self.bulk_passed_over = self.bulk_passed_over.saturating_add(u32::from(due.bulk));
        let may_overtake = self.urgent_streak < MAX_OVERTAKES || self.normal.is_empty();
        if highest == Class::Urgent && may_overtake {
            self.urgent_streak = self.urgent_streak.saturating_add(1);
            return Some(Class::Urgent);
        }
        self.urgent_streak = 0;
        Some(Class::Normal)
    }

    /// Returns the classes in which a destination is queued.
    pub(crate) fn due(&self) -> Due {
        let other = match (self.urgent.is_empty(), self.normal.is_empty()) {
            (false, _) => Some(Class::Urgent),
            (true, false) => Some(Class::Normal),
            (true, true) => None,
        };
        Due { other, bulk: !self.bulk.is_empty() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queued.is_empty()
    }

    /// Iterates over the queued destinations. One that is in several queues is repeated.
    pub(crate) fn iter(&self) -> impl Iterator<Item = T> {
        let all = self.urgent.iter().chain(&self.normal).chain(&self.bulk);
        all.copied()
    }
}
