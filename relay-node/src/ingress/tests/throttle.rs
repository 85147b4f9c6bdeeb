//! Tests that rate limits, greylisting and failed logins are counted across all relays.
use super::{proxy::trusting_with, *};

const SERVED: &str = "kind: Domain\nname: served.example\n---\n";

/// Starts two relays with these Access rules, which share their throttle state.
async fn relays(rules: &str) -> [Relay; 2] {
    let first = trusting_with(&["127.0.0.0/8"], |_, _| {}).await;
    let throttle = first.throttle.clone();
    let second = trusting_with(&["127.0.0.0/8"], |services, _| services.throttle = throttle).await;
    for relay in [&first, &second] {
        relay.obey(&format!("{SERVED}kind: Access\nname: a\nrules:\n{rules}"));
    }
    [first, second]
}

impl Relay {
    /// Tries to send a message from a client at `address`, and returns the reply.
    async fn reply_to(&self, address: &str, from: &str, to: &str) -> String {
        let mut client = self.unauthenticated_client(address).await;
        client.mail(from, to, &body(9)).await.1
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rate_limit_spans_all_relays_and_says_when_to_try_again() {
    let relays = relays(
        "  - { name: friend, client: 192.0.2.9, then: accept }
  - { name: flood, rate: 3/1h, per: client, then: tempfail }
  - { name: many, rate: 2/h, per: toDomain, count: recipients, to: '@served.example', from: '@list.example', then: tempfail }\n",
    )
    .await;
    let from = "x@client.example";
    let to = "bob@served.example";
    for n in 0..3 {
        let response = relays[n % 2].reply_to("192.0.2.1", from, to).await;
        assert!(response.starts_with("250"), "{n}: {response}");
    }
    let response = relays[1].reply_to("192.0.2.1", from, to).await;
    let expected = "450 4.7.1 More than 3 messages in 1h from your address, try again in 20m (rule a/flood)";
    assert_eq!(response.trim_end(), expected);
    for other in ["192.0.2.2", "192.0.2.9", "192.0.2.9"] {
        assert!(relays[0].reply_to(other, from, to).await.starts_with("250"));
    }

    // A message counts once however many recipients it has, unless the rule counts recipients.
    let mut client = relays[0].unauthenticated_client("192.0.2.4").await;
    assert_eq!(client.say("MAIL FROM:<x@client.example>").await, 250);
    for to in ["a", "b", "c", "d"] {
        let rcpt = format!("RCPT TO:<{to}@served.example>");
        assert_eq!(client.say(&rcpt).await, 250);
    }
    let mut client = relays[1].unauthenticated_client("192.0.2.5").await;
    assert_eq!(client.say("MAIL FROM:<x@list.example>").await, 250);
    for (to, code) in [("a", 250), ("b", 250), ("a", 250), ("c", 450)] {
        let rcpt = format!("RCPT TO:<{to}@served.example>");
        assert_eq!(client.say(&rcpt).await, code, "{to}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_without_a_rate_asks_nobody() {
    let relays = relays("  - { name: flood, rate: 3/1h, helo: spam.example, then: tempfail }\n").await;
    let to = "bob@served.example";
    let response = relays[0].reply_to("192.0.2.1", "x@client.example", to).await;
    assert!(response.starts_with("250"), "{response}");
    assert_eq!(relays[0].memory.entries(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn greylisted_mail_passes_at_another_relay_when_it_comes_again() {
    let relays = relays("  - { name: new, then: greylist, delay: 1s }\n").await;
    let from = "x@client.example";
    let to = "bob@served.example";
    let response = relays[0].reply_to("192.0.2.1", from, to).await;
    let expected = "450 4.7.1 Greylisted, try again in 1s (rule a/new)";
    assert_eq!(response.trim_end(), expected);
    let again = async {
        loop {
            // Retry from another address of the same network, as large senders do.
            let response = relays[1].reply_to("192.0.2.77", from, to).await;
            if response.starts_with("250") {
                return;
            }
            assert!(response.starts_with("450 4.7.1 Greylisted"), "{response}");
        }
    };
    timeout(TIMEOUT, again).await.unwrap();
    let response = relays[0].reply_to("192.0.2.1", "y@client.example", to).await;
    assert!(response.starts_with("250"), "its sender is known: {response}");
    let response = relays[0].reply_to("192.0.2.1", "", "postmaster@served.example").await;
    assert!(response.starts_with("250"), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_passwords_count_at_all_relays_together() {
    let relays = relays("  - { name: none, helo: none, then: accept }\n").await;
    let alice = "kind: Submitter\nname: alice\npassword: secret\nsenders: ['*']\n";
    for relay in &relays {
        relay.obey(alice);
    }
    let login = async |relay: usize, from: &str, password: &str| {
        let header = format!("PROXY TCP4 {from} 198.51.100.2 40000 465\r\n");
        let mut tcp = TcpStream::connect(relays[relay].submissions).await.unwrap();
        tcp.write_all(header.as_bytes()).await.unwrap();
        let mut client = relays[relay].encrypt(tcp).await;
        assert_eq!(client.reply().await.0, 220);
        assert_eq!(client.say("EHLO client.example").await, 250);
        let response = data_encoding::BASE64.encode(format!("\0alice\0{password}").as_bytes());
        client.say(&format!("AUTH PLAIN {response}")).await
    };
    assert_eq!(login(0, "192.0.2.1", "secret").await, 235);
    for relay in [0, 1, 0] {
        assert_eq!(login(relay, "192.0.2.2", "wrong").await, 535);
    }
    // This login's throttle query is ordered after the earlier failure reports, so they are all
    // recorded by now.
    assert_eq!(login(1, "192.0.2.1", "secret").await, 235);
    // The failures are counted three times: for the user at that network, for the network, and for
    // the user.
    assert_eq!(relays[0].memory.failures(), [3, 3, 3]);
}
