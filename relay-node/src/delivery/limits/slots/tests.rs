use super::*;
use futures_util::FutureExt;
use sealane_quota::{Coordinator, Limit, QuotaRequest, Timing};

const A: &str = "a.example";

fn limits(connections: u32) -> Limits {
    Limits { connections, ..Limits::default() }
}

/// An in-process quota coordinator whose start-up period is already over.
struct Table {
    coordinator: Coordinator,
    sequence: u64,
    connections: u32,
    rate: Option<u32>,
    /// The current time of the coordinator's clock, in milliseconds.
    ms: u64,
    valid: Duration,
}

impl Table {
    fn of(connections: u32, rate: Option<u32>) -> Self {
        Self {
            coordinator: Coordinator::new(0, Timing::with_overlap(0)),
            sequence: 0,
            connections,
            rate,
            ms: 1_000_000,
            valid: Duration::from_secs(1_000),
        }
    }

    /// Sends and answers one urgent quota request of a relay. Returns true if its demand is still
    /// unmet.
    fn round(&mut self, slots: &SlotTable, relay: &str) -> bool {
        self.answer(slots, relay, Scope::Urgent)
    }

    fn renew(&mut self, slots: &SlotTable, relay: &str) {
        self.answer(slots, relay, Scope::All);
    }

    fn answer(&mut self, slots: &SlotTable, relay: &str, scope: Scope) -> bool {
        let request = slots.request(scope);
        let asked = Instant::now();
        self.sequence += 1;
        let asks = request.0.iter().map(|(destination, need)| QuotaRequest { destination, need: *need });
        let limit = |_: &str| Limit {
            connections: self.connections,
            connections_per_minute: self.rate,
            messages_per_minute: None,
        };
        let answer = self.coordinator.answer(relay, self.sequence, asks, self.ms, limit);
        let granted =
            GrantedQuotas { asked, valid: self.valid, shares: answer.unwrap().into_iter().map(Into::into).collect() };
        slots.answered(&request, &granted)
    }
}

fn relay() -> SlotTable {
    SlotTable::new(DeliveryMetrics::default())
}

/// Returns the first turn of a relay that held no quota yet.
async fn first_turn(slots: &SlotTable, table: &mut Table, name: &str, limits: &Limits) -> Turn {
    let mut turn = Box::pin(slots.enter(A, limits, Priority::Normal, SourceKey::default()));
    assert!(turn.as_mut().now_or_never().is_none(), "nothing is held");
    assert!(slots.asked().now_or_never().is_some(), "asked at once");
    table.round(slots, name);
    turn.now_or_never().expect("its turn")
}

#[tokio::test]
async fn a_destination_has_so_many_turns_and_no_more() {
    let slots = relay();
    let mut table = Table::of(2, None);
    let limits = limits(2);
    let first = first_turn(&slots, &mut table, "r", &limits).await;
    let mut second = Box::pin(slots.enter(A, &limits, Priority::Normal, SourceKey::default()));
    assert!(second.as_mut().now_or_never().is_none());
    table.round(&slots, "r");
    let _second = second.now_or_never().expect("its turn");
    let _ = slots.asked().now_or_never();
    let mut third = Box::pin(slots.enter(A, &limits, Priority::Normal, SourceKey::default()));
    assert!(third.as_mut().now_or_never().is_none());
    assert!(slots.asked().now_or_never().is_none(), "there is no more to have");
    let mut fourth = Box::pin(slots.enter(A, &limits, Priority::Normal, SourceKey::default()));
    assert!(fourth.as_mut().now_or_never().is_none());
    drop(third);
    drop(first);
    assert!(fourth.as_mut().now_or_never().is_some(), "the one before it is gone");
}

#[tokio::test]
async fn without_a_coordinator_nothing_begins_and_what_runs_may_finish() {
    let slots = relay();
    let mut table = Table::of(3, None);
    let limits = limits(3);
    let turn = first_turn(&slots, &mut table, "r", &limits).await;
    let _place = turn.open().unwrap();
    table.valid = Duration::ZERO;
    table.renew(&slots, "r");
    assert!(slots.enter(A, &limits, Priority::Normal, SourceKey::default()).now_or_never().is_none());
    assert!(turn.open().is_none());
    assert!(slots.exceeds(A), "it is to be closed when it is idle");
    assert_eq!(slots.excess()[0].1, 1);
    table.valid = Duration::from_secs(1_000);
    table.round(&slots, "r");
    assert!(!slots.exceeds(A));
}

#[tokio::test]
async fn a_slot_goes_to_another_relay_once_its_connection_is_closed() {
    let one = relay();
    let two = relay();
    let mut table = Table::of(1, None);
    let limits = limits(1);
    let turn = first_turn(&one, &mut table, "one", &limits).await;
    let slot = turn.open().unwrap();
    drop(turn);
    let mut waits = Box::pin(two.enter(A, &limits, Priority::Normal, SourceKey::default()));
    assert!(waits.as_mut().now_or_never().is_none());
    assert!(table.round(&two, "two"), "ask again soon");
    table.renew(&one, "one");
    assert_eq!(one.excess().len(), 1, "its idle connection is in the way");
    table.round(&two, "two");
    assert!(waits.as_mut().now_or_never().is_none());
    drop(slot);
    assert!(one.asked().now_or_never().is_some(), "this is news");
    table.round(&one, "one");
    table.round(&two, "two");
    assert!(waits.now_or_never().is_some());
    table.round(&one, "one");
    assert!(one.0.lock().is_empty(), "nothing is remembered");
}

#[tokio::test(start_paused = true)]
async fn relays_whose_mail_comes_in_bursts_keep_their_slots() {
    let mut table = Table::of(20, None);
    let limits = limits(20);
    let burst = async |slots: &SlotTable| {
        let mut attempts: Vec<_> =
            (0..40).map(|_| Box::pin(slots.enter(A, &limits, Priority::Normal, SourceKey::default()))).collect();
        let turns = attempts.iter_mut().filter_map(|a| a.now_or_never());
        turns.collect::<Vec<Turn>>()
    };
    let relays = [(relay(), "one"), (relay(), "two")];
    let mut open = Vec::new();
    for (slots, name) in &relays {
        let first = first_turn(slots, &mut table, name, &limits).await;
        open.extend(first.open());
    }
    // Each relay sends its quota request after its own burst of mail has ended.
    for (slots, name) in relays.iter().cycle().take(6) {
        drop(burst(slots).await);
        table.round(slots, name);
    }
    for (slots, name) in &relays {
        let _ = slots.asked().now_or_never();
        assert_eq!(burst(slots).await.len(), 10);
        assert!(slots.asked().now_or_never().is_none(), "no more to have");
        assert!(table.round(slots, name), "the next question comes soon");
    }
}

#[tokio::test]
async fn a_new_connection_spends_a_token_that_was_asked_for() {
    let slots = relay();
    let mut table = Table::of(5, Some(60));
    let limits = limits(5);
    let turn = first_turn(&slots, &mut table, "r", &limits).await;
    assert!(!turn.spend(TokenKind::Connection), "nobody asked for one");
    let wants = turn.wants_token(TokenKind::Connection);
    table.ms += 1_000;
    assert!(slots.asked().now_or_never().is_some());
    table.round(&slots, "r");
    assert!(turn.spend(TokenKind::Connection));
    assert!(!turn.spend(TokenKind::Connection));
    drop(wants);
    assert!(!table.round(&slots, "r"));
    table.ms += 1_000;
    table.renew(&slots, "r");
    assert!(!turn.spend(TokenKind::Connection), "nobody asked for one");
}

#[tokio::test]
async fn urgent_requests_cover_only_quotas_that_are_exhausted_or_returned() {
    const B: &str = "b.example";
    let slots = relay();
    let mut table = Table::of(1, None);
    let limits = limits(1);
    let named = |scope| slots.request(scope).needs().into_iter().map(|need| need.destination).collect::<Vec<_>>();
    let turn = first_turn(&slots, &mut table, "r", &limits).await;
    let _idle = turn.open().unwrap();
    drop(turn);
    let mut waits = Box::pin(slots.enter(B, &limits, Priority::Normal, SourceKey::default()));
    assert!(waits.as_mut().now_or_never().is_none());
    assert_eq!(named(Scope::Urgent), [B]);
    table.round(&slots, "r");
    let turn = waits.now_or_never().expect("its turn");
    assert!(named(Scope::Urgent).is_empty());
    drop(turn);
    assert_eq!(named(Scope::Urgent), [B], "its place comes back");
    table.round(&slots, "r");
    assert_eq!(named(Scope::All), [A]);

    let other = relay();
    let mut waits = Box::pin(other.enter(A, &limits, Priority::Normal, SourceKey::default()));
    assert!(waits.as_mut().now_or_never().is_none());
    table.round(&other, "other");
    assert!(waits.now_or_never().is_none(), "an unnamed place stays held");
}

#[tokio::test]
async fn other_mail_gets_the_next_turn_and_the_next_token_before_bulk_mail() {
    let slots = relay();
    let mut table = Table::of(2, Some(60));
    let limits = limits(2);
    let mut bulk: Vec<_> =
        (0..5).map(|_| Box::pin(slots.enter(A, &limits, Priority::Bulk, SourceKey::default()))).collect();
    assert!(bulk.iter_mut().all(|turn| turn.now_or_never().is_none()));
    table.round(&slots, "r");
    let first = bulk.remove(0).now_or_never().expect("its turn");
    let second = bulk.remove(0).now_or_never().expect("its turn");
    let mut other = Box::pin(slots.enter(A, &limits, Priority::Normal, SourceKey::default()));
    assert!(other.as_mut().now_or_never().is_none());
    drop(first);
    let other = other.now_or_never().expect("it overtakes");
    let _wants = [&second, &other].map(|turn| turn.wants_token(TokenKind::Connection));
    table.round(&slots, "r");
    assert!(!second.spend(TokenKind::Connection));
    assert!(other.spend(TokenKind::Connection));
}

/// Returns `n` turns of one source at `A`, each with its slot.
fn connecting(slots: &SlotTable, table: &mut Table, n: usize) -> Vec<(Turn, Slot)> {
    let limits = limits(table.connections);
    let enter = |_| Box::pin(slots.enter(A, &limits, Priority::Normal, SourceKey::of("ignored")));
    let mut waiting: Vec<_> = (0..n).map(enter).collect();
    assert!(waiting.iter_mut().all(|turn| turn.now_or_never().is_none()));
    table.round(slots, "r1");
    let open = |turn: Turn| {
        let slot = turn.open().unwrap();
        (turn, slot)
    };
    waiting.into_iter().map(|turn| open(turn.now_or_never().unwrap())).collect()
}

#[tokio::test]
async fn the_youngest_stalled_connection_yields_to_another_source_and_not_to_its_own() {
    for connections in [1, 3] {
        let slots = relay();
        let mut table = Table::of(connections, None);
        let limits = limits(connections);
        let held = connecting(&slots, &mut table, connections as usize);
        let mut stalled: Vec<_> = held.iter().map(|(turn, _)| Box::pin(turn.until_displaced())).collect();
        let mut displaced = || stalled.iter_mut().position(|stall| stall.now_or_never().is_some());
        assert_eq!(displaced(), None);
        let mut waiters = Vec::new();
        for (source, expected) in [("ignored", None), ("other", Some(held.len() - 1))] {
            let mut waiter = Box::pin(slots.enter(A, &limits, Priority::Normal, SourceKey::of(source)));
            assert!((&mut waiter).now_or_never().is_none());
            waiters.push(waiter);
            table.renew(&slots, "r1");
            assert_eq!(displaced(), expected, "{source} of {connections}");
        }
    }
}

#[tokio::test]
async fn a_stalled_connection_yields_to_another_relay() {
    let one = relay();
    let two = relay();
    let mut table = Table::of(2, None);
    let limits = limits(2);
    let held = connecting(&one, &mut table, 2);
    let mut stalled: Vec<_> = held.iter().map(|(turn, _)| Box::pin(turn.until_displaced())).collect();
    let mut displaced = || stalled.iter_mut().position(|stall| stall.now_or_never().is_some());
    assert_eq!(displaced(), None);
    let mut waiter = Box::pin(two.enter(A, &limits, Priority::Normal, SourceKey::default()));
    assert!((&mut waiter).now_or_never().is_none());
    table.round(&two, "r2");
    table.renew(&one, "r1");
    assert_eq!(displaced(), Some(1));
}
