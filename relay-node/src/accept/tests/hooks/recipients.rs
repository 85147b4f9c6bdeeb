//! Policy services, and milters that are asked at RCPT.
use super::*;
use rustls::{ServerConfig, crypto::aws_lc_rs, pki_types::PrivatePkcs8KeyDer};

const BOB: &str = "bob@served.example";

fn service_at(url: String) -> Value {
    json!({ "name": "p", "protocol": "policy", "url": url, "timeout": "60s" })
}

/// Returns a policy service for each of the `actions`.
async fn services(actions: &[&str]) -> Vec<Value> {
    let mut hooks = Vec::new();
    for action in actions {
        let address = server(format!("action={action}\n\n").into()).await;
        hooks.push(service_at(format!("inet:{address}")));
    }
    hooks
}

async fn reply_to_rcpt(hooks: Vec<Value>) -> Result<(), u16> {
    let fixture = fixture_of(hooks, Vec::new()).await;
    rcpt(&mut fixture.mail(mx_client()).await, BOB).await
}

#[tokio::test]
async fn a_milter_refuses_single_recipients_and_none_after_its_250() {
    let refused = Err(550);
    let all = [Ok(()); 3];
    // The responses are those to MAIL, to three recipients and to the content.
    for (responses, replies, kept) in [
        ("ccrca", [Ok(()), refused, Ok(())], 2),
        ("ctrca", [Err(451), refused, Ok(())], 1),
        ("ca", all, 3),
        ("csr", all, 0),
        ("ccd", [Ok(()), refused, refused], 0),
        ("r", [refused; 3], 0),
        ("", [Err(451); 3], 0),
    ] {
        let packets: Vec<_> = responses.as_bytes().chunks(1).collect();
        let hook = with(milter_omitting(0x373, &packets).await, "atRcpt", true.into());
        let fixture = fixture(hook, Vec::new()).await;
        let mut transaction = fixture.mail(mx_client()).await;
        for (n, expected) in replies.into_iter().enumerate() {
            let reply = rcpt(&mut transaction, &format!("u{n}@served.example")).await;
            assert_eq!(reply, expected, "{responses}");
        }
        if replies.contains(&Ok(())) {
            transaction.data("ESMTPS").await.unwrap();
            write(&mut transaction, MESSAGE).await;
            assert_eq!(finish(transaction).await == 250, kept > 0, "{responses}");
            let queued = fixture.kept.lock().unwrap().pop();
            let count = queued.map_or(0, |(enqueue, _)| enqueue.envelope.unwrap().recipients.len());
            assert_eq!(count, kept, "{responses}");
        }
    }
}

#[tokio::test]
async fn policy_services_decide_together_as_a_list_of_restrictions() {
    let endless = format!("OK {}", "x".repeat(8 << 10));
    for (actions, expected) in [
        (["DUNNO", "REJECT"], Err(554)),
        (["OK", "REJECT"], Ok(())),
        (["DEFER_IF_PERMIT", "OK"], Err(450)),
        (["DEFER_IF_PERMIT", "552 Full"], Err(552)),
        (["DEFER_IF_REJECT", "DUNNO"], Ok(())),
        (["DEFER_IF_REJECT", "REJECT"], Err(450)),
        (["nonsense", "OK"], Err(451)),
        ([endless.as_str(), "OK"], Err(451)),
    ] {
        assert_eq!(reply_to_rcpt(services(&actions).await).await, expected, "{actions:?}");
    }
    let mut hooks = services(&["nonsense", "REJECT"]).await;
    hooks[0]["onFailure"] = "accept".into();
    assert_eq!(reply_to_rcpt(hooks).await, Err(554));
}

#[tokio::test]
async fn a_policy_service_learns_only_of_real_logins_and_of_recipients_that_we_would_take() {
    let (address, mut requests) = recording_server("action=OK\n\n".into()).await;
    let hook = with(service_at(format!("inet:{address}")), "submissions", true.into());
    let fixture = fixture(hook, vec![gateway()]).await;
    let mut transaction = fixture.mail(mx_client()).await;
    assert_eq!(rcpt(&mut transaction, "eve@elsewhere.example").await, Err(550));
    let forger = Arc::new(Client { helo: "a\nsasl_username=alice".into(), ..Arc::into_inner(mx_client()).unwrap() });
    for (client, login) in [(forger, ""), (trusted_client(), ""), (submitter(), "alice")] {
        assert_eq!(rcpt(&mut fixture.mail(client).await, BOB).await, Ok(()));
        let request = requests.recv().await.unwrap();
        assert!(request.contains(&format!("\nrecipient={BOB}\n")), "{request}");
        let logins = request.lines().filter_map(|line| line.strip_prefix("sasl_username="));
        assert!(logins.eq([login]), "{request}");
    }
}

#[tokio::test]
async fn policy_services_add_fields_and_hold_a_message_of_any_size() {
    let results = "Authentication-Results: relay.example; spf=fail";
    let prepend = format!("PREPEND {results}");
    let hooks = services(&["PREPEND X-A: a", &prepend, "PREPEND From: eve@h", "HOLD look"]).await;
    let fixture = fixture_of(hooks, Vec::new()).await;
    // The body is larger than what can be staged.
    let message = format!("{MESSAGE}{}", lines(2 << 20));
    let forged = format!("{}\r\n{message}", results.replace("fail", "pass"));
    assert_eq!(finish(written(&fixture, mx_client(), &forged).await).await, 250);
    let (enqueue, stored) = fixture.kept.lock().unwrap().pop().unwrap();
    assert!(stored.ends_with(format!("\r\nX-A: a\r\n{results}\r\n{message}").as_bytes()));
    assert_eq!(enqueue.entry.unwrap().hold, "hook p: look");
}

#[tokio::test]
async fn a_policy_service_behind_tls_needs_a_trusted_certificate() {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let ca = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&ca, made.cert.pem()).unwrap();
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let tls = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key.into());
    let tls = tokio_rustls::TlsAcceptor::from(Arc::new(tls.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hook = service_at(format!("tls:{}", listener.local_addr().unwrap()));
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            if let Ok(mut stream) = tls.accept(tcp).await {
                stream.write_all(b"action=552 Full\n\n").await.unwrap();
                let _ = stream.flush().await;
                let _ = stream.read_to_end(&mut Vec::new()).await;
            }
        }
    });
    assert_eq!(reply_to_rcpt(vec![hook.clone()]).await, Err(451));
    let trusting = with(hook, "tls", json!({ "ca": ca.path() }));
    assert_eq!(reply_to_rcpt(vec![trusting]).await, Err(552));
}

#[tokio::test]
async fn forged_results_are_removed_beside_a_policy_service_however_much_is_staged() {
    let scanner = http_hook("json", json!({ "action": "accept" })).await;
    let scanner = with(scanner, "edit", false.into());
    // The message streams, is staged whole, or turns out not to fit.
    for (other, bytes) in [(None, 0), (Some(&scanner), 0), (Some(&scanner), 1 << 20)] {
        let mut hooks = services(&["DUNNO"]).await;
        hooks.extend(other.cloned());
        let fixture = fixture_of(hooks, Vec::new()).await;
        let forged = "Authentication-Results: relay.example; dkim=pass";
        let message = format!("{forged}\r\n{MESSAGE}{}", lines(bytes));
        let queued = queued(&fixture, written(&fixture, mx_client(), &message).await).await;
        assert!(!queued.content.contains("dkim=pass"), "{bytes}");
    }
}
