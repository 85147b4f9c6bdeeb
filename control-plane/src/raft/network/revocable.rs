//! Takes a stream of requests back from the HTTP/2 client when a call ends.
//!
//! hyper keeps polling a request's body after its response has been dropped. But all of openraft's
//! request streams to a member share one position and its lock (`StreamState` in its `replication`),
//! so an abandoned one would take entries from its successor, or block it.
use futures_util::{Stream, StreamExt, stream};
use std::{
    sync::{Arc, Mutex, PoisonError},
    task::{Poll, Waker},
};

/// A guard that drops the inner stream of [`revocable`], and ends the outer one, when it is dropped.
pub(super) struct Revoker<S>(Arc<Mutex<Option<(S, Waker)>>>);

/// Returns a stream that yields the items of `inner` for as long as the guard lives.
pub(super) fn revocable<S: Stream + Unpin>(inner: S) -> (impl Stream<Item = S::Item>, Revoker<S>) {
    let slot = Arc::new(Mutex::new(Some((inner, Waker::noop().clone()))));
    let revoker = Revoker(slot.clone());
    let outer = stream::poll_fn(move |cx| {
        let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
        let Some((inner, reader)) = &mut *slot else {
            return Poll::Ready(None);
        };
        reader.clone_from(cx.waker());
        inner.poll_next_unpin(cx)
    });
    (outer, revoker)
}

impl<S> Drop for Revoker<S> {
    fn drop(&mut self) {
        let taken = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some((_, reader)) = taken {
            reader.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_stream::wrappers::ReceiverStream;

    #[tokio::test]
    async fn the_inner_stream_is_dropped_at_once_and_a_waiting_reader_sees_the_end() {
        let (items, inner) = tokio::sync::mpsc::channel(1);
        let (outer, revoker) = revocable(ReceiverStream::new(inner));
        let reader = tokio::spawn(outer.collect::<Vec<u8>>());
        items.send(1).await.expect("the stream is open");
        // This waits until the first item is read, and the reader does not run again before the drop.
        items.send(2).await.expect("the stream is open");
        drop(revoker);
        assert!(items.is_closed());
        assert_eq!(reader.await.expect("no panic"), [1]);
    }
}
