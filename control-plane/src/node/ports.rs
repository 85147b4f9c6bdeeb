//! An early check that the node's listen addresses are available.
use crate::config::ControlPlaneConfig;
use anyhow::Context;
use tokio::net::TcpListener;

/// Binds each configured address and releases it again, so that a port that is taken ends the start
/// before the volume is opened. The sockets are not kept: opening may take minutes, and peers
/// should be refused meanwhile instead of waiting for a reply.
pub(super) async fn check(config: &ControlPlaneConfig) -> anyhow::Result<()> {
    let addresses = [
        ("metricsListen", config.metrics_listen),
        ("trace.listen", config.trace.listen),
        ("listen", Some(config.listen)),
    ];
    let mut bound = Vec::new();
    for (field, address) in addresses {
        if let Some(address) = address {
            let listener = TcpListener::bind(address).await;
            bound.push(listener.with_context(|| format!("{field}: {address}"))?);
        }
    }
    Ok(())
}
