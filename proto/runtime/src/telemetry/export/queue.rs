//! The bounded queue between the threads that make telemetry and the one that sends it.
use crate::telemetry::settings::Batching;
use prometheus_client::metrics::counter::Counter;
use std::sync::Arc;
use tokio::{
    sync::{Notify, mpsc},
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

pub(in crate::telemetry) fn new<T>(
    batching: Batching,
    overflows: Counter,
    stop: CancellationToken,
) -> (Queue<T>, Batches<T>) {
    let (sender, receiver) = mpsc::channel(batching.max_queued);
    let has_batch = Arc::new(Notify::new());
    let queue = Queue { sender, max_batch: batching.max_batch, has_batch: has_batch.clone(), overflows };
    let batches = Batches { receiver, batching, has_batch, stop };
    (queue, batches)
}

/// The writing end. When the queue is full, new items are dropped and counted.
#[derive(Debug)]
pub(in crate::telemetry) struct Queue<T> {
    sender: mpsc::Sender<T>,
    max_batch: usize,
    /// Wakes the exporter for a full batch. Waking it for each item would cost a system call.
    has_batch: Arc<Notify>,
    overflows: Counter,
}

impl<T> Queue<T> {
    /// Adds an item without waiting. `item` is not called if the queue is full.
    pub(in crate::telemetry) fn push(&self, item: impl FnOnce() -> T) {
        let Ok(permit) = self.sender.try_reserve() else {
            self.overflows.inc();
            return;
        };
        permit.send(item());
        if self.sender.max_capacity() - self.sender.capacity() >= self.max_batch {
            self.has_batch.notify_one();
        }
    }
}

/// The reading end.
#[derive(Debug)]
pub(in crate::telemetry) struct Batches<T> {
    receiver: mpsc::Receiver<T>,
    batching: Batching,
    has_batch: Arc<Notify>,
    stop: CancellationToken,
}

impl<T> Batches<T> {
    /// Waits for a full batch, or returns a smaller one when the interval is over. After `stop` it
    /// returns what is left, and then `None`.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub(in crate::telemetry) async fn next(&mut self) -> Option<Vec<T>> {
        let Batching { interval, max_batch, .. } = self.batching;
        let mut deadline = Instant::now() + interval;
        while self.receiver.len() < max_batch {
            tokio::select! {
                () = self.stop.cancelled() => break,
                () = self.has_batch.notified() => {}
                () = sleep_until(deadline) => {
                    if !self.receiver.is_empty() {
                        break;
                    }
                    deadline = Instant::now() + interval;
                }
            }
        }
        let queued = std::iter::from_fn(|| self.receiver.try_recv().ok());
        let batch: Vec<T> = queued.take(max_batch).collect();
        (!batch.is_empty()).then_some(batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const BATCHING: Batching = Batching { interval: Duration::from_secs(5), max_queued: 3, max_batch: 2 };

    #[tokio::test(start_paused = true)]
    async fn a_full_batch_leaves_at_once_and_a_smaller_one_after_the_interval() {
        let (queue, mut batches) = new(BATCHING, Counter::default(), CancellationToken::new());
        let began = Instant::now();
        let fill = async { (1..=3).for_each(|n| queue.push(|| n)) };
        let (batch, ()) = tokio::join!(batches.next(), fill);
        assert_eq!((batch, began.elapsed()), (Some(vec![1, 2]), Duration::ZERO));
        assert_eq!(batches.next().await, Some(vec![3]));
        assert_eq!(began.elapsed(), BATCHING.interval);
    }

    #[tokio::test(start_paused = true)]
    async fn an_overflow_is_counted_and_the_rest_leaves_at_the_end() {
        let overflows = Counter::default();
        let stop = CancellationToken::new();
        let (queue, mut batches) = new(BATCHING, overflows.clone(), stop.clone());
        (1..=10).for_each(|n| queue.push(|| n));
        assert_eq!(overflows.get(), 7);
        stop.cancel();
        let began = Instant::now();
        assert_eq!(batches.next().await, Some(vec![1, 2]));
        assert_eq!(batches.next().await, Some(vec![3]));
        assert_eq!((batches.next().await, began.elapsed()), (None, Duration::ZERO));
    }
}
