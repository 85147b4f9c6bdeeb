//! Frames of a stream that leave together.
//!
//! tokio runs a task that was just woken before all that wait (the "LIFO slot" in the documentation
//! of `tokio::runtime`). So a frame would be written before the next one is made, and each write
//! costs a system call here and a wake-up at the peer.
use futures_util::{Stream, stream};
use std::time::Duration;
use tokio::sync::mpsc;

/// What comes through `frames`. After a pause the first frame waits for the tasks that are ready to
/// run. tonic writes all that is there by then at once (`EncodedBytes` in its `codec/encode.rs`).
pub fn gathered<T>(frames: mpsc::Receiver<T>) -> impl Stream<Item = T> {
    gathered_while(frames, tokio::task::yield_now)
}

/// The same for frames that are in no hurry: the first one waits for so long.
pub fn gathered_for<T>(frames: mpsc::Receiver<T>, linger: Duration) -> impl Stream<Item = T> {
    gathered_while(frames, move || tokio::time::sleep(linger))
}

fn gathered_while<T, F: Future>(
    frames: mpsc::Receiver<T>,
    wait: impl Fn() -> F + Copy,
) -> impl Stream<Item = T> {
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
        let writes = gathered_for(queued, ms(5)).ready_chunks(8);
        let writes: Vec<_> = writes.map(|all| (all, began.elapsed())).collect().await;
        assert_eq!(writes, [(vec!['a', 'b', 'c'], ms(15)), (vec!['d'], ms(29))]);
    }
}
