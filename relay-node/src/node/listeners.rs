//! The ports of a relay node.
use crate::config::RelayNodeConfig;
use anyhow::Context;
use sealane_smtp::server::Listener;
use std::net::SocketAddr;
use tokio::net::TcpListener;

#[derive(Debug)]
pub(super) struct Listeners {
    pub(super) smtp: Vec<(Listener, TcpListener)>,
    pub(super) https: Option<TcpListener>,
    pub(super) metrics: Option<TcpListener>,
}

impl Listeners {
    /// Binds the ports that are configured. The error names the field.
    pub(super) async fn bind(config: &RelayNodeConfig) -> anyhow::Result<Self> {
        let mut smtp = Vec::new();
        for (kind, address) in [
            (Listener::Mx, config.listeners.mx),
            (Listener::Submission, config.listeners.submission),
            (Listener::Submissions, config.listeners.submissions),
            (Listener::SmtpsRelay, config.listeners.smtps_relay),
        ] {
            let socket = bind(&format!("listeners.{}", kind.as_str()), address).await?;
            smtp.extend(socket.map(|socket| (kind, socket)));
        }
        Ok(Self {
            smtp,
            https: bind("listeners.https", config.listeners.https).await?,
            metrics: bind("metricsListen", config.metrics_listen).await?,
        })
    }
}

async fn bind(field: &str, address: Option<SocketAddr>) -> anyhow::Result<Option<TcpListener>> {
    let Some(address) = address else {
        return Ok(None);
    };
    let bound = TcpListener::bind(address).await;
    Ok(Some(bound.with_context(|| format!("{field}: {address}"))?))
}
