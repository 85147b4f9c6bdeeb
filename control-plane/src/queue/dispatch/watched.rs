//! Metrics for the destinations that the policy marks as watched: the number of queued messages,
//! and the age of the oldest.
//!
//! They are computed by scanning the stored queue in pages, and only while some destination is
//! watched.
use super::Dispatch;
use crate::metrics::WATCHED;
use sealane_policy::PolicySnapshot;
use sealane_state_machine::{
    TableError,
    queries::{self, StoredMessage},
};
use sealane_types::{GroupId, MessageId};
use sealane_wire::v1::{Recipient, recipient_record::State};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio_util::sync::CancellationToken;

/// Pause between two scans.
const SCAN_INTERVAL: Duration = Duration::from_secs(15);
/// Number of messages read per page, with `PAUSE` after each. A million messages take two minutes
/// and a few percent of one CPU.
const PAGE: usize = 500;
const PAUSE: Duration = Duration::from_millis(50);

/// For each watched Destination document, the number of queued messages and the creation time of
/// the oldest.
#[derive(Debug, Default, PartialEq, Eq)]
struct Count(BTreeMap<String, (u64, u64)>);

impl Count {
    fn new(policy: &PolicySnapshot) -> Self {
        let watched = policy.destinations().watched().take(WATCHED);
        Self(watched.map(|name| (name.to_owned(), (0, 0))).collect())
    }

    /// Counts a message once for each watched destination at which it has an unsettled recipient.
    fn add(&mut self, policy: &PolicySnapshot, m: &StoredMessage) {
        let given = m.record.envelope.iter().flat_map(|e| &e.recipients);
        let open =
            given.zip(&m.recipients).filter(|(_, r)| matches!(r.state(), State::Waiting | State::Leased | State::Held));
        let domains: BTreeSet<String> = open.map(|(given, _)| Recipient::domain(given)).collect();
        let names = domains.iter().filter_map(|d| policy.destinations().watched_as(d));
        for name in names.collect::<BTreeSet<&str>>() {
            if let Some((messages, oldest_ms)) = self.0.get_mut(name) {
                *messages += 1;
                let made = m.id.time_ms().max(1);
                *oldest_ms = if *oldest_ms == 0 { made } else { made.min(*oldest_ms) };
            }
        }
    }
}

impl Dispatch {
    /// Updates the metrics of the watched destinations periodically, until `stop`.
    pub(crate) async fn count_watched(self, stop: CancellationToken) {
        let counting = async {
            let mut published = BTreeSet::new();
            loop {
                tokio::time::sleep(SCAN_INTERVAL).await;
                match self.count().await {
                    Ok(count) => self.publish(&mut published, count),
                    Err(e) => tracing::error!(error = %e, "watched destinations are not counted"),
                }
            }
        };
        tokio::select! {
            () = counting => {}
            () = stop.cancelled() => {}
        }
    }

    fn publish(&self, published: &mut BTreeSet<String>, count: Count) {
        let now = self.now().wall_ms;
        for gone in published.iter().filter(|name| !count.0.contains_key(*name)) {
            self.0.metrics.watched(gone, None);
        }
        for (name, (messages, oldest_ms)) in &count.0 {
            let age = match oldest_ms {
                0 => 0,
                at => now.saturating_sub(*at),
            };
            let waiting = (*messages, Duration::from_millis(age));
            self.0.metrics.watched(name, Some(waiting));
        }
        *published = count.0.into_keys().collect();
    }

    async fn count(&self) -> Result<Count, TableError> {
        let policy = self.0.policy.current().parsed;
        let mut count = Count::new(&policy);
        if count.0.is_empty() {
            return Ok(count);
        }
        let led = self.index().led();
        for group in led {
            let mut after = None;
            loop {
                let page = sealane_runtime::blocking::in_place(|| self.part(group, after))?;
                page.iter().for_each(|m| count.add(&policy, m));
                if page.len() < PAGE {
                    break;
                }
                after = page.last().map(|m| m.id);
                tokio::time::sleep(PAUSE).await;
            }
        }
        Ok(count)
    }

    /// Reads the next page of a shard's messages. The first page starts at the shard's floor, to
    /// skip the tombstones before it.
    fn part(&self, group: GroupId, after: Option<MessageId>) -> Result<Vec<StoredMessage>, TableError> {
        let Some(g) = self.0.groups.group(group) else {
            return Ok(Vec::new());
        };
        let reader = g.store().reader();
        let floor = self.index().floor(group).filter(|_| after.is_none());
        let mut page = queries::list(&reader, after.or(floor), PAGE, None)?;
        // `list` starts after the given id, so read the message at `floor` separately.
        if let Some(first) = floor {
            page.splice(0..0, queries::message(&reader, first)?);
        }
        Ok(page)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_types::ShardId;
    use sealane_wire::v1::{self, document::Kind};

    #[test]
    fn a_message_counts_once_for_each_watched_destination_that_it_waits_for() {
        let document = |name: &str, watch| v1::Document {
            kind: Some(Kind::Destination(v1::DestinationDocument { name: name.into(), watch, ..Default::default() })),
        };
        let policy = PolicySnapshot::from_wire(&v1::PolicySet {
            revision: 1,
            documents: vec![document(".a.example", true), document("b.example", false)],
        })
        .unwrap();
        let mut count = Count::new(&policy);
        for (made, to) in [
            (70, vec![("x.a.example", State::Held), ("Y.a.example", State::Waiting)]),
            (50, vec![("x.a.example", State::Leased)]),
            (20, vec![("x.a.example", State::Delivered), ("b.example", State::Waiting)]),
        ] {
            let recipients =
                to.iter().map(|(domain, _)| v1::Recipient { mailbox: format!("u@{domain}"), ..Default::default() });
            let envelope = v1::Envelope { recipients: recipients.collect(), ..Default::default() };
            let record = |state: State| v1::RecipientRecord { state: state.into(), ..Default::default() };
            let message = StoredMessage {
                id: MessageId::new(ShardId::new(1).unwrap(), made, [0; 9]),
                record: v1::MessageRecord { envelope: Some(envelope), ..Default::default() },
                recipients: to.iter().map(|(_, state)| record(*state)).collect(),
            };
            count.add(&policy, &message);
        }
        let expected = [(".a.example".to_owned(), (2, 50))];
        assert_eq!(count, Count(expected.into()));
    }
}
