//! One SMTP session of the sink.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::script::{Action, Stage};
use super::store::{Envelope, now_ms};
use super::{Counts, Shared};

/// The idle timeout for a client.
const IDLE: Duration = Duration::from_secs(120);
/// A TLS record: fatal alert, handshake_failure (RFC 8446 section 6).
const ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 40];
/// The maximum size of a message, in bytes.
const MAX_MESSAGE: usize = 200 << 20;

/// The sink's TLS identity.
#[derive(Clone)]
pub struct SinkTls(TlsAcceptor);

impl std::fmt::Debug for SinkTls {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("SinkTls")
    }
}

impl SinkTls {
    pub(super) fn new(name: &str) -> Result<Self> {
        Ok(Self(TlsAcceptor::from(crate::tls::self_signed_server(name)?)))
    }
}

/// Serves one connection to its end.
pub(super) async fn run(stream: TcpStream, peer: SocketAddr, shared: &Arc<Shared>, connection: usize) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut clear = Session::new(BufReader::new(stream), peer, shared, None, connection);
    clear.greet().await?;
    if clear.converse().await? == End::Closed {
        return Ok(());
    }
    // The client sent STARTTLS. Any plaintext buffered after it is an injection, so count it and
    // disconnect.
    let reader = clear.stream;
    if !reader.buffer().is_empty() {
        Counts::add(&shared.counts.injected);
        bail!("bytes after STARTTLS");
    }
    let mut stream = reader.into_inner();
    let injection = shared.script.injection().unwrap_or_default();
    stream.write_all(format!("220 2.0.0 go ahead\r\n{injection}").as_bytes()).await?;
    let stream = timeout(IDLE, shared.tls.0.accept(stream)).await??;
    let facts = {
        let (_, tls) = stream.get_ref();
        TlsInfo {
            version: tls.protocol_version().map_or_else(String::new, |version| format!("{version:?}")),
            cipher: tls.negotiated_cipher_suite().map_or_else(String::new, |suite| format!("{:?}", suite.suite())),
        }
    };
    let mut secret = Session::new(BufReader::new(stream), peer, shared, Some(facts), connection);
    let end = secret.converse().await;
    let _closed = secret.stream.get_mut().shutdown().await;
    end.map(|_| ())
}

#[derive(Debug, PartialEq, Eq)]
enum End {
    Closed,
    UpgradeToTls,
}

struct TlsInfo {
    version: String,
    cipher: String,
}

struct Session<'a, S> {
    stream: BufReader<S>,
    peer: SocketAddr,
    shared: &'a Arc<Shared>,
    tls: Option<TlsInfo>,
    /// The connection's index in the sink's `Traffic`.
    connection: usize,
    helo: String,
    reverse_path: Option<(String, Vec<String>)>,
    recipients: Vec<String>,
    recipient_parameters: Vec<String>,
    /// If set, the next reply is sent byte by byte, with this pause before each.
    drips: Option<Duration>,
}

impl<'a, S: AsyncRead + AsyncWrite + Unpin> Session<'a, S> {
    fn new(
        stream: BufReader<S>,
        peer: SocketAddr,
        shared: &'a Arc<Shared>,
        tls: Option<TlsInfo>,
        connection: usize,
    ) -> Self {
        Self {
            stream,
            peer,
            shared,
            tls,
            connection,
            helo: String::new(),
            reverse_path: None,
            recipients: Vec::new(),
            recipient_parameters: Vec::new(),
            drips: None,
        }
    }

    async fn greet(&mut self) -> Result<()> {
        if self.scripted(Stage::Greeting, "").await? {
            bail!("scripted greeting");
        }
        let hostname = &self.shared.hostname;
        let greeting = format!("220 {hostname} ESMTP sink");
        self.reply(&greeting).await
    }

    async fn reply(&mut self, reply: &str) -> Result<()> {
        let line = format!("{reply}\r\n");
        let pause = self.drips.take();
        let at_once = if pause.is_some() { 1 } else { line.len() };
        let stream = self.stream.get_mut();
        for piece in line.as_bytes().chunks(at_once) {
            sleep(pause.unwrap_or_default()).await;
            stream.write_all(piece).await?;
            stream.flush().await?;
        }
        Ok(())
    }

    /// Returns the script's action for this command, if any. Delays and slow replies are handled
    /// here.
    async fn act(&mut self, stage: Stage, line: &str) -> Option<Action> {
        let script = &self.shared.script;
        let act = script.take(stage, line)?;
        Counts::add(&self.shared.counts.scripted);
        match act {
            Action::Delay(time) => sleep(time).await,
            Action::Drip(pause) => self.drips = Some(pause),
            answer => return Some(answer),
        }
        script.standing(stage, line)
    }

    /// Performs the script's action, and returns true if that answered the command.
    async fn scripted(&mut self, stage: Stage, line: &str) -> Result<bool> {
        let Some(act) = self.act(stage, line).await else {
            return Ok(false);
        };
        match act {
            Action::Reply(reply) => {
                self.reply(&reply).await?;
                Ok(true)
            }
            // The script never returns `Greylist`: it turns that into a reply or into no action.
            Action::Drop | Action::KeepAndDrop | Action::Greylist(_) => bail!("scripted drop"),
            Action::Delay(_) | Action::Drip(_) => Ok(false),
            Action::Alert => {
                self.reply("220 2.0.0 go ahead").await?;
                let hello = self.stream.fill_buf().await?.len();
                self.stream.consume(hello);
                self.stream.get_mut().write_all(&ALERT).await?;
                bail!("scripted alert")
            }
        }
    }

    async fn line(&mut self) -> Result<Option<String>> {
        let mut line = Vec::new();
        let count = timeout(IDLE, self.stream.read_until(b'\n', &mut line)).await??;
        if count == 0 {
            return Ok(None);
        }
        Ok(Some(String::from_utf8_lossy(&line).trim_end_matches(['\r', '\n']).to_owned()))
    }

    async fn converse(&mut self) -> Result<End> {
        while let Some(line) = self.line().await? {
            let verb = line.split([' ', ':']).next().unwrap_or_default().to_ascii_uppercase();
            if self.tls.is_none() && matches!(verb.as_str(), "MAIL" | "RCPT" | "DATA" | "AUTH") {
                Counts::add(&self.shared.counts.clear_commands);
                self.reply("530 5.7.0 Must issue a STARTTLS command first").await?;
                continue;
            }
            match verb.as_str() {
                "EHLO" => self.ehlo(&line).await?,
                "HELO" => {
                    let reply = format!("250 {}", self.shared.hostname);
                    self.reply(&reply).await?;
                }
                "STARTTLS" => {
                    if self.tls.is_some() || !self.shared.script.offers_starttls() {
                        self.reply("502 5.5.1 not here").await?;
                    } else if !self.scripted(Stage::StartTls, &line).await? {
                        return Ok(End::UpgradeToTls);
                    }
                }
                "MAIL" => self.mail(&line).await?,
                "RCPT" => self.rcpt(&line).await?,
                "DATA" => self.data().await?,
                "BDAT" => self.chunk(&line).await?,
                "RSET" => {
                    self.reset();
                    self.reply("250 2.0.0 reset").await?;
                }
                "NOOP" => self.reply("250 2.0.0 yes").await?,
                "QUIT" => {
                    // Record the close before replying, because the client may reuse its connection
                    // slot immediately.
                    self.shared.traffic.closed(self.connection);
                    self.reply("221 2.0.0 bye").await?;
                    return Ok(End::Closed);
                }
                _ => self.reply("500 5.5.1 what?").await?,
            }
        }
        Ok(End::Closed)
    }

    async fn ehlo(&mut self, line: &str) -> Result<()> {
        self.helo = line.get(4..).unwrap_or_default().trim().to_owned();
        self.reset();
        let starttls = if self.tls.is_none() && self.shared.script.offers_starttls() { "250-STARTTLS\r\n" } else { "" };
        let keywords = match self.tls {
            Some(_) => self.shared.script.keywords(),
            None => Vec::new(),
        };
        let more: String = keywords.iter().map(|k| format!("250-{k}\r\n")).collect();
        let reply = format!(
            "250-{}\r\n{starttls}{more}250-PIPELINING\r\n250-SIZE {MAX_MESSAGE}\r\n250-ENHANCEDSTATUSCODES\r\n\
             250 8BITMIME",
            self.shared.hostname
        );
        self.reply(&reply).await
    }

    fn reset(&mut self) {
        self.reverse_path = None;
        self.recipients.clear();
        self.recipient_parameters.clear();
    }

    async fn mail(&mut self, line: &str) -> Result<()> {
        if self.reverse_path.is_some() {
            return self.reply("503 5.5.1 nested MAIL").await;
        }
        if self.scripted(Stage::Mail, line).await? {
            return Ok(());
        }
        match path(line) {
            Some(path) => {
                self.shared.traffic.message();
                self.reverse_path = Some(path);
                self.reply("250 2.1.0 ok").await
            }
            None => self.reply("501 5.5.4 MAIL FROM:<path>").await,
        }
    }

    async fn rcpt(&mut self, line: &str) -> Result<()> {
        if self.reverse_path.is_none() {
            return self.reply("503 5.5.1 MAIL first").await;
        }
        if self.scripted(Stage::Rcpt, line).await? {
            return Ok(());
        }
        match path(line) {
            Some((path, parameters)) => {
                self.recipients.push(path);
                self.recipient_parameters.extend(parameters);
                self.reply("250 2.1.5 ok").await
            }
            None => self.reply("501 5.5.4 RCPT TO:<path>").await,
        }
    }

    async fn data(&mut self) -> Result<()> {
        if self.recipients.is_empty() {
            return self.reply("503 5.5.1 RCPT first").await;
        }
        let to = self.recipients.join(" ");
        if self.scripted(Stage::Data, &to).await? {
            return Ok(());
        }
        self.reply("354 go on").await?;
        let (bytes, bare) = self.body().await?;
        if bare {
            Counts::add(&self.shared.counts.bare_line_ends);
        }
        self.take(bytes, bare).await
    }

    /// Reads a message sent as a single BDAT chunk (RFC 3030). Its line ends are not checked.
    async fn chunk(&mut self, line: &str) -> Result<()> {
        let mut words = line.split(' ').skip(1);
        let bytes: usize = words.next().unwrap_or_default().parse()?;
        if bytes > MAX_MESSAGE || words.next() != Some("LAST") {
            bail!("{line}: one chunk is expected");
        }
        let mut content = vec![0; bytes];
        timeout(IDLE, self.stream.read_exact(&mut content)).await??;
        if self.recipients.is_empty() {
            return self.reply("503 5.5.1 RCPT first").await;
        }
        self.take(content, false).await
    }

    /// Handles a completely received message.
    async fn take(&mut self, bytes: Vec<u8>, bare: bool) -> Result<()> {
        let (reverse_path, mail_parameters) = self.reverse_path.clone().unwrap_or_default();
        let tls = self.tls.as_ref();
        let envelope = Envelope {
            reverse_path,
            mail_parameters,
            recipient_parameters: self.recipient_parameters.clone(),
            recipients: self.recipients.clone(),
            helo: self.helo.clone(),
            peer: self.peer.to_string(),
            tls_version: tls.map_or_else(String::new, |facts| facts.version.clone()),
            tls_cipher: tls.map_or_else(String::new, |facts| facts.cipher.clone()),
            received_at_ms: now_ms(),
            bytes: bytes.len() as u64,
            bare_line_ends: bare,
        };
        self.reset();
        match self.act(Stage::Dot, &envelope.recipients.join(" ")).await {
            None | Some(Action::Delay(_) | Action::Drip(_)) => {}
            Some(Action::Reply(reply)) => return self.reply(&reply).await,
            Some(Action::Drop | Action::Greylist(_) | Action::Alert) => bail!("scripted drop"),
            Some(Action::KeepAndDrop) => {
                self.keep(envelope, bytes).await?;
                bail!("scripted drop");
            }
        }
        let name = self.keep(envelope, bytes).await?;
        self.reply(&format!("250 2.0.0 kept {name}")).await?;
        Counts::add(&self.shared.counts.acknowledged);
        Ok(())
    }

    async fn keep(&self, envelope: Envelope, bytes: Vec<u8>) -> Result<String> {
        let shared = Arc::clone(self.shared);
        let file = tokio::task::spawn_blocking(move || {
            let file = shared.store.keep(&envelope, &bytes)?;
            if shared.verbose {
                println!(
                    "delivered  from=<{}> to=<{}> bytes={} {} {} file={}",
                    envelope.reverse_path,
                    envelope.recipients.join(">,<"),
                    bytes.len(),
                    envelope.tls_version,
                    envelope.tls_cipher,
                    file.display()
                );
            }
            anyhow::Ok(file)
        })
        .await??;
        Counts::add(&self.shared.counts.messages);
        Ok(file.file_stem().map_or_else(String::new, |stem| stem.to_string_lossy().into_owned()))
    }

    /// Reads the content up to CRLF.CRLF. The flag is true if it had a bare CR or LF.
    async fn body(&mut self) -> Result<(Vec<u8>, bool)> {
        let mut bytes = Vec::new();
        let mut line = Vec::new();
        let mut bare = false;
        let mut at_line_start = true;
        loop {
            line.clear();
            let count = timeout(IDLE, self.stream.read_until(b'\n', &mut line)).await??;
            if count == 0 || bytes.len() > MAX_MESSAGE {
                bail!("no end of data");
            }
            if at_line_start && line == b".\r\n" {
                return Ok((bytes, bare));
            }
            let content = line.strip_suffix(b"\r\n");
            bare |= content.is_none() || content.is_some_and(|text| text.contains(&b'\r'));
            let unstuffed = if at_line_start { line.strip_prefix(b".").unwrap_or(&line) } else { &line };
            bytes.extend_from_slice(unstuffed);
            at_line_start = content.is_some();
        }
    }
}

/// The path between angle brackets and the parameters behind it.
fn path(line: &str) -> Option<(String, Vec<String>)> {
    let (_, rest) = line.split_once('<')?;
    let (path, parameters) = rest.rsplit_once('>')?;
    Some((path.to_owned(), parameters.split_whitespace().map(str::to_owned).collect()))
}
