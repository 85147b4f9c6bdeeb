//! A stateless firewall rule: one host cannot call another, while calls in the other direction work.
//!
//! turmoil's partitions drop packets by their direction, which stops the connections of both hosts.
use std::{
    collections::BTreeMap,
    future::poll_fn,
    io,
    pin::Pin,
    sync::{Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Waker, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net::TcpStream;

/// A calling host and a called one.
pub(crate) type Link = (String, String);

/// The blocked links, each with the tasks that wait for it.
static BLOCKED: Mutex<BTreeMap<Link, Vec<Waker>>> = Mutex::new(BTreeMap::new());

fn blocked() -> MutexGuard<'static, BTreeMap<Link, Vec<Waker>>> {
    BLOCKED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Silences the connections of a link, both open and new ones.
pub(crate) fn block(link: Link) {
    blocked().entry(link).or_default();
}

/// Removes all rules. Connections that are still open go on, as TCP retransmits.
pub(crate) fn clear() {
    let waiting = std::mem::take(&mut *blocked());
    waiting.into_values().flatten().for_each(Waker::wake);
}

fn poll_open(link: &Link, cx: &Context<'_>) -> Poll<()> {
    let mut blocked = blocked();
    let Some(waiting) = blocked.get_mut(link) else {
        return Poll::Ready(());
    };
    waiting.push(cx.waker().clone());
    Poll::Pending
}

/// The calling end of a connection through the firewall.
pub(crate) struct Call {
    link: Link,
    stream: TcpStream,
}

impl Call {
    /// Connects the running host to `authority`, which is `host:port`.
    pub(crate) async fn open(authority: String) -> io::Result<Self> {
        let called = authority.split(':').next().unwrap_or_default();
        let link = (crate::clocks::host(), called.to_owned());
        poll_fn(|cx| poll_open(&link, cx)).await;
        let stream = TcpStream::connect(authority).await?;
        Ok(Self { link, stream })
    }
}

impl AsyncRead for Call {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(poll_open(&self.link, cx));
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Call {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(poll_open(&self.link, cx));
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
