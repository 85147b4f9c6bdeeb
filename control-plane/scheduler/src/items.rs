//! Storage for the queued items, with one timer per item.
use crate::{Trouble, blocks::Blocks, bloom_filter::BloomFilter, destination::Ticket, mail::Traits, names::Name};
use sealane_types::{MessageId, ShardId};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The slot number that ends a linked list.
const NONE: u32 = u32::MAX;

/// The waiting recipients of one message that share a destination.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Item {
    pub(crate) id: MessageId,
    pub(crate) due_ms: u64,
    pub(crate) expires_ms: u64,
    pub(crate) destination: Name,
    pub(crate) sender: Name,
    pub(crate) traits: Traits,
    /// The relay that may still have the body cached, or [`crate::relays::NO_RELAY`].
    pub(crate) prefer: Name,
    pub(crate) priority: i8,
    pub(crate) bloom_filter: BloomFilter,
    pub(crate) uneven: bool,
    pub(crate) trouble: Trouble,
    pub(crate) state: ItemState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ItemState {
    /// Not yet due. The timer is set to the due time, or to the expiry time if that is earlier.
    Waiting,
    /// Due, and in its destination's queue. The timer is set to the expiry time.
    Ready,
    /// Due, and in the queue of a pause. The timer is set to the expiry time.
    Parked,
    /// Held for an operator. The timer is set to the expiry time.
    Held,
    /// The slot is unused.
    Free,
}

impl Item {
    fn timer(&self) -> u64 {
        match self.state {
            ItemState::Waiting => self.due_ms.min(self.expires_ms),
            ItemState::Ready | ItemState::Parked | ItemState::Held | ItemState::Free => self.expires_ms,
        }
    }
}

/// A reusable storage slot for one item.
#[derive(Debug, Clone, Copy)]
struct Slot {
    item: Item,
    /// Incremented whenever the slot is freed, which invalidates its old tickets.
    generation: u32,
    /// The slot of the same message's next item, or `NONE`.
    next: u32,
}

/// All queued items. A message has one item per destination, and its items form a linked list.
#[derive(Debug, Default)]
pub(crate) struct Items {
    slots: Blocks<Slot>,
    free: Vec<u32>,
    /// The head of each message's list of items, grouped by shard.
    shards: BTreeMap<ShardId, HashMap<MessageId, u32>>,
    /// One timer per item, as (time in milliseconds, slot).
    timers: BTreeSet<(u64, u32)>,
}

impl Items {
    /// Adds an item. The message must not already have one for the same destination.
    pub(crate) fn add(&mut self, item: Item) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot { item, generation: 0, next: NONE });
            u32::try_from(self.slots.len() - 1).unwrap_or(NONE)
        });
        let shard = self.shards.entry(item.id.shard()).or_default();
        let next = shard.insert(item.id, slot).unwrap_or(NONE);
        let used = &mut self.slots[slot as usize];
        used.item = item;
        used.next = next;
        self.timers.insert((item.timer(), slot));
    }

    /// Removes and returns a message's item for one destination.
    pub(crate) fn remove(&mut self, id: MessageId, destination: Name) -> Option<Item> {
        let shard = self.shards.get_mut(&id.shard())?;
        let mut before = NONE;
        let mut slot = *shard.get(&id)?;
        while slot != NONE && self.slots[slot as usize].item.destination != destination {
            before = slot;
            slot = self.slots[slot as usize].next;
        }
        if slot == NONE {
            return None;
        }
        let Slot { item, next, .. } = self.slots[slot as usize];
        if before != NONE {
            self.slots[before as usize].next = next;
        } else if next != NONE {
            shard.insert(id, next);
        } else {
            shard.remove(&id);
        }
        self.timers.remove(&(item.timer(), slot));
        let free = &mut self.slots[slot as usize];
        free.generation = free.generation.wrapping_add(1);
        free.item.state = ItemState::Free;
        self.free.push(slot);
        Some(item)
    }

    /// Returns a message's item for one destination.
    pub(crate) fn find(&self, id: MessageId, destination: Name) -> Option<Item> {
        let first = *self.shards.get(&id.shard())?.get(&id)?;
        let next = |slot: &u32| Some(self.slots[*slot as usize].next).filter(|n| *n != NONE);
        let slots = std::iter::successors(Some(first), next);
        let mut items = slots.map(|slot| self.slots[slot as usize].item);
        items.find(|item| item.destination == destination)
    }

    /// Removes and returns any one of a message's items.
    pub(crate) fn remove_any(&mut self, id: MessageId) -> Option<Item> {
        let first = *self.shards.get(&id.shard())?.get(&id)?;
        let destination = self.slots[first as usize].item.destination;
        self.remove(id, destination)
    }

    /// Whether a message has an item.
    pub(crate) fn knows(&self, id: MessageId) -> bool {
        let shard = self.shards.get(&id.shard());
        shard.is_some_and(|s| s.contains_key(&id))
    }

    /// Returns the item with the earliest timer, and its slot, if that timer has fired.
    pub(crate) fn timed(&self, now_ms: u64) -> Option<(u32, Item)> {
        let (at, slot) = self.timers.first().copied()?;
        (at <= now_ms).then(|| (slot, self.slots[slot as usize].item))
    }

    /// Marks the item in `slot` as due, and returns a ticket for its destination's queue.
    pub(crate) fn ready(&mut self, slot: u32) -> Ticket {
        let due = &mut self.slots[slot as usize];
        self.timers.remove(&(due.item.timer(), slot));
        due.item.state = ItemState::Ready;
        self.timers.insert((due.item.timer(), slot));
        (slot, due.generation)
    }

    /// Moves a due item between `Ready` and `Parked`, which have the same timer.
    pub(crate) fn set_due_state(&mut self, (slot, _): Ticket, state: ItemState) {
        self.slots[slot as usize].item.state = state;
    }

    /// Returns the item that a ticket refers to, unless it has been removed since.
    pub(crate) fn of_ticket(&self, (slot, generation): Ticket) -> Option<Item> {
        let slot = &self.slots[slot as usize];
        (slot.generation == generation).then_some(slot.item)
    }

    /// Returns the messages of a shard that have items.
    pub(crate) fn of_shard(&self, shard: ShardId) -> impl Iterator<Item = MessageId> {
        self.shards.get(&shard).into_iter().flat_map(|s| s.keys().copied())
    }

    /// Frees the map of a shard whose items have all been removed.
    pub(crate) fn drop_shard(&mut self, shard: ShardId) {
        self.shards.remove(&shard);
    }

    /// Returns the number of items.
    pub(crate) fn len(&self) -> usize {
        self.timers.len()
    }

    /// Returns the number of slots, including free ones.
    pub(crate) fn slot_count(&self) -> usize {
        self.slots.len()
    }

    /// Iterates over up to `max` slots, including free ones, starting at slot `from`. Items never
    /// move, so a scan can be resumed later.
    pub(crate) fn part(&self, from: usize, max: usize) -> impl Iterator<Item = &Item> {
        let slots = (from..self.slots.len()).take(max);
        slots.map(|slot| &self.slots[slot].item)
    }

    /// Estimates the memory used by the items, in bytes.
    #[cfg(test)]
    pub(crate) fn memory(&self) -> usize {
        use std::mem::size_of;
        let shards: usize = self
            .shards
            .values()
            // A `HashMap` has one control byte per bucket and a load factor of at most 7/8.
            .map(|s| s.capacity() * (size_of::<(MessageId, u32)>() + 1) * 8 / 7)
            .sum();
        // B-tree nodes are at least half full, so assume an average overhead of 50 %.
        let timers = self.timers.len() * size_of::<(u64, u32)>() * 3 / 2;
        self.slots.len() * size_of::<Slot>() + self.free.capacity() * 4 + shards + timers
    }
}
