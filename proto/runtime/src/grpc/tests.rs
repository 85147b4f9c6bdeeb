use super::*;
use crate::{
    reload::ReloadOutcome,
    testing::{self, Files},
};
use axum::{
    body::{Body, Bytes},
    routing::get,
};
use sealane_records::v1::{CertificateFacts, Revocation, RevocationList};
use sealane_test_kit::pki::Authority;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::watch,
};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse, health_client::HealthClient};
use tower::ServiceExt;

const CONTROL: &str = "spiffe://c/control/node-1";
const RELAY: &str = "spiffe://c/relay/mail-relay";
const TABLE: AccessTable = AccessTable { roles: &[("/q/Deliver", &[Role::Relay, Role::Control])], limits: &[] };

fn request(peer: &str, instances: &[&[u8]]) -> http::Request<()> {
    let mut request = http::Request::builder().uri("/q/Deliver").body(()).unwrap();
    request.extensions_mut().insert(Arc::new(Peer {
        workload: peer.parse().unwrap(),
        certificate: CertificateFacts::default(),
        scope: sealane_types::AccessScope::UNLIMITED,
        person: None,
        is_revoked: false,
    }));
    for instance in instances {
        let value = http::HeaderValue::from_bytes(instance).unwrap();
        request.headers_mut().append(INSTANCE_KEY, value);
    }
    request
}

#[test]
fn only_a_relay_says_which_instance_it_is() {
    let known = |peer, instances: &[&[u8]]| {
        let instance = caller(TABLE, &request(peer, instances));
        instance.map(|w| w.name).map_err(|s| s.code())
    };
    assert_eq!(known(RELAY, &[]), Ok("mail-relay".into()));
    assert_eq!(known(RELAY, &[b"a-1"]), Ok("mail-relay/a-1".into()));
    assert_eq!(known(RELAY, &[b"mail-relay"]), Ok("mail-relay".into()));
    let denied = Err(tonic::Code::PermissionDenied);
    assert_eq!(known(CONTROL, &[b"a-1"]), denied);
    assert_eq!(known(CONTROL, &[]), Ok("node-1".into()));
    assert_eq!(known("spiffe://c/viewer/me", &[]), denied, "the table first");
    let malformed = Err(tonic::Code::InvalidArgument);
    let long = [b'x'; 129];
    let values: [&[u8]; 5] = [b"", b"a/b", b"a b", b"\xff", &long];
    for value in values {
        assert_eq!(known(RELAY, &[value]), malformed, "{value:?}");
    }
    assert_eq!(known(RELAY, &[b"a", b"b"]), malformed);
}

async fn serve_health(identity: Identity) -> String {
    let (_, health) = tonic_health::server::health_reporter();
    serve_routes(Routes::new(health), identity).await
}

async fn serve_routes(routes: Routes, identity: Identity) -> String {
    let listener = Listener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let address = match &listener {
        Listener::Tcp(l) => l.local_addr().unwrap().to_string(),
        Listener::Other(_) => unreachable!("this world is the system's"),
    };
    let never = CancellationToken::new();
    tokio::spawn(serve(listener, routes, TABLE, identity, never));
    address
}

async fn call(channel: &Channel) -> Result<(), Status> {
    let mut client = HealthClient::new(channel.clone());
    let asked = client.check(HealthCheckRequest::default()).await;
    asked.map(drop)
}

/// Returns a list that revokes the certificate of `identity`.
fn revoking(identity: &Identity) -> RevocationList {
    let certificate = identity.certificate();
    RevocationList {
        revision: 1,
        revocations: vec![Revocation {
            identity: certificate.identity,
            stolen_keys: vec![certificate.key],
            ..Default::default()
        }],
    }
}

/// Opens a stream that the server never ends, and reads its first message.
async fn open_stream(channel: &Channel) -> tonic::Streaming<HealthCheckResponse> {
    let mut client = HealthClient::new(channel.clone());
    let stream = client.watch(HealthCheckRequest::default()).await;
    let mut stream = stream.unwrap().into_inner();
    stream.message().await.unwrap();
    stream
}

async fn has_failed(mut stream: tonic::Streaming<HealthCheckResponse>) -> bool {
    let next = timeout(Duration::from_secs(30), stream.message()).await;
    matches!(next, Ok(Err(_)))
}

fn load(authority: &Authority, workload: &str) -> Identity {
    let files = Files::new(&testing::issue(authority, workload, 2080), &authority.pem);
    Identity::load(&files.config()).unwrap()
}

#[tokio::test]
async fn a_revoked_client_loses_its_streams_and_is_refused_until_it_is_reinstated() {
    let authority = testing::authority();
    let [server, thief, owner] = [CONTROL, RELAY, RELAY].map(|id| load(&authority, id));
    let address = serve_health(server.clone()).await;
    let [stolen, replaced] = [&thief, &owner].map(|id| channel(&address, id).unwrap());
    let stream = open_stream(&stolen).await;
    call(&replaced).await.unwrap();
    let seen = [thief.certificate(), owner.certificate()];
    assert_eq!(server.revocations().seen(), seen);

    server.revocations().replace(revoking(&thief));
    assert!(has_failed(stream).await);
    let stolen = channel(&address, &thief).unwrap();
    let refusal = call(&stolen).await.unwrap_err();
    assert_eq!(refusal.code(), tonic::Code::Unauthenticated);
    assert!(refusal.message().contains("relay/mail-relay is revoked"));
    call(&replaced).await.unwrap();

    // The refused connection is closed, which may fail one call. The channel then reconnects.
    server.revocations().replace(RevocationList::default());
    let _may_fail = call(&stolen).await;
    call(&stolen).await.unwrap();
}

#[tokio::test]
async fn a_client_leaves_a_revoked_server() {
    let authority = testing::authority();
    let [server, client] = [CONTROL, RELAY].map(|id| load(&authority, id));
    let address = serve_health(server.clone()).await;
    let stream = open_stream(&channel(&address, &client).unwrap()).await;
    client.revocations().replace(revoking(&server));
    assert!(has_failed(stream).await);
    let refusal = call(&channel(&address, &client).unwrap()).await;
    assert!(format!("{refusal:?}").contains("has a revoked certificate"));
}

#[tokio::test]
async fn an_authority_is_replaced_while_connections_live() {
    let old = testing::authority();
    let new = testing::authority();
    let both = format!("{}{}", old.pem, new.pem);
    let served = Files::new(&testing::issue(&old, CONTROL, 2080), &old.pem);
    let calling = Files::new(&testing::issue(&old, RELAY, 2080), &old.pem);
    let server = Identity::load(&served.config()).unwrap();
    let client = Identity::load(&calling.config()).unwrap();
    let address = serve_health(server.clone()).await;
    let fresh = || channel(&address, &client).unwrap();

    let living = fresh();
    call(&living).await.unwrap();
    // Rotate the CA one process at a time. Old and new connections must work after every step.
    let steps = [
        (&served, &server, testing::issue(&old, CONTROL, 2080), &both),
        (&calling, &client, testing::issue(&old, RELAY, 2080), &both),
        (&calling, &client, testing::issue(&new, RELAY, 2080), &both),
        (&served, &server, testing::issue(&new, CONTROL, 2080), &both),
        (&served, &server, testing::issue(&new, CONTROL, 2080), &new.pem),
        (&calling, &client, testing::issue(&new, RELAY, 2080), &new.pem),
    ];
    for (n, (files, identity, issued, bundle)) in steps.iter().enumerate() {
        files.write(issued, bundle);
        assert_eq!(identity.reload(), ReloadOutcome::Renewed, "step {n}");
        call(&living).await.unwrap();
        call(&fresh()).await.unwrap();
    }

    // A client with a certificate from the old CA fails, and so does one that trusts only the old
    // CA.
    let late = Files::new(&testing::issue(&old, RELAY, 2080), &both);
    let late = Identity::load(&late.config()).unwrap();
    assert!(call(&channel(&address, &late).unwrap()).await.is_err());
    let ignorant = Files::new(&testing::issue(&new, RELAY, 2080), &old.pem);
    let ignorant = Identity::load(&ignorant.config()).unwrap();
    assert!(call(&channel(&address, &ignorant).unwrap()).await.is_err());
    call(&living).await.unwrap();
}

#[tokio::test]
async fn a_channel_that_was_made_before_dials_with_what_is_new() {
    let old = testing::authority();
    let new = testing::authority();
    let served = Files::new(&testing::issue(&new, CONTROL, 2080), &new.pem);
    let calling = Files::new(&testing::issue(&old, RELAY, 2080), &old.pem);
    let server = Identity::load(&served.config()).unwrap();
    let client = Identity::load(&calling.config()).unwrap();
    let address = serve_health(server).await;
    let made = channel(&address, &client).unwrap();
    assert!(call(&made).await.is_err());
    calling.write(&testing::issue(&new, RELAY, 2080), &new.pem);
    assert_eq!(client.reload(), ReloadOutcome::Renewed);
    call(&made).await.unwrap();
}

#[tokio::test]
async fn every_connection_proves_its_certificates_anew() {
    let ca = testing::authority();
    let served = Files::new(&testing::issue(&ca, CONTROL, 2080), &ca.pem);
    let calling = Files::new(&testing::issue(&ca, RELAY, 2080), &ca.pem);
    let server = Identity::load(&served.config()).unwrap();
    let client = Identity::load(&calling.config()).unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    for _ in 0..3 {
        let name = ServerName::try_from(CONTROL_SERVER_NAME).unwrap();
        let connecting = async {
            let tcp = tokio::net::TcpStream::connect(address).await.unwrap();
            let connector = TlsConnector::from(client.client_config());
            let mut stream = connector.connect(name, tcp).await.unwrap();
            // Reading a byte makes the client process any session tickets that were sent before it.
            stream.read_u8().await.unwrap();
            stream
        };
        let accepting = async {
            let (tcp, _) = listener.accept().await.unwrap();
            let acceptor = TlsAcceptor::from(server.server_config());
            let mut stream = acceptor.accept(tcp).await.unwrap();
            stream.write_u8(0).await.unwrap();
            stream.flush().await.unwrap();
            stream
        };
        let (ours, theirs) = tokio::join!(connecting, accepting);
        let kinds = (ours.get_ref().1.handshake_kind(), theirs.get_ref().1.handshake_kind());
        let full = Some(rustls::HandshakeKind::Full);
        assert_eq!(kinds, (full, full));
    }
}

/// A server that was stalled for a while finds many calls that the client has since cancelled.
#[test]
fn cancelled_calls_do_not_close_the_connection() {
    let ca = testing::authority();
    let served = Files::new(&testing::issue(&ca, CONTROL, 2080), &ca.pem);
    let calling = Files::new(&testing::issue(&ca, RELAY, 2080), &ca.pem);
    let server = Identity::load(&served.config()).unwrap();
    let client = Identity::load(&calling.config()).unwrap();
    let (orders, mut ordered) = mpsc::channel::<Duration>(1);
    let (address_tx, address) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let alone = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        alone.block_on(async {
            address_tx.send(serve_health(server).await).unwrap();
            while let Some(time) = ordered.recv().await {
                std::thread::sleep(time);
            }
        });
    });
    let calls = tokio::runtime::Runtime::new().unwrap();
    calls.block_on(async {
        let channel = channel(&address.recv().unwrap(), &client).unwrap();
        let mut client = HealthClient::new(channel.clone());
        let watched = client.watch(HealthCheckRequest::default()).await.unwrap();
        let mut watched = watched.into_inner();
        watched.message().await.unwrap().unwrap();

        orders.send(Duration::from_secs(2)).await.unwrap();
        tokio::time::sleep(Duration::from_millis(200)).await;
        let mut given_up = tokio::task::JoinSet::new();
        for _ in 0..200 {
            let channel = channel.clone();
            given_up.spawn(async move { timeout(Duration::from_millis(500), call(&channel)).await });
        }
        let outcomes = given_up.join_all().await;
        assert!(outcomes.iter().all(Result::is_err), "the server was not busy");
        call(&channel).await.unwrap();
        let more = timeout(Duration::from_millis(500), watched.message()).await;
        assert!(more.is_err(), "the connection ended: {more:?}");
    });
}

/// Each unread response fills its stream window. Together they exceed a usual connection window.
#[tokio::test]
async fn unread_responses_do_not_block_other_calls() {
    const ANSWERS: usize = 16;
    const PIECE: usize = 64 << 10;
    let ca = testing::authority();
    let served = Files::new(&testing::issue(&ca, CONTROL, 2080), &ca.pem);
    let calling = Files::new(&testing::issue(&ca, RELAY, 2080), &ca.pem);
    let server = Identity::load(&served.config()).unwrap();
    let client = Identity::load(&calling.config()).unwrap();

    let sent = Arc::new(Semaphore::new(0));
    let counter = sent.clone();
    let endless = move || {
        let counter = counter.clone();
        let piece = move || {
            counter.add_permits(1);
            Ok::<_, io::Error>(Bytes::from_static(&[0; PIECE]))
        };
        let pieces = tokio_stream::iter(std::iter::repeat_with(piece));
        std::future::ready(Body::from_stream(pieces))
    };
    let (_, health) = tonic_health::server::health_reporter();
    let router = Routes::new(health).into_axum_router();
    let routes = router.route("/q/Deliver", get(endless)).into();
    let address = serve_routes(routes, server).await;

    let channel = channel(&address, &client).unwrap();
    let mut unread = Vec::new();
    for _ in 0..ANSWERS {
        let call = http::Request::get("/q/Deliver").body(tonic::body::Body::empty());
        let answer = channel.clone().oneshot(call.unwrap()).await;
        unread.push(answer.unwrap());
    }
    // The last chunk of each response may be blocked by its stream window.
    let most = ANSWERS * (STREAM_WINDOW as usize / PIECE - 1);
    let most_sent = sent.acquire_many(u32::try_from(most).unwrap());
    let in_time = timeout(Duration::from_secs(30), most_sent).await;
    assert!(in_time.is_ok(), "{} of {most}", sent.available_permits());
    call(&channel).await.unwrap();
}

/// Starts a TCP proxy to `server` that forwards responses only while `open` is true. It counts the
/// connections, and the bytes sent to the server.
async fn stalling_proxy(
    server: String,
    open: watch::Receiver<bool>,
    bytes_sent: watch::Sender<usize>,
    connections: Arc<AtomicUsize>,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            connections.fetch_add(1, Ordering::Relaxed);
            let server = TcpStream::connect(&server).await.unwrap();
            let (mut from_client, mut to_client) = client.into_split();
            let (mut from_server, mut to_server) = server.into_split();
            let bytes_sent = bytes_sent.clone();
            tokio::spawn(async move {
                let mut piece = vec![0; 64 << 10];
                while let Ok(n @ 1..) = from_client.read(&mut piece).await {
                    to_server.write_all(&piece[..n]).await.unwrap();
                    bytes_sent.send_modify(|all| *all += n);
                }
            });
            let mut open = open.clone();
            tokio::spawn(async move {
                let mut piece = vec![0; 64 << 10];
                while let Ok(n @ 1..) = from_server.read(&mut piece).await {
                    open.wait_for(|open| *open).await.unwrap();
                    to_client.write_all(&piece[..n]).await.unwrap();
                }
            });
        }
    });
    address
}

#[tokio::test]
async fn late_responses_do_not_close_the_connection() {
    const CALLS: u32 = 500;
    /// Bytes of the RST_STREAM frame that cancels a call (RFC 9113 section 6.4).
    const RESET: usize = 13;
    let ca = testing::authority();
    let served = Files::new(&testing::issue(&ca, CONTROL, 2080), &ca.pem);
    let calling = Files::new(&testing::issue(&ca, RELAY, 2080), &ca.pem);
    let server = Identity::load(&served.config()).unwrap();
    let client = Identity::load(&calling.config()).unwrap();
    let answered = Arc::new(Semaphore::new(0));
    let counter = answered.clone();
    let answer = move || {
        counter.add_permits(1);
        std::future::ready("an answer")
    };
    let (_, health) = tonic_health::server::health_reporter();
    let router = Routes::new(health).into_axum_router();
    let address = serve_routes(router.route("/q/Deliver", get(answer)).into(), server).await;
    let (open, is_open) = watch::channel(true);
    let (bytes_sent, mut bytes_seen) = watch::channel(0);
    let connections = Arc::new(AtomicUsize::new(0));
    let address = stalling_proxy(address, is_open, bytes_sent, connections.clone()).await;
    let channel = channel(&address, &client).unwrap();
    call(&channel).await.unwrap();

    for round in 0..4 {
        open.send_replace(false);
        let mut calls = tokio::task::JoinSet::new();
        for _ in 0..CALLS {
            let call = http::Request::get("/q/Deliver").body(tonic::body::Body::empty());
            calls.spawn(channel.clone().oneshot(call.unwrap()));
        }
        answered.acquire_many(CALLS).await.unwrap().forget();
        let before = *bytes_seen.borrow_and_update();
        calls.shutdown().await;
        let given_up = bytes_seen.wait_for(|all| *all >= before + CALLS as usize * RESET);
        timeout(Duration::from_secs(4), given_up).await.unwrap().unwrap();
        open.send_replace(true);
        // This call's response arrives after all the late ones, so they have been processed.
        call(&channel).await.unwrap();
        let connections = connections.load(Ordering::Relaxed);
        assert_eq!(connections, 1, "round {round}");
    }
}
