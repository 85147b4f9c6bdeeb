//! The quota coordinator. A cluster has one, and its state is only in memory.
use crate::{
    Bucket, Grant, Need, TokenCounts,
    split::{Demand, split},
};
use std::collections::BTreeMap;

/// How long a holder keeps its connection slot while another waits for one, in milliseconds.
const TURN_MS: u64 = 1_000;
/// Milliseconds of silence after which tokens are no longer reserved for a waiting holder.
const MAX_SILENT_WAIT_MS: u64 = 1_500;

/// The policy's cluster-wide limits for one destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit {
    /// Maximum concurrent connections.
    pub connections: u32,
    /// Maximum new connections per minute, if limited.
    pub connections_per_minute: Option<u32>,
    /// Maximum messages started per minute, if limited.
    pub messages_per_minute: Option<u32>,
}

/// The coordinator's safety margins, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// How long the previous coordinator may still be granting after this one has started.
    pub overlap_ms: u64,
    /// How long a silent holder's slots stay reserved. It exceeds [`crate::VALID_MS`] plus the
    /// overlap.
    pub hold_ms: u64,
}

impl Timing {
    /// Returns the margins for leaders that may act for up to `overlap_ms` after being replaced.
    pub fn with_overlap(overlap_ms: u64) -> Self {
        Self {
            overlap_ms,
            // Add a tenth to allow for clock drift between machines.
            hold_ms: overlap_ms.saturating_add(crate::VALID_MS + crate::VALID_MS / 10),
        }
    }
}

/// A holder's request for one destination.
#[derive(Debug, Clone, Copy)]
pub struct QuotaRequest<'a> {
    /// A lower-case domain, a provider's name, or the key of a route's host.
    pub destination: &'a str,
    /// The holder's current usage and demand.
    pub need: Need,
}

/// The quota coordinator, which grants connection slots and rate tokens. See the crate's
/// documentation.
#[derive(Debug)]
pub struct Coordinator {
    /// When the token buckets begin to fill.
    begins_ms: u64,
    /// When all grants of the previous coordinator have expired, so that new slots can be granted.
    takeover_ends_ms: u64,
    timing: Timing,
    /// The sequence number and time of each holder's last request.
    holders: BTreeMap<String, (u64, u64)>,
    tables: BTreeMap<String, Table>,
    turns: u64,
    swept_ms: u64,
}

#[derive(Debug)]
struct Table {
    records: BTreeMap<String, Record>,
    connections: Bucket,
    messages: Bucket,
    leases: Bucket,
}

#[derive(Debug, Clone, Copy, Default)]
struct Record {
    reported: Need,
    granted: u32,
    seen_ms: u64,
    /// The holder's position in the queue for a slot, when there are fewer slots than holders.
    turn: u64,
    /// When the holder obtained its slot.
    since_ms: u64,
    connections: TokenWait,
    messages: TokenWait,
    leases: TokenWait,
}

/// A holder's wait for rate tokens: how many it wants, and its position in the queue.
#[derive(Debug, Clone, Copy, Default)]
struct TokenWait {
    wants: u32,
    turn: u64,
}

impl Record {
    /// Returns the number of slots that the holder may be using.
    fn counted(&self) -> u32 {
        self.reported.holds.max(self.granted)
    }
}

impl Coordinator {
    /// Creates a coordinator that takes over from a predecessor at `now_ms`.
    pub fn new(now_ms: u64, timing: Timing) -> Self {
        Self {
            begins_ms: now_ms.saturating_add(timing.overlap_ms),
            takeover_ends_ms: now_ms.saturating_add(timing.hold_ms),
            timing,
            holders: BTreeMap::new(),
            tables: BTreeMap::new(),
            turns: 0,
            swept_ms: now_ms,
        }
    }

    /// Creates the first coordinator of a cluster, which has no earlier grants to wait out.
    pub fn first(now_ms: u64, timing: Timing) -> Self {
        Self { begins_ms: now_ms, takeover_ends_ms: now_ms, ..Self::new(now_ms, timing) }
    }

    /// Handles a holder's request, and returns one grant per destination in the same order. Returns
    /// `None` for a stale request, whose `sequence` is not above the holder's last one. `holder`
    /// identifies one run of one process.
    pub fn answer<'a>(
        &mut self,
        holder: &str,
        sequence: u64,
        asks: impl IntoIterator<Item = QuotaRequest<'a>>,
        now_ms: u64,
        limits: impl Fn(&str) -> Limit,
    ) -> Option<Vec<Grant>> {
        if self.holders.get(holder).is_some_and(|(n, _)| *n >= sequence) {
            return None;
        }
        self.holders.insert(holder.to_owned(), (sequence, now_ms));
        self.sweep(now_ms, &limits);
        let grants = asks.into_iter().map(|ask| {
            let limit = limits(ask.destination);
            self.grant_to(holder, ask, limit, now_ms)
        });
        Some(grants.collect())
    }

    /// Returns the number of destinations that have a holder or a token bucket that is not full.
    pub fn destinations(&self) -> usize {
        self.tables.len()
    }

    fn grant_to(&mut self, holder: &str, ask: QuotaRequest<'_>, limit: Limit, now_ms: u64) -> Grant {
        let begins = self.begins_ms;
        let table = self.tables.entry(ask.destination.to_owned()).or_insert_with(|| Table {
            records: BTreeMap::new(),
            connections: Bucket::empty_at(begins),
            messages: Bucket::empty_at(begins),
            leases: Bucket::empty_at(begins),
        });
        table.forget_silent(now_ms, self.timing.hold_ms);
        let turns = &mut self.turns;
        let mut record = table.records.get(holder).copied().unwrap_or_else(|| {
            *turns += 1;
            Record { turn: *turns, ..Record::default() }
        });
        let had = record.reported.holds > 0;
        record.reported = ask.need;
        record.granted = 0;
        record.seen_ms = now_ms;
        if !had && ask.need.holds > 0 {
            record.since_ms = now_ms;
        }
        table.records.insert(holder.to_owned(), record);

        let known = now_ms >= self.takeover_ends_ms;
        let slots = if known {
            table.slots(holder, limit.connections, now_ms, turns)
        } else {
            // Unknown holders may have all other slots, so only confirm those that this one is
            // using.
            let used = ask.need.needs.max(ask.need.open);
            ask.need.holds.min(used).min(limit.connections)
        };
        let mut spend = |rate, per_minute| table.tokens(holder, rate, per_minute, now_ms, turns);
        let tokens = TokenCounts {
            connections: spend(CONNECTIONS, limit.connections_per_minute),
            messages: spend(MESSAGES, limit.messages_per_minute),
            leases: spend(LEASES, limit.messages_per_minute),
        };
        if let Some(record) = table.records.get_mut(holder) {
            record.granted = slots;
            if record.is_empty() {
                table.records.remove(holder);
            }
        }
        Grant { slots, tokens }
    }

    /// Removes silent holders and idle destinations, at most once a second.
    fn sweep(&mut self, now_ms: u64, limits: &impl Fn(&str) -> Limit) {
        if now_ms < self.swept_ms.saturating_add(1_000) {
            return;
        }
        self.swept_ms = now_ms;
        let hold = self.timing.hold_ms;
        self.holders.retain(|_, (_, seen)| now_ms < seen.saturating_add(hold));
        self.tables.retain(|name, table| {
            table.forget_silent(now_ms, hold);
            !table.records.is_empty() || !table.is_idle(limits(name), now_ms)
        });
    }
}

impl Record {
    fn is_empty(&self) -> bool {
        self.counted() == 0
            && self.reported.needs == 0
            && self.connections.wants == 0
            && self.messages.wants == 0
            && self.leases.wants == 0
    }
}

/// Accessors for the state of one kind of rate token.
#[derive(Clone, Copy)]
struct Rate {
    bucket: fn(&mut Table) -> &mut Bucket,
    waits: fn(&mut Record) -> &mut TokenWait,
    wanted: fn(&Need) -> u32,
}

const CONNECTIONS: Rate =
    Rate { bucket: |t| &mut t.connections, waits: |r| &mut r.connections, wanted: |n| n.tokens.connections };
const MESSAGES: Rate = Rate { bucket: |t| &mut t.messages, waits: |r| &mut r.messages, wanted: |n| n.tokens.messages };
const LEASES: Rate = Rate { bucket: |t| &mut t.leases, waits: |r| &mut r.leases, wanted: |n| n.tokens.leases };

impl Table {
    fn forget_silent(&mut self, now_ms: u64, hold_ms: u64) {
        self.records.retain(|_, r| now_ms < r.seen_ms.saturating_add(hold_ms));
    }

    fn is_idle(&mut self, limit: Limit, now_ms: u64) -> bool {
        let is_full = |bucket: &mut Bucket, rate: Option<u32>| rate.is_none_or(|rate| bucket.is_full(rate, now_ms));
        is_full(&mut self.connections, limit.connections_per_minute)
            && is_full(&mut self.messages, limit.messages_per_minute)
            && is_full(&mut self.leases, limit.messages_per_minute)
    }

    /// Returns a holder's new slot count: its fair share, as far as others are not holding the
    /// slots.
    fn slots(&mut self, holder: &str, limit: u32, now_ms: u64, turns: &mut u64) -> u32 {
        let holds = self.records.get(holder).map_or(0, |r| r.reported.holds);
        let should = self.should_have(holder, limit, now_ms, turns);
        if should <= holds {
            return should;
        }
        let counted = self.records.values().fold(0u32, |n, r| n.saturating_add(r.counted()));
        let free = limit.saturating_sub(counted);
        let granted = holds + (should - holds).min(free);
        if holds == 0
            && granted > 0
            && let Some(r) = self.records.get_mut(holder)
        {
            r.since_ms = now_ms;
        }
        granted
    }

    fn should_have(&mut self, holder: &str, limit: u32, now_ms: u64, turns: &mut u64) -> u32 {
        let needers = self.records.values().filter(|r| r.reported.needs > 0).count();
        if needers > limit as usize {
            return self.in_turn(holder, limit, now_ms, turns);
        }
        let parts: Vec<Demand> =
            self.records.values().map(|r| Demand { needs: r.reported.needs, open: r.reported.open }).collect();
        let targets = split(limit, &parts);
        let mut mine = (0, 0);
        let mut pressing = false;
        for ((name, r), target) in self.records.iter().zip(targets) {
            if name == holder {
                mine = (target, r.reported.holds);
            } else {
                let has = r.counted();
                pressing |= target > has && (has == 0 || target - has > 1);
            }
        }
        let (target, holds) = mine;
        // Do not close an open connection just to correct a difference of one slot.
        if target + 1 == holds && !pressing && holds <= limit {
            return holds;
        }
        target
    }

    /// Rotates the slots, one per holder, when there are fewer slots than holders that need one.
    fn in_turn(&mut self, holder: &str, limit: u32, now_ms: u64, turns: &mut u64) -> u32 {
        let somebody_waits =
            self.records.iter().any(|(name, r)| name != holder && r.reported.needs > 0 && r.counted() == 0);
        if let Some(r) = self.records.get_mut(holder)
            && r.reported.holds > 0
            && somebody_waits
            && now_ms >= r.since_ms.saturating_add(TURN_MS)
        {
            *turns += 1;
            r.turn = *turns;
            r.since_ms = now_ms;
        }
        let Some(mine) = self.records.get(holder).filter(|r| r.reported.needs > 0) else {
            return 0;
        };
        let before = self.records.values().filter(|r| r.reported.needs > 0 && r.turn < mine.turn).count();
        u32::from(before < limit as usize)
    }

    /// Grants rate tokens to a holder, after reserving a share for those that have waited longer.
    fn tokens(&mut self, holder: &str, rate: Rate, per_minute: Option<u32>, now_ms: u64, turns: &mut u64) -> u32 {
        let Some(record) = self.records.get_mut(holder) else {
            return 0;
        };
        let wants = per_minute.map_or(0, |_| (rate.wanted)(&record.reported));
        let waits = (rate.waits)(record);
        if waits.wants == 0 || waits.turn == 0 {
            *turns += 1;
            waits.turn = *turns;
        }
        waits.wants = wants;
        let mine = *waits;
        let Some(per_minute) = per_minute.filter(|_| wants > 0) else {
            return 0;
        };
        let available = (rate.bucket)(self).available(per_minute, now_ms);
        let waiting: Vec<TokenWait> = self
            .records
            .values_mut()
            .filter(|r| now_ms < r.seen_ms.saturating_add(MAX_SILENT_WAIT_MS))
            .map(|r| *(rate.waits)(r))
            .filter(|w| w.wants > 0)
            .collect();
        let count = u32::try_from(waiting.len()).unwrap_or(u32::MAX);
        let part = available.checked_div(count).unwrap_or(0).max(1);
        let before = waiting.iter().filter(|w| w.turn < mine.turn);
        let kept = before.fold(0u32, |n, w| n.saturating_add(w.wants.min(part)));
        let given = wants.min(available.saturating_sub(kept));
        if given > 0 {
            (rate.bucket)(self).take(given);
            if let Some(record) = self.records.get_mut(holder) {
                *turns += 1;
                *(rate.waits)(record) = TokenWait { wants: wants - given, turn: *turns };
            }
        }
        given
    }
}
