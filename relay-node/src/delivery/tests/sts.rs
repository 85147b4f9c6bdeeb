//! Tests of delivery when the MTA-STS policy cannot be obtained.
use super::{
    BOB,
    bench::{Bench, Setup, lease},
    status, valid,
};
use crate::{
    queue::lease::OutcomeKind,
    resolve::{
        AddressGuard, ResolverOptions,
        sts::{Mode, StsPolicies, StsPolicy, StsPolicyStore, WebClient},
        testing::{dns_server, ip, txt, web_server},
    },
};
use futures_util::future::BoxFuture;
use hickory_resolver::proto::rr::RecordType;
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use std::sync::Arc;

const WEB: &str = "mta-sts.dest.example";

/// The answer of the cluster's MTA-STS cache, which is the same for every domain.
type Kept = Result<Option<StsPolicy>, String>;

#[derive(Debug)]
struct Cluster(Kept);

impl StsPolicyStore for Cluster {
    fn stored_policy<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Kept> {
        Box::pin(async { self.0.clone() })
    }
    fn save_policy<'a>(&'a self, _: &'a str, _: &'a StsPolicy) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}

/// Sets up a domain that announces an MTA-STS policy. Its web server has a certificate for `name`,
/// and responds with `status` and an empty body.
async fn domain(stored_policy: Kept, name: &str, status: &'static str) -> (FakeServer, Bench) {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let dns = dns_server(|name, kind| {
        Ok(match (name, kind) {
            ("_mta-sts.dest.example", RecordType::TXT) => vec![txt("v=STSv1; id=1;")],
            (_, RecordType::A) => vec![ip("127.0.0.1")],
            _ => vec![],
        })
    })
    .await;
    let guard = AddressGuard { allow_private: true };
    let web = web_server(name, status).await;
    let web = WebClient::new(web.roots, guard, web.address.port());
    let setup = Setup {
        route: None,
        resolver: ResolverOptions {
            nameservers: vec![dns],
            sts: Some(Arc::new(StsPolicies::new(web, Arc::new(Cluster(stored_policy))))),
            allow_private: true,
            exchange_port: server.address.port(),
            ..ResolverOptions::default()
        },
        ..Setup::route_to(server.address, &authority.roots)
    };
    (server, setup.build())
}

#[tokio::test]
async fn mail_is_deferred_while_it_is_unknown_whether_mta_sts_is_enforced() {
    let (server, bench) = domain(Err("no answer".into()), WEB, "404 Not Found").await;
    let o = bench.deliver(lease(&[BOB])).await.remove(0);
    assert_eq!((o.kind, o.tls_caused), (OutcomeKind::Deferred, false));
    assert_eq!(status(&o), "4.3.0");
    let response = "the control plane did not say whether the domain enforces MTA-STS";
    assert_eq!(o.reply.text, response);
    assert_eq!(server.seen(|s| s.connections), 0);
    // With `TLS-Required: No` the policy would not apply, so the message is delivered without it.
    let mut exempt = lease(&[BOB]);
    exempt.envelope.parameters.tls_optional = true;
    assert_eq!(bench.deliver(exempt).await[0].kind, OutcomeKind::Delivered);
}

#[tokio::test]
async fn a_failed_fetch_is_counted_once_and_stops_no_mail() {
    let empty = "200 OK\r\ncontent-type: text/plain";
    for (name, status, expected) in [
        (WEB, "404 Not Found", "Sts sts-policy-fetch-error"),
        (WEB, empty, "Sts sts-policy-invalid"),
        ("other.example", empty, "Sts sts-webpki-invalid"),
    ] {
        let (_server, bench) = domain(Ok(None), name, status).await;
        for counted in [expected, ""] {
            let outcomes = bench.deliver(lease(&[BOB])).await;
            assert_eq!(outcomes[0].kind, OutcomeKind::Delivered);
            assert_eq!(bench.counted().join(", "), counted);
        }
    }
}

#[tokio::test]
async fn a_policy_that_no_host_meets_is_fetched_again_by_the_next_attempt() {
    let policy = StsPolicy {
        id: "1".into(),
        mode: Mode::Enforce,
        mx: vec!["mx.other.example".into()],
        max_age: 86_400,
        fetched_at: sealane_runtime::world::now_ms() - 3_600_000,
    };
    let (_server, bench) = domain(Ok(Some(policy)), WEB, "404 Not Found").await;
    for counted in ["Sts validation-failure", "Sts sts-policy-fetch-error, Sts validation-failure"] {
        assert_eq!(status(&bench.deliver(lease(&[BOB])).await[0]), "4.7.5");
        assert_eq!(bench.counted().join(", "), counted);
    }
}
