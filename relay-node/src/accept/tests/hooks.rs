//! Hooks that edit, from their answers to what is committed.
mod clients;
mod new_body;
mod recipients;

use super::{
    flow::{Queued, queued, signed_over_header},
    *,
};
use crate::{
    accept::Inspector,
    resolve::{Resolver, ResolverOptions, testing::dns_server},
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

/// Starts a server that answers each connection with `answer` as soon as the request has begun, and
/// returns its address.
async fn server(answer: Vec<u8>) -> std::net::SocketAddr {
    recording_server(answer).await.0
}

/// Like [`server`], and reports all that each connection has received once the relay has closed it.
async fn recording_server(answer: Vec<u8>) -> (std::net::SocketAddr, mpsc::UnboundedReceiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, requests) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = Vec::from_iter(stream.read_u8().await);
            let _ = stream.write_all(&answer).await;
            let _ = stream.shutdown().await;
            let _ = stream.read_to_end(&mut request).await;
            let _ = sender.send(String::from_utf8_lossy(&request).into_owned());
        }
    });
    (address, requests)
}

fn document(yaml: &str) -> Kind {
    let read = sealane_policy::parse_yaml(yaml, "t", &mut || [1; 16]).unwrap();
    read[0].wire().kind.clone().unwrap()
}

/// The document of [`trusted_client`].
fn gateway() -> Kind {
    document(
        "kind: Submitter\nname: gateway\nnetworks: [192.0.2.1]\nlistener: [mx, submission]\n\
         senders: ['@served.example']",
    )
}

/// A client in a trusted network, on port 25.
fn trusted_client() -> Arc<Client> {
    Arc::new(Client { submitter: Some("gateway".into()), by_network: true, ..Arc::into_inner(mx_client()).unwrap() })
}

fn on(listener: Listener, client: Arc<Client>) -> Arc<Client> {
    Arc::new(Client { listener, ..Arc::into_inner(client).unwrap() })
}

async fn http_hook(protocol: &str, answer: Value) -> Value {
    let answer = answer.to_string();
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}", answer.len());
    let address = server(format!("{head}\r\n\r\n{answer}").into()).await;
    json!({ "name": "f", "protocol": protocol, "url": format!("http://{address}/"), "edit": true })
}

/// Returns a milter that omits all steps, and sends `packets` at the end of the message.
async fn milter(packets: &[&[u8]]) -> Value {
    milter_omitting(0x37f, packets).await
}

/// Returns a milter that omits the steps in `flags`, and answers the others with `packets`.
async fn milter_omitting(flags: u32, packets: &[&[u8]]) -> Value {
    let negotiation: &[u8] = &[&b"O\0\0\0\x06\0\0\x01\xff"[..], &flags.to_be_bytes()].concat();
    let framed = |packet: &&[u8]| [&(packet.len() as u32).to_be_bytes()[..], packet].concat();
    let address = server([negotiation].iter().chain(packets).flat_map(framed).collect()).await;
    json!({ "name": "f", "protocol": "milter", "url": format!("inet:{address}") })
}

fn with(mut hook: Value, field: &str, value: Value) -> Value {
    hook[field] = value;
    hook
}

/// Starts an acceptor with one hook. It stages at most 2 MiB, or 512 KiB if that is optional.
async fn fixture(hook: Value, documents: Vec<Kind>) -> Fixture {
    fixture_of(vec![hook], documents).await
}

async fn fixture_of(hooks: Vec<Value>, documents: Vec<Kind>) -> Fixture {
    let mut config = config();
    config.checks = serde_json::from_value(json!({ "senders": false, "hooks": hooks })).unwrap();
    let options =
        ResolverOptions { nameservers: vec![dns_server(|_, _| Ok(Vec::new())).await], ..ResolverOptions::default() };
    let inspector = Inspector::new(&config, Arc::new(Resolver::new(options).unwrap()));
    let change = |services: &mut Services| {
        super::flow::with_trace_key(services);
        services.inspector = inspector.unwrap();
    };
    let mut fixture = Fixture::with(documents, change).await;
    let acceptor = Arc::get_mut(&mut fixture.acceptor).unwrap();
    let in_use = acceptor.metrics.body_bytes().clone();
    acceptor.budget = Arc::new(crate::accept::body::Budget::new(4 << 20, Duration::ZERO, in_use));
    fixture
}

async fn written(fixture: &Fixture, client: Arc<Client>, content: &str) -> Transaction {
    let mut transaction = fixture.data(client, "bob@served.example").await;
    write(&mut transaction, content.to_owned()).await;
    transaction
}

/// Sends a message through `hook`, and asserts that the trace covers it as it is queued.
async fn through(hook: Value, content: &str) -> Queued {
    let fixture = fixture(hook, Vec::new()).await;
    queued(&fixture, written(&fixture, mx_client(), content).await).await
}

const MESSAGE: &str = "X-Spam: No\r\nFrom: a@h\r\nSubject: a\r\n\r\ntext\r\n";

#[tokio::test]
async fn a_json_hook_holds_mail_and_edits_it_only_if_allowed() {
    let answer = json!({
        "action": "hold", "text": "look first", "removeHeaders": ["x-spam"],
        "addHeaders": { "X-A": "\u{e4}", "X-B": "b\r\nBcc: eve@h" },
    });
    let hook = http_hook("json", answer).await;
    let edited = through(hook.clone(), MESSAGE).await;
    let fields = "X-A: =?UTF-8?B?w6Q=?=\r\nX-B: b  Bcc: eve@h";
    let expected = MESSAGE.replace("X-Spam: No", fields);
    assert!(edited.content.ends_with(&expected), "{}", edited.content);
    assert_eq!(edited.entry.hold, "hook f: look first");

    let unedited = through(with(hook, "edit", Value::Null), MESSAGE).await;
    assert!(unedited.content.ends_with(&format!("\"look first\"\r\n{MESSAGE}")));
    assert_eq!(unedited.entry.hold, "hook f: look first");
}

#[tokio::test]
async fn a_hook_cannot_write_the_fields_of_the_relay_or_an_invalid_name() {
    let answer = json!({ "action": "accept", "removeHeaders": ["from"], "addHeaders": {
        "Authentication-Results": "relay.example; dmarc=pass", "Content-Type": "text/html",
        "RECEIVED": "by relay.example", "Relay-Trace": "x", "X\r\nBcc": "eve@h", "X: a": "b",
    }});
    let queued = through(http_hook("json", answer).await, MESSAGE).await;
    let withheld = "withheld: Authentication-Results, Content-Type, RECEIVED, Relay-Trace, \
        X??Bcc, X: a, from";
    assert_eq!(queued.entry.checks[0].reason, withheld);
    let ours = format!("Authentication-Results: relay.example;\r\n\tx-f=pass reason=\"{withheld}\"");
    assert!(queued.content.ends_with(&format!("{ours}\r\n{MESSAGE}")));
}

#[tokio::test]
async fn a_hook_sees_the_mail_that_it_is_configured_for_and_duplicates_no_field_of_ours() {
    let hook = milter(&[b"hDate\0then\0", b"hX-Seen\0yes\0", b"a"]).await;
    let hook = with(with(hook, "submissions", true.into()), "mx", false.into());
    let fixture = fixture(hook, Vec::new()).await;
    for (client, count) in [(mx_client(), 0), (submitter(), 1)] {
        let queued = queued(&fixture, written(&fixture, client, MESSAGE).await).await;
        assert_eq!(queued.content.matches("X-Seen: yes").count(), count);
        assert_eq!(queued.content.matches("\r\nDate: ").count(), count);
    }
}

#[tokio::test]
async fn a_forged_spam_field_is_removed_even_if_rspamd_fails() {
    for answer in [json!({ "action": "no action" }), json!("not a verdict")] {
        let queued = through(http_hook("rspamd", answer).await, MESSAGE).await;
        assert!(!queued.content.contains("X-Spam"), "{}", queued.content);
    }
}

#[tokio::test]
async fn a_message_whose_body_a_milter_would_replace_is_held_unchanged() {
    let hook = milter(&[b"m\0\0\0\x01Subject\0cleaned\0", b"bnew", b"a"]).await;
    let held = through(hook.clone(), MESSAGE).await;
    let reason = "hook f: it asks to replace the body, which is not supported";
    assert_eq!(held.entry.hold, reason);
    assert!(held.content.ends_with(MESSAGE));

    let ignored = through(with(hook, "edit", false.into()), MESSAGE).await;
    assert!(ignored.entry.hold.is_empty() && ignored.content.ends_with(MESSAGE));
}

#[tokio::test]
async fn a_dead_milter_defers_mail_unless_it_is_set_to_accept() {
    let hook = milter(&[]).await;
    let queued = through(with(hook.clone(), "onFailure", "accept".into()), MESSAGE).await;
    assert_eq!(queued.entry.checks[0].result, "temperror");

    let fixture = fixture(hook, Vec::new()).await;
    let transaction = written(&fixture, mx_client(), MESSAGE).await;
    assert_eq!(finish(transaction).await, 451);
}

#[tokio::test]
async fn neither_size_nor_lack_of_memory_gets_a_message_past_a_hook_that_needs_every_one() {
    let message = |bytes| format!("{MESSAGE}{}", lines(bytes));
    let rspamd = http_hook("rspamd", json!({ "action": "reject" })).await;
    let deferring = with(with(rspamd.clone(), "edit", false.into()), "onFailure", "tempfail".into());
    for hook in [milter(&[b"r"]).await, rspamd.clone(), deferring] {
        let fixture = fixture(hook, Vec::new()).await;
        let too_large = written(&fixture, mx_client(), &message(3 << 20)).await;
        assert_eq!(finish(too_large).await, 552);
        let first = written(&fixture, mx_client(), &message(3 << 19)).await;
        let second = written(&fixture, mx_client(), &message(1 << 20)).await;
        assert_eq!(finish(second).await, 452);
        drop(first);
        let fitting = written(&fixture, mx_client(), &message(1 << 20)).await;
        assert_eq!(finish(fitting).await, 550);
    }
    // Any other hook is skipped, which the entry record shows.
    let skipped = through(with(rspamd, "edit", false.into()), &message(1 << 20)).await;
    assert_eq!(skipped.entry.checks[0].result, "temperror");
}

#[tokio::test]
async fn a_hook_does_not_break_a_demanded_signature_over_the_header() {
    let (demand, signed) = signed_over_header();
    let hook = milter(&[b"m\0\0\0\x01Subject\0spam\0", b"i\0\0\0\0X-A\0a\0", b"a"]).await;
    let fixture = fixture(hook.clone(), vec![demand]).await;
    let kept = queued(&fixture, written(&fixture, mx_client(), &signed).await).await;
    assert!(kept.content.ends_with(&format!("X-A: a\r\n{signed}")));
    assert_eq!(kept.entry.content[0].signed, "pass");
    assert_eq!(kept.entry.checks[0].reason, "withheld: Subject");

    let undemanded = through(hook, &signed).await;
    assert!(undemanded.content.contains("\r\nSubject: spam\r\n"));
}
