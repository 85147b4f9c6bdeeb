//! Merges the pages of all shards by time, and tracks how far each shard has been passed on.
//!
//! The events of one shard always keep the order of its log, even where a leader's clock went
//! backwards.
use sealane_wire::v1;
use std::collections::VecDeque;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    OldestFirst,
    NewestFirst,
}

#[derive(Debug)]
struct Shard {
    /// The position up to which events have been taken, or `None` until the shard has named its
    /// start.
    position: Option<u64>,
    /// The events that have been fetched and not yet taken.
    events: VecDeque<v1::Event>,
    /// The position at which the last page ended.
    end: u64,
    /// Whether the shard may have events beyond that page.
    has_more: bool,
}

impl Shard {
    fn needs_page(&self) -> bool {
        self.events.is_empty() && self.has_more
    }
}

/// The state of a merge. Shards are numbered from 1.
#[derive(Debug)]
pub(super) struct Merge {
    pub(super) order: Order,
    shards: Vec<Shard>,
}

impl Merge {
    pub(super) fn new(order: Order, positions: Vec<Option<u64>>) -> Self {
        let shard = |position| Shard { position, events: VecDeque::new(), end: 0, has_more: true };
        let shards = positions.into_iter().map(shard).collect();
        Self { order, shards }
    }

    fn shard(&mut self, number: u32) -> &mut Shard {
        let index = (number as usize).wrapping_sub(1);
        let shard = self.shards.get_mut(index);
        shard.expect("callers pass only the numbers that `wanted` returned")
    }

    /// Returns the shards whose next page is needed, with the position at which it begins.
    pub(super) fn wanted(&self) -> Vec<(u32, Option<u64>)> {
        let wanted = (1u32..).zip(&self.shards).filter(|(_, s)| s.needs_page());
        wanted.map(|(number, s)| (number, s.position)).collect()
    }

    /// Adds the page of a wanted shard.
    pub(super) fn add(&mut self, number: u32, page: v1::ShardEvents) {
        let is_empty = page.events.is_empty();
        *self.shard(number) = Shard {
            position: Some(if is_empty { page.end } else { page.start }),
            events: page.events.into(),
            end: page.end,
            has_more: page.more,
        };
    }

    /// Goes on without a wanted shard until [`Self::reopen`]. Its position stays.
    pub(super) fn set_aside(&mut self, number: u32) {
        self.shard(number).has_more = false;
    }

    /// Expects new events in every shard.
    pub(super) fn reopen(&mut self) {
        for shard in &mut self.shards {
            shard.has_more = true;
        }
    }

    /// Takes the next event, with its shard. Returns `None` while a page is wanted, because that
    /// page may have an event that comes first.
    pub(super) fn pop(&mut self) -> Option<(u32, v1::Event)> {
        if self.shards.iter().any(Shard::needs_page) {
            return None;
        }
        let numbered = (1u32..).zip(&self.shards);
        let heads = numbered.filter_map(|(number, s)| Some((s.events.front()?.at_ms, number)));
        let order = self.order;
        let (_, number) = match order {
            Order::OldestFirst => heads.min(),
            Order::NewestFirst => heads.max(),
        }?;
        let shard = self.shard(number);
        let event = shard.events.pop_front()?;
        shard.position = Some(match order {
            // The rest of the page did not match the filter.
            _ if shard.events.is_empty() => shard.end,
            Order::OldestFirst => event.sequence,
            Order::NewestFirst => event.sequence.saturating_sub(1),
        });
        Some((number, event))
    }

    /// Whether every event has been taken that the shards had when they were last asked.
    pub(super) fn is_drained(&self) -> bool {
        self.shards.iter().all(|shard| shard.events.is_empty() && !shard.has_more)
    }

    /// Returns the position of each shard, in the order of their numbers.
    pub(super) fn positions(&self) -> impl Iterator<Item = Option<u64>> {
        self.shards.iter().map(|shard| shard.position)
    }
}
