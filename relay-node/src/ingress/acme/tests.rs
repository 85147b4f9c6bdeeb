//! Orders from a scripted CA that fails, or limits a domain. It asks for no validation, which the
//! cluster tests cover with Pebble.
use super::order::Ca;
use crate::config::{AcmeConfig, PublicCertificate};
use axum::{
    Router,
    extract::State,
    response::{IntoResponse, Response},
};
use data_encoding::BASE64URL_NOPAD;
use http::{StatusCode, Uri};
use rcgen::{CertificateParams, KeyPair};
use sealane_client::{AcmeClient, Members};
use sealane_runtime::{
    https::server::{ServerCertificate, WebServer},
    server_trust::Roots,
    world::Listener,
};
use sealane_wire::v1;
use serde_json::{Value, json};
use std::{
    collections::HashSet,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

const DAY_MS: u64 = 86_400_000;
/// The names of every order. The current certificate has only the first.
const NAMES: [&str; 3] = ["mx.a.example", "mta-sts.b.example", "mta-sts.c.example"];

#[derive(Default)]
struct ScriptedCa {
    /// For each entry, the CA acts on one request for that path, and then responds with 503.
    outages: Vec<&'static str>,
    /// The domain that gets no certificate for a day.
    limited: Option<&'static str>,
    url: String,
    chain: String,
    requests: usize,
    used_nonces: HashSet<String>,
    is_issued: bool,
}

fn problem(status: StatusCode, kind: &str, detail: &str) -> Response {
    let body = json!({ "type": format!("urn:ietf:params:acme:error:{kind}"), "detail": detail });
    (status, body.to_string()).into_response()
}

/// Decodes a part of a signed request. Returns `None` if the request has no body.
fn part(request: &str, name: &str) -> Option<String> {
    let request: Value = serde_json::from_str(request).ok()?;
    let decoded = BASE64URL_NOPAD.decode(request[name].as_str()?.as_bytes());
    String::from_utf8(decoded.ok()?).ok()
}

impl ScriptedCa {
    fn respond(&mut self, path: &str, request: &str) -> Response {
        if let Some(header) = part(request, "protected") {
            let header: Value = serde_json::from_str(&header).unwrap();
            if !self.used_nonces.insert(header["nonce"].to_string()) {
                return problem(StatusCode::BAD_REQUEST, "badNonce", "used before");
            }
        }
        let response = self.act(path, &part(request, "payload").unwrap_or_default());
        let Some(at) = self.outages.iter().position(|outage| *outage == path) else {
            return response;
        };
        self.outages.remove(at);
        StatusCode::SERVICE_UNAVAILABLE.into_response()
    }

    fn act(&mut self, path: &str, payload: &str) -> Response {
        if let Some(domain) = self.limited.filter(|domain| payload.contains(domain)) {
            let detail = format!("too many certificates (50) already issued for {domain:?}");
            let problem = problem(StatusCode::TOO_MANY_REQUESTS, "rateLimited", &detail);
            return ([("retry-after", "86400")], problem).into_response();
        }
        if path == "/finalize" && std::mem::replace(&mut self.is_issued, true) {
            return problem(StatusCode::FORBIDDEN, "orderNotReady", "issued before");
        }
        let url = |path| format!("{}/{path}", self.url);
        let status = if self.is_issued { "valid" } else { "ready" };
        let body = match path {
            "/certificate" => return self.chain.clone().into_response(),
            "/directory" => json!({
                "newNonce": url("nonce"), "newAccount": url("account"), "newOrder": url("new"),
            }),
            _ => json!({
                "status": status, "authorizations": [],
                "finalize": url("finalize"), "certificate": url("certificate"),
            }),
        };
        ([("location", url("order"))], body.to_string()).into_response()
    }

    /// Serves one order for [`NAMES`], and returns its result.
    async fn order(mut self) -> v1::AcmeOrderResult {
        let names = NAMES.map(str::to_owned);
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(names.clone()).unwrap();
        self.chain = params.self_signed(&key).unwrap().pem();
        let (_, account) = instant_acme::Key::generate_pkcs8().unwrap();
        let keys = v1::AcmeKeys {
            account: account.secret_pkcs8_der().to_vec().into(),
            certificate: key.serialize_der().into(),
        };
        let lease = v1::AcmeOrder {
            names: names.to_vec(),
            required_names: names[..1].to_vec(),
            due_names: names[1..].to_vec(),
            ..Default::default()
        };
        let dial = |_: &str| Err(anyhow::anyhow!("there is no control plane"));
        let cluster = AcmeClient::new(Members::new(Vec::new(), Arc::new(dial)));
        let script = Arc::new(Mutex::new(self));
        let ca = serve(script.clone()).await;
        let result = Box::pin(ca.order(&lease, &keys, &cluster)).await;
        assert!(script.lock().unwrap().outages.is_empty(), "{result:?}");
        result
    }
}

async fn answer(State(ca): State<Arc<Mutex<ScriptedCa>>>, uri: Uri, body: String) -> Response {
    let mut ca = ca.lock().unwrap();
    ca.requests += 1;
    let nonce = [("replay-nonce", ca.requests.to_string())];
    (nonce, ca.respond(uri.path(), &body)).into_response()
}

/// Starts the HTTPS server of the CA, and returns a client for it.
async fn serve(script: Arc<Mutex<ScriptedCa>>) -> Ca {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let config: AcmeConfig = serde_json::from_value(json!({ "directory": format!("{url}/directory") })).unwrap();
    script.lock().unwrap().url = url;
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    let pem = [own.signing_key.serialize_pem(), own.cert.pem()];
    std::fs::write(&file, pem.concat()).unwrap();
    let files = PublicCertificate { certificate: file.path().to_owned(), key: file.path().to_owned() };
    let server = WebServer {
        router: Router::new().fallback(answer).with_state(script),
        tls: Some(ServerCertificate::load("ca", &files, Default::default()).unwrap()),
        max_connections: 16,
        max_connections_per_address: 16,
        max_lifetime: Duration::from_secs(600),
    };
    tokio::spawn(server.run(vec![Listener::Tcp(listener)], CancellationToken::new()));
    let roots = Roots::default().with(vec![own.cert.der().clone()]);
    Ca::new(&config, roots.unwrap())
}

#[tokio::test]
async fn a_503_at_any_step_is_retried_and_the_issued_certificate_is_kept() {
    let mut outages = vec!["/directory", "/nonce", "/account", "/new", "/order", "/finalize"];
    outages.extend(["/certificate"; 3]);
    let ca = ScriptedCa { outages, ..Default::default() };
    let result = ca.order().await;
    assert_eq!(result.error, "");
    assert_eq!(result.certificate.unwrap().names, NAMES);
}

#[tokio::test]
async fn the_rate_limit_of_one_domain_delays_only_its_names() {
    let ca = ScriptedCa { limited: Some("b.example"), ..Default::default() };
    let result = ca.order().await;
    assert_eq!((result.error.as_str(), result.retry_after_ms), ("", 0));
    let delays = result.rejected.iter().map(|r| (&*r.name, r.retry_after_ms));
    assert_eq!(delays.collect::<Vec<_>>(), [(NAMES[1], DAY_MS)]);
    assert_eq!(result.certificate.unwrap().names, [NAMES[0], NAMES[2]]);
}

#[tokio::test]
async fn a_rate_limit_takes_no_name_from_the_current_certificate() {
    let ca = ScriptedCa { limited: Some("a.example"), ..Default::default() };
    let result = ca.order().await;
    assert!(result.error.contains("too many certificates"), "{result:?}");
    assert_eq!(result.retry_after_ms, DAY_MS);
    assert!(result.rejected.is_empty() && result.certificate.is_none());
}
