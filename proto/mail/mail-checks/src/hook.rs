//! Hooks: external content filters that are consulted before a message is accepted with 250.
mod changes;
mod client;
mod health;
mod json;
pub(crate) mod milter;
mod policy;
mod reply;
mod rspamd;
mod socket;

pub use changes::{Change, Operation, Value};
pub use health::{LastFailure, probe as probe_hook};
pub use milter::MilterSession;
pub use policy::{PolicyAction, PolicyService, PolicySession};
pub use sealane_config::relay::{HookProtocol as Protocol, HookSend as Sent};

use crate::finding::{Facts, Finding};
use bytes::Bytes;
use changes::Changes;
use client::{Client, Request};
use milter::Milter;
use rustls::ClientConfig;
use sealane_config::relay::{HookConfig, OnFailure};
use sealane_runtime::blocking;
use sealane_types::{Reply, sanitize};
use std::{borrow::Cow, net::IpAddr, sync::Arc, time::Duration};
use tokio::time::timeout;

/// Maximum length of a hook's text in an SMTP reply or a result, in bytes.
const MAX_TEXT_BYTES: usize = 200;

/// A function that reserves memory for a new body of this many bytes in all. Its error refuses the
/// message.
pub type Reserve<'a> = dyn FnMut(usize) -> Result<(), Reply> + Send + 'a;

/// The configuration of one hook.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The hook's name in results and logs: letters, digits and hyphens.
    pub name: String,
    /// The hook's URL, or the socket of a milter or a policy service. Plain `http` is allowed only for
    /// a loopback address.
    pub url: String,
    /// The protocol that the hook speaks.
    pub protocol: Protocol,
    /// How much of the message the hook receives.
    pub sent: Sent,
    /// The timeout for the hook's response.
    pub timeout: Duration,
    /// Whether mail is accepted when the hook fails or times out.
    pub fails_open: bool,
    /// Whether the changes that the hook asks for are made.
    pub edits: bool,
    /// Whether a milter may replace the body.
    pub replaces_body: bool,
    /// Whether the hook is told that a trusted client has logged in.
    pub trust_is_login: bool,
    /// A fixed value for a milter's macro `{daemon_name}`.
    pub daemon_name: Option<String>,
}

impl From<&HookConfig> for Settings {
    fn from(config: &HookConfig) -> Self {
        // A milter is often a virus scanner, which a message that is slow to scan must not avoid.
        let (timeout, on_failure) = match config.protocol {
            Protocol::Milter => (Duration::from_secs(60), OnFailure::Tempfail),
            Protocol::Policy => (Duration::from_secs(10), OnFailure::Tempfail),
            Protocol::Rspamd | Protocol::Json => (Duration::from_secs(10), OnFailure::Accept),
        };
        Self {
            name: config.name.clone(),
            url: config.url.clone(),
            protocol: config.protocol,
            sent: config.send,
            timeout: config.timeout.map_or(timeout, |span| span.0),
            fails_open: config.on_failure.unwrap_or(on_failure) == OnFailure::Accept,
            edits: config.edits(),
            replaces_body: config.replace_body,
            trust_is_login: config.trust_is_login.unwrap_or(config.protocol != Protocol::Policy),
            daemon_name: config.daemon_name.clone(),
        }
    }
}

/// A message that is about to be accepted.
#[derive(Debug, Clone, Default)]
pub struct Mail {
    /// The listener's role: "mx", "submission", "submissions" or "https".
    pub listener: &'static str,
    /// The client's address, or `None` if a load balancer hides it.
    pub client: Option<IpAddr>,
    /// The client's TCP port, or 0 if a load balancer hides it.
    pub client_port: u16,
    /// The client's forward-confirmed host name; empty if it has none, or DNS failed.
    pub client_name: String,
    /// This relay's host name.
    pub hostname: String,
    /// The id that the message is to have in the queue. Empty before DATA.
    pub queue_id: String,
    /// The name that the client gave in EHLO.
    pub helo: String,
    /// The session's TLS version, such as "TLSv1.3".
    pub tls_version: String,
    /// The session's TLS cipher suite.
    pub tls_cipher: String,
    /// The authenticated submitter. Empty for an unauthenticated client.
    pub submitter: String,
    /// The user of a directory who has logged in as that submitter. Empty if there is none.
    pub user: String,
    /// Whether no login vouches for the submission: it is a trusted client's or, for a filter, forwarded.
    pub is_trusted: bool,
    /// The size that the client announced in MAIL, in bytes, or 0.
    pub announced_size: u64,
    /// The reverse-path. Empty for the null reverse-path.
    pub from: String,
    /// All recipients, with aliases expanded.
    pub to: Vec<String>,
    /// The recipients as the client gave them in RCPT.
    pub original_to: Vec<String>,
    /// The SPF, DKIM, DMARC and ARC results.
    pub facts: Facts,
    /// The message with the edits of earlier hooks, or `None` if it was too large to keep in memory.
    pub content: Option<Bytes>,
    /// The Date and Message-ID fields that the relay adds to a submission which lacks them. A milter
    /// gets them with the header, so that its DKIM signature covers the message as it leaves.
    pub supplied_fields: String,
}

impl Mail {
    /// Returns the name under which the client counts as logged in, if it does.
    fn login(&self, settings: &Settings) -> Option<&str> {
        let name = [self.user.as_str(), self.submitter.as_str()].into_iter().find(|name| !name.is_empty());
        name.filter(|_| settings.trust_is_login || !self.is_trusted)
    }

    fn cipher_bits(&self) -> &'static str {
        // All other cipher suites of rustls use AES-256 or ChaCha20.
        if self.tls_cipher.contains("AES_128") { "128" } else { "256" }
    }
}

/// Why a hook gave no usable response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HookError {
    /// The connection or the exchange on it failed.
    #[error("{0}")]
    Connection(String),
    /// The request timed out.
    #[error("no answer in time")]
    TimedOut,
    /// The HTTP status was not 200.
    #[error("the hook returned HTTP status {0}")]
    Status(u16),
    /// The response is not valid in the hook's protocol.
    #[error("the hook's response is invalid: {0}")]
    Answer(String),
    /// The message was too large to keep in memory, so the hook was not called.
    #[error("the message is too long to be shown to it")]
    TooLong,
}

impl HookError {
    /// Returns the reply for mail that must not pass unchecked.
    fn reply(&self) -> Reply {
        match self {
            // Reject permanently, because a retry would be just as large.
            Self::TooLong => Reply::new(552, (5, 3, 4), "Message is longer than can be checked here"),
            _ => Reply::new(451, (4, 3, 0), "Mail cannot be checked now, try again later"),
        }
    }
}

/// What to do with a message after consulting a hook.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Accept the message.
    Accept {
        /// The entry to add to Authentication-Results.
        finding: Finding,
        /// Why the message is to be held until an operator releases it, as printable text.
        hold: Option<String>,
        /// The changes to make to the header, in this order.
        changes: Vec<Change>,
        /// The new body, with the line ends that the hook gave it.
        body: Option<Bytes>,
    },
    /// Reject or defer the message with this reply.
    Refuse(Reply),
}

/// A hook's parsed response.
#[derive(Debug, Clone, PartialEq)]
struct Answer {
    action: Action,
    text: String,
    score: Option<f64>,
    changes: Changes,
}

impl Answer {
    fn refusal(reply: Reply) -> Self {
        Self { action: Action::Reply(reply), text: String::new(), score: None, changes: Changes::default() }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Action {
    Accept,
    /// Accepted, but the program's verdict has no meaning that we know.
    Neutral,
    Tag,
    Hold,
    Defer,
    Reject,
    /// Rejected or deferred with exactly this reply.
    Reply(Reply),
}

/// A configured hook.
#[derive(Debug)]
pub struct Hook {
    settings: Settings,
    peer: Peer,
    /// Why the latest call failed.
    pub last_failure: LastFailure,
}

#[derive(Debug)]
enum Peer {
    Rspamd(Client),
    Json(Client),
    Milter(Milter),
}

impl Hook {
    /// Creates a hook. `tls` holds the trusted roots for `https`. Fails if the URL is invalid.
    pub fn new(settings: Settings, tls: Arc<ClientConfig>) -> Result<Self, String> {
        let peer = match settings.protocol {
            Protocol::Rspamd => Peer::Rspamd(Client::new(&settings.url, tls)?),
            Protocol::Json => Peer::Json(Client::new(&settings.url, tls)?),
            Protocol::Milter => Peer::Milter(Milter::new(settings.url.parse()?)),
            Protocol::Policy => return Err("a policy service gets no content".to_owned()),
        };
        Ok(Self { settings, peer, last_failure: LastFailure::default() })
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether the hook needs the message's header or body, which must then be kept in memory.
    pub fn needs_content(&self) -> bool {
        self.settings.protocol != Protocol::Json || self.settings.sent != Sent::Envelope
    }

    /// Whether a message that cannot be kept in memory must be refused, or deferred if memory is only short.
    /// For a milter or a hook that edits, that holds whatever `fails_open` says. Otherwise a sender could get past
    /// a virus scanner, or keep a forged field, by sending a large message or sending it slowly.
    pub fn needs_every_message(&self) -> bool {
        let Settings { protocol, edits, fails_open, .. } = self.settings;
        protocol == Protocol::Milter || edits || (self.needs_content() && !fails_open)
    }

    /// Whether it uses [`Mail::client_name`], which costs DNS look-ups.
    pub fn needs_client_name(&self) -> bool {
        self.settings.protocol != Protocol::Json
    }

    /// Asks a milter about the recipient `to`, and returns the reply that refuses it, if any. A failure
    /// is handled as in [`Self::ask`]. `is_first` says that no recipient has been accepted yet.
    ///
    /// # Cancel safety
    /// Cancelling closes the session's connection.
    pub async fn ask_recipient(
        &self,
        mail: &Mail,
        to: &str,
        is_first: bool,
        session: &mut MilterSession,
    ) -> (Option<Reply>, Option<HookError>) {
        let Peer::Milter(milter) = &self.peer else {
            return (None, None);
        };
        let asked = milter.ask_recipient(&self.settings, mail, to, is_first, session).await;
        self.last_failure.note(&asked);
        match asked {
            Ok(refusal) => (refusal, None),
            Err(e) => ((!self.settings.fails_open).then(|| e.reply()), Some(e)),
        }
    }

    /// Consults the hook and returns its verdict. If the hook fails, returns the verdict that
    /// `fails_open` selects, together with the error.
    pub async fn ask(
        &self,
        mail: &Mail,
        session: MilterSession,
        reserve: &mut Reserve<'_>,
    ) -> (Verdict, Option<HookError>) {
        let answer = self.answer(mail, session, reserve).await;
        self.last_failure.note(&answer);
        match answer {
            Ok(answer) => (self.verdict(answer), None),
            Err(e) => (self.verdict_on_failure(&e), Some(e)),
        }
    }

    async fn answer(
        &self,
        mail: &Mail,
        session: MilterSession,
        reserve: &mut Reserve<'_>,
    ) -> Result<Answer, HookError> {
        if self.needs_content() && mail.content.is_none() {
            return Err(HookError::TooLong);
        }
        match &self.peer {
            Peer::Rspamd(client) => {
                let body = self.post(client, rspamd::request(mail, &self.settings)).await?;
                blocking::if_large(body.len(), || rspamd::answer(&body))
            }
            Peer::Json(client) => {
                let content = mail.content.as_ref().filter(|_| self.needs_content());
                let encode = || json::request(mail, self.settings.sent);
                let request = blocking::if_large(content.map_or(0, Bytes::len), encode)?;
                let body = self.post(client, request).await?;
                blocking::if_large(body.len(), || json::answer(&body, self.settings.edits))
            }
            Peer::Milter(milter) => milter.ask(&self.settings, mail, session, reserve).await,
        }
    }

    async fn post(&self, client: &Client, request: Request) -> Result<Bytes, HookError> {
        let response = timeout(self.settings.timeout, client.post(request)).await;
        response.unwrap_or(Err(HookError::TimedOut))
    }

    /// Returns an entry of Authentication-Results in the name of this hook.
    pub fn finding(&self, result: &'static str, reason: &str) -> Finding {
        let mut finding = Finding::new("", result, reason);
        finding.method = Cow::Owned(format!("x-{}", self.settings.name));
        finding
    }

    fn verdict(&self, answer: Answer) -> Verdict {
        let text = sanitize(answer.text.as_bytes(), MAX_TEXT_BYTES);
        let result = match answer.action {
            Action::Accept => "pass",
            Action::Neutral => "neutral",
            Action::Tag | Action::Hold => "fail",
            Action::Defer => return Verdict::Refuse(deferral(&text)),
            Action::Reject => return Verdict::Refuse(rejection(&text)),
            Action::Reply(reply) => return Verdict::Refuse(reply),
        };
        let score = answer.score.map(|s| format!("{s:.2}"));
        let finding = self.finding(result, &text);
        let finding = finding.with("policy.score", score.unwrap_or_default());
        let hold = (answer.action == Action::Hold).then(|| or(&text, "quarantine").to_owned());
        self.acceptance(finding, hold, answer.changes)
    }

    fn acceptance(&self, finding: Finding, hold: Option<String>, mut changes: Changes) -> Verdict {
        let body = changes.take_body();
        let mut reasons = Vec::from_iter(hold);
        let changes = match changes.into_list() {
            _ if !self.settings.edits => Vec::new(),
            Ok(changes) => changes,
            Err(unsupported) => {
                reasons.push(unsupported.to_string());
                self.unconditional_changes()
            }
        };
        let hold = format!("hook {}: {}", self.settings.name, reasons.join("; "));
        Verdict::Accept { finding, hold: (!reasons.is_empty()).then_some(hold), changes, body }
    }

    /// Returns the changes that do not depend on the hook's answer.
    fn unconditional_changes(&self) -> Vec<Change> {
        match self.peer {
            Peer::Rspamd(_) if self.settings.edits => vec![rspamd::removal_of_spam_field()],
            _ => Vec::new(),
        }
    }

    fn verdict_on_failure(&self, e: &HookError) -> Verdict {
        if self.settings.fails_open {
            return Verdict::Accept {
                finding: self.finding("temperror", ""),
                hold: None,
                changes: self.unconditional_changes(),
                body: None,
            };
        }
        Verdict::Refuse(e.reply())
    }
}

fn deferral(text: &str) -> Reply {
    Reply::new(451, (4, 7, 1), or(text, "Not now, try again later"))
}

fn rejection(text: &str) -> Reply {
    Reply::new(550, (5, 7, 1), or(text, "The content of this mail is refused"))
}

fn or<'a>(text: &'a str, default: &'a str) -> &'a str {
    if text.is_empty() { default } else { text }
}
