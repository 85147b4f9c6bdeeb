//! Runs blocking work without stalling the async workers. On a current-thread runtime (unit tests
//! and the simulation) the work runs inline.
use crate::panics;
use std::{future::poll_fn, panic::resume_unwind, pin::Pin};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::mpsc,
    task::{JoinError, JoinHandle, block_in_place, spawn_blocking},
};

/// Linear work on this many bytes costs about as much as moving a worker to another thread.
pub const MAX_INLINE_BYTES: usize = 16 << 10;

fn is_multi_threaded() -> bool {
    Handle::try_current().is_ok_and(|h| h.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// Runs short blocking work on this thread, after handing the worker's other tasks to another.
pub fn in_place<T>(work: impl FnOnce() -> T) -> T {
    if is_multi_threaded() { block_in_place(work) } else { work() }
}

/// Runs linear work on `bytes` of content [`in_place`], unless they are few.
pub fn if_large<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes > MAX_INLINE_BYTES { in_place(work) } else { work() }
}

/// Polls a future [`in_place`]. This is for one that computes between its waits.
///
/// # Cancel safety
/// Cancel safe if `work` is.
pub async fn poll_in_place<F: Future + Unpin>(mut work: F) -> F::Output {
    poll_fn(|cx| in_place(|| Pin::new(&mut work).poll(cx))).await
}

/// Runs long work on the blocking thread pool. If the caller is in a panic containment scope, so is
/// the work, and its panic resumes in the caller.
pub async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    if !is_multi_threaded() {
        Ok(work())
    } else if panics::is_contained() {
        let result = spawn_blocking(|| panics::catch(work)).await?;
        Ok(result.unwrap_or_else(|payload| resume_unwind(payload)))
    } else {
        spawn_blocking(work).await
    }
}

/// The sink through which the work of [`produce`] emits its items.
#[derive(Debug)]
pub struct ItemSink<T>(SinkTarget<T>);

#[derive(Debug)]
enum SinkTarget<T> {
    Channel(mpsc::Sender<T>),
    /// A buffer for a single-threaded runtime, where nothing can receive until the work ends.
    Buffer(Vec<T>),
}

/// The receiver is gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the receiver is gone")]
pub struct Gone;

impl<T> ItemSink<T> {
    /// Emits an item, and blocks while the channel is full.
    pub fn send(&mut self, item: T) -> Result<(), Gone> {
        match &mut self.0 {
            SinkTarget::Channel(tx) => tx.blocking_send(item).map_err(|_| Gone),
            SinkTarget::Buffer(kept) => {
                kept.push(item);
                Ok(())
            }
        }
    }
}

/// Runs blocking work that emits items into a channel of capacity `capacity`.
pub fn produce<T: Send + 'static, R: Send + 'static>(
    capacity: usize,
    work: impl FnOnce(&mut ItemSink<T>) -> R + Send + 'static,
) -> (mpsc::Receiver<T>, JoinHandle<R>) {
    let (tx, rx) = mpsc::channel(capacity);
    let task = if is_multi_threaded() {
        spawn_blocking(move || work(&mut ItemSink(SinkTarget::Channel(tx))))
    } else {
        tokio::spawn(async move {
            let mut outlet = ItemSink(SinkTarget::Buffer(Vec::new()));
            let result = work(&mut outlet);
            if let SinkTarget::Buffer(kept) = outlet.0 {
                for item in kept {
                    if tx.send(item).await.is_err() {
                        break;
                    }
                }
            }
            result
        })
    };
    (rx, task)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    async fn everything_arrives_in_order() {
        assert_eq!(in_place(|| 1), 1);
        assert_eq!(run(|| 2).await.unwrap(), 2);
        let (mut rx, task) = produce(1, |out| {
            for n in 0..5 {
                out.send(n)?;
            }
            Ok::<_, Gone>(())
        });
        let mut got = Vec::new();
        while let Some(n) = rx.recv().await {
            got.push(n);
        }
        assert_eq!(got, [0, 1, 2, 3, 4]);
        assert!(task.await.unwrap().is_ok());
    }

    /// Blocks its thread until another task has run, which needs a free worker.
    fn wait_for_another_task() {
        let (done, is_done) = std::sync::mpsc::channel();
        tokio::spawn(async move { done.send(()) });
        let deadlock = std::time::Duration::from_secs(60);
        is_done.recv_timeout(deadlock).unwrap();
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_large_work_and_polls_in_place() {
        let on_the_only_worker = tokio::spawn(async {
            if_large(MAX_INLINE_BYTES + 1, wait_for_another_task);
            poll_in_place(Box::pin(async {
                tokio::task::yield_now().await;
                wait_for_another_task();
            }))
            .await;
        });
        on_the_only_worker.await.unwrap();
    }

    #[tokio::test]
    async fn a_single_threaded_runtime_runs_the_work_inline() {
        everything_arrives_in_order().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_multi_threaded_runtime_offloads_the_work() {
        everything_arrives_in_order().await;
    }
}
