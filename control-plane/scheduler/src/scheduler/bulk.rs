//! Which mail is bulk mail, and how much of the relays' credit it may take.
use super::{Scheduler, Target};
use crate::{SenderKey, destination::Ticket, items::Item, lanes::BULK_PRIORITY, names::Name, turns::Class};
use std::collections::BTreeSet;

/// Bulk mail may have this many leases for each credit that the relays have left. It thus takes at
/// most three quarters of their credit, and is never shut out by other mail.
const BULK_LEASES_PER_FREE_CREDIT: u64 = 3;

impl Scheduler {
    /// Sets the submitters whose mail is bulk mail. This also applies to their mail that is due
    /// already.
    pub fn set_bulk_senders<'a>(&mut self, senders: impl IntoIterator<Item = &'a str>) {
        let senders: BTreeSet<Box<str>> = senders.into_iter().map(Box::from).collect();
        let has_changed = |sender: &SenderKey| {
            let name = sender.submitter.as_str();
            senders.contains(name) != self.bulk_senders.contains(name)
        };
        let changed: Vec<Name> =
            if senders == self.bulk_senders { Vec::new() } else { self.senders.matching(has_changed).collect() };
        self.bulk_senders = senders;
        if changed.is_empty() {
            return;
        }
        let mut tickets = Vec::new();
        for d in self.destinations.values_mut() {
            tickets.extend(d.lanes.remove_senders(&changed));
        }
        for ticket in tickets {
            if let Some(item) = self.items.of_ticket(ticket) {
                self.queue_ticket(&item, ticket);
            }
        }
    }

    /// Puts the ticket of a due item into its domain's queue. The item must be counted as ready.
    pub(super) fn queue_ticket(&mut self, item: &Item, ticket: Ticket) {
        let priority = self.priority_of(item);
        let lanes = &mut self.destination(item.destination).lanes;
        lanes.push(priority, item.sender, ticket);
        self.enter_round_robin(Target::Domain(item.destination));
    }

    /// Returns the lane in which an item waits.
    pub(super) fn priority_of(&self, item: &Item) -> i8 {
        match self.class_of(self.senders.get(item.sender)) {
            Class::Bulk => BULK_PRIORITY,
            Class::Normal | Class::Urgent => item.priority.max(BULK_PRIORITY + 1),
        }
    }

    /// Returns the class in which the leases of a sender's mail are counted.
    pub(super) fn class_of(&self, sender: &SenderKey) -> Class {
        if sender.is_own_bulk || self.bulk_senders.contains(sender.submitter.as_str()) {
            Class::Bulk
        } else {
            Class::Normal
        }
    }

    /// Returns the lowest class of mail that may take more of the relays' credit.
    pub(super) fn lowest_class_with_credit(&self) -> Class {
        if self.bulk_leases < self.relays.free_credits() * BULK_LEASES_PER_FREE_CREDIT {
            Class::Bulk
        } else {
            Class::Normal
        }
    }
}
