//! The wall clock and TCP connections, which a simulation can replace.
//!
//! The choice is global to the process. The simulation (`tests/sim`) installs its own [`World`]
//! before anything runs. Otherwise tokio and the system clock are used, at the cost of one atomic
//! load.
use std::{
    fmt, io,
    net::SocketAddr,
    pin::Pin,
    sync::OnceLock,
    task::{Context, Poll},
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
};

/// A boxed future of an I/O result.
pub type Wait<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// A simulated replacement for the system's clock and network.
pub trait World: Send + Sync {
    /// Returns the wall-clock time since 1970.
    fn now(&self) -> Duration;
    /// Connects to `host:port`.
    fn connect(&self, authority: String) -> Wait<'static, Box<dyn ByteStream>>;
    /// Listens at an address.
    fn listen(&self, at: SocketAddr) -> Wait<'static, Box<dyn Accept>>;
}

/// A simulated connection.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// A simulated listener.
pub trait Accept: Send + Sync {
    /// Accepts the next connection, and returns it with the peer's address.
    ///
    /// # Cancel safety
    /// Cancel safe.
    fn accept(&self) -> Wait<'_, (Box<dyn ByteStream>, SocketAddr)>;
}

static WORLD: OnceLock<Box<dyn World>> = OnceLock::new();

/// Installs `world` for the rest of the process. Returns `false` if one is already installed.
pub fn enter(world: Box<dyn World>) -> bool {
    WORLD.set(world).is_ok()
}

/// Returns the wall-clock time in milliseconds since 1970.
pub fn now_ms() -> u64 {
    let now = match WORLD.get() {
        None => SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
        Some(world) => world.now(),
    };
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

/// A TCP connection.
pub enum Socket {
    /// A real connection.
    Tcp(TcpStream),
    /// A simulated connection.
    Other(Box<dyn ByteStream>),
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Socket")
    }
}

impl Socket {
    /// Connects to an authority (host:port), without Nagle's algorithm.
    pub async fn connect(authority: &str) -> io::Result<Self> {
        match WORLD.get() {
            None => {
                let tcp = TcpStream::connect(authority).await?;
                tcp.set_nodelay(true)?;
                Ok(Self::Tcp(tcp))
            }
            Some(world) => Ok(Self::Other(world.connect(authority.to_owned()).await?)),
        }
    }
}

/// A TCP listener.
pub enum Listener {
    /// A real listener.
    Tcp(TcpListener),
    /// A simulated listener.
    Other(Box<dyn Accept>),
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Listener")
    }
}

impl Listener {
    /// Listens at an address.
    pub async fn bind(at: SocketAddr) -> io::Result<Self> {
        match WORLD.get() {
            None => Ok(Self::Tcp(TcpListener::bind(at).await?)),
            Some(world) => Ok(Self::Other(world.listen(at).await?)),
        }
    }

    /// Accepts the next connection, and returns it with the peer's address.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn accept(&self) -> io::Result<(Socket, SocketAddr)> {
        match self {
            Self::Tcp(l) => {
                let (tcp, from) = l.accept().await?;
                let _ = tcp.set_nodelay(true);
                Ok((Socket::Tcp(tcp), from))
            }
            Self::Other(l) => {
                let (bytes, from) = l.accept().await?;
                Ok((Socket::Other(bytes), from))
            }
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(s) => Pin::new(s).poll_read(cx, buf),
            Self::Other(s) => Pin::new(s).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(s) => Pin::new(s).poll_write(cx, buf),
            Self::Other(s) => Pin::new(s).poll_write(cx, buf),
        }
    }
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(s) => Pin::new(s).poll_write_vectored(cx, parts),
            Self::Other(s) => Pin::new(s).poll_write_vectored(cx, parts),
        }
    }
    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Tcp(s) => s.is_write_vectored(),
            Self::Other(s) => s.is_write_vectored(),
        }
    }
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(s) => Pin::new(s).poll_flush(cx),
            Self::Other(s) => Pin::new(s).poll_flush(cx),
        }
    }
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(s) => Pin::new(s).poll_shutdown(cx),
            Self::Other(s) => Pin::new(s).poll_shutdown(cx),
        }
    }
}
