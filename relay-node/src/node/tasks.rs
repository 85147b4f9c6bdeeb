//! The background tasks of a relay node, and the two stages of their shutdown.
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// How long background tasks get to finish at the very end of a shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Tasks {
    tracker: TaskTracker,
    draining: CancellationToken,
    end: CancellationToken,
}

impl Tasks {
    pub(super) fn new(draining: CancellationToken) -> Self {
        Self { tracker: TaskTracker::new(), draining, end: CancellationToken::new() }
    }

    pub(super) fn tracker(&self) -> &TaskTracker {
        &self.tracker
    }

    /// Returns the token that is cancelled when the drain begins.
    pub(super) fn draining(&self) -> CancellationToken {
        self.draining.clone()
    }

    /// Returns the token that is cancelled only after the drain, so that metrics and the streams to
    /// the control plane keep working during it.
    pub(super) fn end(&self) -> CancellationToken {
        self.end.clone()
    }

    /// Spawns a task that watches one of the tokens itself.
    pub(super) fn spawn(&self, task: impl Future<Output: Send> + Send + 'static) {
        self.tracker.spawn(task);
    }

    /// Spawns a task that is dropped after the drain.
    pub(super) fn spawn_until_end(&self, task: impl Future<Output: Send> + Send + 'static) {
        self.spawn(self.end().run_until_cancelled_owned(Box::pin(task)));
    }

    /// Ends all tasks, and waits for them.
    pub(super) async fn finish(self) {
        self.end.cancel();
        self.tracker.close();
        let _ = timeout(SHUTDOWN_TIMEOUT, self.tracker.wait()).await;
    }
}
