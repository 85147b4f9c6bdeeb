//! Tests of routes that are lists, and of `route: mx`.
use super::{
    BOB,
    bench::{Bench, Setup, lease},
    hosts::by_dns,
    status, valid,
};
use crate::{
    queue::lease::{
        OutcomeKind::{Deferred, Delivered, Failed},
        RecipientOutcome,
    },
    resolve::testing::{dns_server, exchange_server, ip},
};
use hickory_resolver::proto::{op::ResponseCode, rr::RecordType};
use sealane_test_kit::{
    pki::Authority,
    smtp::{FakeServer, Script, StartTls},
};
use sealane_wire::v1::tls_requirement::Level;
use std::{net::SocketAddr, time::Duration};
use tokio::net::TcpSocket;

/// Returns a socket that refuses connections, and its address.
fn closed_port() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

/// Starts a server for each script, and returns them with a bench whose route lists them in order.
async fn list(authority: &Authority, scripts: Vec<Script>) -> (Vec<FakeServer>, Bench) {
    let mut servers = Vec::new();
    for script in scripts {
        servers.push(FakeServer::start(script).await);
    }
    let entries: Vec<_> = servers.iter().map(|s| s.address.to_string()).collect();
    let setup = Setup::route_to(servers[0].address, &authority.roots);
    let bench = setup.with_destination(&format!("route: {entries:?}")).build();
    (servers, bench)
}

fn is_from(outcome: &RecipientOutcome, server: &FakeServer) -> bool {
    outcome.remote.ends_with(&format!(":{}", server.address.port()))
}

#[tokio::test]
async fn every_kind_of_temporary_failure_leads_to_the_next_entry() {
    let (authority, certificate) = valid();
    let good = || Script::good(StartTls::Good(certificate.clone()));
    let changes: [fn(&mut Script); 7] = [
        |s| s.greeting = "554 not today",
        |s| s.starttls = StartTls::NotOffered,
        |s| s.starttls = StartTls::Garbage(b"no TLS\r\n"),
        |s| s.mail = "451 4.3.0 later",
        |s| s.rcpt = |_| "450 4.2.1 later",
        |s| s.data = "451 4.3.0 later",
        |s| s.dot = "451 4.3.0 later",
    ];
    let mut scripts = vec![good(); changes.len() + 2];
    scripts.iter_mut().zip(changes).for_each(|(script, change)| change(script));
    let (servers, bench) = list(&authority, scripts).await;
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(outcomes.len(), 1);
    assert_eq!(outcomes[0].kind, Delivered, "{outcomes:?}");
    assert!(is_from(&outcomes[0], &servers[7]));
    let connections: Vec<_> = servers.iter().map(|s| s.seen(|s| s.connections)).collect();
    assert_eq!(connections, [1, 1, 1, 1, 1, 1, 1, 1, 0]);
}

#[tokio::test]
async fn a_refused_connection_keeps_the_long_lifetime_but_does_not_hide_a_tls_failure() {
    let authority = Authority::new();
    let starttls = StartTls::Garbage(b"250-this is no TLS at all\r\n");
    let server = FakeServer::start(Script::good(starttls)).await;
    let (_socket, closed) = closed_port();
    for (first, second) in [(server.address, closed), (closed, server.address)] {
        let setup = Setup::route_to(first, &authority.roots);
        let route = format!("route: ['{first}', '{second}']");
        let bench = setup.with_destination(&route).build();
        let outcome = bench.deliver(lease(&[BOB])).await.remove(0);
        assert_eq!((outcome.kind, outcome.tls_caused), (Deferred, false));
        let expected = "connection refused; at another address: TLS handshake failed";
        assert!(outcome.reply.text.contains(expected), "{outcome:?}");
    }
}

#[tokio::test]
async fn only_deferred_recipients_go_on_and_the_first_entry_stays_first() {
    let (authority, certificate) = valid();
    let tls = StartTls::Good(certificate);
    let scripts = vec![Script::choosy(tls.clone()), Script::good(tls)];
    let (servers, bench) = list(&authority, scripts).await;
    // The second time, both entries have an idle connection.
    for _ in 0..2 {
        let message = lease(&[BOB, "gone@dest.example", "later@dest.example"]);
        let outcomes = bench.deliver(message).await;
        let at_first = |o| is_from(o, &servers[0]);
        let results: Vec<_> = outcomes.iter().map(|o| (o.number, o.kind, at_first(o))).collect();
        let expected = [(0, Delivered, true), (1, Failed, true), (2, Delivered, false)];
        assert_eq!(results, expected);
    }
}

#[tokio::test]
async fn a_later_entry_neither_repeats_an_unknown_outcome_nor_overrides_a_deferral() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    for (dot, expected, connections) in [("", "4.4.2", 0), ("451 4.3.0 later", "4.3.0", 1)] {
        let mut first = good.clone();
        let mut second = good.clone();
        first.dot = dot;
        second.dot = "550 5.1.1 unknown here";
        let (servers, bench) = list(&authority, vec![first, second]).await;
        let outcome = bench.deliver(lease(&[BOB])).await.remove(0);
        assert_eq!((outcome.kind, status(&outcome).as_str()), (Deferred, expected));
        assert_eq!(servers[1].seen(|s| s.connections), connections);
    }
}

#[tokio::test]
async fn a_slow_entry_makes_way_and_gets_its_time_if_the_others_fail() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    let failover_timeout = Duration::from_millis(100);
    let mut slow = good.clone();
    let mut busy = good;
    slow.greets_after = 3 * failover_timeout;
    busy.greeting = "421 busy";
    let (servers, mut bench) = list(&authority, vec![slow, busy]).await;
    bench.engine.failover_timeout = failover_timeout;
    let outcome = bench.deliver(lease(&[BOB])).await.remove(0);
    assert_eq!(outcome.kind, Delivered, "{outcome:?}");
    assert!(is_from(&outcome, &servers[0]));
    assert!(servers[1].seen(|s| s.connections) > 0);
}

#[tokio::test]
async fn each_entry_proves_its_own_name_and_gets_only_its_own_password() {
    let authority = Authority::new();
    let dns = dns_server(|_, kind| Ok(Vec::from_iter((kind == RecordType::A).then(|| ip("127.0.0.1")))));
    let mut servers = Vec::new();
    let mut entries = Vec::new();
    for (host, certified, password) in [
        ("one.example", "three.example", "first"),
        ("two.example", "two.example", "second"),
        ("three.example", "three.example", "third"),
    ] {
        let server = FakeServer::start(Script {
            secure: &["AUTH PLAIN"],
            login: Some(("app", "third")),
            ..Script::good(StartTls::Good(authority.server(&[certified])))
        })
        .await;
        let port = server.address.port();
        let login = format!("username: app, password: {password}");
        entries.push(format!("{{ host: {host}, port: {port}, login: {{ {login} }} }}"));
        servers.push(server);
    }
    let mut setup = by_dns(dns.await, 1, &authority);
    setup.tls.level = Level::Secure.into();
    let bench = setup.with_destination(&format!("route: [{}]", entries.join(", "))).build();
    let outcome = bench.deliver(lease(&[BOB])).await.remove(0);
    assert_eq!(outcome.kind, Delivered, "{outcome:?}");
    assert_eq!(outcome.tls.unwrap().verification, "secure:three.example");
    let logins = |server: &FakeServer| {
        let commands = server.seen(|s| s.commands.clone());
        let messages = commands.iter().filter_map(|c| c.strip_prefix("AUTH PLAIN "));
        let decoded = messages.map(|m| data_encoding::BASE64.decode(m.as_bytes()).unwrap());
        String::from_utf8(decoded.flatten().collect()).unwrap()
    };
    let seen: Vec<_> = servers.iter().map(logins).collect();
    assert_eq!(seen, ["", "\0app\0second", "\0app\0third"]);
}

#[tokio::test]
async fn mx_uses_the_mx_records_in_spite_of_the_default_route() {
    let (authority, certificate) = valid();
    let script = Script::good(StartTls::Good(certificate));
    let default = FakeServer::start(script.clone()).await;
    let exchange = FakeServer::start(script).await;
    let dns = exchange_server("dest.example", vec![(10, "127.0.0.1")]).await;
    let (_socket, closed) = closed_port();
    for route in ["mx".to_owned(), format!("['{closed}', {{ socket: /no/such/lmtp }}, mx]")] {
        let setup = Setup {
            route: Setup::route_to(default.address, &authority.roots).route,
            ..by_dns(dns, exchange.address.port(), &authority)
        };
        let bench = setup.with_destination(&format!("route: {route}")).build();
        let outcome = bench.deliver(lease(&[BOB])).await.remove(0);
        assert_eq!(outcome.kind, Delivered, "{outcome:?}");
        assert!(outcome.remote.starts_with("m10.dest.example "), "{outcome:?}");
    }
    assert_eq!(default.seen(|s| s.connections), 0);
}

#[tokio::test]
async fn mail_does_not_bounce_for_its_mx_while_the_next_entry_waits_for_a_connection_slot() {
    let missing = dns_server(|_, _| Err(ResponseCode::NXDomain)).await;
    let (_socket, closed) = closed_port();
    let mut setup = by_dns(missing, closed.port(), &Authority::new());
    setup.slots = 0;
    let bench = setup.with_destination(&format!("route: [mx, '{closed}']")).build();
    let mut message = lease(&[BOB]);
    message.length = Duration::from_millis(600);
    assert_eq!(bench.deliver(message).await, []);
    assert_eq!(bench.control.given_back.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn mail_does_not_bounce_for_its_mx_while_another_entry_is_merely_down() {
    let (authority, certificate) = valid();
    let us =
        FakeServer::start(Script { name: "relay.sealane.example", ..Script::good(StartTls::Good(certificate)) }).await;
    let looping = exchange_server("dest.example", vec![(10, "127.0.0.1")]).await;
    let missing = dns_server(|_, _| Err(ResponseCode::NXDomain)).await;
    let (_socket, closed) = closed_port();
    for (dns, alone) in [(looping, "5.4.6"), (missing, "5.1.2")] {
        for (route, expected) in
            [("mx".to_owned(), alone), (format!("['{closed}', mx]"), "4.4.1"), (format!("[mx, '{closed}']"), "4.4.1")]
        {
            let setup = by_dns(dns, us.address.port(), &authority);
            let bench = setup.with_destination(&format!("route: {route}")).build();
            let outcomes = bench.deliver(lease(&[BOB])).await;
            assert_eq!(status(&outcomes[0]), expected, "{route}");
        }
    }
}

#[tokio::test]
async fn an_unverified_entry_does_not_replace_mx_hosts_that_may_have_dane() {
    let (authority, certificate) = valid();
    let fallback = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let failing = dns_server(|_, _| Err(ResponseCode::ServFail)).await;
    let bench = by_dns(failing, fallback.address.port(), &authority)
        .with_destination(&format!("route: [mx, '{}']", fallback.address))
        .build();
    let outcome = bench.deliver(lease(&[BOB])).await.remove(0);
    assert_eq!(outcome.kind, Deferred, "{outcome:?}");
    assert_eq!(fallback.seen(|s| s.connections), 0);
}

#[tokio::test]
async fn a_rejection_is_a_deferral_while_the_login_of_an_earlier_entry_fails() {
    let authority = Authority::new();
    let dns = dns_server(|_, kind| Ok(Vec::from_iter((kind == RecordType::A).then(|| ip("127.0.0.1")))));
    let good = || Script::good(StartTls::Good(authority.server(&["one.example"])));
    let mut first = good();
    let mut second = good();
    first.secure = &["AUTH PLAIN"];
    first.login = Some(("app", "right"));
    second.dot = "550 5.7.1 not from you";
    let first = FakeServer::start(first).await;
    let second = FakeServer::start(second).await;
    let route = format!(
        "route: [{{ host: one.example, port: {}, login: {{ username: app, password: wrong }} }}, \
         'one.example:{}']",
        first.address.port(),
        second.address.port()
    );
    let mut setup = by_dns(dns.await, 1, &authority);
    setup.tls.level = Level::Secure.into();
    let bench = setup.with_destination(&route).build();
    let outcome = bench.deliver(lease(&[BOB])).await.remove(0);
    assert_eq!((outcome.kind, outcome.login_caused), (Deferred, true));
    assert_eq!(second.seen(|s| s.connections), 1);
}

#[tokio::test]
async fn a_route_that_refuses_our_certificate_defers_mail_and_callouts_and_an_mx_host_does_not() {
    use crate::queue::callout::CalloutResult;
    use sealane_wire::v1::{route_observation, tested_recipient};
    let (authority, certificate) = valid();
    let mut script = Script::good(StartTls::Good(certificate));
    script.rcpt = |to| {
        if to.contains("eve") { "550 5.7.1 not from you" } else { "550 5.7.51 TenantInboundAttribution; Rejecting" }
    };
    let (servers, bench) = list(&authority, vec![script]).await;
    let outcomes = bench.deliver(lease(&[BOB, "eve@dest.example"])).await;
    let of = |number| outcomes.iter().find(|outcome| outcome.number == number).unwrap();
    assert_eq!((of(0).kind, of(0).login_caused, of(1).kind), (Deferred, true, Failed));
    let mailbox = sealane_types::Mailbox::parse(BOB).unwrap();
    assert!(
        matches!(bench.engine.call_out(mailbox.clone()).await, CalloutResult::Unknown(why) if why.contains("5.7.51"))
    );
    let tested = bench.engine.test_recipient(&mailbox).await;
    assert_eq!(tested.outcome(), tested_recipient::Outcome::RelayRefused);
    let observed = Vec::from_iter(bench.engine.route_log.take().values().map(|route| route.outcome()));
    assert_eq!(observed, [route_observation::Outcome::ClientCertificate]);

    let dns = dns_server(|_, kind| Ok(Vec::from_iter((kind == RecordType::A).then(|| ip("127.0.0.1")))));
    let bench = by_dns(dns.await, servers[0].address.port(), &authority).build();
    assert_eq!(bench.deliver(lease(&[BOB])).await[0].kind, Failed);
}
