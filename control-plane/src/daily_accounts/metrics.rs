//! The task that publishes the submitters' accounts in the shards that this node leads as metrics.
//! It reads the daily accounts now and then, so that no message pays for a look-up of its series.
use super::led_shards;
use crate::{metrics::Metrics, policy_view::PolicyView, raft::Groups};
use sealane_runtime::blocking;
use sealane_state_machine::{ReadTables, TableError, history::daily_accounts};
use sealane_types::GroupId;
use sealane_wire::{
    AccountHolder,
    v1::{self, BookAccount, shard_day::State},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Accounts by the name of their submitter.
type Accounts = BTreeMap<String, BookAccount>;

/// A shard's open day at one moment.
#[derive(Debug)]
struct Reading {
    day: u32,
    accounts: Accounts,
}

fn of_submitters(day: v1::ShardDay) -> Accounts {
    let named = day.accounts.into_iter().filter_map(|held| {
        let holder = AccountHolder::from_key(&held.holder);
        Some((holder.submitter()?.to_owned(), held.account?))
    });
    named.collect()
}

/// Reads a shard's open day. Adds its waiting mail to `sums`, and what has happened since `before`.
fn read(shard: &impl ReadTables, before: Option<&Reading>, sums: &mut Accounts) -> Result<Option<Reading>, TableError> {
    let Some(day) = daily_accounts::open_day(shard)? else {
        return Ok(None);
    };
    let open = daily_accounts::day(shard, day)?;
    if open.state() != State::Open {
        return Ok(None);
    }
    let accounts = of_submitters(open);
    for (name, account) in &accounts {
        let sum = sums.entry(name.clone()).or_default();
        sum.waiting_after += account.waiting_after;
        sum.waiting_messages += account.waiting_messages;
        sum.waiting_bytes += account.waiting_bytes;
    }
    // Without an earlier reading, the day's counts so far belong to the shard's previous leader.
    match before {
        Some(before) if before.day < day => {
            let closed = of_submitters(daily_accounts::day(shard, before.day)?);
            add_increase(sums, &before.accounts, &closed);
            add_increase(sums, &Accounts::new(), &accounts);
        }
        Some(before) => add_increase(sums, &before.accounts, &accounts),
        None => {}
    }
    Ok(Some(Reading { day, accounts }))
}

/// Adds to `sums` by how much the outcomes have grown between two readings of the same day.
fn add_increase(sums: &mut Accounts, before: &Accounts, now: &Accounts) {
    for (name, now) in now {
        let before = before.get(name).copied().unwrap_or_default();
        let sum = sums.entry(name.clone()).or_default();
        sum.accepted += now.accepted.saturating_sub(before.accepted);
        sum.delivered += now.delivered.saturating_sub(before.delivered);
        sum.bounced += now.bounced.saturating_sub(before.bounced);
        sum.deleted += now.deleted.saturating_sub(before.deleted);
    }
}

/// Reads all shards that this node leads, replaces `readings`, and returns the sums.
fn read_led(groups: &Groups, readings: &mut BTreeMap<GroupId, Reading>) -> Accounts {
    let before = std::mem::take(readings);
    let mut sums = Accounts::new();
    for shard in led_shards(groups) {
        let id = shard.id();
        match read(&shard.store().reader(), before.get(&id), &mut sums) {
            Ok(reading) => readings.extend(reading.map(|reading| (id, reading))),
            Err(e) => tracing::debug!(group = %id, error = %e, "the daily accounts are not read"),
        }
    }
    sums
}

/// Keeps the metrics of the submitters in the policy up to date, until `stop`.
pub(crate) async fn run(groups: Arc<Groups>, policy: PolicyView, metrics: Arc<Metrics>, stop: CancellationToken) {
    let keep = async {
        let mut readings = BTreeMap::new();
        let mut published: BTreeSet<String> = BTreeSet::new();
        loop {
            let sums = blocking::in_place(|| read_led(&groups, &mut readings));
            let current = policy.current().parsed;
            published.extend(sums.keys().cloned());
            published.retain(|name| {
                let is_in_policy = current.submitters().called(name) == Some(name.as_str());
                if is_in_policy {
                    let sum = sums.get(name).copied().unwrap_or_default();
                    metrics.submitters.update(name, &sum);
                } else {
                    metrics.submitters.remove(name);
                }
                is_in_policy
            });
            drop(current);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    stop.run_until_cancelled(keep).await;
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use prost::Message;
    use sealane_state_machine::MemoryTables;
    use sealane_types::{MessageId, ShardId};
    use sealane_wire::v1::command::Op;

    const MIDNIGHT: u64 = 100 * 86_400_000;

    fn commit(shard: &mut MemoryTables, index: u8, now_ms: u64, op: Op) {
        let command = v1::Command { now_ms, settled: 0, op: Some(op) };
        let header = command.encode_to_vec();
        let mut effects = Vec::new();
        sealane_state_machine::apply(shard, GroupId(1), index.into(), &header, 5, &mut effects).unwrap();
    }

    fn submit(shard: &mut MemoryTables, index: u8, now_ms: u64) {
        let id = MessageId::new(ShardId::new(1).unwrap(), now_ms, [index; 9]);
        let op = v1::EnqueueOp {
            id: id.as_bytes().to_vec().into(),
            envelope: Some(v1::Envelope { recipients: vec![v1::Recipient::default()], ..Default::default() }),
            entry: Some(v1::EntryRecord {
                peer: "192.0.2.1:4000".into(),
                submitter: "app".into(),
                ..Default::default()
            }),
            size: 5,
            ..Default::default()
        };
        commit(shard, index, now_ms, Op::Enqueue(op));
    }

    #[test]
    fn a_leader_counts_what_happens_after_its_first_reading_also_across_midnight() {
        let mut shard = MemoryTables::default();
        let version = v1::RecordClusterVersionOp { version: 8 };
        commit(&mut shard, 1, MIDNIGHT - 9, Op::RecordClusterVersion(version));
        submit(&mut shard, 2, MIDNIGHT - 8);
        let mut reading = None;
        let mut poll = |shard: &MemoryTables| {
            let mut sums = Accounts::new();
            reading = read(shard, reading.as_ref(), &mut sums).unwrap();
            (sums["app"].accepted, sums["app"].waiting_after)
        };
        assert_eq!(poll(&shard), (0, 1));
        submit(&mut shard, 3, MIDNIGHT - 1);
        submit(&mut shard, 4, MIDNIGHT);
        assert_eq!(poll(&shard), (2, 3));
        assert_eq!(poll(&shard), (0, 3));
    }
}
