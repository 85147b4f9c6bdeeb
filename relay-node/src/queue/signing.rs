//! Keeps acceptance from outrunning the DKIM signer.
//!
//! A small message that this relay has just accepted is signed before it waits for its destination,
//! so the length of this queue depends on CPU time and on no next hop. While the queue is long,
//! submissions wait. They then continue together, and share rounds of replication.
use crate::memory::body_cache::BodyCache;
use std::time::Duration;
use tokio::{
    runtime::Handle,
    sync::{Notify, Semaphore, SemaphorePermit},
    time::timeout,
};

/// The number of waiting messages at which submissions are delayed. They keep the signer busy while
/// the next batch is replicated.
const MAX_WAITING: usize = 16;
/// The longest delay of a submission.
const MAX_DELAY: Duration = Duration::from_secs(1);

/// The leased messages that wait for a signing thread.
#[derive(Debug)]
pub(crate) struct SigningQueue {
    /// Has the bodies of the messages.
    pub(crate) cache: BodyCache,
    /// One permit for each thread that may sign. More would take the cores away from delivery.
    threads: Semaphore,
    /// One permit for each of the first [`MAX_WAITING`] messages that wait for a thread.
    front: Semaphore,
    /// Notified when fewer messages than that wait.
    shortened: Notify,
}

impl SigningQueue {
    /// Creates a queue with as many threads as the current runtime has workers.
    pub(crate) fn new(cache: BodyCache) -> Self {
        Self {
            cache,
            threads: Semaphore::new(Handle::current().metrics().num_workers()),
            front: Semaphore::new(MAX_WAITING),
            shortened: Notify::new(),
        }
    }

    /// Waits until the signer has nearly caught up, or [`MAX_DELAY`] is over.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub(crate) async fn admit(&self) {
        let shortened = self.shortened.notified();
        if self.front.available_permits() == 0 {
            let _ = timeout(MAX_DELAY, shortened).await;
        }
    }

    /// Waits for the permit to sign one message.
    pub(crate) async fn thread(&self) -> Option<SemaphorePermit<'_>> {
        let front = self.front.acquire().await.ok()?;
        let thread = self.threads.acquire().await.ok();
        drop(front);
        if self.front.available_permits() > 0 {
            self.shortened.notify_waiters();
        }
        thread
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::{FutureExt, future::join_all};
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn submissions_wait_for_a_long_queue_within_a_limit_and_continue_together() {
        let queue = SigningQueue::new(BodyCache::new(0));
        let busy = queue.thread().await;
        let mut waiting = Vec::new();
        for _ in 0..MAX_WAITING {
            assert!(queue.admit().now_or_never().is_some());
            let mut message = Box::pin(queue.thread());
            assert!(message.as_mut().now_or_never().is_none());
            waiting.push(message);
        }
        let began = Instant::now();
        queue.admit().await;
        assert_eq!(began.elapsed(), MAX_DELAY);

        let mut batch = Box::pin(join_all((0..5).map(|_| queue.admit())));
        assert!(batch.as_mut().now_or_never().is_none());
        drop(busy);
        let _busy = waiting.remove(0).await;
        batch.await;
        assert_eq!(began.elapsed(), MAX_DELAY);
    }
}
