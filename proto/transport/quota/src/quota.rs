//! One holder's quota at one destination.
use crate::{Grant, Need, TOKENS_VALID_MS, TokenCounts, TokenKind, Tokens};

/// The time in milliseconds over which a remembered burst of attempts decays to zero.
const BURST_DECAY_MS: u64 = 1_000;

/// A holder's connection slots and rate tokens at one destination, and its use of them.
#[derive(Debug, Clone, Default)]
pub struct Quota {
    slots: u32,
    until_ms: u64,
    busy: u32,
    open: u32,
    /// The number of slots that the quota coordinator has reserved for this holder.
    reserved: u32,
    /// Whether the last grant had fewer slots than were needed.
    short: bool,
    /// The number of attempts in the last burst, and its time.
    burst: (u32, u64),
    connections: Tokens,
    messages: Tokens,
}

impl Quota {
    /// Connections that may be open now.
    pub fn allowed(&self, now_ms: u64) -> u32 {
        if now_ms < self.until_ms { self.slots } else { 0 }
    }

    /// Starts an attempt if a slot is free, and returns whether it did. Pair it with [`Self::end`].
    pub fn begin(&mut self, now_ms: u64) -> bool {
        let may = self.busy < self.allowed(now_ms);
        self.busy += u32::from(may);
        may
    }

    /// Records that `waiting` attempts are queued. If others are running, this counts as a burst.
    ///
    /// Mail arrives in bursts, one per commit. If demand were sampled only at each request, slots
    /// would keep moving between holders, and each move costs a new connection.
    pub fn queued(&mut self, waiting: u32, now_ms: u64) {
        let attempts = self.busy.saturating_add(waiting);
        if self.busy > 0 && attempts > self.left_of_burst(now_ms) {
            self.burst = (attempts, now_ms);
        }
    }

    fn left_of_burst(&self, now_ms: u64) -> u32 {
        let (attempts, at_ms) = self.burst;
        let left_ms = BURST_DECAY_MS.saturating_sub(now_ms.saturating_sub(at_ms));
        u32::try_from(u64::from(attempts) * left_ms / BURST_DECAY_MS).unwrap_or(attempts)
    }

    /// Whether the last grant had fewer slots than were needed.
    pub fn is_short(&self) -> bool {
        self.short
    }

    /// Records the end of an attempt.
    pub fn end(&mut self) {
        self.busy = self.busy.saturating_sub(1);
    }

    /// Counts a new connection if a slot is free, and returns whether it did. Pair it with
    /// [`Self::close`].
    pub fn open(&mut self, now_ms: u64) -> bool {
        let may = self.open < self.allowed(now_ms);
        self.open += u32::from(may);
        may
    }

    /// Records that a connection was closed.
    pub fn close(&mut self) {
        self.open = self.open.saturating_sub(1);
    }

    /// Returns the number of open connections beyond the quota, which must be closed once idle.
    pub fn excess(&self, now_ms: u64) -> u32 {
        self.open.saturating_sub(self.allowed(now_ms))
    }

    /// Spends a rate token. Returns `false` if there is none.
    pub fn spend(&mut self, kind: TokenKind, now_ms: u64) -> bool {
        match kind {
            TokenKind::Connection => self.connections.take(now_ms),
            TokenKind::Message => self.messages.take(now_ms),
        }
    }

    /// Whether the quota can be forgotten: it is unused, and the coordinator has no slot reserved
    /// for it.
    pub fn is_gone(&self) -> bool {
        self.is_unused() && self.slots == 0 && self.reserved == 0
    }

    /// Whether the coordinator has reserved more slots than are held, so that some can be released.
    pub fn holds_less_than_reserved(&self, now_ms: u64) -> bool {
        self.holds(now_ms) < self.reserved
    }

    fn holds(&self, now_ms: u64) -> u32 {
        self.allowed(now_ms).max(self.open)
    }

    /// Whether the holder needs more slots than it has, given `waiting` queued attempts.
    pub fn binds(&self, waiting: u32, now_ms: u64) -> bool {
        self.short || self.needs(waiting, now_ms) > self.allowed(now_ms)
    }

    fn needs(&self, waiting: u32, now_ms: u64) -> u32 {
        let attempts = self.busy.saturating_add(waiting);
        attempts.max(self.left_of_burst(now_ms))
    }

    /// No attempt is under way, and no connection is open.
    pub fn is_unused(&self) -> bool {
        self.busy == 0 && self.open == 0
    }

    /// Builds the next request. `wanted` is the number of tokens that could be spent now. An idle
    /// holder releases all its slots, and can start nothing until the next grant.
    pub fn need(&mut self, waiting: u32, wanted: TokenCounts, now_ms: u64) -> Need {
        if waiting == 0 && self.is_unused() {
            self.slots = 0;
            self.burst = (0, now_ms);
        }
        Need {
            holds: self.holds(now_ms),
            needs: self.needs(waiting, now_ms),
            open: self.open,
            tokens: TokenCounts {
                connections: lacking(wanted.connections, &mut self.connections, now_ms),
                messages: lacking(wanted.messages, &mut self.messages, now_ms),
                leases: 0,
            },
        }
    }

    /// Applies the grant for the request `need`, which was sent at `asked_ms`.
    pub fn granted(&mut self, asked_ms: u64, valid_ms: u64, need: Need, grant: Grant) {
        self.slots = grant.slots;
        self.until_ms = asked_ms.saturating_add(valid_ms);
        self.reserved = need.holds.max(grant.slots);
        self.short = grant.slots < need.needs;
        let until = asked_ms.saturating_add(TOKENS_VALID_MS);
        self.connections.add(grant.tokens.connections, until);
        self.messages.add(grant.tokens.messages, until);
    }
}

fn lacking(wanted: u32, tokens: &mut Tokens, now_ms: u64) -> u32 {
    wanted.saturating_sub(tokens.left(now_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grant(slots: u32, connections: u32) -> Grant {
        Grant { slots, tokens: TokenCounts { connections, ..TokenCounts::default() } }
    }

    #[test]
    fn nothing_begins_without_a_share_or_after_its_time() {
        let mut s = Quota::default();
        assert!(!s.begin(0));
        let need = s.need(1, TokenCounts::default(), 0);
        assert_eq!((need.holds, need.needs), (0, 1));
        s.granted(10, 100, need, grant(1, 1));
        assert!(s.begin(109) && s.open(109) && s.spend(TokenKind::Connection, 109));
        assert!(!s.begin(109) && !s.open(109) && !s.spend(TokenKind::Connection, 109));
        s.end();
        assert!(!s.begin(110), "its time is over");
        assert_eq!(s.excess(110), 1);
        assert_eq!(s.need(0, TokenCounts::default(), 110).holds, 1, "what is open is held");
        s.close();
        assert!(s.holds_less_than_reserved(110));
    }

    #[test]
    fn a_smaller_share_is_held_once_connections_are_closed() {
        let mut s = Quota::default();
        s.granted(0, 100, Need::default(), grant(2, 0));
        assert!(s.begin(1) && s.begin(1) && s.open(1) && s.open(1));
        let need = s.need(5, TokenCounts::default(), 2);
        assert_eq!((need.holds, need.needs, need.open), (2, 7, 2));
        s.granted(2, 100, need, grant(1, 0));
        s.end();
        assert!(!s.begin(3));
        assert_eq!(s.excess(3), 1);
        assert_eq!(s.need(0, TokenCounts::default(), 3).holds, 2);
        s.close();
        assert_eq!(s.need(0, TokenCounts::default(), 3).holds, 1);
    }

    #[test]
    fn a_burst_is_needed_less_and_less_while_its_connections_are_open() {
        let mut s = Quota::default();
        s.granted(0, 9_000, Need::default(), grant(1, 0));
        assert!(s.begin(0) && s.open(0));
        s.queued(39, 0);
        s.queued(5, 100);
        s.end();
        let needs = |s: &mut Quota, at_ms| s.need(0, TokenCounts::default(), at_ms).needs;
        assert_eq!([250, 500, 1_000].map(|at| needs(&mut s, at)), [30, 20, 0]);
        assert!(s.begin(2_000));
        s.queued(39, 2_000);
        s.end();
        s.close();
        assert_eq!(needs(&mut s, 2_000), 0);
    }

    #[test]
    fn an_idle_holder_releases_all_slots_at_once() {
        let mut s = Quota::default();
        s.granted(0, 100, Need::default(), grant(3, 0));
        let need = s.need(0, TokenCounts::default(), 1);
        assert_eq!(need, Need::default());
        assert!(!s.begin(1), "it was given back");
        assert!(!s.is_gone(), "the answer may be lost");
        s.granted(1, 100, need, Grant::default());
        assert!(s.is_gone());
    }
}
