//! Requests to the HTTP API.
use super::*;
use data_encoding::BASE64;
use sealane_types::MessageId;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;

const SECRET: &str = "0123456789abcdef0123456789abcdef01234567";
const BODY_BYTES: &str = "sealane_relay_body_bytes";

async fn relay_with_key(verdict: Kind) -> Relay {
    with_key(Relay::start(verdict).await)
}

fn with_key(relay: Relay) -> Relay {
    let yaml = format!(
        "kind: Submitter\nname: web\nsenders: [web@own.example, '@bounces.example']\n\
         apiKeys: [{{ id: SEALEXAMPLE, secret: {SECRET} }}]\n\
         ---\nkind: Access\nname: a\n\
         rules: [{{ name: r, listener: submission, to: nobody@served.example, then: reject }}, \
         {{ name: s, listener: submission, from: barred@bounces.example, then: reject }}]\n"
    );
    let (documents, _) = sealane_policy::parse_with_passwords(yaml, "t").unwrap();
    let policy = PolicySnapshot::new(2, documents).unwrap();
    relay.policy.send_replace(Some(Arc::new(policy)));
    relay
}

async fn connect(relay: &Relay) -> Client<impl AsyncRead + AsyncWrite + Unpin + use<>> {
    let tcp = TcpStream::connect(relay.https).await.unwrap();
    relay.encrypt(tcp).await
}

/// Returns the head of a SendEmail request. `more` has further header lines.
fn head(secret: &str, more: &str) -> String {
    format!(
        "POST /v2/email/outbound-emails HTTP/1.1\r\nHost: relay.example\r\n\
         Authorization: Bearer {secret}\r\n{more}\r\n\r\n"
    )
}

fn raw(message: &[u8]) -> Value {
    json!({
        "FromEmailAddress": "web@own.example",
        "Destination": { "ToAddresses": ["Bob <bob@served.example>"] },
        "Content": { "Raw": { "Data": BASE64.encode(message) } },
    })
}

#[derive(Debug)]
struct HttpResponse {
    status: u16,
    head: String,
    body: String,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Client<S> {
    async fn response(&mut self) -> HttpResponse {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let read = timeout(TIMEOUT, self.0.read_line(&mut head)).await;
            assert!(read.unwrap().unwrap() > 0, "closed after {head:?}");
        }
        let length = head.lines().find_map(|l| l.strip_prefix("content-length: "));
        let mut body = vec![0; length.unwrap().parse().unwrap()];
        self.0.read_exact(&mut body).await.unwrap();
        HttpResponse { status: head[9..12].parse().unwrap(), head, body: String::from_utf8(body).unwrap() }
    }

    async fn post(&mut self, request: &Value) -> HttpResponse {
        let body = request.to_string();
        let head = head(SECRET, &format!("Content-Length: {}", body.len()));
        self.send((head + &body).as_bytes()).await;
        self.response().await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_on_one_connection_are_queued_and_recorded_as_https() {
    let relay = relay_with_key(Kind::Durable).await;
    let mut client = connect(&relay).await;
    for size in [0, 20_000, (1 << 20) + 7] {
        let message = [b"X-Tag: =?utf-8?q?a_b?=\r\n".to_vec(), body(size)].concat();
        let response = client.post(&raw(&message)).await;
        assert_eq!(response.status, 200, "{response:?}");
        assert!(response.head.contains("\r\nx-amzn-requestid: "));
        let (enqueue, stored) = relay.kept.lock().unwrap().pop().unwrap();
        let id = MessageId::from_slice(&enqueue.id).unwrap();
        assert_eq!(response.body, format!("{{\"MessageId\":\"{id}\"}}"));
        let received = "Received: from [127.0.0.1] ([127.0.0.1])\r\n\tby relay.example with HTTPS\r\n";
        assert!(stored.starts_with(received.as_bytes()) && stored.ends_with(&message));
        let entry = enqueue.entry.unwrap();
        assert_eq!((entry.listener.as_str(), entry.submitter.as_str()), ("https", "web"));
        assert_eq!(entry.tls.unwrap().server_name, "relay.example");
        assert_eq!(entry.labels.unwrap().fields[0].value, "a b");
    }
    let accepted = "sealane_relay_accepted_total{listener=\"https\"}";
    assert_eq!(relay.figure(accepted), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_refused_address_refuses_the_request_and_is_named() {
    let relay = relay_with_key(Kind::Durable).await;
    let mut client = connect(&relay).await;
    let mut sender = raw(&body(0));
    let mut recipient = raw(&body(0));
    sender["FromEmailAddress"] = json!("boss@own.example");
    recipient["Destination"]["BccAddresses"] = json!(["nobody@served.example"]);
    for (request, named) in
        [(sender, "Sender boss@own.example: 550 5.7.1"), (recipient, "Recipient nobody@served.example: 55")]
    {
        let response = client.post(&request).await;
        assert_eq!(response.status, 400, "{response:?}");
        assert!(response.head.contains("x-amzn-errortype: MessageRejected"));
        assert!(response.body.contains(named), "{response:?}");
    }
    assert!(relay.kept.lock().unwrap().is_empty());
    assert_eq!(relay.figure(BODY_BYTES), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_header_is_refused_with_the_number_that_its_line_has_in_the_request() {
    let relay = relay_with_key(Kind::Durable).await;
    let mut client = connect(&relay).await;
    for (message, named) in
        [("Bcc: a\nBcc: b\nCc: c,\nd\nCertified-Delivery: request\n", "line 4,"), ("Bcc: a,\nb\n", "line 2,")]
    {
        let response = client.post(&raw(message.as_bytes())).await;
        assert!(response.status == 400 && response.body.contains(named), "{response:?}");
    }
    // The API removes a Bcc field wherever it stands, so none is left to displace.
    assert_eq!(client.post(&raw(b"Cc: c,\nd\nBcc: eve@far.example\n")).await.status, 200);
    assert!(relay.kept.lock().unwrap().pop().unwrap().1.ends_with(b"Cc: c,\r\n\r\nd\r\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_head_shows_is_refused_without_waiting_for_the_body() {
    let relay = relay_with_key(Kind::Durable).await;
    for (secret, more, status) in [
        (SECRET, "Content-Length: 2000000", 413),
        (SECRET, "Transfer-Encoding: chunked", 411),
        (SECRET, "Content-Length: 10\r\nIdempotency-Key:", 400),
        ("wrong", "Content-Length: 10", 403),
    ] {
        let mut client = connect(&relay).await;
        client.send(head(secret, more).as_bytes()).await;
        let response = client.response().await;
        assert_eq!(response.status, status, "{response:?}");
        assert!(response.head.contains("connection: close"), "{response:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_sends_all_of_a_refused_body_gets_the_error() {
    let relay = relay_with_key(Kind::Durable).await;
    let mut client = connect(&relay).await;
    let request = head(SECRET, "Content-Length: 16000000") + &" ".repeat(16_000_000);
    client.0.write_all(request.as_bytes()).await.unwrap();
    client.0.flush().await.unwrap();
    assert_eq!(client.response().await.status, 413);
}

#[tokio::test(flavor = "multi_thread")]
async fn memory_is_reserved_before_the_body_and_a_stalled_large_request_delays_no_small_one() {
    let relay = relay_with_key(Kind::Durable).await;
    let mut stalled = connect(&relay).await;
    let large = head(SECRET, "Content-Length: 1048576\r\nExpect: 100-continue");
    stalled.send(large.as_bytes()).await;
    let mut line = String::new();
    let read = timeout(TIMEOUT, stalled.0.read_line(&mut line)).await;
    read.unwrap().unwrap();
    assert!(line.starts_with("HTTP/1.1 100 "), "{line}");
    assert_eq!(relay.figure(BODY_BYTES), 1536 << 10);
    let mut client = connect(&relay).await;
    assert_eq!(client.post(&raw(&body(100))).await.status, 200);
    assert!(relay.figure(BODY_BYTES) >= 1536 << 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_only_knows_the_id_of_a_key_takes_nothing_of_the_body_budget() {
    let relay = relay_with_key(Kind::Durable).await;
    let now = jiff::Timestamp::now();
    let date = now.strftime("%Y%m%d");
    let time = now.strftime("%Y%m%dT%H%M%SZ");
    let signature = "0".repeat(64);
    let forged = format!(
        "POST /v2/email/outbound-emails HTTP/1.1\r\nHost: relay.example\r\nX-Amz-Date: {time}\r\n\
         Authorization: AWS4-HMAC-SHA256 Credential=SEALEXAMPLE/{date}/r/ses/aws4_request, \
         SignedHeaders=host, Signature={signature}\r\n\
         Content-Length: 1048576\r\nExpect: 100-continue\r\n\r\n"
    );
    let mut stalled = connect(&relay).await;
    stalled.send(forged.as_bytes()).await;
    let mut line = String::new();
    let read = timeout(TIMEOUT, stalled.0.read_line(&mut line)).await;
    read.unwrap().unwrap();
    assert!(line.starts_with("HTTP/1.1 100 "), "{line}");
    assert_eq!(relay.figure(BODY_BYTES), 0);
    let mut client = connect(&relay).await;
    assert_eq!(client.post(&raw(&body(1 << 20))).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_does_not_take_the_message_gives_a_status_that_the_sdks_retry() {
    for (verdict, status) in [(Kind::StorageFull, 503), (Kind::Unknown, 500)] {
        let relay = relay_with_key(verdict).await;
        let response = connect(&relay).await.post(&raw(&body(0))).await;
        assert_eq!(response.status, status, "{response:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_does_not_exist_while_no_submitter_has_a_key() {
    let relay = Relay::start(Kind::Durable).await;
    let response = connect(&relay).await.post(&raw(&body(0))).await;
    assert_eq!((response.status, response.body.as_str()), (404, ""));
    relay.policy.send_replace(None);
    let response = connect(&relay).await.post(&raw(&body(0))).await;
    assert_eq!(response.status, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn return_path_is_the_sender_only_where_the_submitter_may_use_it() {
    let relay = relay_with_key(Kind::Durable).await;
    let mut client = connect(&relay).await;
    let web = "web@own.example";
    let bounces = "b@bounces.example";
    for (author, path, parameter, expected) in [
        (web, bounces, None, Some(bounces)),
        (web, bounces, Some(web), Some(web)),
        (web, "boss@own.example", None, Some(web)),
        (web, "barred@bounces.example", None, Some(web)),
        (web, "", None, Some(web)),
        ("boss@own.example", bounces, None, None),
    ] {
        let mut request = raw(format!("Return-Path: <{path}>\nFrom: {author}\n\nx").as_bytes());
        request["FromEmailAddress"] = json!(parameter);
        let response = client.post(&request).await;
        let queued = relay.kept.lock().unwrap().pop();
        let sender = queued.map(|(enqueue, stored)| {
            assert!(!String::from_utf8_lossy(&stored).contains("Return-Path"));
            enqueue.envelope.unwrap().reverse_path
        });
        assert_eq!(sender.as_deref(), expected, "{path}: {response:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_policy_defers_requests_logins_and_mail_until_it_is_current_again() {
    let (outdated, is_outdated) = watch::channel(true);
    let change = |services: &mut Services, _: &mut RelayNodeConfig| services.policy_is_outdated = is_outdated;
    let nodes = vec![(Kind::Durable, 1..=8)];
    let relay = with_key(Relay::changed(nodes, Listeners::default(), LoginConfig::default(), None, change).await);
    let mut mx = relay.mx().await;
    let mut submitter = relay.encrypt(TcpStream::connect(relay.submissions).await.unwrap()).await;
    assert_eq!((submitter.reply().await.0, submitter.say("EHLO client.example").await), (220, 250));
    let login = format!("AUTH PLAIN {}", BASE64.encode(b"\0web\0unknown"));
    // The key is known, so the request gets as far as its empty body.
    for expected in [(503, 454, 451), (400, 535, 250)] {
        let status = connect(&relay).await.post(&json!({})).await.status;
        assert_eq!((status, submitter.say(&login).await, mx.say("MAIL FROM:<a@client.example>").await), expected);
        outdated.send_replace(false);
    }
}
