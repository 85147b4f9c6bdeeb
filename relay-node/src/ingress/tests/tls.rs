//! Tests of what is recorded about inbound TLS, and about clients that fail to use it.
use super::*;
use tokio::{io::AsyncReadExt, net::TcpSocket};

#[tokio::test(flavor = "multi_thread")]
async fn the_key_exchange_is_post_quantum() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = relay.mx().await;
    let (code, text) = client.mail("x@client.example", "bob@served.example", &body(100)).await;
    assert_eq!(code, 250, "{text}");
    let (enqueue, stored) = relay.kept.lock().unwrap().pop().unwrap();
    let tls = enqueue.entry.unwrap().tls.unwrap();
    assert_eq!(tls.group, "X25519MLKEM768");
    let response = format!("\r\n\ttls {} group X25519MLKEM768;\r\n", tls.cipher);
    assert!(String::from_utf8_lossy(&stored).contains(&response));
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_remembered_that_never_get_to_tls_and_no_others() {
    let relay = Relay::start(Kind::Durable).await;
    let refusals = relay.tls_refusals.clone();
    // This client is refused in plaintext but then starts TLS, so it is not recorded.
    assert_eq!(relay.mx().await.say("QUIT").await, 221);

    let connect = async |from: &str| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(from.parse().unwrap()).unwrap();
        Client(BufReader::new(socket.connect(relay.mx).await.unwrap()))
    };
    let mut old = connect("127.0.0.2:0").await;
    assert_eq!(old.reply().await.0, 220);
    assert_eq!(old.say("HELO printer").await, 530);
    assert_eq!(old.say("MAIL FROM:<scan@own.example>").await, 530);
    assert_eq!(old.say("QUIT").await, 221);
    assert_eq!(old.reply().await.0, 0);
    let mut odd = connect("127.0.0.3:0").await;
    assert_eq!(odd.reply().await.0, 220);
    assert_eq!(odd.say("EHLO odd.example").await, 250);
    assert_eq!(odd.say("STARTTLS").await, 220);
    odd.send(b"EHLO odd.example\r\n").await;
    let mut rest = Vec::new();
    let _ = odd.0.read_to_end(&mut rest).await;
    // A load balancer's health check connects and closes, and is not recorded.
    drop(TcpStream::connect(relay.submissions).await.unwrap());

    relay.stop.cancel();
    relay.ended.await.unwrap();
    let mut recorded = refusals.take();
    recorded.sort_by(|a, b| a.network.cmp(&b.network));
    let expected = |network: &str, helo: &str, sender: &str, reason: &str| v1::TlsRefusal {
        network: network.into(),
        listener: "mx".into(),
        helo: helo.into(),
        sender: sender.into(),
        reason: reason.into(),
        connections: 1,
        ..Default::default()
    };
    let no_tls = "handshake failed: the client does not speak TLS here";
    assert_eq!(
        recorded,
        [
            expected("127.0.0.2", "printer", "scan@own.example", "never began TLS"),
            expected("127.0.0.3", "odd.example", "", no_tls),
        ]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn implicit_tls_ports_send_no_plaintext() {
    let relay = Relay::start(Kind::Durable).await;
    for port in [relay.submissions, relay.smtps_relay] {
        let mut tcp = TcpStream::connect(port).await.unwrap();
        tcp.write_all(b"EHLO client.example\r\n").await.unwrap();
        let mut received = Vec::new();
        let _ = timeout(TIMEOUT, tcp.read_to_end(&mut received)).await.unwrap();
        // The client receives at most a TLS alert (RFC 8446 section 6).
        assert!(matches!(received[..], [] | [21, _, _, 0, 2, _, _]), "{received:?}");
    }
}
