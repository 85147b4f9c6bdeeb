//! A tracker for a node's named tasks.
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio_util::task::TaskTracker;

#[derive(Debug, Default)]
pub(super) struct Tasks {
    tracker: TaskTracker,
    running: Arc<Mutex<Names>>,
}

type Names = BTreeSet<&'static str>;

fn lock(names: &Mutex<Names>) -> MutexGuard<'_, Names> {
    names.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Tasks {
    pub(super) fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let running = self.running.clone();
        lock(&running).insert(name);
        self.tracker.spawn(async move {
            task.await;
            lock(&running).remove(name);
        });
    }

    /// Waits up to `limit` for all tasks to end, and returns the names of those still running.
    pub(super) async fn end(self, limit: Duration) -> Names {
        self.tracker.close();
        let _late = tokio::time::timeout(limit, self.tracker.wait()).await;
        lock(&self.running).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_task_that_does_not_end_is_named_and_keeps_nobody() {
        let tasks = Tasks::default();
        tasks.spawn("short", tokio::time::sleep(Duration::from_millis(1)));
        tasks.spawn("endless", std::future::pending());
        let cut = tasks.end(Duration::from_secs(1)).await;
        assert_eq!(cut, Names::from(["endless"]));
    }
}
