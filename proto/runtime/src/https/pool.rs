//! Idle connections, limited in number and in time.
use super::{Server, connection::Connection};
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};
use tokio::time::{Instant, sleep_until};

/// Maximum idle connections to all servers together. When full, the oldest is closed.
pub(super) const MAX_IDLE: usize = 32;
/// How long an idle connection is kept: less than the five seconds after which many servers close
/// it.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(super) struct Pool(Mutex<State>);

#[derive(Default)]
struct State {
    /// The idle connections with their expiry times, oldest first.
    idle: VecDeque<(Instant, Connection)>,
    /// Whether a task runs [`sweep`].
    is_swept: bool,
}

impl Pool {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the most recently used connection that serves `server`.
    pub(super) fn take(&self, server: Server<'_>) -> Option<Connection> {
        let idle = &mut self.lock().idle;
        let now = Instant::now();
        idle.retain(|(expiry, connection)| now < *expiry && connection.is_reusable());
        let index = idle.iter().rposition(|(_, c)| c.serves(server))?;
        idle.remove(index).map(|(_, connection)| connection)
    }

    pub(super) fn put(self: &Arc<Self>, connection: Connection) {
        let mut state = self.lock();
        if state.idle.len() == MAX_IDLE {
            state.idle.pop_front();
        }
        state.idle.push_back((Instant::now() + IDLE_TIMEOUT, connection));
        if !std::mem::replace(&mut state.is_swept, true) {
            tokio::spawn(sweep(Arc::downgrade(self)));
        }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.lock().idle.len()
    }

    /// Closes the expired connections, and returns when the next one expires.
    fn expire(&self) -> Option<Instant> {
        let mut state = self.lock();
        let now = Instant::now();
        state.idle.retain(|(expiry, _)| now < *expiry);
        state.is_swept = !state.idle.is_empty();
        state.idle.front().map(|(expiry, _)| *expiry)
    }
}

/// Closes connections as they expire, until the pool is empty or dropped.
async fn sweep(pool: Weak<Pool>) {
    while let Some(expiry) = pool.upgrade().and_then(|pool| pool.expire()) {
        sleep_until(expiry).await;
    }
}
