//! The due mail of one destination, queued by priority (RFC 6710 section 5.1).
//!
//! The highest priority is served first, and senders of the same priority are served round-robin.
//! To prevent starvation, a priority that has been passed over [`MAX_OVERTAKES`] times in a row is
//! served next.
use crate::{
    destination::Ticket,
    names::Name,
    turns::{Class, Due},
};
use std::collections::{BTreeMap, HashMap, VecDeque};

/// Maximum number of times in a row that more urgent mail may overtake other mail.
pub(crate) const MAX_OVERTAKES: u32 = 4;
/// The priority of bulk mail, which is below that of any other mail.
pub(crate) const BULK_PRIORITY: i8 = i8::MIN;

/// The due mail of one priority, with a FIFO queue per sender.
#[derive(Debug, Default)]
struct Lane {
    senders: HashMap<Name, VecDeque<Ticket>>,
    /// The senders that have queued mail, in round-robin order.
    turn: VecDeque<Name>,
    /// How many times in a row another lane was served instead of this one.
    passed_over: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Lanes(BTreeMap<i8, Lane>);

impl Lanes {
    pub(crate) fn push(&mut self, priority: i8, sender: Name, ticket: Ticket) {
        self.queue(priority, sender).push_back(ticket);
    }

    /// Queues a ticket ahead of its sender's others.
    pub(crate) fn push_front(&mut self, priority: i8, sender: Name, ticket: Ticket) {
        self.queue(priority, sender).push_front(ticket);
    }

    /// Returns a sender's queue, to which the caller must add a ticket.
    fn queue(&mut self, priority: i8, sender: Name) -> &mut VecDeque<Ticket> {
        let lane = self.0.entry(priority).or_default();
        let queue = lane.senders.entry(sender).or_default();
        if queue.is_empty() {
            lane.turn.push_back(sender);
        }
        queue
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes the next item in priority and round-robin order. Drops stale tickets, for which
    /// `live` is false. Skips senders for which `served` is false, because no relay can take their
    /// mail now, and the classes below `lowest`.
    pub(crate) fn pop(
        &mut self,
        lowest: Class,
        live: impl Fn(Ticket) -> bool,
        served: impl Fn(Name) -> bool,
    ) -> Option<Ticket> {
        // Priorities to skip, because no relay can take mail from any of their senders now.
        let mut waiting = Vec::new();
        if lowest != Class::Bulk && self.0.contains_key(&BULK_PRIORITY) {
            waiting.push(BULK_PRIORITY);
        }
        while let Some(priority) = self.next(&waiting) {
            let lane = self.0.get_mut(&priority)?;
            let found = lane.pop(&live, &served);
            if found.is_some() {
                lane.passed_over = 0;
            }
            if lane.turn.is_empty() {
                self.0.remove(&priority);
            } else if found.is_none() {
                waiting.push(priority);
            }
            if found.is_some() {
                let others = self.0.iter_mut().filter(|(p, _)| **p != priority);
                others.for_each(|(_, lane)| lane.passed_over += 1);
                return found;
            }
        }
        None
    }

    /// Whether any sender with queued mail satisfies the predicate `of`.
    pub(crate) fn any(&self, of: impl Fn(Name) -> bool) -> bool {
        self.0.values().flat_map(|lane| &lane.turn).any(|s| of(*s))
    }

    /// Returns the classes of the queued mail.
    pub(crate) fn due(&self) -> Due {
        let other = match self.0.last_key_value() {
            Some((&BULK_PRIORITY, _)) | None => None,
            Some((priority, _)) if *priority > 0 => Some(Class::Urgent),
            Some(_) => Some(Class::Normal),
        };
        Due { other, bulk: self.0.contains_key(&BULK_PRIORITY) }
    }

    /// Removes and returns the tickets of these senders.
    pub(crate) fn remove_senders(&mut self, senders: &[Name]) -> Vec<Ticket> {
        let mut tickets = Vec::new();
        for lane in self.0.values_mut() {
            lane.turn.retain(|sender| !senders.contains(sender));
            tickets.extend(senders.iter().filter_map(|s| lane.senders.remove(s)).flatten());
        }
        self.0.retain(|_, lane| !lane.turn.is_empty());
        tickets
    }

    fn next(&self, besides: &[i8]) -> Option<i8> {
        let lanes = || self.0.iter().filter(|(p, _)| !besides.contains(p));
        let starved = lanes().filter(|(_, lane)| lane.passed_over >= MAX_OVERTAKES);
        let starved = starved.max_by_key(|(_, lane)| lane.passed_over);
        starved.or_else(|| lanes().next_back()).map(|(p, _)| *p)
    }
}

impl Lane {
    fn pop(&mut self, live: impl Fn(Ticket) -> bool, served: impl Fn(Name) -> bool) -> Option<Ticket> {
        for _ in 0..self.turn.len() {
            let sender = self.turn.pop_front()?;
            let Some(queue) = self.senders.get_mut(&sender) else {
                continue;
            };
            if !served(sender) {
                self.turn.push_back(sender);
                continue;
            }
            let mut found = None;
            while let Some(ticket) = queue.pop_front() {
                if live(ticket) {
                    found = Some(ticket);
                    break;
                }
            }
            if queue.is_empty() {
                self.senders.remove(&sender);
            } else {
                self.turn.push_back(sender);
            }
            if found.is_some() {
                return found;
            }
        }
        None
    }
}
