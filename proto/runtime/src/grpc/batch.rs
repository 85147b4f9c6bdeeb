//! Batches the frames of a gRPC stream, so that several are written at once.
//!
//! tokio runs a newly woken task before the queued ones (the "LIFO slot" in the documentation of
//! `tokio::runtime`). Without batching, each frame would be written before the next is produced, at
//! the cost of a system call here and a wake-up at the peer.
use futures_util::{Stream, stream};
use std::time::Duration;
use tokio::sync::mpsc;

/// Turns `frames` into a stream. After an idle period, the first frame yields to the runnable
/// tasks. tonic then writes all frames that are ready at once (`EncodedBytes` in its
/// `codec/encode.rs`).
pub fn batched<T>(frames: mpsc::Receiver<T>) -> impl Stream<Item = T> {
    batched_while(frames, tokio::task::yield_now)
}

/// Like [`batched`], but the first frame waits for `linger`. For frames whose latency matters
/// less.
pub fn batched_for<T>(frames: mpsc::Receiver<T>, linger: Duration) -> impl Stream<Item = T> {
    batched_while(frames, move || tokio::time::sleep(linger))
}

fn batched_while<T, F: Future>(frames: mpsc::Receiver<T>, wait: impl Fn() -> F + Copy) -> impl Stream<Item = T> {
    stream::unfold(frames, move |mut frames| async move {
        let paused = frames.is_empty();
        let frame = frames.recv().await?;
        if paused {
            wait().await;
        }
        Some((frame, frames))
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use futures_util::StreamExt;
    use tokio::time::{Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn only_the_first_frame_after_a_pause_waits() {
        let ms = Duration::from_millis;
        let (frames, queued) = mpsc::channel(8);
        tokio::spawn(async move {
            for (frame, after) in [('a', 10), ('b', 1), ('c', 3), ('d', 10)] {
                sleep(ms(after)).await;
                frames.send(frame).await.unwrap();
            }
        });
        let began = Instant::now();
        let writes = batched_for(queued, ms(5)).ready_chunks(8);
        let writes: Vec<_> = writes.map(|all| (all, began.elapsed())).collect().await;
        assert_eq!(writes, [(vec!['a', 'b', 'c'], ms(15)), (vec!['d'], ms(29))]);
    }
}
