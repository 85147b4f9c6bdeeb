//! The queue summary for a caller with limits, or of one submitter. The delivery index does not know
//! whose mail it counts, so this reads the queue.
use super::{
    filter::{is_from, is_open},
    messages::{LIMITED_SCAN_MS, MAX_SCANNED, queue_too_long, queued},
};
use crate::{caller_view::CallerView, raft::unreadable, service::admin::AdminRpc};
use sealane_state_machine::queries;
use sealane_wire::{
    domain_of,
    v1::{self, queued_recipient::Reason},
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};
use tonic::Status;

/// The visible mail for one destination.
#[derive(Debug, Default)]
struct Tally {
    waiting: u64,
    oldest_at_ms: Option<u64>,
    /// When the first message that is not held is due.
    due_at_ms: Option<u64>,
    /// For each reason, the number of messages, the first of them, and the cause that its reason quotes.
    reasons: BTreeMap<Reason, (u64, v1::QueuedRecipient, String)>,
}

impl Tally {
    /// Counts a message, for which `recipient` stands at this destination. `cause` is that of its last reply.
    fn add(&mut self, created_ms: u64, recipient: v1::QueuedRecipient, cause: &str) {
        let earliest = |known: Option<u64>, at: u64| Some(known.map_or(at, |known| known.min(at)));
        let kind = recipient.reason_kind();
        self.waiting += 1;
        self.oldest_at_ms = earliest(self.oldest_at_ms, created_ms);
        if kind != Reason::Held {
            self.due_at_ms = earliest(self.due_at_ms, recipient.due_at_ms);
        }
        // Only the reason of a deferred recipient quotes its own reply.
        let cause = if kind == Reason::Deferred { cause } else { "" };
        let first = || (0, recipient, cause.to_owned());
        self.reasons.entry(kind).or_insert_with(first).0 += 1;
    }

    fn into_summary(self, destination: String, now_ms: u64) -> v1::DestinationSummary {
        let commonest = self.reasons.into_iter().max_by_key(|(_, (count, ..))| *count);
        let (kind, (_, first, cause)) = commonest.unwrap_or_default();
        v1::DestinationSummary {
            awaits_recipients: false,
            destination,
            waiting: self.waiting,
            oldest_at_ms: self.oldest_at_ms.unwrap_or(0),
            next_try_at_ms: self.due_at_ms.filter(|at| *at > now_ms).unwrap_or(0),
            reason: first.reason,
            failure_offset: first.failure_offset,
            reason_kind: kind.into(),
            hold: String::new(),
            provider: String::new(),
            cause,
        }
    }
}

impl AdminRpc {
    /// Summarises the visible mail of the shards that this node leads, for the `limit` destinations
    /// with the most of it. A `submitter` restricts it further.
    pub(super) fn limited_summary(
        &self,
        view: &CallerView,
        submitter: &str,
        limit: usize,
    ) -> Result<v1::SummarizeQueueReply, Status> {
        let begin = self.groups.clock().now();
        let mut tallies = BTreeMap::<String, Tally>::new();
        let mut shards = Vec::new();
        for group in self.shards().filter(|group| group.leads().is_some()) {
            shards.push(group.id().0);
            let reader = group.store().reader();
            let mut why = self.dispatch.explainer(&group);
            let mut after = None;
            loop {
                let page = queries::page(&reader, after, MAX_SCANNED, |r| view.may_show(r));
                let page = page.map_err(unreadable)?;
                let visible = page.messages.into_iter().filter_map(|m| view.queued(m));
                for m in visible.filter(|m| is_from(m, submitter)) {
                    let shown = queued(&m, &mut why, view).recipients.into_iter();
                    let mut counted = BTreeSet::new();
                    for (recipient, stored) in shown.zip(&m.recipients).filter(|(_, r)| is_open(r)) {
                        let destination = domain_of(&recipient.mailbox);
                        if counted.insert(destination.clone()) {
                            let tally = tallies.entry(destination).or_default();
                            let cause = stored.last_reply.as_ref().map_or("", |r| &r.cause);
                            tally.add(m.id.time_ms(), recipient, cause);
                        }
                    }
                }
                after = page.next;
                if after.is_none() {
                    break;
                }
                if self.groups.clock().steady_ms() - begin.steady_ms >= LIMITED_SCAN_MS {
                    return Err(queue_too_long());
                }
            }
        }
        let summary = |(name, tally): (String, Tally)| tally.into_summary(name, begin.wall_ms);
        let mut destinations: Vec<_> = tallies.into_iter().map(summary).collect();
        let waiting = destinations.iter().map(|d| d.waiting).sum();
        let total_destinations = destinations.len() as u64;
        destinations.sort_by_key(|d| Reverse(d.waiting));
        destinations.truncate(limit);
        let holds = queries::holds(&self.groups.meta().store().reader()).map_err(unreadable)?;
        for d in &mut destinations {
            if let Some(hold) = holds.get(&d.destination) {
                d.hold.clone_from(&hold.reason);
            }
        }
        Ok(v1::SummarizeQueueReply {
            submitter: submitter.to_owned(),
            destinations,
            shards,
            waiting,
            total_destinations,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commonest_reason_stands_for_a_destination_and_held_mail_has_no_next_try() {
        let mut tally = Tally::default();
        for (created_ms, kind, due_at_ms) in
            [(5, Reason::Held, 1), (3, Reason::Deferred, 90), (4, Reason::Deferred, 70)]
        {
            let recipient = v1::QueuedRecipient {
                reason_kind: kind.into(),
                reason: format!("due at {due_at_ms}"),
                due_at_ms,
                ..Default::default()
            };
            tally.add(created_ms, recipient, "greylisted");
        }
        let d = tally.into_summary("a.example".into(), 50);
        assert_eq!((d.waiting, d.oldest_at_ms, d.next_try_at_ms), (3, 3, 70));
        assert_eq!(d.reason_kind(), Reason::Deferred);
        assert_eq!((&*d.reason, &*d.cause), ("due at 90", "greylisted"));
    }
}
