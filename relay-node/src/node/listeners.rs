//! The ports of a relay node.
use crate::config::RelayNodeConfig;
use sealane_runtime::ports::{Port, Ports};
use sealane_smtp::server::Listener;
use tokio::net::TcpListener;

#[derive(Debug)]
pub(super) struct Listeners {
    pub(super) smtp: Vec<(Listener, Port<TcpListener>)>,
    pub(super) https: Option<Port<TcpListener>>,
    pub(super) metrics: Option<Port<TcpListener>>,
}

impl Listeners {
    /// Binds the ports that are configured. It fails only if no SMTP port can be bound, as when this relay is
    /// running already. The error names the fields.
    pub(super) async fn bind(config: &RelayNodeConfig, ports: &Ports) -> anyhow::Result<Self> {
        let mut smtp = Vec::new();
        for (kind, address) in [
            (Listener::Mx, config.listeners.mx),
            (Listener::Submission, config.listeners.submission),
            (Listener::Submissions, config.listeners.submissions),
            (Listener::SmtpsRelay, config.listeners.smtps_relay),
        ] {
            let port = bind(ports, &format!("listeners.{}", kind.as_str()), address).await;
            smtp.extend(port.map(|port| (kind, port)));
        }
        let closed = ports.closed();
        if closed.len() == smtp.len() {
            let causes = closed.iter().map(|port| format!("{}: {}: {}", port.setting, port.address, port.cause));
            anyhow::bail!(Vec::from_iter(causes).join("; "));
        }
        Ok(Self {
            smtp,
            https: bind(ports, "listeners.https", config.listeners.https).await,
            metrics: bind(ports, "metricsListen", config.metrics_listen).await,
        })
    }
}

async fn bind(ports: &Ports, field: &str, address: Option<std::net::SocketAddr>) -> Option<Port<TcpListener>> {
    Some(ports.open(field, address?, TcpListener::bind).await)
}
