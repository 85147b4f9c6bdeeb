//! Hooks: external content filters that are consulted over HTTP before a message is accepted with
//! 250.
mod client;
mod json;
mod rspamd;

use crate::finding::{Facts, Finding};
use bytes::Bytes;
use client::{Client, Request};
use rustls::ClientConfig;
use sealane_runtime::blocking;
use sealane_types::{Reply, sanitize};
use std::{borrow::Cow, net::IpAddr, sync::Arc, time::Duration};
use tokio::time::timeout;

/// Maximum length of a hook's text in an SMTP reply or a result, in bytes.
const MAX_TEXT_BYTES: usize = 200;

/// The protocol that a hook speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// `POST /checkv2` of rspamd.
    Rspamd,
    /// Sealane's own JSON request and response.
    Json,
}

/// How much of a message is sent to a JSON hook. rspamd always receives the whole message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sent {
    /// The envelope, the session's details and the authentication results.
    Envelope,
    /// The same as `Envelope`, plus the header fields.
    Header,
    /// The same as `Header`, plus the whole message.
    Content,
}

/// The configuration of one hook.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The hook's name in results and logs: letters, digits and hyphens.
    pub name: String,
    /// The hook's URL. Plain `http` is allowed only for a loopback address.
    pub url: String,
    /// The protocol that the hook speaks.
    pub protocol: Protocol,
    /// How much of the message the hook receives.
    pub sent: Sent,
    /// The timeout for the hook's response.
    pub timeout: Duration,
    /// Whether mail is accepted when the hook fails or times out.
    pub fails_open: bool,
}

/// A message that is about to be accepted.
#[derive(Debug, Clone, Default)]
pub struct Mail {
    /// The listener's role: "mx", "submission" or "submissions".
    pub listener: &'static str,
    /// The client's address, or `None` if a load balancer hides it.
    pub client: Option<IpAddr>,
    /// The client's forward-confirmed host name; empty if it has none, or DNS failed.
    pub client_name: String,
    /// This relay's host name.
    pub hostname: String,
    /// The id that the message is to have in the queue.
    pub queue_id: String,
    /// The name that the client gave in EHLO.
    pub helo: String,
    /// The session's TLS version, such as "TLSv1.3".
    pub tls_version: String,
    /// The session's TLS cipher suite.
    pub tls_cipher: String,
    /// The authenticated submitter. Empty for an unauthenticated client.
    pub submitter: String,
    /// The reverse-path. Empty for the null reverse-path.
    pub from: String,
    /// All recipients, with aliases expanded.
    pub to: Vec<String>,
    /// The recipients as the client gave them in RCPT.
    pub original_to: Vec<String>,
    /// The SPF, DKIM, DMARC and ARC results.
    pub facts: Facts,
    /// The message as received, or `None` if it was too large to keep in memory.
    pub content: Option<Bytes>,
}

/// Why a hook gave no usable response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HookError {
    /// The connection or the HTTP exchange failed.
    #[error("{0}")]
    Connection(String),
    /// The request timed out.
    #[error("no answer in time")]
    TimedOut,
    /// The HTTP status was not 200.
    #[error("the hook returned HTTP status {0}")]
    Status(u16),
    /// The response body is not valid in the hook's protocol.
    #[error("the hook's response is invalid: {0}")]
    Answer(String),
    /// The message was too large to keep in memory, so the hook was not called.
    #[error("the message is too long to be shown to it")]
    TooLong,
}

/// What to do with a message after consulting a hook.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Accept the message, and add this entry to Authentication-Results.
    Pass(Finding),
    /// It is accepted with this finding, and held until an operator releases it.
    Hold {
        /// The entry to add to Authentication-Results.
        finding: Finding,
        /// Printable text for the operator.
        reason: String,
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
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Accept,
    /// Accepted, but the program's verdict has no meaning that we know.
    Neutral,
    Tag,
    Hold,
    Defer,
    Reject,
}

/// A configured hook with its HTTP client.
#[derive(Debug)]
pub struct Hook {
    settings: Settings,
    client: Client,
}

impl Hook {
    /// Creates a hook. `tls` holds the trusted roots for `https`. Fails if the URL is invalid.
    pub fn new(settings: Settings, tls: Arc<ClientConfig>) -> Result<Self, String> {
        let client = Client::new(&settings.url, tls)?;
        Ok(Self { settings, client })
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether the hook needs the message's header or body, which must then be kept in memory.
    pub fn needs_content(&self) -> bool {
        self.settings.protocol == Protocol::Rspamd || self.settings.sent != Sent::Envelope
    }

    /// Whether it uses [`Mail::client_name`], which costs DNS look-ups.
    pub fn needs_client_name(&self) -> bool {
        self.settings.protocol == Protocol::Rspamd
    }

    /// Consults the hook and returns its verdict. If the hook fails, returns the verdict that
    /// `fails_open` selects, together with the error.
    pub async fn ask(&self, mail: &Mail) -> (Verdict, Option<HookError>) {
        let result = timeout(self.settings.timeout, self.answer(mail)).await;
        match result.unwrap_or(Err(HookError::TimedOut)) {
            Ok(answer) => (self.verdict(answer), None),
            Err(e) => (self.verdict_on_failure(&e), Some(e)),
        }
    }

    async fn answer(&self, mail: &Mail) -> Result<Answer, HookError> {
        if self.needs_content() && mail.content.is_none() {
            return Err(HookError::TooLong);
        }
        let request: Request = match self.settings.protocol {
            Protocol::Rspamd => rspamd::request(mail),
            Protocol::Json => {
                let content = mail.content.as_ref().filter(|_| self.needs_content());
                let encode = || json::request(mail, self.settings.sent);
                blocking::if_large(content.map_or(0, Bytes::len), encode)?
            }
        };
        let body = self.client.post(request).await?;
        blocking::if_large(body.len(), || match self.settings.protocol {
            Protocol::Rspamd => rspamd::answer(&body),
            Protocol::Json => json::answer(&body),
        })
    }

    fn finding(&self, result: &'static str, reason: &str) -> Finding {
        let mut finding = Finding::new("", result, reason);
        finding.method = Cow::Owned(format!("x-{}", self.settings.name));
        finding
    }

    fn verdict(&self, answer: Answer) -> Verdict {
        let text = sanitize(answer.text.as_bytes(), MAX_TEXT_BYTES);
        let refuse = |code, enhanced, default: &str| {
            let text = if text.is_empty() {
                default
            } else {
                text.as_str()
            };
            Verdict::Refuse(Reply::new(code, enhanced, text))
        };
        let result = match answer.action {
            Action::Accept => "pass",
            Action::Neutral => "neutral",
            Action::Tag | Action::Hold => "fail",
            Action::Defer => return refuse(451, (4, 7, 1), "Not now, try again later"),
            Action::Reject => return refuse(550, (5, 7, 1), "The content of this mail is refused"),
        };
        let score = answer.score.map(|s| format!("{s:.2}"));
        let finding = self.finding(result, &text);
        let finding = finding.with("policy.score", score.unwrap_or_default());
        if answer.action == Action::Hold {
            let reason = format!("hook {}: {text}", self.settings.name);
            return Verdict::Hold { finding, reason };
        }
        Verdict::Pass(finding)
    }

    fn verdict_on_failure(&self, e: &HookError) -> Verdict {
        if self.settings.fails_open {
            return Verdict::Pass(self.finding("temperror", ""));
        }
        Verdict::Refuse(match e {
            // Reject permanently, because a retry would be just as large.
            HookError::TooLong => {
                Reply::new(552, (5, 3, 4), "Message is longer than can be checked here")
            }
            _ => Reply::new(
                451,
                (4, 3, 0),
                "Mail cannot be checked now, try again later",
            ),
        })
    }
}
