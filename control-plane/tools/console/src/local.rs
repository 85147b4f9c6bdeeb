//! The console for one person, on loopback.
//!
//! Browsers do not keep cookies apart by port, so a cookie for 127.0.0.1 goes to every server on
//! this machine that the person visits, including those of other users. Each console therefore
//! has a random name below `localhost`, which browsers resolve themselves (RFC 6761 section 6.3).
//! A server that does not know the name never gets the cookie.
use crate::{
    DnsSettings,
    config::SessionLimits,
    login::{Links, Login},
    members::Members,
    pages,
    router::{Console, MAX_CONNECTION_LIFETIME, Site, router},
};
use anyhow::Context;
use sealane_cluster_admin::NodeChannel;
use sealane_runtime::{
    config::ConfigSpan,
    https::server::WebServer,
    identity::{Identity, Person},
    world::Listener,
};
use std::{
    io::{self, ErrorKind},
    net::{Ipv4Addr, Ipv6Addr},
    sync::Arc,
    time::Duration,
};
use tokio::{net::TcpListener, time::Instant};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

const SESSION_LIMITS: SessionLimits = SessionLimits {
    idle_timeout: ConfigSpan(Duration::from_secs(3600)),
    lifetime: ConfigSpan(Duration::from_secs(12 * 3600)),
};
const MAX_CONNECTIONS: usize = 256;
/// How many ports are tried if any will do.
const BIND_ATTEMPTS: usize = 10;
/// Maximum characters of the identity's name that the pages show.
const MAX_NAME_CHARS: usize = 60;

/// Serves the console on loopback until `stop` is cancelled. Calls are made on the channels to
/// `nodes`, which have the person's own `identity`. Port 0 stands for any free port.
///
/// `print` gets a one-time link at the start, and whenever a browser asks for a new one.
pub async fn run_local(
    identity: Identity,
    nodes: Vec<(String, NodeChannel)>,
    port: u16,
    dns: DnsSettings,
    print: impl Fn(&str) + Send + Sync + 'static,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let bound = bind(port).await;
    let (port, listeners) = bound.with_context(|| format!("cannot listen on port {port}"))?;
    let console = console(&identity, nodes, port, dns, print, stop.clone())?;
    let _renewal = AbortOnDropHandle::new(tokio::spawn(identity.keep()));
    let server = WebServer {
        router: router(console, pages::routes()),
        tls: None,
        max_connections: MAX_CONNECTIONS,
        max_connections_per_address: MAX_CONNECTIONS,
        max_lifetime: MAX_CONNECTION_LIFETIME,
    };
    let listeners = listeners.into_iter().map(Listener::Tcp).collect();
    server.run(listeners, stop).await;
    Ok(())
}

/// Returns the state of a console at `port`, and prints its first link.
pub(crate) fn console(
    identity: &Identity,
    nodes: Vec<(String, NodeChannel)>,
    port: u16,
    dns: DnsSettings,
    print: impl Fn(&str) + Send + Sync + 'static,
    stop: CancellationToken,
) -> anyhow::Result<Arc<Console>> {
    let workload = identity.workload();
    let name: String = workload.name.chars().take(MAX_NAME_CHARS).collect();
    let person = Person::new(&name, workload.role, identity.scope());
    let person = person.context("without --config, the console needs your own identity")?;
    let host = format!("sealane-{:016x}.localhost", rand::random::<u64>());
    let links = Links::new(format!("http://{host}:{port}"), person, print);
    links.announce(Instant::now());
    let site = Site {
        // The plain names are for clients that cannot resolve the random one.
        hosts: vec![host, "localhost".into(), "127.0.0.1".into(), "[::1]".into()],
        is_https: false,
        // Under a plain name, two consoles would otherwise overwrite each other's cookie.
        cookie: format!("sealane-session-{port}"),
    };
    let login = Login::Link(Box::new(links));
    let members = Members::new(identity.clone(), nodes);
    Ok(Console::new(site, login, SESSION_LIMITS, members, dns, stop))
}

/// Listens at the same port of both loopback addresses. Browsers try `[::1]` first, so another
/// user who listened there would receive the link.
async fn bind(wanted: u16) -> io::Result<(u16, Vec<TcpListener>)> {
    for _ in 0..BIND_ATTEMPTS {
        let v4 = TcpListener::bind((Ipv4Addr::LOCALHOST, wanted)).await?;
        let port = v4.local_addr()?.port();
        match TcpListener::bind((Ipv6Addr::LOCALHOST, port)).await {
            Ok(v6) => return Ok((port, vec![v4, v6])),
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            // This machine has no IPv6.
            Err(_) => return Ok((port, vec![v4])),
        }
    }
    Err(ErrorKind::AddrInUse.into())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_console_listens_on_loopback_and_shares_its_port_with_nobody() {
        let (port, mut listeners) = bind(0).await.unwrap();
        let is_loopback = |l: &TcpListener| l.local_addr().unwrap().ip().is_loopback();
        assert!(listeners.iter().all(is_loopback));
        // Keep only the last, which is that of IPv6 if the machine has it.
        let _taken = listeners.pop();
        drop(listeners);
        assert_eq!(bind(port).await.unwrap_err().kind(), ErrorKind::AddrInUse);
    }
}
