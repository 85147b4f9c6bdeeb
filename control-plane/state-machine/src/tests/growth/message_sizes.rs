//! The space that a typical message takes, from which docs/reference/sizes.md calculates its sizes, and the
//! measurements of a shard that `doctor` relies on.
use crate::{
    cluster_version::CLUSTER_VERSION,
    queries::capacity::{QUEUED_MESSAGE_BYTES, QUEUED_RECIPIENT_BYTES},
    tests::{
        groups::{DAY, Groups, HOUR, bytes_of},
        *,
    },
};

/// The row with the key of a stored body, which the store adds to the rows that are measured here.
const BODY_KEY_BYTES: u64 = 90;

fn one_shard() -> Groups {
    let mut groups = Groups::new(1);
    let version = CLUSTER_VERSION;
    let op = v1::RecordClusterVersionOp { version };
    groups.commit(1, Op::RecordClusterVersion(op));
    groups
}

fn tls(server_name: &str, verification: &str) -> v1::TlsFacts {
    v1::TlsFacts {
        version: "TLSv1.3".into(),
        cipher: "TLS_AES_256_GCM_SHA384".into(),
        group: "X25519".into(),
        server_name: server_name.into(),
        verification: verification.into(),
        ..Default::default()
    }
}

/// Enqueues a submitter's message of `size` bytes, with names and addresses of ordinary lengths.
fn submit(groups: &mut Groups, recipients: u32, size: usize) -> MessageId {
    let (id, mut op) = groups.new_message(1);
    let recipient = |n| v1::Recipient {
        mailbox: format!("firstname.lastname{n}@partner.example"),
        notify: 16,
        ..Default::default()
    };
    op.envelope = Some(v1::Envelope {
        reverse_path: "notifications@shop.example".into(),
        recipients: (0..recipients).map(recipient).collect(),
        ..Default::default()
    });
    op.entry = op.entry.map(|entry| v1::EntryRecord {
        listener: "submission".into(),
        peer: "198.51.100.17:49152".into(),
        helo: "app-1.shop.example".into(),
        tls: Some(tls("mail.shop.example", "none")),
        submitter: "webshop".into(),
        rule: "Submitter/webshop".into(),
        policy_revision: 200,
        relay: "relay-node-1".into(),
        accepted_at_ms: groups.now,
        message_id: format!("{:036}@shop.example", groups.index),
        relay_trace: entry.relay_trace.map(|trace| v1::RelayTrace {
            key: 1,
            at_ms: groups.now,
            covers: size.to_string(),
            ..trace
        }),
        ..entry
    });
    op.size = size as u64;
    op.sha256 = vec![7; 32].into();
    groups.commit_with(1, Op::Enqueue(op), size);
    id
}

fn attempt(groups: &mut Groups, id: MessageId, recipients: u32, outcome: Outcome) {
    let lease = v1::LeaseOp {
        holder: "relay-node-1".into(),
        until_ms: groups.now + HOUR,
        items: vec![v1::LeaseItem { id: bytes_of(id), recipients: (0..recipients).collect() }],
    };
    groups.commit(1, Op::Lease(lease));
    let (code, enhanced, text) = match outcome {
        Outcome::Delivered => (250, "2.0.0", "Ok: queued as 4Zx8kL2mQ9z1vR7tB"),
        _ => (451, "4.3.0", "Temporary failure, try again later"),
    };
    let result = |recipient| v1::RecipientResult {
        recipient,
        outcome: outcome.into(),
        reply: Some(v1::Reply {
            code,
            enhanced: enhanced.into(),
            text: text.into(),
            remote: "mx1.partner.example [203.0.113.25]:25".into(),
            origin: v1::reply::Origin::Host.into(),
            tls_row: "D15".into(),
            ..Default::default()
        }),
        tls: Some(v1::TlsFacts { peer_certificate_sha256: vec![7; 32].into(), ..tls("mx1.partner.example", "webpki") }),
        retry_at_ms: groups.now,
        ..Default::default()
    };
    let results = v1::ResultsOp {
        id: bytes_of(id),
        epoch: groups.index,
        results: (0..recipients).map(result).collect(),
        dsn: None,
    };
    groups.commit(1, Op::Results(results));
}

fn deliver(groups: &mut Groups, messages: u64, recipients: u32, size: usize) {
    for _ in 0..messages {
        let id = submit(groups, recipients, size);
        attempt(groups, id, recipients, Outcome::Delivered);
    }
}

/// Returns the bytes in `tables` for each message that has had attempts with these `outcomes`.
fn bytes_per_message(recipients: u32, outcomes: &[Outcome], tables: &[Table]) -> u64 {
    const MESSAGES: u64 = 500;
    let mut groups = one_shard();
    let bytes = |groups: &Groups| tables.iter().map(|t| groups.bytes(*t)).sum::<u64>();
    let before = bytes(&groups);
    for _ in 0..MESSAGES {
        let id = submit(&mut groups, recipients, 50_000);
        for outcome in outcomes {
            attempt(&mut groups, id, recipients, *outcome);
        }
    }
    (bytes(&groups) - before) / MESSAGES
}

#[test]
fn a_message_takes_as_much_space_as_the_manual_says() {
    let delivered = |tables: &[Table]| bytes_per_message(1, &[Outcome::Delivered], tables);
    let history = delivered(&[Table::History, Table::HistoryIndex]);
    let trace = delivered(&[Table::TraceBatch]);
    let events = delivered(&[Table::Event]);
    let deferred =
        |recipients, attempts| bytes_per_message(recipients, &vec![Outcome::Deferred; attempts], &Table::ALL);
    let queued = deferred(1, 1);
    let recipient = deferred(2, 1) - queued;
    // The third attempt writes no event.
    let retry = deferred(1, 3) - deferred(1, 2);
    assert_eq!([history, trace, events, queued, recipient, retry], [773, 82, 451, 1604, 357, 264]);
    assert_eq!((QUEUED_MESSAGE_BYTES, QUEUED_RECIPIENT_BYTES), (queued - recipient + BODY_KEY_BYTES, recipient));
}

fn measure(groups: &Groups) -> v1::ShardCapacity {
    queries::capacity(groups.of(1), ShardId::new(1).unwrap(), groups.now).unwrap()
}

fn queued_bytes(recipients: u64, size: u64) -> u64 {
    size + QUEUED_MESSAGE_BYTES + recipients * QUEUED_RECIPIENT_BYTES
}

/// Cuts the history to `messages`, and the event log to twice as many.
fn cut(groups: &mut Groups, messages: u64) {
    let history = v1::SweepOp { history_messages: messages, limit: 1000, ..Default::default() };
    groups.sweep(1, history);
    let events = v1::SweepEventsOp { max_events: 2 * messages, limit: 1000, ..Default::default() };
    groups.commit(1, Op::SweepEvents(events));
}

#[test]
fn a_shard_that_counts_nothing_has_no_rate_and_a_new_one_has_a_rate_of_zero() {
    assert_eq!(measure(&Groups::new(1)).recent, None);
    let mut groups = one_shard();
    groups.now += HOUR;
    let recent = v1::RecentMail { period_ms: HOUR, ..Default::default() };
    let expected = v1::ShardCapacity { shard: 1, recent: Some(recent), ..Default::default() };
    assert_eq!(measure(&groups), expected);
}

#[test]
fn the_last_day_counts_with_the_sizes_of_each_hour_whether_its_mail_is_queued_or_not() {
    let mut groups = one_shard();
    deliver(&mut groups, 30, 1, 900_000);
    groups.now += 2 * DAY;
    deliver(&mut groups, 1, 1, 500_000);
    groups.now += HOUR / 2;
    deliver(&mut groups, 99, 1, 1000);
    groups.now += HOUR;
    for _ in 0..20 {
        submit(&mut groups, 3, 70_000);
    }
    let expected = v1::RecentMail {
        period_ms: DAY,
        messages: 120,
        // The busiest interval stands for its hour.
        bytes: 100 * queued_bytes(1, 1000) + 20 * queued_bytes(3, 70_000),
        events: 220,
    };
    assert_eq!(measure(&groups).recent, Some(expected));
}

#[test]
fn a_cut_shortens_the_reach_of_all_records_and_leaves_the_rate_as_it_is() {
    let mut groups = one_shard();
    for _ in 0..10 {
        deliver(&mut groups, 20, 1, 1000);
        groups.hand_over(1);
        groups.now += HOUR;
    }
    let kept = |count, hours| {
        let oldest_age_ms = hours * HOUR;
        Some(v1::KeptRecords { count, oldest_age_ms })
    };
    let whole = measure(&groups);
    assert_eq!(whole.history, kept(200, 10));
    assert_eq!(whole.events, kept(400, 10));
    assert_eq!(whole.oldest_trace_age_ms, Some(10 * HOUR));

    cut(&mut groups, 40);
    let short = measure(&groups);
    assert_eq!((short.history, short.events), (kept(40, 2), kept(80, 2)));
    assert_eq!(short.oldest_trace_age_ms, Some(2 * HOUR));
    assert_eq!(short.recent, whole.recent);
}

#[test]
fn a_stuck_message_does_not_stand_for_mail_of_which_no_record_is_left() {
    let mut groups = one_shard();
    submit(&mut groups, 1, 900_000);
    deliver(&mut groups, 99, 1, 1000);
    cut(&mut groups, 1);
    assert_eq!(measure(&groups).recent, None);
}
