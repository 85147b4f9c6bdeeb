use super::*;
use proptest::prelude::*;

const SECOND: u64 = 1_000;
const HOUR: u64 = 3_600_000;

fn at(ms: u64) -> Now {
    Now { wall_ms: ms, steady_ms: ms }
}

fn event(sequence: u64) -> v1::Event {
    v1::Event { sequence, ..Default::default() }
}

/// Returns an outbox that has read the events 1 to `last`, which all happened at time 0.
fn with_events(last: u64) -> Outbox {
    let mut outbox = Outbox::default();
    (1..=last).for_each(|n| outbox.add(&event(n), true, at(0)));
    outbox
}

/// Makes every attempt that is due at `ms`, one after another, and returns their events.
fn attempt(outbox: &mut Outbox, ms: u64, status: impl Fn(u64) -> u16) -> Vec<u64> {
    let mut sent = Vec::new();
    while let Some(sequence) = outbox.next_attempt(at(ms)) {
        outbox.finish(sequence, Outcome::of_status(status(sequence)), at(ms));
        sent.push(sequence);
    }
    sent
}

/// Returns the seconds in `0..=last` at which an attempt is made that gets `status`.
fn attempt_times(outbox: &mut Outbox, last: u64, status: u16) -> Vec<u64> {
    let is_attempted = |s: &u64| !attempt(outbox, s * SECOND, |_| status).is_empty();
    (0..=last).filter(is_attempted).collect()
}

#[test]
fn requests_are_bounded_and_progress_covers_those_in_flight() {
    let mut outbox = with_events(20);
    let sent: Vec<u64> = std::iter::from_fn(|| outbox.next_attempt(at(0))).collect();
    assert_eq!(sent, [1, 2, 3, 4, 5, 6, 7, 8]);
    assert_eq!(outbox.read_after(), None);
    outbox.finish(3, Outcome::Delivered, at(0));
    let progress = outbox.progress();
    assert_eq!(progress.position, 8);
    assert_eq!(progress.unfinished, [1, 2, 4, 5, 6, 7, 8]);
    assert_eq!(outbox.next_attempt(at(0)), Some(9));
}

#[test]
fn unwanted_events_move_the_position_without_a_request() {
    let mut outbox = Outbox::default();
    (1..=3).for_each(|n| outbox.add(&event(n), n == 2, at(0)));
    assert_eq!(outbox.progress().position, 1);
    assert_eq!(attempt(&mut outbox, 0, |_| 200), [2]);
    assert_eq!(outbox.progress().position, 3);
}

#[test]
fn refused_events_hold_up_no_others() {
    let mut outbox = with_events(1000);
    let sent = attempt(&mut outbox, 0, |n| if n <= 900 { 500 } else { 200 });
    assert_eq!(sent.len(), 1000);
    assert_eq!(outbox.totals.delivered, 100);
    assert_eq!(outbox.progress().unfinished.len(), 900);
}

#[test]
fn an_event_is_retried_at_doubling_intervals_for_three_days() {
    let mut outbox = with_events(1);
    let times = attempt_times(&mut outbox, 4 * 86_400, 400);
    assert_eq!(times[..6], [0, 1, 2, 4, 8, 16]);
    assert!(times.windows(2).all(|pair| pair[1] - pair[0] <= 900));
    let last = times.last().unwrap() * SECOND;
    assert!((LIFETIME_MS..LIFETIME_MS + MAX_RETRY_DELAY_MS).contains(&last));
    assert_eq!((outbox.totals.given_up, outbox.totals.last_loss_ms), (1, last));
    assert_eq!(outbox.totals.last_failure, "HTTP status 400");
    assert!(outbox.progress().unfinished.is_empty());
}

#[test]
fn an_endpoint_that_is_down_is_only_probed_and_gets_everything_when_it_is_back() {
    let mut outbox = with_events(1000);
    assert_eq!(attempt(&mut outbox, 0, |_| 503).len(), 5);
    let times = attempt_times(&mut outbox, 200, 503);
    assert_eq!(times, [1, 2, 4, 8, 16, 32, 64, 124, 184]);
    assert!(outbox.progress().unfinished.len() <= 14);
    attempt(&mut outbox, 400 * SECOND, |_| 200);
    assert_eq!(outbox.totals.delivered, 1000);
}

#[test]
fn the_backlog_of_a_dead_endpoint_is_given_up_after_three_days() {
    let mut outbox = with_events(20_000);
    let mut given_up_after = |minutes: std::ops::Range<u64>| {
        minutes.for_each(|m| drop(attempt(&mut outbox, m * 60 * SECOND, |_| 503)));
        outbox.totals.given_up
    };
    assert_eq!(given_up_after(0..3 * 1440), 0);
    assert_eq!(given_up_after(3 * 1440..3 * 1440 + 1), 20_000);
    assert_eq!(outbox.progress().position, 20_000);
}

#[test]
fn old_events_survive_a_brief_failure() {
    let mut outbox = with_events(100);
    attempt(&mut outbox, 10 * LIFETIME_MS, |_| 503);
    attempt(&mut outbox, 10 * LIFETIME_MS + HOUR / 2, |_| 200);
    assert_eq!((outbox.totals.delivered, outbox.totals.given_up), (100, 0));
}

#[test]
fn beyond_the_limit_of_unfinished_events_the_others_wait_and_none_is_dropped() {
    let mut outbox = with_events(10_050);
    assert_eq!(attempt(&mut outbox, 0, |_| 500).len(), MAX_UNFINISHED);
    assert_eq!(outbox.progress().position, 10_000);
    attempt(&mut outbox, SECOND, |_| 200);
    assert_eq!(outbox.totals.delivered, 10_050);
}

#[test]
fn events_that_left_the_log_are_counted() {
    let progress = v1::WebhookProgress { position: 10, unfinished: vec![2, 4], ..Default::default() };
    let mut outbox = Outbox::resume(progress, &BTreeMap::from([(4, 0)]), at(0));
    assert_eq!(outbox.totals.overtaken, 1);
    assert_eq!(outbox.next_attempt(at(0)), Some(4));
    outbox.finish(4, Outcome::Overtaken, at(0));
    outbox.skip_to(11, at(0));
    assert_eq!(outbox.totals.overtaken, 2);
    outbox.add(&event(16), true, at(5));
    assert_eq!((outbox.totals.overtaken, outbox.totals.last_loss_ms), (7, 5));
    assert_eq!(outbox.progress().position, 15);
}

proptest! {
    #[test]
    fn no_order_of_failures_commits_and_failovers_loses_an_event(
        steps in prop::collection::vec((0u8..8, any::<usize>()), 0..400),
    ) {
        const LAST: u64 = 60;
        let times: BTreeMap<u64, u64> = (1..=LAST).map(|n| (n, 0)).collect();
        let read = |outbox: &mut Outbox| {
            if let Some(after) = outbox.read_after() {
                (after + 1..=LAST).take(7).for_each(|n| outbox.add(&event(n), true, at(0)));
            }
        };
        let mut outbox = Outbox::default();
        let mut stored = v1::WebhookProgress::default();
        let mut in_flight = Vec::new();
        let mut received = BTreeSet::new();
        let mut ms = 0;
        for (step, choice) in steps {
            ms += 300;
            read(&mut outbox);
            match step {
                0 => stored = outbox.progress(),
                1 => {
                    in_flight.clear();
                    outbox = Outbox::resume(stored.clone(), &times, at(ms));
                }
                2..=4 if !in_flight.is_empty() => {
                    let index = choice % in_flight.len();
                    let sequence: u64 = in_flight.swap_remove(index);
                    let status = [200, 500, 503][usize::from(step - 2)];
                    received.extend((status == 200).then_some(sequence));
                    outbox.finish(sequence, Outcome::of_status(status), at(ms));
                }
                _ => in_flight.extend(outbox.next_attempt(at(ms))),
            }
        }
        let mut outbox = Outbox::resume(stored, &times, at(ms));
        for _ in 0..LAST {
            read(&mut outbox);
            received.extend(attempt(&mut outbox, ms, |_| 200));
        }
        prop_assert_eq!(received, (1..=LAST).collect::<BTreeSet<u64>>());
    }
}
