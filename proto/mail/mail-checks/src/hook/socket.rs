//! Connections to milters and policy services on this machine.
use sealane_types::MilterAddress;
use std::{fmt::Debug, io, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, UnixStream},
    time::sleep,
};

/// The pause before another attempt to connect to a Unix socket whose backlog is full.
const BACKLOG_PAUSE: Duration = Duration::from_millis(20);

pub(super) trait Stream: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin> Stream for T {}

/// Connects to `address`. The caller sets the timeout.
pub(super) async fn connect(address: &MilterAddress) -> io::Result<Box<dyn Stream>> {
    match address {
        MilterAddress::Unix(path) => loop {
            match UnixStream::connect(path).await {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => sleep(BACKLOG_PAUSE).await,
                result => return Ok(Box::new(result?)),
            }
        },
        MilterAddress::Loopback(address) => {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream))
        }
    }
}
