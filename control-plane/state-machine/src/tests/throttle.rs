//! Tests of cluster-wide throttling: a client waits equally long whichever relay it connects to.
use super::*;
use v1::{login_step::Step, throttle_question::About};

const HOUR: u64 = 3_600_000;
const ALICE: &str = "alice";
const HOME: &str = "home";
const CAFE: &str = "cafe";

fn start() -> Log {
    Log { now: 1_000 * HOUR, ..Log::default() }
}

/// Answers a question through the log, and checks that the read-only query agrees if it has an
/// answer.
fn ask(log: &mut Log, about: About) -> u64 {
    let about = Some(about);
    let question = v1::ThrottleQuestion { about };
    let alone = queries::throttled(&log.tables, &question, log.now).unwrap();
    let op = Op::Throttle(v1::ThrottleRequest { questions: vec![question] });
    match log.commit_in(GroupId::META, op, 0) {
        Answer::Throttle(reply) => {
            let wait = reply.wait_ms[0];
            assert!(alone.is_none_or(|alone| alone == wait), "{alone:?} {wait}");
            wait
        }
        other => panic!("{other:?}"),
    }
}

fn mail(log: &mut Log, key: &str, most: u32, per_ms: u64) -> u64 {
    let key = Bytes::copy_from_slice(key.as_bytes());
    let rate = v1::MailRate { key, most, per_ms };
    ask(log, About::Rate(rate))
}

fn greylisted(log: &mut Log, sender: &str, message: &str) -> u64 {
    let mail = v1::GreylistedMail {
        sender: Bytes::copy_from_slice(sender.as_bytes()),
        message: Bytes::copy_from_slice(message.as_bytes()),
        delay_ms: 300_000,
    };
    ask(log, About::Greylisted(mail))
}

fn login(log: &mut Log, network: &str, name: &str, step: Step) -> u64 {
    let step = v1::LoginStep {
        network: Bytes::copy_from_slice(network.as_bytes()),
        name: Bytes::copy_from_slice(name.as_bytes()),
        step: step.into(),
    };
    ask(log, About::Login(step))
}

fn begins(log: &mut Log, network: &str, name: &str) -> u64 {
    login(log, network, name, Step::Begins)
}

fn fails(log: &mut Log, network: &str, name: &str) {
    login(log, network, name, Step::Failed);
}

fn rows(log: &Log) -> usize {
    let rows = log.tables.scan(Table::Throttle, b"", b"", usize::MAX);
    rows.unwrap().len()
}

#[test]
fn a_rate_allows_a_burst_and_then_one_message_per_interval() {
    let mut log = start();
    let burst: Vec<u64> = (0..5).map(|_| mail(&mut log, "a", 4, HOUR)).collect();
    assert_eq!(burst, [0, 0, 0, 0, HOUR / 4]);
    assert_eq!(mail(&mut log, "b", 4, HOUR), 0, "it has its own");
    log.now += HOUR / 4 - 1;
    assert_eq!(mail(&mut log, "a", 4, HOUR), 1);
    log.now += 1;
    let next = [0, HOUR / 4].map(|_| mail(&mut log, "a", 4, HOUR));
    assert_eq!(next, [0, HOUR / 4]);
    // Changing the rate does not forget the mail already sent.
    assert_eq!(mail(&mut log, "a", 2, HOUR), HOUR / 2);
    log.now += HOUR;
    let again: Vec<u64> = (0..5).map(|_| mail(&mut log, "a", 4, HOUR)).collect();
    assert_eq!(again, [0, 0, 0, 0, HOUR / 4]);
}

#[test]
fn a_clock_that_was_ahead_holds_nobody_up() {
    let mut log = start();
    log.now += 1_000 * HOUR;
    for _ in 0..2 {
        mail(&mut log, "a", 2, HOUR);
        greylisted(&mut log, "s", "m");
    }
    for _ in 0..9 {
        fails(&mut log, HOME, ALICE);
        begins(&mut log, HOME, ALICE);
    }
    log.now -= 1_000 * HOUR;
    assert!(mail(&mut log, "a", 2, HOUR) <= HOUR);
    assert!(greylisted(&mut log, "s", "m") <= 300_000);
    assert_eq!(begins(&mut log, HOME, ALICE), 0);
}

#[test]
fn greylisted_mail_passes_when_it_comes_again_and_its_sender_is_known_then() {
    let mut log = start();
    assert_eq!(greylisted(&mut log, "s", "m"), 300_000);
    log.now += 299_000;
    assert_eq!(greylisted(&mut log, "s", "m"), 1_000);
    assert_eq!(greylisted(&mut log, "s", "other"), 300_000);
    log.now += 1_000;
    assert_eq!(greylisted(&mut log, "s", "m"), 0);
    assert_eq!(greylisted(&mut log, "s", "third"), 0);
    assert_eq!(greylisted(&mut log, "t", "m"), 300_000, "somebody else");
    // A sender that keeps sending stays known.
    for _ in 0..4 {
        log.now += 30 * 24 * HOUR;
        assert_eq!(greylisted(&mut log, "s", "fourth"), 0);
    }
    log.now += 36 * 24 * HOUR;
    assert_eq!(greylisted(&mut log, "s", "fifth"), 300_000);
}

#[test]
fn distributed_password_guessing_does_not_lock_out_the_user() {
    let mut log = start();
    login(&mut log, HOME, ALICE, Step::Succeeded);
    for n in 0..100 {
        let guesser = format!("guesser {}", n % 50);
        if begins(&mut log, &guesser, ALICE) <= 30_000 {
            fails(&mut log, &guesser, ALICE);
        }
    }
    assert_eq!(begins(&mut log, HOME, ALICE), 0);
    // From an unknown network the user waits only four seconds, however many attackers are
    // guessing.
    assert_eq!(begins(&mut log, CAFE, ALICE), 4_000);
}

#[test]
fn one_password_guesser_gets_few_attempts_an_hour() {
    let mut log = start();
    let end = log.now + HOUR;
    let mut tried = 0;
    while log.now < end {
        let wait = begins(&mut log, CAFE, ALICE);
        if wait > 30_000 {
            log.now += 1_000;
            continue;
        }
        log.now += wait;
        tried += 1;
        fails(&mut log, CAFE, ALICE);
    }
    assert!((200..=250).contains(&tried), "{tried}");
    log.now += HOUR + 1;
    assert_eq!(begins(&mut log, CAFE, ALICE), 0, "he is forgotten");
}

#[test]
fn many_logins_at_once_are_answered_one_by_one_and_then_turned_away() {
    let mut log = start();
    for _ in 0..10 {
        fails(&mut log, HOME, ALICE);
    }
    let waits: Vec<u64> = (0..4).map(|_| begins(&mut log, HOME, ALICE)).collect();
    assert_eq!(waits, [0, 16_000, 32_000, 32_000]);
    log.now += 40_000;
    assert_eq!(begins(&mut log, HOME, ALICE), 0);
    login(&mut log, HOME, ALICE, Step::Succeeded);
    let waits = [0; 2].map(|_| begins(&mut log, HOME, ALICE));
    assert_eq!(waits, [0, 0], "the right password ends it");
}

#[test]
fn who_tries_many_names_slows_only_his_network_and_nobody_who_is_known_there() {
    let mut log = start();
    login(&mut log, HOME, ALICE, Step::Succeeded);
    for n in 0..30 {
        fails(&mut log, HOME, &format!("name {n}"));
    }
    assert_eq!(begins(&mut log, HOME, "bob"), 0);
    assert_eq!(begins(&mut log, HOME, "carol"), 1_000);
    assert_eq!(begins(&mut log, HOME, ALICE), 0);
    assert_eq!(begins(&mut log, CAFE, "dave"), 0);
}

#[test]
fn what_is_over_is_forgotten() {
    let mut log = start();
    for n in 0..300 {
        mail(&mut log, &format!("early {n}"), 1, HOUR);
    }
    assert_eq!(rows(&log), 601);
    log.now += 2 * HOUR;
    for n in 0..100 {
        mail(&mut log, &format!("late {n}"), 1, HOUR);
    }
    assert_eq!(rows(&log), 201);
}

#[test]
fn wrong_questions_are_refused_and_change_nothing() {
    let mut log = start();
    let rate = |key: &'static [u8], most, per_ms| v1::MailRate { key: Bytes::from_static(key), most, per_ms };
    let about = [
        Some(About::Rate(rate(b"", 1, 1))),
        Some(About::Rate(rate(b"a", 0, 1))),
        Some(About::Rate(rate(b"a", 1, 0))),
        Some(About::Rate(rate(&[7; 65], 1, 1))),
        Some(About::Login(v1::LoginStep::default())),
        None,
    ];
    for about in about {
        let questions = vec![v1::ThrottleQuestion { about }];
        let op = Op::Throttle(v1::ThrottleRequest { questions });
        let answer = log.commit_in(GroupId::META, op, 0);
        assert!(matches!(answer, Answer::Refused(_)), "{answer:?}");
    }
    assert_eq!(rows(&log), 0);
}

#[test]
fn unauthenticated_clients_cannot_grow_the_table_beyond_its_limit() {
    let mut log = start();
    mail(&mut log, "long", 1, 9 * HOUR);
    for thousand in 0..102_u32 {
        let question = |n: u32| {
            let rate = v1::MailRate {
                key: Bytes::copy_from_slice(&(1_000 * thousand + n).to_be_bytes()),
                most: 1,
                per_ms: HOUR,
            };
            let about = Some(About::Rate(rate));
            v1::ThrottleQuestion { about }
        };
        let questions = (0..1_000).map(question).collect();
        log.commit_in(GroupId::META, Op::Throttle(v1::ThrottleRequest { questions }), 0);
    }
    assert_eq!(rows(&log), 2 * 100_000 + 1);
    // The record that expires last has survived the eviction.
    assert!(mail(&mut log, "long", 1, 9 * HOUR) > 0);
}

/// Greylists `thousands` times 1,000 new triplets, 100 a second. Returns how many were not deferred.
fn flood(log: &mut Log, thousands: u32) -> usize {
    let mut passed = 0;
    for _ in 0..thousands {
        log.now += 10_000;
        let question = |n: u64| {
            let key = Bytes::copy_from_slice(&(log.now + n).to_be_bytes());
            let mail = v1::GreylistedMail { sender: key.clone(), message: key, delay_ms: 300_000 };
            let about = Some(About::Greylisted(mail));
            v1::ThrottleQuestion { about }
        };
        let questions = (0..1_000).map(question).collect();
        let op = Op::Throttle(v1::ThrottleRequest { questions });
        let Answer::Throttle(reply) = log.commit_in(GroupId::META, op, 0) else { panic!() };
        passed += reply.wait_ms.iter().filter(|wait| **wait == 0).count();
    }
    passed
}

#[test]
fn a_flood_of_new_triplets_does_not_push_out_a_retry_from_cluster_version_4() {
    let mut log = start();
    greylisted(&mut log, "s", "evicted under version 3");
    flood(&mut log, 1);
    log.now += 1_000;
    for message in ["prompt", "slow", "too late"] {
        greylisted(&mut log, message, message);
    }
    assert_eq!(flood(&mut log, 99), 0);
    assert_eq!(rows(&log), 2 * 100_000 + 1, "older members have no filter");
    assert_eq!(greylisted(&mut log, "s", "evicted under version 3"), 300_000);

    let upgraded = v1::RecordClusterVersionOp { version: 4 };
    log.commit_in(GroupId::META, Op::RecordClusterVersion(upgraded), 0);
    assert_eq!(flood(&mut log, 2), 0);
    let greylist = log.tables.scan(Table::Throttle, &[2], &[3], usize::MAX);
    let greylist = greylist.unwrap();
    assert_eq!(greylist.len(), 100_000);
    assert!(!greylist.iter().any(|(key, _)| key.ends_with(b"prompt")));
    assert_eq!(greylisted(&mut log, "prompt", "prompt"), 0);
    assert_eq!(greylisted(&mut log, "prompt", "the next message"), 300_000);
    assert_eq!(greylisted(&mut log, "new", "new"), 300_000);
    log.now += 47 * HOUR;
    assert_eq!(greylisted(&mut log, "slow", "slow"), 0);
    log.now += 26 * HOUR;
    assert_eq!(greylisted(&mut log, "too late", "too late"), 300_000);
}
