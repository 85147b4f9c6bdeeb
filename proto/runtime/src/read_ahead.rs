//! A read buffer between a socket and rustls, which saves system calls.
//!
//! rustls asks its socket for 4 KiB at a time (`READ_SIZE` in its `msgs/deframer/buffers.rs`), and
//! each time is a system call.
use bytes::{Buf, BytesMut};
use std::{
    cell::Cell,
    io::{self, IoSlice},
    mem,
    pin::Pin,
    task::{Context, Poll},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::io::poll_read_buf;

/// Bytes requested from the socket in one read.
const READ_BYTES: usize = 64 << 10;

thread_local! {
    /// An empty buffer that is reused by the next read on this thread. A new one is costly, because
    /// jemalloc trims a thread's cache after every 64 KiB allocated (`gc_incr_bytes` in
    /// `src/tcache.c`).
    static SPARE: Cell<BytesMut> = Cell::default();
}

/// A buffered reader that, unlike `BufReader`, holds no buffer while the connection is idle.
#[derive(Debug)]
pub struct ReadAhead<S> {
    stream: S,
    unread: BytesMut,
}

impl<S> ReadAhead<S> {
    /// Wraps `stream`. Writes pass through unbuffered.
    pub fn new(stream: S) -> Self {
        let unread = BytesMut::new();
        Self { stream, unread }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { stream, unread } = self.get_mut();
        let mut read = Poll::Ready(Ok(()));
        if unread.is_empty() {
            *unread = SPARE.take();
            unread.reserve(READ_BYTES);
            read = poll_read_buf(Pin::new(stream), cx, unread).map_ok(drop);
        }
        let bytes = unread.len().min(out.remaining());
        out.put_slice(&unread[..bytes]);
        unread.advance(bytes);
        if unread.is_empty() {
            SPARE.set(mem::take(unread));
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadAhead<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;

    #[tokio::test]
    async fn short_reads_share_a_long_one_and_nothing_is_kept_behind_them() {
        let sent: Vec<u8> = (0..=250).cycle().take(READ_BYTES + 5).collect();
        let mut stream = ReadAhead::new(sent.as_slice());
        let mut came = vec![0; 10];
        stream.read_exact(&mut came).await.unwrap();
        assert_eq!(stream.stream.len(), 5);
        stream.read_to_end(&mut came).await.unwrap();
        assert_eq!(came, sent);
        assert_eq!(stream.unread.capacity(), 0);
    }
}
