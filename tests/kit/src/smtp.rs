//! A scripted SMTP server that records everything it receives.
use crate::pki::ServerCertificate;
use bytes::BytesMut;
use data_encoding::BASE64;
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::watch,
};
use tokio_rustls::TlsAcceptor;

/// The server's TLS behaviour.
#[derive(Debug, Clone)]
pub enum StartTls {
    NotOffered,
    /// STARTTLS is offered, but rejected with this reply.
    Refused(&'static str),
    /// STARTTLS gets `220`, followed by these bytes in the same segment.
    Injected(&'static str),
    /// STARTTLS gets `220`, and then these bytes are sent instead of a TLS handshake.
    Garbage(&'static [u8]),
    Good(ServerCertificate),
    /// Implicit TLS, without STARTTLS.
    Implicit(ServerCertificate),
}

/// The behaviour of a fake server.
#[derive(Debug, Clone)]
pub struct Script {
    pub greeting: &'static str,
    /// The delay before the greeting.
    pub greets_after: Duration,
    /// The host name in replies to EHLO.
    pub name: &'static str,
    pub starttls: StartTls,
    /// The EHLO keywords before TLS, other than STARTTLS.
    pub clear: &'static [&'static str],
    /// EHLO keywords inside TLS.
    pub secure: &'static [&'static str],
    /// The user name and password that are required for sending. With `None`, no login is needed
    /// and any is accepted.
    pub login: Option<(&'static str, &'static str)>,
    pub mail: &'static str,
    /// A function from a RCPT command line to its reply.
    pub rcpt: fn(&str) -> &'static str,
    /// The maximum number of recipients per message. Further ones get 452.
    pub at_most: usize,
    /// The number of rejected recipients after which the server closes the connection.
    pub refusals: usize,
    pub data: &'static str,
    /// A reply to send in the middle of the content. The server then stops reading, but keeps the
    /// connection open.
    pub midway: Option<&'static str>,
    /// The reply to the final dot. If it is empty, the server closes the connection without
    /// replying.
    pub dot: &'static str,
    /// If this is set, the reply to the final dot is delayed until shortly after the value becomes
    /// non-zero.
    pub dot_after: Option<watch::Receiver<u64>>,
    /// The number of messages after which the server closes a connection, without 421.
    pub close_after: usize,
    /// How the server ends a connection that has carried a message.
    pub farewell: Option<Farewell>,
    /// Whether content is only counted instead of stored.
    pub discard: bool,
}

#[derive(Debug, Clone)]
pub enum Farewell {
    /// Answers this verb with these bytes, and closes.
    At(&'static str, &'static str),
    /// Sends these bytes unprompted when the watched value becomes true, resets the value, and
    /// stays connected.
    Idle(watch::Sender<bool>, &'static str),
}

impl Script {
    /// Returns a script that rejects the mailbox `gone`, and defers the mailbox `later`.
    pub fn choosy(starttls: StartTls) -> Self {
        Self {
            rcpt: |line| match line {
                l if l.contains("later@") => "450 4.2.1 try later",
                l if l.contains("gone@") => "550 5.1.1 no such user",
                _ => "250 2.1.5 ok",
            },
            ..Self::good(starttls)
        }
    }

    pub fn good(starttls: StartTls) -> Self {
        Self {
            greeting: "220 fake.example ESMTP",
            greets_after: Duration::ZERO,
            name: "fake.example",
            starttls,
            clear: &[],
            secure: &["PIPELINING", "8BITMIME", "ENHANCEDSTATUSCODES", "SIZE 104857600"],
            login: None,
            mail: "250 2.1.0 ok",
            rcpt: |_| "250 2.1.5 ok",
            at_most: usize::MAX,
            refusals: usize::MAX,
            data: "354 go",
            midway: None,
            dot: "250 2.0.0 taken",
            dot_after: None,
            close_after: usize::MAX,
            farewell: None,
            discard: false,
        }
    }
}

/// Everything that the server has received.
#[derive(Default)]
#[allow(missing_debug_implementations, reason = "it holds a closure")]
pub struct SessionLog {
    /// The bytes received outside TLS.
    pub clear: Vec<u8>,
    /// Command lines inside TLS.
    pub commands: Vec<String>,
    /// Content as on the wire, the final dot line included.
    pub contents: Vec<Vec<u8>>,
    /// The number of content bytes received so far, including those of incomplete messages.
    pub content_bytes: u64,
    pub connections: usize,
    /// The client address of each connection.
    pub peers: Vec<SocketAddr>,
    /// SNI of each handshake.
    pub names: Vec<Option<String>>,
    /// Called with `content_bytes` at every read.
    pub watch: Option<Box<dyn FnMut(u64) + Send>>,
}

impl SessionLog {
    pub fn clear_text(&self) -> String {
        String::from_utf8_lossy(&self.clear).to_ascii_uppercase()
    }
}

#[allow(missing_debug_implementations, reason = "the log holds a closure")]
pub struct FakeServer {
    pub address: SocketAddr,
    pub seen: Arc<Mutex<SessionLog>>,
}

impl FakeServer {
    pub async fn start(script: Script) -> Self {
        Self::start_on(TcpListener::bind("127.0.0.1:0").await.unwrap(), script)
    }

    pub fn start_on(listener: TcpListener, script: Script) -> Self {
        let address = listener.local_addr().unwrap();
        let seen = Arc::new(Mutex::new(SessionLog::default()));
        let shared = Arc::clone(&seen);
        tokio::spawn(async move {
            while let Ok((stream, peer)) = listener.accept().await {
                let _ = stream.set_nodelay(true);
                shared.lock().unwrap().connections += 1;
                shared.lock().unwrap().peers.push(peer);
                let session = Session { script: script.clone(), seen: Arc::clone(&shared) };
                tokio::spawn(async move {
                    let _ = session.run(stream).await;
                });
            }
        });
        Self { address, seen }
    }

    pub fn seen<T>(&self, look: impl FnOnce(&SessionLog) -> T) -> T {
        look(&self.seen.lock().unwrap())
    }
}

struct Session {
    script: Script,
    seen: Arc<Mutex<SessionLog>>,
}

impl Session {
    async fn run(self, mut stream: TcpStream) -> std::io::Result<()> {
        let (certificate, greet) = match &self.script.starttls {
            StartTls::Implicit(certificate) => (certificate.clone(), true),
            _ => match self.clear(&mut stream).await? {
                Some(certificate) => (certificate, false),
                None => return Ok(()),
            },
        };
        let tls = TlsAcceptor::from(certificate.config).accept(stream).await?;
        let name = tls.get_ref().1.server_name().map(str::to_owned);
        self.seen.lock().unwrap().names.push(name);
        self.secure(tls, greet).await
    }

    /// Runs the plaintext phase up to STARTTLS, and records all bytes received.
    async fn clear(&self, stream: &mut TcpStream) -> std::io::Result<Option<ServerCertificate>> {
        tokio::time::sleep(self.script.greets_after).await;
        stream.write_all(format!("{}\r\n", self.script.greeting).as_bytes()).await?;
        let mut buffer = BytesMut::new();
        loop {
            let Some(line) = self.line(stream, &mut buffer, true).await? else {
                return Ok(None);
            };
            let offered = !matches!(self.script.starttls, StartTls::NotOffered);
            let verb = line.to_ascii_uppercase();
            let reply = match verb.split(' ').next().unwrap() {
                "EHLO" => {
                    let mut keywords = self.script.clear.to_vec();
                    if offered {
                        keywords.push("STARTTLS");
                    }
                    ehlo(self.script.name, &keywords)
                }
                "STARTTLS" => match &self.script.starttls {
                    StartTls::Refused(reply) => format!("{reply}\r\n"),
                    StartTls::Injected(more) => format!("220 go\r\n{more}"),
                    StartTls::Garbage(bytes) => {
                        stream.write_all(b"220 go\r\n").await?;
                        // Wait for the ClientHello, so that the client reads the garbage as the
                        // answer to it.
                        let mut hello = [0; 1024];
                        let n = stream.read(&mut hello).await?;
                        self.seen.lock().unwrap().clear.extend_from_slice(&hello[..n]);
                        stream.write_all(bytes).await?;
                        while stream.read(&mut hello).await? > 0 {}
                        return Ok(None);
                    }
                    StartTls::Good(certificate) => {
                        stream.write_all(b"220 go\r\n").await?;
                        return Ok(Some(certificate.clone()));
                    }
                    StartTls::NotOffered | StartTls::Implicit(_) => "502 no\r\n".into(),
                },
                "QUIT" => {
                    stream.write_all(b"221 bye\r\n").await?;
                    return Ok(None);
                }
                _ => "250 whatever you say\r\n".into(),
            };
            stream.write_all(reply.as_bytes()).await?;
        }
    }

    async fn secure(&self, mut stream: impl AsyncRead + AsyncWrite + Unpin, greet: bool) -> std::io::Result<()> {
        if greet {
            stream.write_all(format!("{}\r\n", self.script.greeting).as_bytes()).await?;
        }
        let mut buffer = BytesMut::new();
        let mut messages = 0;
        let mut accepted = 0;
        let mut refused = 0;
        let mut known = self.script.login.is_none();
        loop {
            let farewell = self.script.farewell.as_ref().filter(|_| messages > 0);
            if let Some(Farewell::Idle(now, reply)) = farewell {
                let _ = now.subscribe().wait_for(|now| *now).await;
                stream.write_all(reply.as_bytes()).await?;
                stream.flush().await?;
                now.send_replace(false);
                messages = 0;
            }
            let Some(line) = self.line(&mut stream, &mut buffer, false).await? else {
                return Ok(());
            };
            if let Some(Farewell::At(verb, reply)) = farewell
                && line.starts_with(verb)
            {
                stream.write_all(reply.as_bytes()).await?;
                return stream.shutdown().await;
            }
            self.seen.lock().unwrap().commands.push(line.clone());
            let upper = line.to_ascii_uppercase();
            let reply = match upper.split([' ', ':']).next().unwrap() {
                "EHLO" => ehlo(self.script.name, self.script.secure),
                "AUTH" => {
                    let reply = self.auth(&mut stream, &mut buffer, line).await?;
                    known |= reply.starts_with("235");
                    reply
                }
                "MAIL" if !known => "530 5.7.0 Authentication required\r\n".into(),
                "MAIL" => {
                    accepted = 0;
                    format!("{}\r\n", self.script.mail)
                }
                "RCPT" if accepted >= self.script.at_most => "452 4.5.3 too many recipients\r\n".into(),
                "RCPT" => {
                    let reply = (self.script.rcpt)(&line);
                    accepted += usize::from(reply.starts_with('2'));
                    refused += usize::from(reply.starts_with('5'));
                    format!("{reply}\r\n")
                }
                "DATA" if accepted == 0 => "503 5.5.1 no recipients\r\n".into(),
                "DATA" if self.script.data.starts_with('3') => {
                    stream.write_all(format!("{}\r\n", self.script.data).as_bytes()).await?;
                    if let Some(refusal) = self.script.midway {
                        stream.read_buf(&mut buffer).await?;
                        stream.write_all(refusal.as_bytes()).await?;
                        stream.flush().await?;
                        std::future::pending::<()>().await;
                    }
                    if !self.content(&mut stream, &mut buffer).await? || self.script.dot.is_empty() {
                        return Ok(());
                    }
                    if let Some(mut count) = self.script.dot_after.clone() {
                        let _ = count.wait_for(|n| *n > 0).await;
                        tokio::time::sleep(Duration::from_millis(50)).await;
                    }
                    messages += 1;
                    format!("{}\r\n", self.script.dot)
                }
                "DATA" => format!("{}\r\n", self.script.data),
                "BDAT" => {
                    let mut words = line.split(' ').skip(1);
                    let bytes: usize = words.next().unwrap().parse().unwrap();
                    assert_eq!(words.next(), Some("LAST"));
                    while buffer.len() < bytes {
                        if stream.read_buf(&mut buffer).await? == 0 {
                            return Ok(());
                        }
                    }
                    let content = buffer.split_to(bytes).to_vec();
                    self.seen.lock().unwrap().contents.push(content);
                    format!("{}\r\n", self.script.dot)
                }
                "QUIT" => {
                    stream.write_all(b"221 bye\r\n").await?;
                    return Ok(());
                }
                _ => "250 2.0.0 ok\r\n".into(),
            };
            stream.write_all(reply.as_bytes()).await?;
            stream.flush().await?;
            if refused >= self.script.refusals {
                let enough = b"421 4.7.0 too many errors\r\n";
                stream.write_all(enough).await?;
                stream.flush().await?;
                return stream.shutdown().await;
            }
            if messages >= self.script.close_after {
                return stream.shutdown().await;
            }
        }
    }

    /// Runs the AUTH exchange that begins with this line. A rejection echoes the whole exchange, as
    /// some real servers do.
    async fn auth(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        buffer: &mut BytesMut,
        mut dialogue: String,
    ) -> std::io::Result<String> {
        if let Some(mechanism @ ("XOAUTH2" | "OAUTHBEARER")) = dialogue.strip_prefix("AUTH ") {
            return self.bearer(stream, buffer, mechanism).await;
        }
        if dialogue == "AUTH LOGIN" {
            for challenge in ["334 VXNlcm5hbWU6\r\n", "334 UGFzc3dvcmQ6\r\n"] {
                stream.write_all(challenge.as_bytes()).await?;
                stream.flush().await?;
                let answer = self.line(stream, buffer, false).await?;
                dialogue = format!("{dialogue} {}", answer.unwrap_or_default());
            }
        }
        let base64 = |text: &str| BASE64.encode(text.as_bytes());
        let good = self.script.login.is_none_or(|(name, password)| {
            let plain = base64(&format!("\0{name}\0{password}"));
            let login = format!("{} {}", base64(name), base64(password));
            dialogue == format!("AUTH PLAIN {plain}") || dialogue == format!("AUTH LOGIN {login}")
        });
        Ok(if good { "235 2.7.0 welcome\r\n".to_owned() } else { format!("535 5.7.8 not with {dialogue}\r\n") })
    }

    /// Runs an exchange whose token is too long for the AUTH command. A token is good if it begins
    /// with the script's password.
    async fn bearer(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        buffer: &mut BytesMut,
        mechanism: &str,
    ) -> std::io::Result<String> {
        let (name, token) = self.script.login.unwrap();
        let (user, dummy) = match mechanism {
            "XOAUTH2" => (format!("user={name}"), ""),
            _ => (format!("n,a={name},"), "AQ=="),
        };
        stream.write_all(b"334 \r\n").await?;
        stream.flush().await?;
        let response = self.line(stream, buffer, false).await?.unwrap();
        let message = BASE64.decode(response.as_bytes()).unwrap();
        if message.starts_with(format!("{user}\x01auth=Bearer {token}").as_bytes()) {
            return Ok("235 2.7.0 welcome\r\n".to_owned());
        }
        let error = BASE64.encode(br#"{"status":"invalid_token"}"#);
        stream.write_all(format!("334 {error}\r\n").as_bytes()).await?;
        stream.flush().await?;
        assert_eq!(self.line(stream, buffer, false).await?.unwrap(), dummy);
        Ok("535 5.7.3 Authentication unsuccessful\r\n".to_owned())
    }

    /// A line without CRLF; `None` at the end of the stream.
    async fn line(
        &self,
        stream: &mut (impl AsyncRead + Unpin),
        buffer: &mut BytesMut,
        clear: bool,
    ) -> std::io::Result<Option<String>> {
        loop {
            if let Some(end) = buffer.windows(2).position(|w| w == b"\r\n") {
                let line = buffer.split_to(end + 2);
                return Ok(Some(String::from_utf8_lossy(&line[..end]).into_owned()));
            }
            let before = buffer.len();
            if stream.read_buf(buffer).await? == 0 {
                return Ok(None);
            }
            if clear {
                self.seen.lock().unwrap().clear.extend_from_slice(&buffer[before..]);
            }
        }
    }

    /// Content up to and including CRLF.CRLF (or the dot line of an empty message).
    async fn content(&self, stream: &mut (impl AsyncRead + Unpin), buffer: &mut BytesMut) -> std::io::Result<bool> {
        let mut kept = Vec::new();
        let mut tail: Vec<u8> = b"\r\n".to_vec();
        loop {
            let chunk = buffer.split();
            {
                let mut seen = self.seen.lock().unwrap();
                seen.content_bytes += chunk.len() as u64;
                let bytes = seen.content_bytes;
                if let Some(watch) = seen.watch.as_mut() {
                    watch(bytes);
                }
            }
            if !self.script.discard {
                kept.extend_from_slice(&chunk);
            }
            tail.extend_from_slice(&chunk);
            if let Some(end) = tail.windows(5).position(|w| w == b"\r\n.\r\n") {
                assert_eq!(end + 5, tail.len(), "nothing is sent behind the final dot before its reply");
                self.seen.lock().unwrap().contents.push(kept);
                return Ok(true);
            }
            tail.drain(..tail.len().saturating_sub(4));
            if stream.read_buf(buffer).await? == 0 {
                self.seen.lock().unwrap().contents.push(kept);
                return Ok(false);
            }
        }
    }
}

fn ehlo(name: &str, keywords: &[&str]) -> String {
    let greeting = format!("{name} greets you");
    let mut lines = vec![greeting.as_str()];
    lines.extend(keywords);
    let last = lines.len() - 1;
    lines.iter().enumerate().map(|(i, l)| format!("250{}{l}\r\n", if i == last { ' ' } else { '-' })).collect()
}
