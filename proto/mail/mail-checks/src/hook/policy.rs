//! The client side of Postfix's policy delegation protocol (SMTPD_POLICY_README).
//!
//! One connection serves all recipients of a message, because a service such as policyd-spf remembers there what it has
//! answered. Others, such as Dovecot's quota-status, give every connection a process. So only a few connections stay open
//! between two requests, or slow SMTP clients could occupy all processes.
mod action;

pub use action::PolicyAction;

use super::{
    HookError, Mail, Settings, or,
    socket::{self, Stream},
};
use rustls::ClientConfig;
use sealane_config::relay::PolicyAddress;
use sealane_runtime::server_trust::server_name;
use std::{io, sync::Arc};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};
use tokio_rustls::TlsConnector;

/// The maximum size of a reply, in bytes.
const MAX_REPLY_BYTES: u64 = 8 << 10;
/// The maximum number of connections to a service that wait for a client's next recipient. Dovecot allows a service 100
/// processes by default.
const MAX_KEPT_CONNECTIONS: usize = 20;

/// The requests of one transaction to one service. Dropping it closes its connection.
#[derive(Debug, Default)]
pub struct PolicySession {
    kept: Option<(Box<dyn Stream>, OwnedSemaphorePermit)>,
    /// The names of the fields that the service has added, each with the number of the connection that asked for it.
    fields: Vec<(String, u32)>,
    connections: u32,
}

impl PolicySession {
    /// Returns `action`, unless it adds a field again only because the service has lost its memory with the connection.
    fn without_repetition(&mut self, action: PolicyAction) -> PolicyAction {
        if let PolicyAction::Prepend(name, _) = &action {
            match self.fields.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)) {
                Some((_, connection)) if *connection != self.connections => return PolicyAction::Dunno,
                Some(_) => {}
                None => self.fields.push((name.clone(), self.connections)),
            }
        }
        action
    }
}

/// A configured policy service.
#[derive(Debug)]
pub struct PolicyService {
    settings: Settings,
    address: PolicyAddress,
    tls: Arc<ClientConfig>,
    kept_connections: Arc<Semaphore>,
    /// Why the latest call failed.
    pub last_failure: super::LastFailure,
}

impl PolicyService {
    /// Creates a client. `tls` checks the certificate of a `tls:` address. Fails if the address is invalid.
    pub fn new(settings: Settings, tls: Arc<ClientConfig>) -> Result<Self, &'static str> {
        let address = settings.url.parse()?;
        let kept_connections = Arc::new(Semaphore::new(MAX_KEPT_CONNECTIONS));
        Ok(Self { settings, address, tls, kept_connections, last_failure: super::LastFailure::default() })
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Asks about the recipient `to`. All requests of one transaction have the same `session` and `instance`.
    ///
    /// # Cancel safety
    /// Cancelling closes the connection.
    pub async fn ask(
        &self,
        session: &mut PolicySession,
        mail: &Mail,
        to: &str,
        instance: u64,
    ) -> Result<PolicyAction, HookError> {
        let request = request(mail, &self.settings, to, instance);
        let action = match timeout(self.settings.timeout, self.send(session, &request)).await {
            Ok(Ok(reply)) => PolicyAction::parse(&reply).map(|action| session.without_repetition(action)),
            Ok(Err(e)) => Err(HookError::Connection(format!("{}: {e}", self.settings.url))),
            Err(_) => Err(HookError::TimedOut),
        };
        self.last_failure.note(&action);
        action
    }

    /// Sends a request on the kept connection, or on a new one if the service has closed that.
    async fn send(&self, session: &mut PolicySession, request: &str) -> io::Result<Vec<u8>> {
        if let Some((mut stream, permit)) = session.kept.take()
            && let Ok(reply) = exchange(&mut stream, request).await
            && action::is_complete(&reply)
        {
            session.kept = Some((stream, permit));
            return Ok(reply);
        }
        let mut stream = Box::pin(self.connect()).await?;
        session.connections += 1;
        let reply = exchange(&mut stream, request).await?;
        let permit = self.kept_connections.clone().try_acquire_owned().ok();
        session.kept = permit.filter(|_| action::is_complete(&reply)).map(|permit| (stream, permit));
        Ok(reply)
    }

    async fn connect(&self) -> io::Result<Box<dyn Stream>> {
        match &self.address {
            PolicyAddress::Local(address) => socket::connect(address).await,
            PolicyAddress::Tls(host, port) => {
                let name = server_name(host).ok_or(io::ErrorKind::InvalidInput)?;
                let tcp = TcpStream::connect((host.as_str(), *port)).await?;
                tcp.set_nodelay(true)?;
                let connector = TlsConnector::from(self.tls.clone());
                Ok(Box::new(connector.connect(name, tcp).await?))
            }
        }
    }
}

/// Returns the reply up to its empty line, or as much of it as arrives within the limit.
async fn exchange(stream: &mut Box<dyn Stream>, request: &str) -> io::Result<Vec<u8>> {
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut stream = BufReader::new(stream.take(MAX_REPLY_BYTES));
    let mut reply = Vec::new();
    while !action::is_complete(&reply) && stream.read_until(b'\n', &mut reply).await? > 0 {}
    Ok(reply)
}

fn request(mail: &Mail, settings: &Settings, to: &str, instance: u64) -> String {
    let address = mail.client.map(|ip| ip.to_string()).unwrap_or_default();
    let name = or(&mail.client_name, "unknown");
    let login = mail.login(settings);
    let attributes: &[(&str, &str)] = &[
        ("request", "smtpd_access_policy"),
        ("protocol_state", "RCPT"),
        ("protocol_name", "ESMTP"),
        ("client_address", or(&address, "0.0.0.0")),
        ("client_name", name),
        ("client_port", &mail.client_port.to_string()),
        ("reverse_client_name", name),
        ("helo_name", &mail.helo),
        ("sender", &mail.from),
        ("recipient", to),
        // Postfix counts recipients only from DATA on.
        ("recipient_count", "0"),
        ("queue_id", ""),
        ("instance", &format!("{instance:x}")),
        ("size", &mail.announced_size.to_string()),
        ("sasl_method", login.map_or("", |_| "SUBMITTER")),
        ("sasl_username", login.unwrap_or_default()),
        ("encryption_protocol", &mail.tls_version),
        ("encryption_cipher", &mail.tls_cipher),
        ("encryption_keysize", mail.cipher_bits()),
        // Postfix sends these even when they are empty, so services may rely on that.
        ("sasl_sender", ""),
        ("ccert_subject", ""),
        ("ccert_issuer", ""),
        ("ccert_fingerprint", ""),
        ("ccert_pubkey_fingerprint", ""),
        ("server_address", ""),
        ("server_port", ""),
        ("etrn_domain", ""),
        ("stress", ""),
        ("policy_context", ""),
    ];
    let mut request = String::new();
    for &(name, value) in attributes {
        // The protocol has no escapes, and a line end would begin another attribute.
        let value = value.replace(char::is_control, "?");
        request.extend([name, "=", value.as_str(), "\n"]);
    }
    request + "\n"
}
