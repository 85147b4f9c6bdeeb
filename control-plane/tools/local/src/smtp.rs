//! A raw SMTP client, which sends exactly the bytes that it is given and reads the replies.
//!
//! It shares no code with the product, so that the two cannot have the same bug.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use data_encoding::BASE64;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// The timeout for a reply. It exceeds the 60 s that the product may take to reply 250.
const REPLY_TIMEOUT: Duration = Duration::from_secs(75);

trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Duplex for T {}

/// A reply: the code and its lines without the code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    pub code: u16,
    pub lines: Vec<String>,
}

impl Reply {
    /// All lines, joined.
    #[must_use]
    pub fn text(&self) -> String {
        self.lines.join(" / ")
    }

    /// Whether this is `code` with the enhanced status `enhanced` in front of its text.
    #[must_use]
    pub fn is(&self, code: u16, enhanced: &str) -> bool {
        self.code == code && self.lines.iter().all(|line| line.starts_with(enhanced))
    }

    /// Whether a capability is among the lines of an EHLO reply.
    #[must_use]
    pub fn offers(&self, capability: &str) -> bool {
        self.lines.iter().skip(1).any(|line| line.split(' ').next() == Some(capability))
    }
}

impl std::fmt::Display for Reply {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} {}", self.code, self.text())
    }
}

/// One connection.
pub struct Client {
    stream: BufReader<Box<dyn Duplex>>,
    timeout: Duration,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Client")
    }
}

fn tls_config() -> Result<Arc<ClientConfig>> {
    static CONFIG: OnceLock<Arc<ClientConfig>> = OnceLock::new();
    if let Some(config) = CONFIG.get() {
        return Ok(Arc::clone(config));
    }
    let config = crate::tls::unverified_client()?;
    Ok(Arc::clone(CONFIG.get_or_init(|| config)))
}

async fn handshake<S: Duplex + 'static>(stream: S) -> Result<Box<dyn Duplex>> {
    let name = ServerName::try_from("relay.sealane.example").context("server name")?;
    let connecting = TlsConnector::from(tls_config()?).connect(name, stream);
    let stream = timeout(REPLY_TIMEOUT, connecting).await.context("TLS handshake took too long")??;
    Ok(Box::new(stream))
}

impl Client {
    /// Opens a TCP connection, without reading the greeting.
    ///
    /// # Errors
    /// When nobody listens.
    pub async fn connect(address: SocketAddr) -> Result<Self> {
        let stream = timeout(Duration::from_secs(5), TcpStream::connect(address)).await??;
        Self::over(stream)
    }

    fn over(stream: TcpStream) -> Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self { stream: BufReader::new(Box::new(stream)), timeout: REPLY_TIMEOUT })
    }

    /// Connects, reads the greeting, and sends EHLO, STARTTLS and EHLO. Returns the last EHLO
    /// reply.
    ///
    /// # Errors
    /// When a step gets an unexpected reply.
    pub async fn starttls(address: SocketAddr) -> Result<(Self, Reply)> {
        Self::greet(Self::connect(address).await?).await
    }

    /// Like [`Self::starttls`], from the local address `source`.
    ///
    /// # Errors
    /// As for [`Self::starttls`].
    pub async fn starttls_from(source: IpAddr, address: SocketAddr) -> Result<(Self, Reply)> {
        let socket = TcpSocket::new_v4()?;
        socket.bind(SocketAddr::new(source, 0))?;
        let stream = timeout(Duration::from_secs(5), socket.connect(address)).await??;
        Self::greet(Self::over(stream)?).await
    }

    /// Like [`Self::starttls`], on an open connection.
    ///
    /// # Errors
    /// As for [`Self::starttls`].
    pub async fn starttls_on(stream: TcpStream) -> Result<(Self, Reply)> {
        Self::greet(Self::over(stream)?).await
    }

    async fn greet(mut client: Self) -> Result<(Self, Reply)> {
        client.expect(220).await?;
        client.command("EHLO client.example").await?;
        client.command_expecting("STARTTLS", 220).await?;
        let mut client = client.upgrade().await?;
        let ehlo = client.command_expecting("EHLO client.example", 250).await?;
        Ok((client, ehlo))
    }

    /// Connects with implicit TLS, reads the greeting, and sends EHLO. Returns the EHLO reply.
    ///
    /// # Errors
    /// When a step gets an unexpected reply.
    pub async fn implicit_tls(address: SocketAddr) -> Result<(Self, Reply)> {
        Self::implicit_tls_on(timeout(Duration::from_secs(5), TcpStream::connect(address)).await??).await
    }

    /// Like [`Self::implicit_tls`], on an open connection.
    ///
    /// # Errors
    /// As for [`Self::implicit_tls`].
    pub async fn implicit_tls_on(stream: TcpStream) -> Result<(Self, Reply)> {
        stream.set_nodelay(true)?;
        let mut client = Self { stream: BufReader::new(handshake(stream).await?), timeout: REPLY_TIMEOUT };
        client.expect(220).await?;
        let ehlo = client.command_expecting("EHLO client.example", 250).await?;
        Ok((client, ehlo))
    }

    /// Sets how long a reply may take.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Performs the TLS handshake, after the server has replied 220 to STARTTLS.
    ///
    /// # Errors
    /// When the server sent plaintext after its 220, or the handshake fails.
    pub async fn upgrade(self) -> Result<Self> {
        if !self.stream.buffer().is_empty() {
            bail!("plaintext after the reply to STARTTLS");
        }
        let stream = handshake(self.stream.into_inner()).await?;
        Ok(Self { stream: BufReader::new(stream), timeout: self.timeout })
    }

    /// Sends bytes unchanged.
    ///
    /// # Errors
    /// When the connection is broken.
    pub async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        let sending = async {
            self.stream.get_mut().write_all(bytes).await?;
            self.stream.get_mut().flush().await
        };
        timeout(self.timeout, sending).await.context("the server takes nothing more")??;
        Ok(())
    }

    /// Reads one reply.
    ///
    /// # Errors
    /// When the connection ends, the reply is malformed, or takes too long.
    pub async fn reply(&mut self) -> Result<Reply> {
        let mut lines = Vec::new();
        loop {
            let mut line = Vec::new();
            let reading = self.stream.read_until(b'\n', &mut line);
            let count = timeout(self.timeout, reading).await.context("no reply in time")??;
            if count == 0 {
                bail!("connection closed instead of a reply");
            }
            let line = String::from_utf8(line).context("reply is not UTF-8")?;
            let Some(line) = line.strip_suffix("\r\n") else { bail!("reply line without CRLF: {line:?}") };
            let code: u16 = line.get(..3).and_then(|code| code.parse().ok()).with_context(|| format!("{line:?}"))?;
            lines.push(line.get(4..).unwrap_or_default().to_owned());
            match line.as_bytes().get(3) {
                None | Some(b' ') => return Ok(Reply { code, lines }),
                Some(b'-') => {}
                Some(_) => bail!("malformed reply line {line:?}"),
            }
        }
    }

    /// Reads one reply that must have this code.
    ///
    /// # Errors
    /// When the reply has another code.
    pub async fn expect(&mut self, code: u16) -> Result<Reply> {
        let reply = self.reply().await?;
        if reply.code != code {
            bail!("expected {code}, got {reply}");
        }
        Ok(reply)
    }

    /// Sends a line and reads its reply.
    ///
    /// # Errors
    /// When the connection is broken.
    pub async fn command(&mut self, line: &str) -> Result<Reply> {
        self.send(format!("{line}\r\n").as_bytes()).await?;
        self.reply().await
    }

    /// Sends a line whose reply must have this code.
    ///
    /// # Errors
    /// When the reply has another code.
    pub async fn command_expecting(&mut self, line: &str, code: u16) -> Result<Reply> {
        let reply = self.command(line).await?;
        if reply.code != code {
            bail!("{line}: expected {code}, got {reply}");
        }
        Ok(reply)
    }

    /// AUTH PLAIN with initial response.
    ///
    /// # Errors
    /// When the connection is broken.
    pub async fn auth_plain(&mut self, user: &str, password: &str) -> Result<Reply> {
        let token = BASE64.encode(format!("\0{user}\0{password}").as_bytes());
        self.command(&format!("AUTH PLAIN {token}")).await
    }

    /// Sends MAIL, a RCPT per recipient, DATA and the content. Returns the first refusal, or the
    /// final reply.
    ///
    /// # Errors
    /// When the connection breaks: the outcome is unknown if that was after the final dot.
    pub async fn transaction(&mut self, from: &str, to: &[String], content: &[u8]) -> Result<Reply> {
        let reply = self.command(&format!("MAIL FROM:<{from}>")).await?;
        if reply.code != 250 {
            return Ok(reply);
        }
        for recipient in to {
            let reply = self.command(&format!("RCPT TO:<{recipient}>")).await?;
            if reply.code != 250 {
                return Ok(reply);
            }
        }
        let reply = self.command("DATA").await?;
        if reply.code != 354 {
            return Ok(reply);
        }
        self.send(&stuffed(content)).await?;
        self.reply().await
    }

    /// QUIT, not waiting long for the answer.
    pub async fn quit(mut self) {
        self.timeout = Duration::from_secs(2);
        let _gone = self.command("QUIT").await;
        let _closed = self.stream.get_mut().shutdown().await;
    }

    /// Reads until the server closes the connection, and returns the data. A transport error counts
    /// as a close.
    ///
    /// # Errors
    /// When it stays open beyond `limit`.
    pub async fn read_to_close(&mut self, limit: Duration) -> Result<Vec<u8>> {
        let mut rest = Vec::new();
        match timeout(limit, self.stream.read_to_end(&mut rest)).await {
            Ok(_) => Ok(rest),
            Err(_) => bail!("connection still open after {limit:?}, read {:?}", String::from_utf8_lossy(&rest)),
        }
    }
}

/// Applies dot-stuffing (RFC 5321 section 4.5.2) and appends the final dot.
#[must_use]
pub fn stuffed(content: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(content.len() + 64);
    let mut start = true;
    for line in content.split_inclusive(|&byte| byte == b'\n') {
        if start && line.first() == Some(&b'.') {
            out.push(b'.');
        }
        out.extend_from_slice(line);
        start = line.ends_with(b"\r\n");
    }
    if !start {
        out.extend_from_slice(b"\r\n");
    }
    out.extend_from_slice(b".\r\n");
    out
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::stuffed;

    #[test]
    fn dots_at_line_starts_are_doubled() {
        assert_eq!(stuffed(b".\r\na.\r\n..b\r\n"), b"..\r\na.\r\n...b\r\n.\r\n");
        assert_eq!(stuffed(b""), b".\r\n");
        assert_eq!(stuffed(b"x"), b"x\r\n.\r\n");
    }
}
