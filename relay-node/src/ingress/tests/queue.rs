//! Tests of the replies that clients get while the control plane cannot accept their mail.
use super::*;
use sealane_types::MessageId;
use std::sync::atomic::Ordering;

const REFUSED: &str = "sealane_relay_refused_total{listener=\"mx\",reason=\"resources\"}";

impl Relay {
    /// Sets whether all nodes advertise a full disk, and waits until the relay has learnt it.
    async fn disks_are_full(&self, full: bool) {
        let mut changes = self.submit.changes();
        self.full.send_replace(full);
        let known = async {
            while self.submit.is_full() != full {
                changes.changed().await;
            }
        };
        timeout(TIMEOUT, known).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unavailable_queue_gives_451_in_time() {
    let relay = Relay::start(Kind::Unavailable).await;
    let mut client = relay.mx().await;
    let started = Instant::now();
    let (code, text) = client.mail("x@client.example", "bob@served.example", &body(100)).await;
    assert!(code == 451 && text.contains("4.3.0"), "{text}");
    assert!(started.elapsed() < Duration::from_secs(8));
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_goes_to_a_leader_that_has_space_instead_of_getting_452() {
    let relay = Relay::with(vec![(Kind::StorageFull, 1..=7), (Kind::Durable, 8..=8)]).await;
    let mut client = relay.mx().await;
    for bytes in [100, 3 << 19, 3 << 20] {
        for _ in 0..6 {
            let (code, text) = client.mail("x@client.example", "bob@served.example", &body(bytes)).await;
            assert_eq!(code, 250, "{text}");
        }
    }
    let kept = relay.kept.lock().unwrap();
    assert_eq!(kept.len(), 18);
    for (enqueue, body) in kept.iter() {
        let id = MessageId::from_slice(&enqueue.id).unwrap().to_string();
        // Our Received field must name the id under which the message was finally accepted.
        assert!(String::from_utf8_lossy(&body[..1000.min(body.len())]).contains(&id));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_travels_with_its_envelope_asks_for_its_lease_there() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = relay.mx().await;
    // This relay's cache holds only 1 MiB per uploaded body, so it requests no lease for the
    // largest message.
    for (bytes, lease) in [(100, true), (3 << 19, true), (3 << 20, false)] {
        let (code, text) = client.mail("x@client.example", "bob@served.example", &body(bytes)).await;
        assert_eq!(code, 250, "{text}");
        let (enqueue, _) = relay.kept.lock().unwrap().pop().unwrap();
        assert_eq!(enqueue.lease, lease, "{bytes} bytes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn where_every_leader_is_out_of_space_it_is_452_at_once() {
    let relay = Relay::with(vec![(Kind::StorageFull, 1..=4), (Kind::StorageFull, 5..=8)]).await;
    let mut client = relay.mx().await;
    for bytes in [100, 3 << 19, 3 << 20] {
        let started = Instant::now();
        let (code, text) = client.mail("x@client.example", "bob@served.example", &body(bytes)).await;
        assert!(code == 452 && text.contains("4.3.1"), "{text}");
        assert!(started.elapsed() < Duration::from_secs(5));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn while_all_disks_are_full_it_is_452_before_the_message_is_sent() {
    let relay = Relay::with(vec![(Kind::Durable, 1..=4), (Kind::Durable, 5..=8)]).await;
    let mut client = relay.mx().await;
    relay.disks_are_full(true).await;
    client.send(b"MAIL FROM:<x@client.example>\r\n").await;
    let (code, text) = client.reply().await;
    assert!(code == 452 && text.contains("4.3.1"), "{text}");
    assert_eq!(relay.figure(REFUSED), 1);
    relay.disks_are_full(false).await;
    let (code, text) = client.mail("x@client.example", "bob@served.example", &body(100)).await;
    assert_eq!(code, 250, "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn pieces_that_came_with_a_refused_message_are_withdrawn() {
    let relay = Relay::start(Kind::Rejected).await;
    let mut client = relay.mx().await;
    let (code, text) = client.mail("x@client.example", "bob@served.example", &body(3 << 19)).await;
    assert_eq!(code, 451, "{text}");
    let withdrawn = async {
        while relay.aborts.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
    };
    timeout(TIMEOUT, withdrawn).await.unwrap();
}

/// A client that got no reply will send the message again, so the first copy must be withdrawn.
#[tokio::test(flavor = "multi_thread")]
async fn what_ended_without_a_reply_is_withdrawn_afterwards() {
    let relay = Relay::start(Kind::Unknown).await;
    let mut client = relay.mx().await;
    let (code, text) = client.mail("x@client.example", "bob@served.example", &body(100)).await;
    assert_eq!(code, 0, "{text}");
    // Allow for one withdrawal that was already in flight when the connection ended.
    let before = relay.aborts.load(Ordering::Relaxed) + 1;
    let more = async {
        while relay.aborts.load(Ordering::Relaxed) <= before {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(TIMEOUT, more).await.unwrap();
}

/// A DSN must give the recipient in its original letter case (RFC 3464 section 2.3.2).
#[tokio::test(flavor = "multi_thread")]
async fn a_recipient_keeps_the_letter_case_that_it_was_given_in() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = relay.mx().await;
    let (code, text) = client.mail("x@client.example", "Bob@Served.Example", &body(100)).await;
    assert_eq!(code, 250, "{text}");
    let (enqueue, _) = relay.kept.lock().unwrap().pop().unwrap();
    let recipients = enqueue.envelope.unwrap().recipients;
    assert_eq!(recipients[0].mailbox, "Bob@Served.Example");
}
