//! Whose mail a hook gets, and what it is told about the client.
use super::*;

#[tokio::test]
async fn a_hook_is_chosen_by_the_listener_and_by_the_kind_of_client() {
    let hook = with(milter(&[b"a"]).await, "submissions", true.into());
    let named = |name: &str| with(hook.clone(), "name", name.into());
    let hooks = vec![
        with(named("25"), "via", json!(["mx"])),
        with(named("587"), "via", json!(["submission"])),
        with(named("other"), "via", json!(["submissions", "https"])),
        with(named("untrusted"), "trustedClients", false.into()),
    ];
    let fixture = fixture_of(hooks, vec![gateway()]).await;
    for (client, expected) in [
        (mx_client(), "x-25 x-untrusted"),
        (trusted_client(), "x-25"),
        (on(Listener::Submission, trusted_client()), "x-587"),
        (submitter(), "x-587 x-untrusted"),
        (on(Listener::Submissions, submitter()), "x-other x-untrusted"),
        (on(Listener::Https, submitter()), "x-other x-untrusted"),
        (on(Listener::SmtpsRelay, mx_client()), "x-untrusted"),
    ] {
        let queued = queued(&fixture, written(&fixture, client, MESSAGE).await).await;
        let asked: Vec<_> = queued.entry.checks.into_iter().map(|c| c.method).collect();
        assert_eq!(asked.join(" "), expected);
    }
}

#[tokio::test]
async fn rspamd_can_be_told_only_of_real_logins() {
    let scan = |headers: axum::http::HeaderMap| {
        let user = headers.get("user").map(|user| user.to_str().unwrap());
        ready(json!({ "action": "no action", "messages": { "smtp_message": user } }).to_string())
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let router = axum::Router::new().route("/", axum::routing::post(scan));
    tokio::spawn(axum::serve(listener, router).into_future());
    let hook = json!({ "name": "f", "protocol": "rspamd", "url": url, "submissions": true, "timeout": "60s" });
    let strict = with(hook.clone(), "trustIsLogin", false.into());
    let forwarder = document(
        "kind: Submitter\nname: exchange\nnetworks: [192.0.2.2]\nforwards: true\nsenders: ['@served.example']",
    );
    let logged_in = Arc::new(Client { submitter: Some("exchange".into()), ..Arc::into_inner(submitter()).unwrap() });
    let fixture = fixture_of(vec![hook, strict], vec![gateway(), forwarder]).await;
    for (client, from, expected) in [
        (trusted_client(), "alice@served.example", ["gateway", ""]),
        (submitter(), "alice@served.example", ["alice"; 2]),
        (logged_in.clone(), "alice@served.example", ["exchange"; 2]),
        (logged_in, "eve@outside.example", ["exchange", ""]),
    ] {
        let from = ReversePath::parse(from).unwrap();
        let parameters = MailParameters::default();
        let begun = Transaction::mail(fixture.acceptor.clone(), client, from, parameters);
        let mut transaction = begun.await.unwrap();
        assert_eq!(rcpt(&mut transaction, "bob@served.example").await, Ok(()));
        transaction.data("ESMTPS").await.unwrap();
        write(&mut transaction, MESSAGE).await;
        let queued = queued(&fixture, transaction).await;
        let users: Vec<_> = queued.entry.checks.into_iter().map(|c| c.reason).collect();
        assert_eq!(users, expected);
    }
}
