//! Ports that a process can run without. While one cannot be bound, it is tried again, and `sealane doctor` names it.
use futures_util::future::BoxFuture;
use sealane_records::v1;
use std::{
    collections::BTreeMap,
    fmt, io,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio_util::sync::CancellationToken;

const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The ports of one process. Clones share the list of those that are closed.
#[derive(Debug, Clone, Default)]
pub struct Ports(Arc<Mutex<BTreeMap<String, v1::ClosedPort>>>);

/// A listener, or the attempts to get it.
pub enum Port<L> {
    /// The port is bound.
    Open(L),
    /// The first attempt has failed. The future makes the further ones.
    Closed(BoxFuture<'static, L>),
}

impl<L> fmt::Debug for Port<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if matches!(self, Self::Open(_)) { "Open" } else { "Closed" })
    }
}

impl Ports {
    /// Makes the first attempt to `bind` the `address`, which the configuration has in `setting`.
    pub async fn open<L, F>(&self, setting: &str, address: SocketAddr, bind: fn(SocketAddr) -> F) -> Port<L>
    where
        L: Send + 'static,
        F: Future<Output = io::Result<L>> + Send + 'static,
    {
        let cause = match bind(address).await {
            Ok(listener) => return Port::Open(listener),
            Err(error) => error.to_string(),
        };
        tracing::error!(setting, %address, cause, "a port cannot be opened, and is tried again");
        let setting = setting.to_owned();
        let closed = v1::ClosedPort { setting: setting.clone(), address: address.to_string(), cause };
        self.lock().insert(setting.clone(), closed);
        let ports = self.clone();
        Port::Closed(Box::pin(async move {
            loop {
                tokio::time::sleep(RETRY_INTERVAL).await;
                if let Ok(listener) = bind(address).await {
                    tracing::info!(setting, %address, "the port is open now");
                    ports.lock().remove(&setting);
                    return listener;
                }
            }
        }))
    }

    /// Returns the ports that are not bound yet.
    pub fn closed(&self) -> Vec<v1::ClosedPort> {
        self.lock().values().cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, v1::ClosedPort>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<L> Port<L> {
    /// Runs `serve` once the port is bound, unless `stop` is cancelled before that.
    pub async fn serve<F: Future<Output = ()>>(self, stop: CancellationToken, serve: impl FnOnce(L) -> F) {
        let listener = match self {
            Self::Open(listener) => Some(listener),
            Self::Closed(attempts) => stop.run_until_cancelled(attempts).await,
        };
        if let Some(listener) = listener {
            Box::pin(serve(listener)).await;
        }
    }
}
