//! The simulated operating system: turmoil's network and time.
use crate::{clocks, firewall::Call};
use sealane_runtime::world::{Accept, ByteStream, Wait, World};
use std::{io, net::SocketAddr, time::Duration};
use turmoil::net::TcpListener;

/// The `World` of all simulated processes. turmoil tracks which host is calling.
#[derive(Debug)]
pub(crate) struct Turmoil;

/// 2026-01-01. Simulated time begins then.
pub(crate) const EPOCH: Duration = Duration::from_secs(1_767_225_600);

impl World for Turmoil {
    fn now(&self) -> Duration {
        let elapsed = turmoil::sim_elapsed().unwrap_or_default();
        clocks::skewed(EPOCH + elapsed)
    }

    fn connect(&self, authority: String) -> Wait<'static, Box<dyn ByteStream>> {
        Box::pin(async move {
            let stream = Call::open(authority).await?;
            Ok(Box::new(stream) as Box<dyn ByteStream>)
        })
    }

    fn listen(&self, at: SocketAddr) -> Wait<'static, Box<dyn Accept>> {
        Box::pin(async move {
            let listener = TcpListener::bind(at).await?;
            Ok(Box::new(SimListener(listener)) as Box<dyn Accept>)
        })
    }
}

struct SimListener(TcpListener);

impl Accept for SimListener {
    fn accept(&self) -> Wait<'_, (Box<dyn ByteStream>, SocketAddr)> {
        Box::pin(async move {
            let (stream, from) = self.0.accept().await?;
            Ok::<_, io::Error>((Box::new(stream) as Box<dyn ByteStream>, from))
        })
    }
}

/// Switches this process to the simulated network and the per-host wall clocks.
pub(crate) fn enter() -> anyhow::Result<()> {
    use tracing_subscriber::layer::SubscriberExt;
    anyhow::ensure!(sealane_runtime::world::enter(Box::new(Turmoil)), "one simulation per process");
    let filter = std::env::var("SEALANE_SIM_LOG").unwrap_or_else(|_| "off".into());
    let log_layer = tracing_subscriber::fmt::layer().with_writer(io::stderr).without_time().with_ansi(false);
    let subscriber = tracing_subscriber::registry()
        .with(clocks::current_host())
        .with(tracing_subscriber::Layer::with_filter(log_layer, tracing_subscriber::EnvFilter::new(filter)));
    tracing::subscriber::set_global_default(subscriber)?;
    Ok(())
}
