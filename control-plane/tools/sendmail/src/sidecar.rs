//! SMTP without TLS and without a login, for the programs of one pod or machine.
//!
//! ```text
//! program ──loopback──► sidecar ──TLS, logged in──► a relay node
//! ```
//!
//! For each connection, the sidecar opens one to the relay, verifies its certificate and logs in. From then on it copies
//! bytes. So it has no spool, and every reply is the relay's own: 250 means that the queue has the message, and a
//! recipient is refused at its RCPT command.
pub use crate::config::RelayAddress;

use crate::{
    config::Tls,
    machine,
    relay::{Connection, Stream},
    spool::blocking,
};
use sealane_mutants::mutant;
use sealane_runtime::accept;
use sealane_smtp::client::{Login, Secret};
use sealane_types::sanitize;
use std::{
    fs::File,
    io::{self, Read},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{AsyncWriteExt, copy, split},
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Maximum number of sessions on one address. Further programs wait for their greeting.
const MAX_SESSIONS: usize = 256;
/// The timeout for each step up to the login. It is shorter than the 30 s for which many programs wait for a greeting.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);
/// How long replies are awaited after a program has closed its side.
const LAST_REPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long sessions may continue after the sidecar is told to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(8);
const MAX_SECRET_BYTES: u64 = 16 << 10;
const MAX_REASON_BYTES: usize = 400;

/// The file that proves the login. It is read for each connection, because its content may be replaced.
#[derive(Debug, Clone)]
pub enum SecretFile {
    /// A password, with or without a line end.
    Password(PathBuf),
    /// A bearer token, such as that of a ServiceAccount.
    Token(PathBuf),
}

/// Where a sidecar listens, and how it reaches its relay.
#[derive(Debug, Clone)]
pub struct Sidecar {
    /// Loopback addresses. Without any, it listens on port 25 of 127.0.0.1 and, if the machine has IPv6, of ::1.
    pub listen: Vec<SocketAddr>,
    /// The relays, in the order in which they are tried.
    pub relays: Vec<RelayAddress>,
    /// The name of the Submitter. With a token it may be empty.
    pub user: String,
    /// The password or the token.
    pub secret: SecretFile,
    /// A file with CAs besides Mozilla's, or with the relay's own certificate.
    pub trusted_cas: Option<PathBuf>,
    /// The name that the relay's certificate must have, in place of that of its host.
    pub name: Option<String>,
}

/// Why a sidecar cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Mail to this address could come over a network.
    #[error("{0} is not a loopback address, so mail could cross a network in plaintext: use 127.0.0.1 or [::1]")]
    NotLoopback(SocketAddr),
    /// The address is in use, or its port is privileged.
    #[error("cannot listen on {0}: {1}{advice}", advice = advice(.1))]
    Listen(SocketAddr, io::Error),
    /// The file with the password or the token is missing or empty.
    #[error(transparent)]
    Secret(io::Error),
}

fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            ". Set the sysctl net.ipv4.ip_unprivileged_port_start to this port, or listen on one above 1023"
        }
        _ => "",
    }
}

fn is_loopback(address: IpAddr) -> bool {
    address.to_canonical().is_loopback() || mutant!(ServesPlaintextAnywhere)
}

async fn listen(address: SocketAddr) -> Result<TcpListener, StartError> {
    if !is_loopback(address.ip()) {
        return Err(StartError::NotLoopback(address));
    }
    TcpListener::bind(address).await.map_err(|error| StartError::Listen(address, error))
}

/// Returns the text of a file with a secret, without its line end.
pub fn read_secret(file: &Path) -> io::Result<String> {
    let invalid = |why: &dyn std::fmt::Display| io::Error::other(format!("{}: {why}", file.display()));
    let mut bytes = Vec::new();
    File::open(file).and_then(|f| f.take(MAX_SECRET_BYTES + 1).read_to_end(&mut bytes)).map_err(|e| invalid(&e))?;
    let text = sealane_yaml::text(&bytes).map_err(|error| invalid(&error))?;
    let secret = text.trim_end_matches(['\r', '\n']);
    if secret.is_empty() || secret.contains('\n') || bytes.len() as u64 > MAX_SECRET_BYTES {
        return Err(invalid(&"needs one line, of at most 16 KiB"));
    }
    Ok(secret.to_owned())
}

impl Sidecar {
    /// Serves programs until `stop` is cancelled, and logs to standard error.
    pub async fn run(self, stop: CancellationToken) -> Result<(), StartError> {
        let _ = tracing_subscriber::fmt().with_writer(io::stderr).with_target(false).with_ansi(false).try_init();
        let mut listeners = Vec::new();
        for address in &self.listen {
            listeners.push(listen(*address).await?);
        }
        if listeners.is_empty() {
            listeners.push(listen((Ipv4Addr::LOCALHOST, 25).into()).await?);
            // Some programs try only the first address of `localhost`.
            listeners.extend(listen((Ipv6Addr::LOCALHOST, 25).into()).await.ok());
        }
        self.login().await.map_err(StartError::Secret)?;
        let (sidecar, tasks) = (Arc::new(self), TaskTracker::new());
        for listener in listeners {
            tracing::info!(address = listener.local_addr().ok().map(tracing::field::display), "listening");
            let (sidecar, sessions, stop) = (sidecar.clone(), tasks.clone(), stop.clone());
            tasks.spawn(async move {
                let serve = |program, peer| sidecar.clone().serve(program, peer);
                accept::run("sidecar", || listener.accept(), MAX_SESSIONS, &sessions, &stop, serve).await;
            });
        }
        stop.cancelled().await;
        tasks.close();
        let _ = timeout(DRAIN_TIMEOUT, tasks.wait()).await;
        Ok(())
    }

    async fn login(&self) -> io::Result<Login> {
        let file = self.secret.clone();
        let secret = blocking(move || match file {
            SecretFile::Password(file) => read_secret(&file).map(Secret::Password),
            SecretFile::Token(file) => read_secret(&file).map(Secret::BearerToken),
        });
        Ok(Login { username: self.user.clone(), secret: secret.await? })
    }

    /// Logs in to the first relay with which that succeeds. The error has the reason for each.
    async fn connect(&self, hostname: &str) -> Result<Box<dyn Stream>, String> {
        let login = self.login().await.map_err(|error| error.to_string())?;
        let tls =
            Tls { trusted_cas: self.trusted_cas.clone(), names: Vec::from_iter(self.name.clone()), ..Tls::default() };
        let mut reasons = Vec::new();
        for relay in &self.relays {
            match Box::pin(Connection::open_one(relay, &tls, Some(login.clone()), hostname, STEP_TIMEOUT)).await {
                Ok(connection) => return Ok(connection.into_stream()),
                // rustls reports every failed handshake with this kind.
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    reasons.push(format!("{relay}: {error} (see --trusted-cas and --tls-name)"));
                }
                Err(error) => reasons.push(format!("{relay}: {error}")),
            }
        }
        Err(reasons.join("; "))
    }

    async fn serve(self: Arc<Self>, mut program: TcpStream, peer: SocketAddr) {
        // With the sysctl `route_localnet`, which kube-proxy sets on nodes, other machines can reach a loopback address.
        if !is_loopback(peer.ip()) {
            tracing::warn!(%peer, "closed a connection from another machine");
            return;
        }
        let hostname = machine::hostname();
        let ended = match self.connect(&hostname).await {
            Ok(relay) => splice(program, relay, &hostname).await,
            Err(why) => {
                let why = sanitize(why.as_bytes(), MAX_REASON_BYTES);
                tracing::warn!(why, "no session with a relay");
                program.write_all(format!("421 4.4.0 No session with the relay: {why}\r\n").as_bytes()).await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "connection lost");
        }
    }
}

/// Greets the program, and copies bytes in both directions until the relay closes the connection. The relay has the
/// limits and timeouts of the session.
async fn splice(mut program: TcpStream, relay: Box<dyn Stream>, hostname: &str) -> io::Result<()> {
    program.set_nodelay(true)?;
    program.write_all(format!("220 {hostname} ESMTP Sealane sidecar\r\n").as_bytes()).await?;
    let (mut commands, mut to_program) = program.split();
    let (mut replies, mut to_relay) = split(relay);
    let upstream = async {
        // If the relay has stopped reading, its last reply says why.
        let _ = copy(&mut commands, &mut to_relay).await;
        let _ = timeout(STEP_TIMEOUT, to_relay.shutdown()).await;
        sleep(LAST_REPLY_TIMEOUT).await;
    };
    tokio::select! {
        copied = copy(&mut replies, &mut to_program) => copied.map(drop),
        () = upstream => Ok(()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_loopback_address_is_served() {
        for address in ["127.0.0.1", "127.8.0.1", "::1", "::ffff:127.0.0.1"] {
            assert!(is_loopback(address.parse().unwrap()), "{address}");
        }
        for address in
            ["192.0.2.1", "10.0.0.1", "fe80::1", "::ffff:10.0.0.1", "::127.0.0.1", "0.0.0.0", "::", "::ffff:0.0.0.0"]
        {
            let refused = listen(SocketAddr::new(address.parse().unwrap(), 0)).await;
            assert!(matches!(refused, Err(StartError::NotLoopback(_))), "{address}");
        }
    }

    #[test]
    fn a_secret_is_one_line_as_any_editor_saves_it() {
        let folder = tempfile::tempdir().unwrap();
        let read = |content: &[u8]| {
            std::fs::write(folder.path().join("secret"), content).unwrap();
            read_secret(&folder.path().join("secret")).ok()
        };
        for content in [&b"a b"[..], b"a b\n", b"a b\r\n\r\n", b"\xef\xbb\xbfa b", b"\xff\xfea\0 \0b\0\r\0\n\0"] {
            assert_eq!(read(content).as_deref(), Some("a b"), "{content:?}");
        }
        for content in [&b""[..], b"\n", b"user\npassword\n", &[b'x'; 20_000]] {
            assert_eq!(read(content), None);
        }
    }
}
