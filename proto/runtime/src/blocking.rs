//! Work that may block: moved away from the runtime's workers where there are others, done in place
//! where there is one thread only (a current-thread runtime: unit tests, simulation).
use crate::panics;
use std::{future::poll_fn, panic::resume_unwind, pin::Pin};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::mpsc,
    task::{JoinError, JoinHandle, block_in_place, spawn_blocking},
};

/// Linear work on this many bytes costs about as much as moving a worker to another thread.
pub const MAX_INLINE_BYTES: usize = 16 << 10;

fn threads() -> bool {
    Handle::try_current().is_ok_and(|h| h.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// Short work on this thread; the worker's other tasks move.
pub fn in_place<T>(work: impl FnOnce() -> T) -> T {
    if threads() {
        block_in_place(work)
    } else {
        work()
    }
}

/// Runs linear work on `bytes` of content [`in_place`], unless they are few.
pub fn if_large<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes > MAX_INLINE_BYTES {
        in_place(work)
    } else {
        work()
    }
}

/// Polls a future [`in_place`]. This is for one that computes between its waits.
///
/// # Cancel safety
/// That of `work`.
pub async fn poll_in_place<F: Future + Unpin>(mut work: F) -> F::Output {
    poll_fn(|cx| in_place(|| Pin::new(&mut work).poll(cx))).await
}

/// Long work on a thread of its own. If the caller is in a containment scope, so is the work, and
/// its panic continues in the caller.
pub async fn run<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    if !threads() {
        Ok(work())
    } else if panics::is_contained() {
        let result = spawn_blocking(|| panics::catch(work)).await?;
        Ok(result.unwrap_or_else(|payload| resume_unwind(payload)))
    } else {
        spawn_blocking(work).await
    }
}

/// Where work puts what it makes, one after another.
#[derive(Debug)]
pub struct Outlet<T>(Way<T>);

#[derive(Debug)]
enum Way<T> {
    Channel(mpsc::Sender<T>),
    /// Nobody could take it while the work runs on the only thread.
    Kept(Vec<T>),
}

/// The receiver is gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the receiver is gone")]
pub struct Gone;

impl<T> Outlet<T> {
    /// Waits for room.
    pub fn send(&mut self, item: T) -> Result<(), Gone> {
        match &mut self.0 {
            Way::Channel(tx) => tx.blocking_send(item).map_err(|_| Gone),
            Way::Kept(kept) => {
                kept.push(item);
                Ok(())
            }
        }
    }
}

/// Long work that yields items on its way, at most `room` of them ahead of who takes them.
pub fn produce<T: Send + 'static, R: Send + 'static>(
    room: usize,
    work: impl FnOnce(&mut Outlet<T>) -> R + Send + 'static,
) -> (mpsc::Receiver<T>, JoinHandle<R>) {
    let (tx, rx) = mpsc::channel(room);
    let task = if threads() {
        spawn_blocking(move || work(&mut Outlet(Way::Channel(tx))))
    } else {
        tokio::spawn(async move {
            let mut outlet = Outlet(Way::Kept(Vec::new()));
            let result = work(&mut outlet);
            if let Way::Kept(kept) = outlet.0 {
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
    async fn one_thread_does_it_in_place() {
        everything_arrives_in_order().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn many_threads_move_it() {
        everything_arrives_in_order().await;
    }
}
