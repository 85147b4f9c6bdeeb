//! Another program that judges mail before the client hears 250, asked over HTTP.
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

/// Octets of a program's text that a client hears.
const LONGEST: usize = 200;

/// How a program is spoken to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// `POST /checkv2` of rspamd.
    Rspamd,
    /// A question and an answer in JSON.
    Json,
}

/// What a program gets of a message. rspamd gets it whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sent {
    /// How it came, and what was found of its sender.
    Envelope,
    /// That, and the fields of the header.
    Header,
    /// That, and all octets.
    Content,
}

/// One program.
#[derive(Debug, Clone)]
pub struct Settings {
    /// For results and logs: letters, digits and hyphens.
    pub name: String,
    /// `http` to this machine only.
    pub url: String,
    /// How it is spoken to.
    pub protocol: Protocol,
    /// What it gets.
    pub sent: Sent,
    /// For its answer.
    pub patience: Duration,
    /// Without an answer mail passes.
    pub fails_open: bool,
}

/// A message that is about to be accepted.
#[derive(Debug, Clone, Default)]
pub struct Mail {
    /// "mx", "submission" or "submissions".
    pub listener: &'static str,
    /// `None`: hidden by a load balancer.
    pub client: Option<IpAddr>,
    /// The client's forward-confirmed host name; empty if it has none, or DNS failed.
    pub client_name: String,
    /// This relay's host name.
    pub hostname: String,
    /// The id that the message is to have in the queue.
    pub queue_id: String,
    /// Said in EHLO.
    pub helo: String,
    /// Such as "TLSv1.3".
    pub tls_version: String,
    /// Its cipher suite.
    pub tls_cipher: String,
    /// Who submits; empty for strangers.
    pub submitter: String,
    /// Empty for the null reverse-path.
    pub from: String,
    /// All recipients, with aliases expanded.
    pub to: Vec<String>,
    /// The recipients as the client gave them in RCPT.
    pub original_to: Vec<String>,
    /// What was found of its sender.
    pub facts: Facts,
    /// As it came. `None`: it was too long to be kept.
    pub content: Option<Bytes>,
}

/// Why there is no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HookError {
    /// No connection, or no HTTP.
    #[error("{0}")]
    Connection(String),
    /// Its time is over.
    #[error("no answer in time")]
    Late,
    /// Not 200.
    #[error("it answers with status {0}")]
    Status(u16),
    /// Nothing that its protocol has.
    #[error("its answer cannot be read: {0}")]
    Answer(String),
    /// The message did not fit into the memory for it.
    #[error("the message is too long to be shown to it")]
    TooLong,
}

/// What becomes of the message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It passes, with this in Authentication-Results.
    Pass(Finding),
    /// It is accepted with this finding, and held until an operator releases it.
    Hold {
        /// For Authentication-Results.
        finding: Finding,
        /// Printable text for the operator.
        reason: String,
    },
    /// The client hears this.
    Refuse(Reply),
}

/// What a program says.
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
    Delay,
    Reject,
}

/// A program, ready to be asked.
#[derive(Debug)]
pub struct Hook {
    settings: Settings,
    client: Client,
}

impl Hook {
    /// `tls` has the roots for `https`. The error is about the URL.
    pub fn new(settings: Settings, tls: Arc<ClientConfig>) -> Result<Self, String> {
        let client = Client::new(&settings.url, tls)?;
        Ok(Self { settings, client })
    }

    /// As it is configured.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether the message has to be kept for it.
    pub fn needs_content(&self) -> bool {
        self.settings.protocol == Protocol::Rspamd || self.settings.sent != Sent::Envelope
    }

    /// Whether it uses [`Mail::client_name`], which costs DNS look-ups.
    pub fn needs_client_name(&self) -> bool {
        self.settings.protocol == Protocol::Rspamd
    }

    /// Its verdict, or what is done without one; and why there is none.
    pub async fn ask(&self, mail: &Mail) -> (Verdict, Option<HookError>) {
        let asked = timeout(self.settings.patience, self.answer(mail)).await;
        match asked.unwrap_or(Err(HookError::Late)) {
            Ok(answer) => (self.verdict(answer), None),
            Err(e) => (self.without_answer(&e), Some(e)),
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
        let text = sanitize(answer.text.as_bytes(), LONGEST);
        let said = |code, enhanced, default: &str| {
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
            Action::Delay => return said(451, (4, 7, 1), "Not now, try again later"),
            Action::Reject => return said(550, (5, 7, 1), "The content of this mail is refused"),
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

    fn without_answer(&self, e: &HookError) -> Verdict {
        if self.settings.fails_open {
            return Verdict::Pass(self.finding("temperror", ""));
        }
        Verdict::Refuse(match e {
            // Another time it is no shorter.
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
