//! Calculates from the nodes' measurements how far back records reach, what cuts them short, and how
//! long free space would last.
//!
//! Whatever leads to a warning rests on the mail that was counted. A young cluster's first hours are
//! scaled up to a day only for the figure of how long its space would last.
use sealane_types::DAY_MS;
use sealane_wire::v1;
use std::collections::BTreeMap;

/// The shortest time over which a rate is taken. A clock that is behind makes a shard's age 0.
const MIN_PERIOD_MS: u64 = 1000;

#[derive(Debug)]
pub(super) struct Assessment {
    pub(super) history: Reach,
    pub(super) proofs: Reach,
    /// Whether `trace.retention` is unset, so that the limits of the history apply to proofs.
    pub(super) proofs_follow_history: bool,
    pub(super) events: Reach,
    /// Sorted by the nodes' names.
    pub(super) volumes: Vec<Volume>,
    pub(super) shards: u32,
    /// The number of shards of which a replica was measured.
    pub(super) measured_shards: usize,
}

/// How far back one kind of record reaches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Reach {
    /// The configured time.
    pub(super) keep_ms: u64,
    /// The configured number, for all shards.
    pub(super) count: u64,
    /// The age up to which all shards have their records. `None` if there is no record.
    pub(super) age_ms: Option<u64>,
    pub(super) shortfall: Option<Shortfall>,
}

/// Why records do not last for their configured time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Shortfall {
    pub(super) cut: Cut,
    /// The nodes whose full volume lowers the limit of a shard that falls short.
    pub(super) full_nodes: Vec<String>,
    /// A count that is enough, if the configured one is not.
    pub(super) needed_count: Option<u64>,
}

/// The worst case comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cut {
    /// Records are being deleted before their time.
    Now,
    /// At today's rate, the deletions will begin in `after_ms`, and records will then last only `age_ms`.
    Expected { age_ms: u64, after_ms: u64 },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Volume {
    pub(super) node: String,
    /// The free space above the reserve.
    pub(super) available_bytes: u64,
    pub(super) outlook: Outlook,
}

/// What would become of a volume if deliveries stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outlook {
    /// It refuses mail already.
    Full,
    /// Its shards, if it holds any, have taken no mail today.
    Idle,
    /// The rate of one of its shards is not known.
    Unknown,
    Fills {
        within_ms: u64,
        bytes_per_day: u64,
        /// Whether the mail that was counted today would not fit.
        is_too_small: bool,
    },
}

/// One kind of record in one shard.
struct ShardRecords<'a> {
    node: &'a v1::NodeCapacity,
    limits: v1::RetentionLimits,
    kept: Option<v1::KeptRecords>,
    /// The number that were added in the last day. 0 if that is not known.
    today: u64,
}

/// Returns `None` if no node has sent measurements. A node may appear more than once.
pub(super) fn assess(replies: &[v1::NodeCapacity]) -> Option<Assessment> {
    let first = replies.first()?;
    let shards = best_replicas(replies);
    let history: Vec<_> = shards
        .iter()
        .map(|&(node, shard)| ShardRecords {
            node,
            limits: node.history.unwrap_or_default(),
            kept: shard.history,
            today: shard.recent.map_or(0, |mail| mail.messages),
        })
        .collect();
    let events: Vec<_> = shards
        .iter()
        .map(|&(node, shard)| ShardRecords {
            node,
            limits: node.events.unwrap_or_default(),
            kept: shard.events,
            today: shard.recent.map_or(0, |mail| mail.events),
        })
        .collect();
    let history_reach = reach(&history, first.history.unwrap_or_default(), first.shards);

    let trace_ages = shards.iter().map(|(_, shard)| shard.oldest_trace_age_ms);
    let proofs = match first.trace_retention_ms {
        Some(keep_ms) => Reach { keep_ms, age_ms: trace_ages.flatten().max(), ..Reach::default() },
        None => Reach { age_ms: common_age(&history, trace_ages), ..history_reach.clone() },
    };
    let nodes: BTreeMap<_, _> = replies.iter().map(|node| (&node.node, node)).collect();
    Some(Assessment {
        history: history_reach,
        proofs,
        proofs_follow_history: first.trace_retention_ms.is_none(),
        events: reach(&events, first.events.unwrap_or_default(), first.shards),
        volumes: nodes.into_values().map(volume).collect(),
        shards: first.shards,
        measured_shards: shards.len(),
    })
}

/// Selects one replica of each shard: the leader's, whose limits apply, or else the most recent.
fn best_replicas(replies: &[v1::NodeCapacity]) -> Vec<(&v1::NodeCapacity, &v1::ShardCapacity)> {
    let rank = |replica: &v1::ShardCapacity| (replica.is_leader, replica.applied_index);
    let mut shards = BTreeMap::new();
    for node in replies {
        for replica in &node.replicas {
            let best = shards.entry(replica.shard).or_insert((node, replica));
            if rank(replica) > rank(best.1) {
                *best = (node, replica);
            }
        }
    }
    shards.into_values().collect()
}

fn reach(records: &[ShardRecords<'_>], limits: v1::RetentionLimits, shards: u32) -> Reach {
    let ages = records.iter().map(|r| r.kept.map(|k| k.oldest_age_ms));
    let mut cuts = Vec::new();
    let mut full_nodes = Vec::new();
    let mut needed = None;
    for shard in records {
        let Some(cut) = shard.cut(shard.limits.in_force(shard.node.volume_full)) else {
            continue;
        };
        cuts.push(cut);
        full_nodes.extend(shard.node.volume_full.then(|| shard.node.node.clone()));
        if shard.cut(shard.limits.shard_count).is_some() {
            needed = needed.max(Some(shard.needed()));
        }
    }
    full_nodes.sort();
    full_nodes.dedup();
    Reach {
        keep_ms: limits.keep_ms,
        count: limits.count,
        age_ms: common_age(records, ages),
        shortfall: cuts.into_iter().min().map(|cut| Shortfall {
            cut,
            full_nodes,
            // Every shard gets the same part of the count, so the busiest one decides.
            needed_count: needed.map(|n| with_headroom(n.saturating_mul(shards.into()))),
        }),
    }
}

/// Returns the age up to which all shards have their records, given that of each one's oldest. A shard
/// with too few `records` to have met any limit lacks none, however young its oldest is.
fn common_age(records: &[ShardRecords<'_>], ages: impl Iterator<Item = Option<u64>> + Clone) -> Option<u64> {
    let may_lack_some = |shard: &ShardRecords<'_>| shard.has(shard.limits.shard_count_if_full);
    let shards = records.iter().zip(ages.clone());
    let shortest = shards.filter_map(|(shard, age)| age.filter(|_| may_lack_some(shard)));
    shortest.min().or_else(|| ages.flatten().max())
}

impl ShardRecords<'_> {
    /// Whether the shard has `limit` records. `message forget` may have removed the oldest few.
    fn has(&self, limit: u64) -> bool {
        self.kept.is_some_and(|kept| kept.count >= limit - limit / 100)
    }

    /// Returns how a limit of `limit` records shortens their time, if it does.
    fn cut(&self, limit: u64) -> Option<Cut> {
        let keep_ms = self.limits.keep_ms;
        if self.has(limit) && self.kept.is_some_and(|kept| kept.oldest_age_ms < keep_ms) {
            return Some(Cut::Now);
        }
        // A day's total does not tell what a shorter time holds. A cut shows within that time anyway.
        let age_ms = scale(DAY_MS, limit, self.today);
        let after_ms = scale(DAY_MS, limit.saturating_sub(self.kept.unwrap_or_default().count), self.today);
        (keep_ms >= DAY_MS && age_ms < keep_ms).then_some(Cut::Expected { age_ms, after_ms })
    }

    /// Returns the number of records in the configured time: at today's rate, or at that of the kept
    /// records if earlier days were busier.
    fn needed(&self) -> u64 {
        let keep_ms = self.limits.keep_ms;
        let kept = self.kept.unwrap_or_default();
        let span_ms = kept.oldest_age_ms.max(keep_ms.min(DAY_MS));
        scale(self.today, keep_ms, DAY_MS).max(scale(kept.count, keep_ms, span_ms))
    }
}

/// Adds a quarter, and rounds up to two significant digits.
fn with_headroom(count: u64) -> u64 {
    let count = count.saturating_add(count / 4);
    let unit = 10_u64.pow(count.checked_ilog10().unwrap_or(0).saturating_sub(1));
    count.div_ceil(unit).saturating_mul(unit)
}

fn volume(node: &v1::NodeCapacity) -> Volume {
    Volume { node: node.node.clone(), available_bytes: node.available_bytes, outlook: outlook(node) }
}

/// A node stores the mail of exactly those shards of which it has a replica.
fn outlook(node: &v1::NodeCapacity) -> Outlook {
    if node.volume_full {
        return Outlook::Full;
    }
    let mut counted = 0_u64;
    let mut bytes_per_day = 0_u64;
    for replica in &node.replicas {
        let Some(mail) = replica.recent else {
            return Outlook::Unknown;
        };
        let daily = scale(mail.bytes, DAY_MS, mail.period_ms.max(MIN_PERIOD_MS));
        counted = counted.saturating_add(mail.bytes);
        bytes_per_day = bytes_per_day.saturating_add(daily);
    }
    if counted == 0 {
        return Outlook::Idle;
    }
    Outlook::Fills {
        within_ms: scale(DAY_MS, node.available_bytes, bytes_per_day),
        bytes_per_day,
        is_too_small: node.available_bytes < counted,
    }
}

/// Returns `value` × `numerator` / `denominator`, or `u64::MAX` if that is more or undefined.
fn scale(value: u64, numerator: u64, denominator: u64) -> u64 {
    let scaled = (u128::from(value) * u128::from(numerator)).checked_div(denominator.into());
    scaled.map_or(u64::MAX, |n| u64::try_from(n).unwrap_or(u64::MAX))
}
