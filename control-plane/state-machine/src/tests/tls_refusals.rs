//! Tests that clients without TLS are counted per network, and that their number is bounded.
use super::*;

const DAY: u64 = 86_400_000;

fn client(network: &str, sender: &str) -> v1::TlsRefusal {
    v1::TlsRefusal {
        network: network.into(),
        sender: sender.into(),
        reason: "no STARTTLS".into(),
        connections: 1,
        ..Default::default()
    }
}

fn note(log: &mut Log, clients: Vec<v1::TlsRefusal>) -> u32 {
    let op = Op::NoteTlsRefusals(v1::NoteTlsRefusalsRequest { clients });
    match log.commit_in(GroupId::META, op, 0) {
        Answer::Counted(c) => c.effective,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_client_is_one_from_its_first_attempt_until_a_month_after_its_last() {
    let mut log = Log { now: 100 * DAY, ..Log::default() };
    assert_eq!(note(&mut log, vec![client("192.0.2.1", "a@b.example")]), 1);
    log.now += DAY;
    let mut again = client("192.0.2.1", "");
    again.connections = 4;
    again.reason = "too slow".into();
    let nobody = client("", "");
    let long = client("192.0.2.3", &"x".repeat(2_000));
    let received = vec![again, nobody, long, client("192.0.2.2", "")];
    assert_eq!(note(&mut log, received), 2);
    log.now += DAY;
    assert_eq!(note(&mut log, vec![client("192.0.2.2", "")]), 1);
    let listed = queries::tls_refusals(&log.tables, log.now).unwrap().clients;
    assert_eq!(listed[0].network, "192.0.2.2");
    let expected = v1::TlsRefusal {
        connections: 5,
        reason: "too slow".into(),
        first_ms: 100 * DAY,
        last_ms: 101 * DAY,
        ..client("192.0.2.1", "a@b.example")
    };
    assert_eq!(listed[1..], [expected]);

    log.now = 132 * DAY;
    let listed = queries::tls_refusals(&log.tables, log.now).unwrap().clients;
    assert_eq!(listed.len(), 1);
    note(&mut log, Vec::new());
    let rows = log.tables.scan(Table::TlsRefusal, b"", b"", 10).unwrap();
    assert_eq!(rows.len(), 1);
}

#[test]
fn clients_without_a_sender_are_evicted_first() {
    let mut log = Log { now: 100 * DAY, ..Log::default() };
    note(&mut log, vec![client("192.0.2.1", "a@b.example")]);
    for net in 0..8 {
        log.now += 1;
        let strangers = (0..1_000).map(|n| client(&format!("10.{net}.{}.{}", n / 256, n % 256), ""));
        note(&mut log, strangers.collect());
    }
    let rows = log.tables.scan(Table::TlsRefusal, b"", b"", 9_000).unwrap();
    assert!((4_500..=5_000).contains(&rows.len()), "{}", rows.len());
    let kept = log.tables.get(Table::TlsRefusal, b"192.0.2.1").unwrap();
    assert!(kept.is_some());
    let listed = queries::tls_refusals(&log.tables, log.now).unwrap().clients;
    assert!(listed.len() == 1_000 && listed[0].network.starts_with("10.7."));
}
