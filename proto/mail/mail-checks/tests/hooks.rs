//! Tests of hooks against a mock HTTP server.
#![allow(clippy::unwrap_used, reason = "tests")]
use bytes::Bytes;
use sealane_mail_checks::{Hook, HookError, Mail, MilterSession, Protocol, Sent, Settings, Verdict};
use std::{sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    sync::mpsc,
};

/// Starts a mock hook that answers with this status and body, or never answers if `body` is `None`.
/// Returns its address and a channel of the requests received.
async fn mock_hook(status: u16, body: Option<&'static str>) -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, asked) = mpsc::channel(10);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = Vec::new();
            let length = loop {
                request.push(stream.read_u8().await.unwrap());
                if request.ends_with(b"\r\n\r\n") {
                    let head = String::from_utf8_lossy(&request).to_lowercase();
                    let length = head.lines().find_map(|l| l.strip_prefix("content-length: "));
                    break length.map_or(0, |l| l.parse().unwrap());
                }
            };
            let mut content = vec![0; length];
            stream.read_exact(&mut content).await.unwrap();
            request.extend(content);
            sender.send(String::from_utf8_lossy(&request).into_owned()).await.unwrap();
            let Some(body) = body else {
                tokio::spawn(async move { stream.read_u8().await });
                continue;
            };
            let answer = format!("HTTP/1.1 {status} x\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    (format!("http://{address}/checkv2"), asked)
}

fn hook(url: &str, protocol: Protocol, sent: Sent, fails_open: bool) -> Hook {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let tls = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    let settings = Settings {
        name: "filter".into(),
        url: url.into(),
        protocol,
        sent,
        timeout: Duration::from_secs(if fails_open { 3 } else { 20 }),
        fails_open,
        edits: false,
        replaces_body: false,
        trust_is_login: true,
        daemon_name: None,
    };
    Hook::new(settings, Arc::new(tls)).unwrap()
}

fn mail() -> Mail {
    Mail {
        listener: "mx",
        client: Some([192, 0, 2, 1].into()),
        client_name: "mx.a.example".into(),
        hostname: "relay.example".into(),
        queue_id: "0123abc".into(),
        helo: "client.example".into(),
        from: "ann@a.example".into(),
        to: vec!["bob@b.example".into(), "eve@b.example".into()],
        original_to: vec!["bob@b.example".into(), "sales@b.example".into()],
        content: Some(Bytes::from_static(b"Subject: a\r\n b\r\n\r\nbuy\r\n")),
        ..Mail::default()
    }
}

fn text(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Accept { finding, hold, .. } => match hold {
            Some(reason) => format!("held by {reason}{finding}"),
            None => finding.to_string(),
        },
        Verdict::Refuse(reply) => reply.to_string(),
    }
}

#[tokio::test]
async fn rspamd_gets_the_message_and_is_obeyed() {
    for (body, expected) in [
        (r#"{"action":"no action","score":1.5}"#, ";\r\n\tx-filter=pass\r\n\tpolicy.score=1.50"),
        (r#"{"action":"add header","score":7}"#, ";\r\n\tx-filter=fail reason=\"add header\"\r\n\tpolicy.score=7.00"),
        (r#"{"action":"rewrite subject"}"#, ";\r\n\tx-filter=fail reason=\"rewrite subject\""),
        (
            r#"{"action":"greylist","messages":{"smtp_message":"Try again later"}}"#,
            ";\r\n\tx-filter=pass reason=\"greylist\"",
        ),
        (r#"{"action":"discard"}"#, "550 5.7.1 The content"),
        (r#"{"action":"drop","reject":"discard"}"#, "550 5.7.1 "),
        (r#"{"action":"reject","milter":{"reject":"discard"}}"#, "550 5.7.1 "),
        (r#"{"action":"reject","messages":["in the old format"]}"#, "550 5.7.1 "),
        (r#"{"action":"quarantine"}"#, "held by hook filter: quarantine;\r\n\tx-filter=fail reason=\"quarantine\""),
        (r#"{"action":"virus","reject":"quarantine","messages":{"smtp_message":"a\nb"}}"#, "held by hook filter: a?b;"),
        (r#"{"action":"reject","milter":{"reject":"quarantine"}}"#, "held by hook filter: reject;"),
        (r#"{"action":"no action","milter":{"reject":"quarantine"}}"#, ";\r\n\tx-filter=pass"),
        (r#"{"action":"reject","milter":{"no_action":true}}"#, ";\r\n\tx-filter=fail reason=\"reject\""),
        (r#"{"action":"phishing"}"#, ";\r\n\tx-filter=neutral reason=\"phishing\""),
        (r#"{"action":"soft reject","messages":{"smtp_message":"Later\r\n250 ok"}}"#, "451 4.7.1 Later??250 ok"),
        (r#"{"action":"reject","messages":{"smtp_message":"Spam"}}"#, "550 5.7.1 Spam"),
    ] {
        let (url, mut asked) = mock_hook(200, Some(body)).await;
        let (verdict, failure) = hook(&url, Protocol::Rspamd, Sent::Content, false)
            .ask(&mail(), MilterSession::default(), &mut |_| Ok(()))
            .await;
        assert_eq!(failure, None);
        assert!(text(&verdict).starts_with(expected), "{}", text(&verdict));
        let asked = asked.recv().await.unwrap();
        assert!(
            asked.starts_with("POST /checkv2 HTTP/1.1\r\n")
                && asked.ends_with("\r\n\r\nSubject: a\r\n b\r\n\r\nbuy\r\n")
        );
        for field in [
            "ip: 192.0.2.1",
            "hostname: mx.a.example",
            "from: <ann@a.example>",
            "rcpt: <bob@b.example>\r\nrcpt: <sales@b.example>",
            "queue-id: 0123abc",
            "mta-name: relay.example",
            "flags: milter",
            "helo: client.example",
        ] {
            assert!(asked.contains(&format!("\r\n{field}\r\n")), "{asked}");
        }
    }
}

#[tokio::test]
async fn rspamd_gets_no_header_for_a_fact_that_is_missing_or_not_plain_text() {
    for client_name in ["", "mx.a.example\r\nSettings: {}"] {
        let (url, mut asked) = mock_hook(200, Some(r#"{"action":"no action"}"#)).await;
        let mail = Mail { client_name: client_name.into(), from: String::new(), ..mail() };
        let hook = hook(&url, Protocol::Rspamd, Sent::Content, false);
        assert_eq!(hook.ask(&mail, MilterSession::default(), &mut |_| Ok(())).await.1, None);
        let asked = asked.recv().await.unwrap();
        assert!(asked.contains("\r\nfrom: <>\r\n"), "{asked}");
        for absent in ["hostname", "Settings", "\nuser:"] {
            assert!(!asked.contains(absent), "{asked}");
        }
    }
}

#[tokio::test]
async fn a_json_hook_gets_the_configured_parts_and_decides() {
    for (sent, body, expected) in [
        (Sent::Envelope, r#"{"action":"accept"}"#, ";\r\n\tx-filter=pass"),
        (Sent::Header, r#"{"action":"tag","text":"odd"}"#, ";\r\n\tx-filter=fail reason=\"odd\""),
        (Sent::Content, r#"{"action":"tempfail"}"#, "451 4.7.1 Not now"),
        (Sent::Content, r#"{"action":"reject","text":"No"}"#, "550 5.7.1 No"),
    ] {
        let (url, mut asked) = mock_hook(200, Some(body)).await;
        let (verdict, failure) =
            hook(&url, Protocol::Json, sent, false).ask(&mail(), MilterSession::default(), &mut |_| Ok(())).await;
        assert_eq!(failure, None);
        assert!(text(&verdict).starts_with(expected), "{}", text(&verdict));
        let asked = asked.recv().await.unwrap();
        let question: serde_json::Value = serde_json::from_str(asked.split_once("\r\n\r\n").unwrap().1).unwrap();
        assert_eq!(question["from"], "ann@a.example");
        assert_eq!(question["facts"]["dmarc"], "none");
        let header = serde_json::json!([["Subject", "a b"]]);
        assert_eq!(question.get("header"), (sent != Sent::Envelope).then_some(&header));
        assert_eq!(question.get("content").is_some(), sent == Sent::Content);
    }
}

#[tokio::test]
async fn a_failed_hook_accepts_or_defers_as_configured() {
    let (silent, _asked) = mock_hook(200, None).await;
    let (broken, _asked) = mock_hook(500, Some("")).await;
    let (strange, _asked) = mock_hook(200, Some(r#"{"error":"no action here"}"#)).await;
    for (url, fails_open, expected) in [
        (&silent, true, HookError::TimedOut),
        (&broken, false, HookError::Status(500)),
        (&broken, true, HookError::Status(500)),
    ] {
        let hook = hook(url, Protocol::Rspamd, Sent::Content, fails_open);
        let (verdict, failure) = hook.ask(&mail(), MilterSession::default(), &mut |_| Ok(())).await;
        assert_eq!(failure, Some(expected));
        let prefix = if fails_open { ";\r\n\tx-filter=temperror" } else { "451 4.3.0 " };
        assert!(text(&verdict).starts_with(prefix), "{}", text(&verdict));
    }
    for protocol in [Protocol::Rspamd, Protocol::Json] {
        let hook = hook(&strange, protocol, Sent::Envelope, false);
        let (verdict, failure) = hook.ask(&mail(), MilterSession::default(), &mut |_| Ok(())).await;
        assert!(matches!(failure, Some(HookError::Answer(_))), "{failure:?}");
        assert!(text(&verdict).starts_with("451 "));
    }
    let long = Mail { content: None, ..mail() };
    let hook = hook(&strange, Protocol::Rspamd, Sent::Content, false);
    let (verdict, failure) = hook.ask(&long, MilterSession::default(), &mut |_| Ok(())).await;
    assert_eq!(failure, Some(HookError::TooLong));
    assert!(text(&verdict).starts_with("552 5.3.4 "));
}
