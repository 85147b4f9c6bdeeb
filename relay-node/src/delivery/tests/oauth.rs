//! Tests of logins with OAuth 2, against a mock token endpoint.
use super::{
    BOB,
    bench::{Bench, Setup, lease},
    status, valid,
};
use crate::queue::lease::OutcomeKind;
use futures_util::future::join_all;
use sealane_test_kit::{
    pki::ServerCertificate,
    smtp::{FakeServer, Script, StartTls},
};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;

/// The forms that a token endpoint has received.
type Forms = Arc<Mutex<Vec<String>>>;
/// A function from the number of a request, counted from 0, to the response.
type Respond = fn(usize) -> Value;

/// Returns a response with a token as long as Microsoft's. The smart host accepts those that begin
/// with `good`.
fn token(start: &str) -> Value {
    let token = format!("{start}.{}", "eyJ0eXAi".repeat(300));
    json!({ "access_token": token, "token_type": "Bearer", "expires_in": 3599 })
}

/// Starts a token endpoint, and returns its URL.
async fn endpoint(certificate: ServerCertificate, respond: Respond, forms: Forms) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}/tenant/token", listener.local_addr().unwrap());
    let acceptor = TlsAcceptor::from(certificate.config);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(stream) = acceptor.accept(stream).await else {
                continue;
            };
            let mut stream = BufReader::new(stream);
            let mut head = String::new();
            while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}
            assert!(head.starts_with("POST /tenant/token HTTP/1.1\r\n"), "{head}");
            let length = head.lines().find_map(|l| l.strip_prefix("content-length: "));
            let mut form = vec![0; length.unwrap().parse().unwrap()];
            stream.read_exact(&mut form).await.unwrap();
            let body = respond(forms.lock().unwrap().len());
            forms.lock().unwrap().push(String::from_utf8(form).unwrap());
            let status = if body["error"].is_null() { 200 } else { 401 };
            let response = format!("HTTP/1.1 {status} X\r\nconnection: close\r\n\r\n{body}");
            stream.write_all(response.as_bytes()).await.unwrap();
            let _ = stream.shutdown().await;
        }
    });
    url
}

struct Provider {
    smart_host: FakeServer,
    forms: Forms,
    bench: Bench,
}

impl Provider {
    /// Starts a smart host with these EHLO keywords and a token endpoint, and a bench whose OAuth
    /// client has these `fields`. Every message needs a new connection.
    async fn start(secure: &'static [&'static str], fields: &str, respond: Respond) -> Self {
        let (authority, certificate) = valid();
        Self::with_endpoint(secure, fields, respond, &authority.roots, [&certificate; 2]).await
    }

    async fn with_endpoint(
        secure: &'static [&'static str],
        fields: &str,
        respond: Respond,
        roots: &rustls::RootCertStore,
        [of_host, of_endpoint]: [&ServerCertificate; 2],
    ) -> Self {
        let smart_host = FakeServer::start(Script {
            secure,
            login: Some(("app", "good")),
            ..Script::good(StartTls::Good(of_host.clone()))
        })
        .await;
        let forms = Forms::default();
        let url = endpoint(of_endpoint.clone(), respond, forms.clone()).await;
        let oauth = format!("{{ tokenUrl: '{url}', clientId: id, {fields} }}");
        let port = smart_host.address.port();
        let route = format!("route: {{ host: 127.0.0.1, port: {port}, login: {{ username: app, oauth: {oauth} }} }}");
        let mut setup = Setup::route_to(smart_host.address, roots).with_destination(&route);
        setup.messages_per_connection = 1;
        Self { smart_host, forms, bench: setup.build() }
    }

    /// Delivers a message. The error is the reason for its deferral.
    async fn deliver(&self) -> Result<(), String> {
        let outcome = self.bench.deliver(lease(&[BOB])).await.remove(0);
        if outcome.kind == OutcomeKind::Delivered {
            return Ok(());
        }
        assert_eq!(status(&outcome), "4.7.0", "{outcome:?}");
        Err(outcome.reply.text)
    }

    fn forms(&self) -> Vec<String> {
        self.forms.lock().unwrap().clone()
    }
}

const XOAUTH2: &[&str] = &["AUTH LOGIN XOAUTH2"];
const SECRET: &str = "clientSecret: 'a&b=c+d~'";

#[tokio::test]
async fn concurrent_and_later_deliveries_share_one_token() {
    for offer in [XOAUTH2, &["AUTH PLAIN OAUTHBEARER"]] {
        let fields = format!("{SECRET}, scope: 'https://mail.example/.default x'");
        let provider = Provider::start(offer, &fields, |_| token("good")).await;
        let results = join_all((0..5).map(|_| provider.deliver())).await;
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        assert_eq!(provider.deliver().await, Ok(()));
        assert_eq!(provider.smart_host.seen(|s| s.contents.len()), 6);
        let form = "grant_type=client_credentials&client_id=id&client_secret=a%26b%3Dc%2Bd%7E\
                    &scope=https%3A%2F%2Fmail.example%2F.default%20x";
        assert_eq!(provider.forms(), [form]);
    }
}

#[tokio::test]
async fn a_refused_token_is_replaced_in_the_same_attempt_with_the_rotated_refresh_token() {
    let respond = |n| {
        let mut response = token(if n == 0 { "revoked" } else { "good" });
        response["refresh_token"] = json!("second");
        response
    };
    for offer in [XOAUTH2, &["AUTH OAUTHBEARER"]] {
        let provider = Provider::start(offer, "refreshToken: first", respond).await;
        assert_eq!(provider.deliver().await, Ok(()));
        let form = |token| format!("grant_type=refresh_token&client_id=id&refresh_token={token}");
        assert_eq!(provider.forms(), [form("first"), form("second")]);
    }
}

#[tokio::test]
async fn a_host_that_refuses_a_new_token_too_is_left_alone_for_a_while() {
    let provider = Provider::start(XOAUTH2, SECRET, |_| token("powerless")).await;
    for _ in 0..3 {
        let why = "127.0.0.1 does not take our login: correct route.login in \
                   Destination/dest.example; it said: 535 5.7.3 Authentication unsuccessful";
        assert_eq!(provider.deliver().await, Err(why.to_owned()));
    }
    assert_eq!(provider.forms().len(), 2);
    assert_eq!(provider.smart_host.seen(|s| s.connections), 2);
}

#[tokio::test]
async fn a_failing_token_endpoint_defers_mail_with_its_reason_and_is_not_asked_again_at_once() {
    let refusal = |_| json!({ "error": "invalid_client", "error_description": "It has expired." });
    let provider = Provider::start(XOAUTH2, SECRET, refusal).await;
    for _ in 0..3 {
        let why = "cannot log in at 127.0.0.1: the token endpoint refused the request: \
                   invalid_client (It has expired.)";
        assert_eq!(provider.deliver().await, Err(why.to_owned()));
    }
    assert_eq!(provider.forms().len(), 1);
    assert_eq!(provider.smart_host.seen(|s| s.connections), 0);
}

#[tokio::test]
async fn an_endpoint_without_a_valid_certificate_gets_no_secret() {
    let (authority, certificate) = valid();
    let certificates = [&certificate, &authority.server(&["other.example"])];
    let roots = &authority.roots;
    let provider = Provider::with_endpoint(XOAUTH2, SECRET, |_| token("good"), roots, certificates);
    let provider = provider.await;
    let why = provider.deliver().await.unwrap_err();
    assert!(why.contains("token endpoint failed: invalid peer certificate"), "{why}");
    assert!(provider.forms().is_empty());
}
