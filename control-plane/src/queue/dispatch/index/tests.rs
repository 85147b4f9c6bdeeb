//! Tests of how the delivery index handles stored times, effects and reservations.
mod builds;

use super::{relays::CLOCK_SAMPLE_LIFETIME_MS, *};
use crate::{
    queue::dispatch::{DeathLimit, sender},
    raft::EffectBatch,
};
use sealane_runtime::clock::{Gaps, Now};
use sealane_scheduler::{BloomFilter, Limit, Mail, SenderKey, Traits, WaitState, WorkItem};
use sealane_state_machine::{Effect, queries::StoredMessage};
use sealane_wire::v1::{self, recipient_record::State};

fn mail() -> Mail<'static> {
    Mail { destination: "example.org", sender: Box::leak(Box::default()), traits: Traits::default() }
}

#[test]
fn a_message_that_is_known_gets_no_second_reservation() {
    let group = GroupId(1);
    let id = MessageId::from_slice(&[1; 16]);
    let id = id.expect("16 bytes of shard 1");
    let mut index = Index::default();
    let build = index.follow(group, Some(1)).expect("a new shard");
    index.built(group, build);
    index.scheduler.worker("relay", 8);
    let limits = |_: &str| Limit { leases: 8, first: 8, rated: false };
    assert!(index.reserve(id, mail(), "relay", 0, &limits));
    assert!(!index.reserve(id, mail(), "relay", 0, &limits));
    let leased = Effect::Leased { id, epoch: 1, until_ms: 9000 };
    let batch = EffectBatch { group, applied: 1, effects: vec![leased] };
    index.effects(&batch, 9_000);
    // The relay did not get the reply, and repeats the enqueue.
    assert!(!index.reserve(id, mail(), "relay", 1, &limits));
}

const HOUR: u64 = 3_600_000;

fn id() -> MessageId {
    MessageId::from_slice(&[1; 16]).expect("16 bytes of shard 1")
}

fn built() -> Index {
    let mut index = Index::default();
    let build = index.follow(GroupId(1), Some(1)).expect("a new shard");
    index.built(GroupId(1), build);
    index
}

/// Builds a `TimeContext` with leases of 5 s and a retry delay of one minute.
fn at(wall_ms: u64, steady_ms: u64) -> TimeContext<'static> {
    TimeContext {
        now: Now { wall_ms, steady_ms },
        gaps: Gaps::default(),
        lease_ms: 5_000,
        death_limit: Some(DeathLimit { deaths: 2.try_into().expect("not 0"), tries_alone: true }),
        longest: &|_, attempts| u64::from(attempts > 0) * 60_000,
        tls_lifetime: &|_| HOUR,
    }
}

fn stored(recipient: v1::RecipientRecord) -> StoredMessage {
    StoredMessage {
        id: id(),
        record: v1::MessageRecord {
            envelope: Some(v1::Envelope {
                recipients: vec![v1::Recipient { mailbox: "a@example.org".into(), ..Default::default() }],
                ..Default::default()
            }),
            expires_at_ms: 1_000 * HOUR,
            ..Default::default()
        },
        recipients: vec![recipient],
    }
}

fn leased(until_ms: u64) -> StoredMessage {
    stored(v1::RecipientRecord {
        state: State::Leased.into(),
        attempts: 1,
        epoch: 7,
        lease_until_ms: until_ms,
        ..Default::default()
    })
}

fn over(index: &mut Index, steady_ms: u64) -> Vec<LeaseToRevoke> {
    let (leases, _) = index.expired(steady_ms, 0, 10);
    leases.into_values().flatten().collect()
}

#[test]
fn a_lease_that_is_found_lasts_its_whole_time_from_then_whatever_the_wall_clock_says() {
    for wall in [0, 10 * HOUR, 90_000 * HOUR] {
        let mut index = built();
        index.replace(id(), Some(&leased(10 * HOUR)), &at(wall, 1_000));
        assert_eq!(over(&mut index, 6_000), []);
        let found = over(&mut index, 6_001);
        assert_eq!(found.len(), 1, "by a clock that shows {wall}");
        assert_eq!(found[0].until_ms, 10 * HOUR);
    }
}

#[test]
fn reading_a_lease_again_does_not_prolong_it_and_a_renewal_does() {
    let mut index = built();
    index.replace(id(), Some(&leased(50)), &at(10, 1_000));
    index.replace(id(), Some(&leased(50)), &at(10 * HOUR, 5_000));
    assert_eq!(over(&mut index, 6_001).len(), 1);
    // The lease is renewed under a wall clock that was set back, so its stored deadline barely
    // moves.
    index.replace(id(), Some(&leased(51)), &at(0, 5_500));
    assert_eq!(over(&mut index, 10_500), []);
    assert_eq!(over(&mut index, 10_501)[0].until_ms, 51);
}

/// Connects a relay with credit for `credits` leases.
fn join(index: &mut Index, credits: u32) {
    let session = 1;
    let (events, _) = tokio::sync::mpsc::channel(1);
    let relay = Relay { session, events, since_ms: 0, clock_sample: None, displaced: Vec::new() };
    index.joined("relay", relay);
    index.credit("relay", Some(session), credits);
}

fn eight(_: &str) -> Limit {
    Limit { leases: 8, first: 8, rated: false }
}

fn leases_at(index: &mut Index, steady_ms: u64) -> usize {
    join(index, 8);
    index.assign(steady_ms, 10, &eight).len()
}

#[test]
fn nothing_waits_longer_than_its_pause_however_far_ahead_a_wrong_clock_put_it() {
    let waiting = |attempts, due_ms| {
        stored(v1::RecipientRecord { state: State::Waiting.into(), attempts, due_ms, ..Default::default() })
    };
    for (attempts, due, steady) in [
        // Due now, in a second and in ten years; the last case has never been attempted.
        (1, HOUR, 1_000),
        (1, HOUR + 1_000, 2_000),
        (1, 90_000 * HOUR, 61_000),
        (0, 90_000 * HOUR, 1_000),
    ] {
        let m = waiting(attempts, due);
        let mut index = built();
        index.replace(id(), Some(&m), &at(HOUR, 1_000));
        assert_eq!(leases_at(&mut index, steady - 1), 0, "{due} too early");
        assert_eq!(leases_at(&mut index, steady), 1, "{due} too late");
        // The check made when the lease is granted agrees.
        let then = at(HOUR + steady - 1_000, steady);
        assert!(then.is_attemptable("example.org", &m.recipients[0], 0), "{due}");
    }
    let early = waiting(1, HOUR + 30_000);
    assert!(!at(HOUR, 0).is_attemptable("example.org", &early.recipients[0], 0));
}

/// A message is not delivered before its release time (RFC 4865 section 4.2), unless its stored due
/// time is earlier.
#[test]
fn rfc4865_4_a_held_submission_waits_for_its_release() {
    for (due_ms, steady) in [(HOUR + 9_000, 10_000), (HOUR, 1_000)] {
        let mut m = stored(v1::RecipientRecord { state: State::Waiting.into(), due_ms, ..Default::default() });
        m.record.envelope.as_mut().expect("it has one").release_at_ms = HOUR + 9_000;
        let now = at(HOUR, 1_000);
        let free = now.is_attemptable("example.org", &m.recipients[0], HOUR + 9_000);
        assert_eq!(free, steady == 1_000);
        let mut index = built();
        index.replace(id(), Some(&m), &now);
        assert_eq!(leases_at(&mut index, steady - 1), 0);
        assert_eq!(leases_at(&mut index, steady), 1);
    }
}

#[test]
fn a_relays_clock_is_known_from_the_frame_that_took_the_shortest_way() {
    let mut index = built();
    leases_at(&mut index, 0);
    let mut clock_sample = |sent, received| {
        index.clock_sample("relay", 1, (sent, received));
        index.relays["relay"].clock_sample
    };
    assert_eq!(clock_sample(100, 1_000), Some((100, 1_000)));
    assert_eq!(clock_sample(600, 9_000), Some((100, 1_000)));
    assert_eq!(clock_sample(8_200, 9_050), Some((8_200, 9_050)));
    let later = 9_050 + CLOCK_SAMPLE_LIFETIME_MS + 1;
    assert_eq!(clock_sample(9_000, later), Some((9_000, later)));
}

#[test]
fn a_cancelled_reservation_always_refunds_its_credit() {
    for still_led in [true, false] {
        let mut index = built();
        join(&mut index, 1);
        assert!(index.reserve(id(), mail(), "relay", 0, &eight));
        assert_eq!(index.scheduler.credits("relay"), 0);
        if !still_led {
            index.follow(GroupId(1), None);
        }
        index.unreserve(id(), "relay");
        assert_eq!(index.scheduler.credits("relay"), 1, "led: {still_led}");
        assert!(!index.knows(id()));
    }
}

#[test]
fn a_lease_committed_after_its_shard_was_dropped_is_not_counted() {
    let mut index = built();
    let item = WorkItem { id: id(), destination: "example.org".into(), provider: None, provider_is_settled: false };
    index.follow(GroupId(1), None);
    index.granted(GroupId(1), &[item], 7, 9_000, 9_000);
    assert!(!index.knows(id()));
}

#[test]
fn the_floor_skips_deleted_messages_but_no_new_ones() {
    let group = GroupId(1);
    let at = |n: u8| {
        let mut bytes = [1; 16];
        bytes[1] = n;
        MessageId::from_slice(&bytes).expect("16 bytes of shard 1")
    };
    let arrives = |index: &mut Index, id| {
        let effects = vec![Effect::Message(id)];
        index.effects(&EffectBatch { group, applied: 1, effects }, 0);
    };
    let mut index = built();
    assert_eq!(index.search(group), None);
    index.searched(group, Some(at(5)));
    assert_eq!(index.floor(group), Some(at(5)));
    // The shard is empty, so any new message lowers the floor, even one with an old id from a slow
    // clock.
    index.search(group);
    index.searched(group, None);
    assert!(index.floor(group) > Some(at(255)));
    arrives(&mut index, at(3));
    arrives(&mut index, at(4));
    assert_eq!(index.floor(group), Some(at(3)));
    // A message that arrives during a search may be missed by it, and must still lower the floor.
    index.search(group);
    arrives(&mut index, at(7));
    index.searched(group, None);
    assert_eq!(index.floor(group), Some(at(7)));
}

#[test]
fn mail_without_a_submitter_counts_for_the_domain_that_it_is_from_however_that_is_written() {
    let from = |submitter: &str, reverse_path: &str| {
        let mut m = stored(v1::RecipientRecord::default());
        m.record.entry = Some(v1::EntryRecord { submitter: submitter.into(), ..Default::default() });
        if let Some(envelope) = &mut m.record.envelope {
            envelope.reverse_path = reverse_path.into();
        }
        sender::key(&m)
    };
    assert_eq!(from("", "a@Example.ORG"), from("", "b@example.org"));
    assert_eq!(from("", "a@example.org").submitter, "");
    assert_eq!(from("App", "a@example.org"), SenderKey::of_submitter("App"));
}

#[test]
fn mail_that_is_to_be_tried_now_ends_the_pause_of_its_destination() {
    use sealane_scheduler::{Attempt, BlockReason, LastError, PauseScope, Verdict};
    let mut index = built();
    join(&mut index, 8);
    let waiting = |due_ms| {
        stored(v1::RecipientRecord {
            state: State::Waiting.into(),
            attempts: 1,
            due_ms,
            last_reply: Some(v1::Reply {
                text: "connection refused".into(),
                remote: "mx".into(),
                ..Default::default()
            }),
            ..Default::default()
        })
    };
    index.replace(id(), Some(&waiting(0)), &at(10, 10));
    assert_eq!(index.assign(10, 9, &eight).len(), 1);
    let refused = Attempt {
        id: id(),
        epoch: 1,
        verdict: Verdict::Refused(PauseScope::Hop, LastError::default()),
        provider: None,
    };
    index.scheduler.report(refused, 10, 500, &eight);
    index.settle(GroupId(1), &[id()]);
    index.replace(id(), Some(&waiting(500)), &at(10, 10));
    let scheduler = &mut index.scheduler;
    assert_eq!(scheduler.block("example.org", 20, &eight), BlockReason::Paused(1_010));
    assert_eq!(scheduler.last_failure("example.org").map(|e| &*e.text), Some("mx: connection refused"));

    let batch =
        EffectBatch { group: GroupId(1), applied: 2, effects: vec![Effect::Retried(id()), Effect::Message(id())] };
    assert_eq!(index.effects(&batch, 0), [id()]);
    assert!(index.relays_to_tell_of_retry().is_empty());
    index.replace(id(), Some(&waiting(20)), &at(20, 20));
    assert_eq!(index.relays_to_tell_of_retry().len(), 1);
    assert!(index.relays_to_tell_of_retry().is_empty());
    assert_eq!(index.assign(20, 9, &eight).len(), 1);
}

#[test]
fn mail_whose_tls_fails_has_the_shorter_time_of_the_policy() {
    let waiting = |origin: v1::reply::Origin| {
        stored(v1::RecipientRecord {
            state: State::Waiting.into(),
            attempts: 1,
            due_ms: 50 * HOUR,
            last_reply: Some(v1::Reply { origin: origin.into(), ..Default::default() }),
            ..Default::default()
        })
    };
    for (origin, expired) in [(v1::reply::Origin::Tls, vec![id()]), (v1::reply::Origin::Unreachable, Vec::new())] {
        let mut index = built();
        index.replace(id(), Some(&waiting(origin)), &at(HOUR - 10, 0));
        assert_eq!(index.expired(9, 0, 10).1, []);
        assert_eq!(index.expired(10, 0, 10).1, expired, "{origin:?}");
    }
}

#[test]
fn a_message_is_found_by_each_of_its_recipients_however_they_stand() {
    let waiting =
        |due_ms| v1::RecipientRecord { state: State::Waiting.into(), attempts: 1, due_ms, ..Default::default() };
    let mut m = stored(waiting(5_000));
    let standings = |m: &StoredMessage, to: &str| {
        let mut index = built();
        index.replace(id(), Some(m), &at(0, 0));
        let wanted = BloomFilter::default().with_recipient(to);
        let all = index.candidates(GroupId(1), &wanted, "example.org", 0);
        let found = all.expect("built").into_iter().filter(|c| c.ids == [id()]);
        found.map(|c| c.wait_state).collect::<Vec<_>>()
    };
    assert_eq!(standings(&m, "a@exa"), [WaitState::Deferred]);
    assert_eq!(standings(&m, "bobby@"), []);
    let envelope = m.record.envelope.as_mut().expect("it has one");
    envelope.recipients.push(v1::Recipient { mailbox: "Bobby@example.org".into(), ..Default::default() });
    m.recipients.push(waiting(0));
    assert_eq!(standings(&m, "bobby@"), [WaitState::Unknown]);
}

#[test]
fn a_relay_gets_one_suspect_at_a_time_and_other_mail_is_not_delayed() {
    let mut index = built();
    for name in ["r1", "r2"] {
        let relay = Relay {
            session: 1,
            events: tokio::sync::mpsc::channel(1).0,
            since_ms: 0,
            clock_sample: None,
            displaced: Vec::new(),
        };
        index.joined(name, relay);
        index.credit(name, Some(1), 100);
    }
    // Messages 1 to 9 are suspects, 10 to 12 are not.
    for n in 1..=12 {
        let mut message = stored(v1::RecipientRecord {
            state: State::Waiting.into(),
            dead_holders: u32::from(n < 10),
            ..Default::default()
        });
        let mut raw = [1; 16];
        raw[15] = n;
        message.id = MessageId::from_slice(&raw).expect("16 bytes of shard 1");
        index.replace(message.id, Some(&message), &at(0, 0));
    }
    let limits = |_: &str| Limit { leases: 100, first: 100, rated: false };
    // Assigns work, and returns the relays that got suspects, those suspects, and the number of
    // other messages.
    let assign = |index: &mut Index, now_ms| {
        index.scheduler.limits_changed();
        let mut relays = Vec::new();
        let mut suspects = Vec::new();
        let mut others = 0;
        for batch in index.assign(now_ms, 100, &limits) {
            for item in batch.items {
                if item.id.as_bytes()[15] < 10 {
                    relays.push(batch.relay.clone());
                    suspects.push(item.id);
                } else {
                    others += 1;
                }
            }
        }
        (relays.join(" "), suspects, others)
    };
    let (relays, suspects, others) = assign(&mut index, 0);
    assert_eq!((relays.as_str(), others), ("r1 r2", 3));
    assert_eq!(assign(&mut index, 1).0, "");
    // The suspect of r1 is delivered.
    index.settle(GroupId(1), &suspects[..1]);
    index.replace(suspects[0], None, &at(0, 1_000));
    assert_eq!(assign(&mut index, 1_000).0, "r1");
    // The suspect of r2 has a slow destination, so r2 gets another only after the isolation time.
    assert_eq!(assign(&mut index, 1_999).0, "");
    assert_eq!(assign(&mut index, 2_000).0, "r2");
}

#[test]
fn a_message_that_is_tried_alone_has_its_whole_pause_and_shares_its_relay_with_no_suspect() {
    let mut index = built();
    let add = |index: &mut Index, n: u8, dead_holders, due_ms| {
        let state = State::Waiting.into();
        let mut message =
            stored(v1::RecipientRecord { state, attempts: 3, dead_holders, due_ms, ..Default::default() });
        let mut raw = [1; 16];
        raw[15] = n;
        message.id = MessageId::from_slice(&raw).expect("16 bytes of shard 1");
        index.replace(message.id, Some(&message), &at(0, 0));
        message.id
    };
    let finish = |index: &mut Index, id| {
        index.settle(GroupId(1), &[id]);
        index.replace(id, None, &at(0, 0));
    };
    let leases = |index: &mut Index, seconds: u64| {
        index.scheduler.limits_changed();
        leases_at(index, seconds * 1000)
    };
    // This pause is longer than the destination's retry delay.
    let alone = add(&mut index, 1, 3, 240_000);
    assert_eq!(leases(&mut index, 200), 0);
    let slow = add(&mut index, 2, 1, 0);
    assert_eq!([230, 240].map(|second| leases(&mut index, second)), [1, 0]);
    finish(&mut index, slow);
    assert_eq!(leases(&mut index, 241), 1);
    add(&mut index, 3, 1, 0);
    assert_eq!(leases(&mut index, 300), 0);
    add(&mut index, 4, 0, 0);
    assert_eq!(leases(&mut index, 301), 1, "other mail is not delayed");
    finish(&mut index, alone);
    assert_eq!(leases(&mut index, 302), 1);
}

#[test]
fn a_suspect_keeps_its_submitter() {
    let mut suspect =
        stored(v1::RecipientRecord { state: State::Waiting.into(), dead_holders: 1, ..Default::default() });
    suspect.record.entry = Some(v1::EntryRecord { submitter: "shop".into(), ..Default::default() });
    let key = sender::key(&suspect);
    assert_eq!((key.submitter.as_str(), key.is_suspect), ("shop", true));
}

#[test]
fn a_held_recipient_does_not_make_a_deferred_one_due() {
    let recipient =
        |state: State, due_ms| v1::RecipientRecord { state: state.into(), attempts: 1, due_ms, ..Default::default() };
    let mut m = stored(recipient(State::Held, HOUR));
    m.recipients.push(recipient(State::Waiting, HOUR + 30_000));
    let envelope = m.record.envelope.as_mut().expect("an envelope");
    envelope.recipients.extend_from_within(..);
    let mut index = built();
    index.replace(id(), Some(&m), &at(HOUR, 1_000));
    assert_eq!(leases_at(&mut index, 30_999), 0);
    assert_eq!(leases_at(&mut index, 31_000), 1);
}
