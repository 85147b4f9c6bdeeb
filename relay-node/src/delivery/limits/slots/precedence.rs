//! The order in which waiting attempts get turns and rate tokens: bulk mail last, but never starved.
use super::SourceKey;
use std::collections::VecDeque;
use tokio::sync::oneshot;

/// Maximum number of times in a row that other mail overtakes waiting bulk mail.
const MAX_OVERTAKES: u32 = 4;

/// The priority of an attempt's submitter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    Normal,
    Bulk,
}

/// How many times in a row bulk mail was overtaken for one kind of resource.
#[derive(Debug, Default)]
struct Overtakes(u32);

impl Overtakes {
    /// Returns the priority that goes first if both are waiting.
    fn first(&self) -> Priority {
        if self.0 < MAX_OVERTAKES { Priority::Normal } else { Priority::Bulk }
    }

    fn served(&mut self, priority: Priority, bulk_waits: bool) {
        self.0 = match priority {
            Priority::Normal if bulk_waits => self.0.saturating_add(1),
            Priority::Normal | Priority::Bulk => 0,
        };
    }
}

/// The attempts that wait for their turn, in order for each priority. Some may have been cancelled.
#[derive(Debug)]
pub(super) struct TurnQueue<T> {
    normal: VecDeque<(SourceKey, oneshot::Sender<T>)>,
    bulk: VecDeque<(SourceKey, oneshot::Sender<T>)>,
    overtakes: Overtakes,
}

impl<T> Default for TurnQueue<T> {
    fn default() -> Self {
        Self { normal: VecDeque::new(), bulk: VecDeque::new(), overtakes: Overtakes::default() }
    }
}

impl<T> TurnQueue<T> {
    pub(super) fn len(&self) -> usize {
        self.normal.len() + self.bulk.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn push(&mut self, priority: Priority, source: SourceKey, waiter: oneshot::Sender<T>) {
        self.of(priority).push_back((source, waiter));
    }

    /// Returns the source of each attempt that is still waiting.
    pub(super) fn sources(&self) -> impl Iterator<Item = SourceKey> {
        let all = self.normal.iter().chain(&self.bulk);
        all.filter(|(_, waiter)| !waiter.is_closed()).map(|(source, _)| *source)
    }

    pub(super) fn remove_cancelled(&mut self) {
        self.normal.retain(|(_, waiter)| !waiter.is_closed());
        self.bulk.retain(|(_, waiter)| !waiter.is_closed());
    }

    /// Removes the next attempt that is still waiting, provided that `admit` then returns true.
    pub(super) fn pop_if(&mut self, admit: impl FnOnce() -> bool) -> Option<(Priority, SourceKey, oneshot::Sender<T>)> {
        for queue in [&mut self.normal, &mut self.bulk] {
            while queue.front().is_some_and(|(_, waiter)| waiter.is_closed()) {
                queue.pop_front();
            }
        }
        let priority = match (self.normal.is_empty(), self.bulk.is_empty()) {
            (true, true) => return None,
            (false, true) => Priority::Normal,
            (true, false) => Priority::Bulk,
            (false, false) => self.overtakes.first(),
        };
        if !admit() {
            return None;
        }
        self.overtakes.served(priority, !self.bulk.is_empty());
        let (source, waiter) = self.of(priority).pop_front()?;
        Some((priority, source, waiter))
    }

    fn of(&mut self, priority: Priority) -> &mut VecDeque<(SourceKey, oneshot::Sender<T>)> {
        match priority {
            Priority::Normal => &mut self.normal,
            Priority::Bulk => &mut self.bulk,
        }
    }
}

/// The numbers of attempts that wait for one kind of rate token.
#[derive(Debug, Default)]
pub(super) struct TokenWaiters {
    normal: u32,
    bulk: u32,
    overtakes: Overtakes,
}

impl TokenWaiters {
    pub(super) fn count(&self) -> u32 {
        self.normal + self.bulk
    }

    pub(super) fn add(&mut self, priority: Priority) {
        match priority {
            Priority::Normal => self.normal += 1,
            Priority::Bulk => self.bulk += 1,
        }
    }

    pub(super) fn remove(&mut self, priority: Priority) {
        match priority {
            Priority::Normal => self.normal = self.normal.saturating_sub(1),
            Priority::Bulk => self.bulk = self.bulk.saturating_sub(1),
        }
    }

    /// Whether an attempt of the other priority is waiting.
    pub(super) fn has_rival(&self, priority: Priority) -> bool {
        match priority {
            Priority::Normal => self.bulk > 0,
            Priority::Bulk => self.normal > 0,
        }
    }

    /// Calls `spend` and returns its result, unless the next token belongs to the other priority.
    pub(super) fn spend(&mut self, priority: Priority, spend: impl FnOnce() -> bool) -> bool {
        let is_next = !self.has_rival(priority) || self.overtakes.first() == priority;
        let spent = is_next && spend();
        if spent {
            self.overtakes.served(priority, self.bulk > 0);
        }
        spent
    }
}

#[cfg(test)]
mod tests {
    use super::{Priority::*, *};

    #[test]
    fn bulk_mail_gets_every_fifth_turn_while_other_mail_waits() {
        let mut queue = TurnQueue::<()>::default();
        let mut receivers = Vec::new();
        for priority in [[Bulk; 6], [Normal; 6]].concat() {
            let (waiter, receiver) = oneshot::channel();
            queue.push(priority, SourceKey::default(), waiter);
            receivers.push(receiver);
        }
        // One attempt of normal priority is cancelled.
        drop(receivers.remove(6));
        assert!(queue.pop_if(|| false).is_none());
        let order = std::iter::from_fn(|| queue.pop_if(|| true)).map(|(priority, ..)| priority);
        let order: Vec<_> = order.take(7).collect();
        assert_eq!(order, [Normal, Normal, Normal, Normal, Bulk, Normal, Bulk]);
    }

    #[test]
    fn bulk_mail_gets_every_fifth_token_while_other_mail_waits() {
        let mut waiters = TokenWaiters::default();
        waiters.add(Bulk);
        waiters.add(Normal);
        for _ in 0..MAX_OVERTAKES {
            assert!(!waiters.spend(Bulk, || true) && waiters.spend(Normal, || true));
        }
        assert!(!waiters.spend(Normal, || true) && waiters.spend(Bulk, || true));
        waiters.remove(Normal);
        assert!(waiters.spend(Bulk, || true) && !waiters.spend(Bulk, || false));
    }
}
