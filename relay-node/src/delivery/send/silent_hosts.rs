//! The hosts that have sent no byte in reply to a ClientHello.
//!
//! With a post-quantum key share, that message needs two segments, and some firewalls drop it. We have no plaintext to
//! fall back on, so such a host gets a smaller one for a while.
use std::{
    collections::HashMap,
    io,
    net::IpAddr,
    pin::Pin,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::Instant,
};

/// How long a host gets the smaller ClientHello.
const PERIOD: Duration = Duration::from_secs(3600);
/// Maximum number of addresses. A further one takes the place of the oldest.
const MAX_HOSTS: usize = 4096;

/// The addresses, each with the time of its silence.
#[derive(Debug, Default)]
pub(super) struct SilentHosts(Mutex<HashMap<IpAddr, Instant>>);

impl SilentHosts {
    pub(super) fn has(&self, address: IpAddr, now: Instant) -> bool {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&address).is_some_and(|since| now < *since + PERIOD)
    }

    pub(super) fn add(&self, address: IpAddr, now: Instant) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.insert(address, now);
        if all.len() > MAX_HOSTS
            && let Some((&oldest, _)) = all.iter().min_by_key(|(_, since)| **since)
        {
            all.remove(&oldest);
        }
    }
}

/// A stream that sets a flag when it receives a byte. The flag outlives a failed handshake, which drops the stream.
#[derive(Debug)]
pub(crate) struct WatchedStream {
    pub(super) stream: TcpStream,
    pub(super) has_received: Arc<AtomicBool>,
}

impl AsyncRead for WatchedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if buffer.filled().len() > before {
            self.has_received.store(true, Ordering::Relaxed);
        }
        result
    }
}

impl AsyncWrite for WatchedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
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
mod tests {
    use super::*;

    #[test]
    fn a_host_is_remembered_for_an_hour() {
        let hosts = SilentHosts::default();
        let now = Instant::now();
        let address = IpAddr::from([192, 0, 2, 1]);
        hosts.add(address, now);
        assert!(hosts.has(address, now + PERIOD / 2) && !hosts.has(address, now + PERIOD));
        assert!(!hosts.has(IpAddr::from([192, 0, 2, 2]), now));
    }
}
