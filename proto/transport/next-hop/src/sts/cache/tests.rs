use super::*;
use crate::{
    AddressGuard, ResolverOptions,
    testing::{dns_server, ip, tls, txt},
};
use hickory_resolver::proto::rr::RecordType;
use rustls::RootCertStore;
use std::{collections::HashMap, net::SocketAddr, sync::Mutex};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

const POLICY: &str = "version: STSv1\nmode: enforce\nmx: mx.dest.example\nmax_age: 86400\n";

/// The mutable state of the fake DNS server, web server and cluster.
#[derive(Debug, Default)]
struct World {
    /// The policy id in the TXT record. Empty if there is no record.
    id: String,
    /// A whole HTTP response; empty: the server hangs up.
    response: String,
    fetches: usize,
    stored: HashMap<String, StsPolicy>,
    /// Whether queries to the cluster's policy store fail.
    silent: bool,
}

type Shared = Arc<Mutex<World>>;

#[derive(Debug)]
struct Cluster(Shared);

impl StsPolicyStore for Cluster {
    fn stored_policy<'a>(&'a self, domain: &'a str) -> BoxFuture<'a, Result<Option<StsPolicy>, String>> {
        let world = self.0.lock().unwrap();
        let stored = if world.silent { Err("no answer".to_owned()) } else { Ok(world.stored.get(domain).cloned()) };
        Box::pin(async { stored })
    }
    fn save_policy<'a>(&'a self, domain: &'a str, policy: &'a StsPolicy) -> BoxFuture<'a, ()> {
        let mut world = self.0.lock().unwrap();
        world.stored.insert(domain.to_owned(), policy.clone());
        Box::pin(async {})
    }
}

fn ok(kind: &str, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 200 OK\r\ncontent-type: {kind}\r\ncontent-length: {length}\r\n\r\n{body}")
}

/// Starts a web server for `names`, and returns its address and the roots that trust it.
async fn web(world: &Shared, names: &[&str]) -> (SocketAddr, RootCertStore) {
    let (acceptor, roots) = tls(names);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let world = Arc::clone(world);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(mut stream) = acceptor.accept(stream).await else {
                continue;
            };
            let mut request = [0; 1024];
            let n = stream.read(&mut request).await.unwrap();
            let request = std::str::from_utf8(&request[..n]).unwrap();
            assert!(request.starts_with("GET /.well-known/mta-sts.txt HTTP/1.1\r\n"), "{request}");
            let response = {
                let mut world = world.lock().unwrap();
                world.fetches += 1;
                world.response.clone()
            };
            let _ = stream.write_all(response.as_bytes()).await;
            let _ = stream.shutdown().await;
        }
    });
    (address, roots)
}

struct Setup {
    world: Shared,
    dns: Dns,
    web: WebClient,
}

impl Setup {
    async fn new(id: &str, response: String, names: &[&str]) -> Self {
        let world = Shared::default();
        world.lock().unwrap().id = id.to_owned();
        world.lock().unwrap().response = response;
        let shared = Arc::clone(&world);
        let server = dns_server(move |name, kind| {
            let id = shared.lock().unwrap().id.clone();
            Ok(match (name, kind) {
                ("_mta-sts.dest.example", RecordType::TXT) if !id.is_empty() => {
                    vec![txt(&format!("v=STSv1; id={id};"))]
                }
                ("mta-sts.dest.example", RecordType::A) => vec![ip("127.0.0.1")],
                _ => vec![],
            })
        })
        .await;
        let (address, roots) = web(&world, names).await;
        let guard = AddressGuard { allow_private: true };
        let options = ResolverOptions { nameservers: vec![server], ..ResolverOptions::default() };
        Self { dns: Dns::open(&options).unwrap(), web: WebClient::new(roots, guard, address.port()), world }
    }

    /// Returns the empty policy cache of a newly started relay.
    fn relay(&self) -> StsPolicies {
        StsPolicies::new(self.web.clone(), Arc::new(Cluster(Arc::clone(&self.world))))
    }

    /// Clears the DNS cache, and looks up the domain's policy through `relay`.
    async fn found(&self, relay: &StsPolicies) -> (Option<Mode>, StsProblems) {
        self.dns.current().clear_cache();
        let (policy, problems) = relay.of(&self.dns, "dest.example").await;
        (policy.map(|p| p.mode), problems)
    }

    /// Like `found`, but asserts that the policy's state is known.
    async fn mode(&self, relay: &StsPolicies) -> Option<Mode> {
        let (mode, problems) = self.found(relay).await;
        assert!(!problems.unknown);
        mode
    }
}

const WEB: &[&str] = &["mta-sts.dest.example"];

#[tokio::test]
async fn an_enforced_policy_outlives_its_record_its_web_server_and_the_relay() {
    let s = Setup::new("1", ok("text/plain", POLICY), WEB).await;
    let relay = s.relay();
    assert_eq!(s.mode(&relay).await, Some(Mode::Enforce));
    assert_eq!(s.mode(&relay).await, Some(Mode::Enforce));
    assert_eq!(s.world.lock().unwrap().fetches, 1, "the same id is not fetched again");
    for (id, response) in [("", ""), ("2", ""), ("3", "HTTP/1.1 404 no\r\n\r\n")] {
        s.world.lock().unwrap().id = id.to_owned();
        s.world.lock().unwrap().response = response.to_owned();
        assert_eq!(s.mode(&relay).await, Some(Mode::Enforce), "{id}");
        assert_eq!(s.mode(&s.relay()).await, Some(Mode::Enforce), "{id}");
    }
}

#[tokio::test]
async fn a_new_id_triggers_a_fetch_and_an_expired_policy_is_dropped() {
    let s = Setup::new("1", ok("text/plain; charset=utf-8", POLICY), WEB).await;
    let relay = s.relay();
    assert_eq!(s.mode(&relay).await, Some(Mode::Enforce));
    s.world.lock().unwrap().id = "2".into();
    s.world.lock().unwrap().response = ok("text/plain", &POLICY.replace("enforce", "testing"));
    assert_eq!(s.mode(&relay).await, Some(Mode::Testing));
    assert_eq!(s.world.lock().unwrap().stored["dest.example"].mode, Mode::Testing);
    s.world.lock().unwrap().id = String::new();
    {
        let stored = &mut s.world.lock().unwrap().stored;
        stored.get_mut("dest.example").unwrap().fetched_at = 0;
    }
    assert_eq!(s.mode(&s.relay()).await, None);
}

#[tokio::test]
async fn an_invalid_response_or_certificate_gives_no_policy() {
    use FetchFailure::{Certificate, Invalid, NoFile};
    let moved = "HTTP/1.1 301 go\r\nlocation: https://mta-sts.dest.example/other\r\n\r\n";
    let long = format!("{POLICY}{}", "x: y\n".repeat(20_000));
    for (response, names, failure) in [
        (moved.to_owned(), WEB, NoFile),
        (ok("text/html", POLICY), WEB, NoFile),
        (ok("text/plain", "version: STSv1\n"), WEB, Invalid),
        (ok("text/plain", &long), WEB, NoFile),
        (ok("text/plain", POLICY).replace(": 86400", ""), WEB, NoFile),
        (String::new(), WEB, NoFile),
        (ok("text/plain", POLICY), &["dest.example"], Certificate),
    ] {
        let s = Setup::new("1", response.clone(), names).await;
        let relay = s.relay();
        let excerpt: String = response.chars().take(99).collect();
        let (mode, problems) = s.found(&relay).await;
        assert_eq!((mode, problems.fetch), (None, Some(failure)), "{excerpt}");
        let fetches = s.world.lock().unwrap().fetches;
        assert_eq!(s.mode(&relay).await, None, "{excerpt}");
        assert_eq!(s.world.lock().unwrap().fetches, fetches, "not tried again at once");
    }
}

#[tokio::test]
async fn an_unavailable_store_leaves_the_policy_unknown_unless_one_is_fetched() {
    let s = Setup::new("1", ok("text/plain", POLICY), WEB).await;
    s.world.lock().unwrap().silent = true;
    assert_eq!(s.mode(&s.relay()).await, Some(Mode::Enforce));
    s.world.lock().unwrap().response.clear();
    // The web server is down, first with the TXT record present and then without it.
    for id in ["1", ""] {
        s.world.lock().unwrap().id = id.to_owned();
        s.world.lock().unwrap().silent = true;
        let relay = s.relay();
        let (mode, problems) = s.found(&relay).await;
        assert_eq!((mode, problems.unknown), (None, true), "{id}");
        s.world.lock().unwrap().silent = false;
        assert_eq!(s.mode(&relay).await, Some(Mode::Enforce), "{id}");
    }
}

#[tokio::test]
async fn a_policy_that_no_host_met_is_fetched_again_unless_it_is_fresh() {
    let s = Setup::new("1", ok("text/plain", POLICY), WEB).await;
    let relay = s.relay();
    assert_eq!(s.mode(&relay).await, Some(Mode::Enforce));
    {
        // The domain changes its policy, and forgets to change the id.
        let mut world = s.world.lock().unwrap();
        world.response = ok("text/plain", &POLICY.replace("enforce", "testing"));
        world.stored.get_mut("dest.example").unwrap().fetched_at -= RETRY_DELAY.as_secs() * 1000;
    }
    relay.mark_policy_stale("dest.example").await;
    assert_eq!(s.mode(&relay).await, Some(Mode::Enforce));
    // A new relay loads the stored copy, which is old enough to be fetched again.
    let relay = s.relay();
    assert_eq!(s.mode(&relay).await, Some(Mode::Enforce));
    relay.mark_policy_stale("dest.example").await;
    assert_eq!(s.mode(&relay).await, Some(Mode::Testing));
}
