//! What waits: items, and one timer for each.
use crate::{blocks::Blocks, destination::Ticket, names::Name, signature::Signature};
use sealane_types::{MessageId, ShardId};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// No slot.
const NONE: u32 = u32::MAX;

/// The waiting recipients of one message that share a destination.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Item {
    pub(crate) id: MessageId,
    pub(crate) due_ms: u64,
    pub(crate) expires_ms: u64,
    pub(crate) destination: Name,
    pub(crate) sender: Name,
    /// The relay that may still have the body, or [`crate::relays::NOBODY`].
    pub(crate) prefer: Name,
    pub(crate) priority: i8,
    pub(crate) signature: Signature,
    pub(crate) uneven: bool,
    pub(crate) place: Place,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    /// Its timer is its due time, or its expiry if that is earlier.
    Waiting,
    /// In its destination's queue; its timer is its expiry.
    Ready,
    /// Its timer is its expiry.
    Held,
    /// There is no item in this slot.
    Free,
}

impl Item {
    fn timer(&self) -> u64 {
        match self.place {
            Place::Waiting => self.due_ms.min(self.expires_ms),
            Place::Ready | Place::Held | Place::Free => self.expires_ms,
        }
    }
}

/// Where an item is kept.
#[derive(Debug, Clone, Copy)]
struct Slot {
    item: Item,
    /// Changes whenever the slot is free again.
    generation: u32,
    /// Slot of the message's next item.
    next: u32,
}

/// All items: a message has one per destination.
#[derive(Debug, Default)]
pub(crate) struct Items {
    slots: Blocks<Slot>,
    free: Vec<u32>,
    /// First slot of each message.
    shards: BTreeMap<ShardId, HashMap<MessageId, u32>>,
    /// One per item: (when, slot).
    timers: BTreeSet<(u64, u32)>,
}

impl Items {
    /// Adds an item; its message has none at that destination.
    pub(crate) fn add(&mut self, item: Item) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot {
                item,
                generation: 0,
                next: NONE,
            });
            u32::try_from(self.slots.len() - 1).unwrap_or(NONE)
        });
        let shard = self.shards.entry(item.id.shard()).or_default();
        let next = shard.insert(item.id, slot).unwrap_or(NONE);
        let used = &mut self.slots[slot as usize];
        used.item = item;
        used.next = next;
        self.timers.insert((item.timer(), slot));
    }

    /// Takes the item of a message at a destination out of its list and away.
    pub(crate) fn remove(&mut self, id: MessageId, destination: Name) -> Option<Item> {
        let shard = self.shards.get_mut(&id.shard())?;
        let (mut before, mut slot) = (NONE, *shard.get(&id)?);
        while slot != NONE && self.slots[slot as usize].item.destination != destination {
            (before, slot) = (slot, self.slots[slot as usize].next);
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
        free.item.place = Place::Free;
        self.free.push(slot);
        Some(item)
    }

    /// The same for any item of a message.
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

    /// An item whose timer is over, and its slot.
    pub(crate) fn timed(&self, now_ms: u64) -> Option<(u32, Item)> {
        let (at, slot) = self.timers.first().copied()?;
        (at <= now_ms).then(|| (slot, self.slots[slot as usize].item))
    }

    /// It is due: the ticket is for its destination's queue.
    pub(crate) fn ready(&mut self, slot: u32) -> Ticket {
        let due = &mut self.slots[slot as usize];
        self.timers.remove(&(due.item.timer(), slot));
        due.item.place = Place::Ready;
        self.timers.insert((due.item.timer(), slot));
        (slot, due.generation)
    }

    /// The item of a ticket, if it is still there.
    pub(crate) fn of_ticket(&self, (slot, generation): Ticket) -> Option<Item> {
        let slot = &self.slots[slot as usize];
        (slot.generation == generation).then_some(slot.item)
    }

    /// Messages of a shard that have items.
    pub(crate) fn of_shard(&self, shard: ShardId) -> impl Iterator<Item = MessageId> {
        let shard = self.shards.get(&shard).into_iter();
        shard.flat_map(|s| s.keys().copied())
    }

    /// A shard that has no items any more takes no memory either.
    pub(crate) fn drop_shard(&mut self, shard: ShardId) {
        self.shards.remove(&shard);
    }

    /// How many there are.
    pub(crate) fn len(&self) -> usize {
        self.timers.len()
    }

    /// Slots, used and free.
    pub(crate) fn places(&self) -> usize {
        self.slots.len()
    }

    /// What is in `max` of them; an item stays in its slot.
    pub(crate) fn part(&self, from: usize, max: usize) -> impl Iterator<Item = &Item> {
        let slots = (from..self.slots.len()).take(max);
        slots.map(|slot| &self.slots[slot].item)
    }

    /// Octets that they take, about: what a waiting message costs.
    #[cfg(test)]
    pub(crate) fn memory(&self) -> usize {
        use std::mem::size_of;
        let shards: usize = self
            .shards
            .values()
            // One octet of control per place, load at most 7/8.
            .map(|s| s.capacity() * (size_of::<(MessageId, u32)>() + 1) * 8 / 7)
            .sum();
        // Nodes of a B-tree are at least half full.
        let timers = self.timers.len() * size_of::<(u64, u32)>() * 3 / 2;
        self.slots.len() * size_of::<Slot>() + self.free.capacity() * 4 + shards + timers
    }
}
