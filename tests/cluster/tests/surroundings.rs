//! What changes around a running cluster: ports, the system's CAs, an issuer's keys and a provider's refresh token.

use std::fs;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use data_encoding::{BASE64, BASE64URL_NOPAD};
use rcgen::{KeyPair, SigningKey};
use sealane_test_kit::pki::Authority;
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use sealane_tests::cluster::Cluster;
use sealane_tests::doctor::Diagnosis;
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::process::{Lifetime, Running};
use sealane_tests::smtp::Client;
use sealane_tests::wait;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::failed_starts::failed_start;

const TIMEOUT: Duration = Duration::from_secs(60);
const RELAY: &str = "relay-node-1";
const NODE: &str = "control-plane-1";

/// Starts an HTTPS server that maps the body of each request to JSON, and returns its URL.
pub(super) async fn web_server(
    address: Ipv4Addr,
    authority: &Authority,
    respond: impl Fn(&str) -> Value + Send + Sync + 'static,
) -> Result<String> {
    let listener = TcpListener::bind((address, 0)).await?;
    let url = format!("https://{}/", listener.local_addr()?);
    let acceptor = TlsAcceptor::from(authority.server(&[&address.to_string()]).config);
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            let exchange = async {
                let mut stream = BufReader::new(acceptor.accept(tcp).await?);
                let mut head = String::new();
                while stream.read_line(&mut head).await? > "\r\n".len() {}
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
                let mut body = vec![0; length.unwrap_or("0").parse()?];
                stream.read_exact(&mut body).await?;
                let json = respond(&String::from_utf8(body)?);
                stream.write_all(format!("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{json}").as_bytes()).await?;
                anyhow::Ok(stream.shutdown().await?)
            };
            drop(exchange.await);
        }
    });
    Ok(url)
}

/// Sends a message to you@remote.example, and waits until the queue is empty.
async fn send(cluster: &Cluster, relay: usize) -> Result<()> {
    let (mut client, _) = Client::starttls(cluster.layout.relays[relay].submission).await?;
    client.auth_plain(SUBMITTER, PASSWORD).await?;
    let reply = client.transaction("a@client.example", &["you@remote.example".into()], b"\r\nHello\r\n").await?;
    ensure!(reply.code == 250, "{reply}");
    cluster.drained(TIMEOUT).await
}

/// Waits until `doctor` has one finding about `subject` for each of the `texts`, and no other.
async fn findings_become(cluster: &Cluster, subject: &str, texts: &[&str]) -> Result<()> {
    wait::until(subject, TIMEOUT, || async {
        let found = Diagnosis::of(cluster).await?.about(subject);
        ensure!(found.len() == texts.len() && texts.iter().all(|text| found.concat().contains(text)), "{found:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_is_taken_stops_no_other_and_is_opened_once_it_is_free() -> Result<()> {
    let mut cluster = Cluster::builder().control_planes(1).relays(1).api().start().await?;
    let relay = cluster.layout.relays[0].clone();
    cluster.kill(RELAY)?;
    cluster.kill(NODE)?;
    let addresses = [relay.https.context("no HTTPS")?, cluster.layout.control_planes[0].metrics, relay.submissions];
    let take = |addresses: &[_]| addresses.iter().map(std::net::TcpListener::bind::<&std::net::SocketAddr>).collect();
    let taken: Result<Vec<_>, _> = take(&addresses);
    let all_smtp: Result<Vec<_>, _> = take(&[relay.mx, relay.submission]);
    let log = failed_start(&mut cluster, RELAY).await?;
    ensure!(log.contains("relay-node: listeners.mx: "), "{log}");
    drop(all_smtp?);

    cluster.start(NODE)?;
    cluster.start(RELAY)?;
    cluster.ready(RELAY, TIMEOUT).await?;
    send(&cluster, 0).await?;
    findings_become(&cluster, "listener", &["listeners.https", "metricsListen", "listeners.submissions"]).await?;
    drop(taken?);
    findings_become(&cluster, "listener", &[]).await?;
    cluster.ready(NODE, TIMEOUT).await?;
    Client::implicit_tls(relay.submissions).await?;
    TcpStream::connect(addresses[0]).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_issuer_with_a_new_ca_of_the_system_rotates_its_keys_and_then_fails() -> Result<()> {
    let keys = [KeyPair::generate_for(&rcgen::PKCS_ED25519)?, KeyPair::generate_for(&rcgen::PKCS_ED25519)?];
    let key_set = |key: &KeyPair| json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": BASE64URL_NOPAD.encode(key.public_key_raw()) }] });
    // The response, and the number of requests.
    let issuer = Arc::new(Mutex::new((key_set(&keys[0]), 0)));
    let state = || issuer.lock().expect("no panic");
    let authority = Authority::new();
    let served = issuer.clone();
    let respond = move |_: &str| {
        let mut served = served.lock().expect("no panic");
        served.1 += 1;
        served.0.clone()
    };
    let url = web_server(Ipv4Addr::LOCALHOST, &authority, respond).await?;
    let login = json!({ "issuers": [{ "issuer": "id", "audience": "mail", "keys": url, "algorithms": ["EdDSA"] }] });
    let lines = format!("login: {login}\nsystemRoots: true\n");
    let builder = Cluster::builder().control_planes(1).relays(1).settings(|all| all.relay_lines = lines);
    let mut cluster = builder.start().await?;
    cluster.apply_policy("kind: Submitter\nname: app\ntokens: [reports]\nsenders: ['*']\n").await?;
    cluster.kill(RELAY)?;
    let store = cluster.layout.root.join("system.pem");
    let mut spec = cluster.layout.spec(RELAY)?;
    spec.environment.push(("SSL_CERT_FILE".into(), store.display().to_string()));
    let _relay = Running::new(spec.spawn(Lifetime::WithParent)?);

    let log_in = async |key: &KeyPair, expected| {
        let claims = json!({ "iss": "id", "aud": "mail", "sub": "reports", "exp": u64::MAX });
        let input = [json!({ "alg": "EdDSA" }), claims].map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes()));
        let input = input.join(".");
        let signature = BASE64URL_NOPAD.encode(&key.sign(input.as_bytes())?);
        let message = BASE64.encode(format!("user=app\x01auth=Bearer {input}.{signature}\x01\x01").as_bytes());
        let (mut client, _) = Client::starttls(cluster.layout.relays[0].submission).await?;
        client.command_expecting(&format!("AUTH XOAUTH2 {message}"), expected).await
    };
    wait::until("a login without keys", TIMEOUT, || log_in(&keys[0], 454)).await?;
    findings_become(&cluster, "token issuer", &["UnknownIssuer"]).await?;
    fs::write(&store, &authority.pem)?;
    wait::until("the first key", TIMEOUT, || log_in(&keys[0], 235)).await?;
    findings_become(&cluster, "token issuer", &[]).await?;

    *state() = (key_set(&keys[1]), 0);
    wait::until("the second key", TIMEOUT, || log_in(&keys[1], 235)).await?;
    log_in(&keys[0], 334).await?;
    ensure!(state().1 == 1, "unknown keys caused {} requests", state().1);
    state().0 = json!("maintenance");
    wait::until("the failure", TIMEOUT, || log_in(&keys[0], 454)).await?;
    log_in(&keys[1], 235).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refresh_token_that_works_once_serves_all_relays_and_outlives_restarts() -> Result<()> {
    // The only valid refresh token. Any other revokes it, and an access token is good for one login.
    let valid = Arc::new(Mutex::new("first-secret".to_owned()));
    let latest = valid.clone();
    let respond = move |form: &str| {
        let mut valid = valid.lock().expect("no panic");
        if !form.ends_with(&format!("refresh_token={valid}")) {
            "revoked".clone_into(&mut valid);
            return json!({ "error": "invalid_grant" });
        }
        valid.push('x');
        json!({ "access_token": "good".repeat(500), "expires_in": 0, "refresh_token": *valid })
    };
    let authority = Authority::new();
    let url = web_server(Ipv4Addr::LOCALHOST, &authority, respond).await?;
    let script = Script::good(StartTls::Good(authority.server(&["127.0.0.1"])));
    let host = FakeServer::start(Script { secure: &["AUTH XOAUTH2"], login: Some(("app", "good")), ..script }).await;
    let ca = tempfile::NamedTempFile::new()?;
    fs::write(&ca, &authority.pem)?;
    let lines = format!("trustedCas: {}\n", ca.path().display());
    let builder = Cluster::builder().control_planes(1).relays(2).settings(|all| all.relay_lines = lines);
    let mut cluster = builder.start().await?;
    let policy = |token: &str| {
        let oauth = json!({ "tokenUrl": url, "clientId": "id", "refreshToken": token });
        let login = json!({ "username": "app", "oauth": oauth });
        let route = json!({ "host": "127.0.0.1", "port": host.address.port(), "login": login });
        format!("kind: Destination\nname: remote.example\nroute: {route}\nlimits: {{ messagesPerConnection: 1 }}\n")
    };
    cluster.apply_policy_and_wait(&policy("first-secret")).await?;
    for _ in 0..3 {
        tokio::try_join!(send(&cluster, 0), send(&cluster, 1))?;
    }
    let names = cluster.layout.names();
    names.iter().try_for_each(|name| cluster.kill(name))?;
    for name in &names {
        cluster.start(name)?;
        cluster.ready(name, TIMEOUT).await?;
    }
    send(&cluster, 1).await?;

    "second-secret".clone_into(&mut latest.lock().expect("no panic"));
    cluster.apply_policy_and_wait(&policy("second-secret")).await?;
    tokio::try_join!(send(&cluster, 0), send(&cluster, 1))?;
    ensure!(host.seen(|seen| seen.contents.len()) == 9);
    ensure!(!names.iter().any(|name| cluster.log(name).contains("-secret")));
    cluster.pass()
}
