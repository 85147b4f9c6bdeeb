//! AUTH (RFC 4954): when it is needed and possible, the exchange, and what comes of it. It
//! understands PLAIN (RFC 4616), and LOGIN, which never became a standard and is all that many
//! printers, scanners and programs of .NET know. Messages of other mechanisms it passes on.
use super::{Question, ServerSession, State};
use crate::server::{Action, AuthOutcome, Mechanism, Secret};
use data_encoding::BASE64;
use sealane_types::Reply;

/// In the reply to EHLO, always.
const OFFER: &str = "AUTH PLAIN LOGIN";
/// Octets of a line of the exchange (RFC 4954 section 4).
pub(super) const LONGEST_LINE: usize = 12_288;

impl ServerSession {
    /// Whether the peer still has to say who it is (RFC 6409 section 4.3).
    pub(super) fn unauthenticated(&self) -> bool {
        self.may_authenticate() && self.neighbour.is_none()
    }

    /// Who is known by its network may still be somebody else.
    pub(super) fn may_authenticate(&self) -> bool {
        self.config.listener.needs_auth() && self.submitter.is_none()
    }

    /// The line of the reply to EHLO.
    pub(super) fn offer(&self) -> String {
        let more = self.mechanisms.iter().map(|m| m.name());
        std::iter::once(OFFER)
            .chain(more)
            .collect::<Vec<_>>()
            .join(" ")
    }

    pub(super) fn auth(&mut self, argument: &str) {
        if !self.config.listener.needs_auth() {
            return self.error(502, (5, 5, 1), "AUTH is not offered here");
        }
        if self.submitter.is_some() || self.sender.is_some() {
            return self.error(503, (5, 5, 1), "AUTH is not possible now");
        }
        if self.helo.is_none() {
            return self.error(503, (5, 5, 1), "Send EHLO first");
        }
        let (mechanism, initial) = argument
            .split_once([' ', '\t'])
            .map_or((argument, None), |(m, i)| (m, Some(i.trim_start())));
        let Some(awaited) = Awaited::first(mechanism, &self.mechanisms) else {
            return self.error(504, (5, 5, 4), "Mechanism not supported");
        };
        match initial {
            Some(response) => self.auth_response(awaited, response.as_bytes()),
            None => self.challenge(awaited),
        }
    }

    fn challenge(&mut self, awaited: Awaited) {
        self.ask(awaited.challenge());
        self.state = State::AuthResponse(awaited);
    }

    fn ask(&mut self, encoded: &str) {
        self.out
            .extend_from_slice(format!("334 {encoded}\r\n").as_bytes());
    }

    pub(super) fn auth_response(&mut self, awaited: Awaited, line: &[u8]) {
        let line = line.trim_ascii_end();
        if line == b"*" {
            return self.error(501, (5, 7, 0), "Authentication cancelled");
        }
        let Ok(text) = std::str::from_utf8(line) else {
            return self.error(501, (5, 5, 2), "Invalid base64");
        };
        match awaited.answered(text) {
            Err(r) => self.refuse(&r),
            Ok(Next::Ask(more)) => self.challenge(more),
            Ok(Next::Reject) => self.auth_failed(),
            Ok(Next::Verify(name, password)) => {
                self.push(Action::Authenticate {
                    name,
                    password: Secret(password),
                });
                self.state = State::Waiting(Question::Auth(None));
            }
            Ok(Next::Pass(mechanism, begins, message)) => {
                self.push(Action::Respond {
                    mechanism,
                    begins,
                    message: Secret(message),
                });
                self.state = State::Waiting(Question::Auth(Some(mechanism)));
            }
        }
    }

    fn auth_failed(&mut self) {
        self.say(535, (5, 7, 8), "Authentication credentials invalid");
        self.auth_failures += 1;
        if self.auth_failures >= self.config.max_auth_failures {
            self.say(421, (4, 7, 0), "Too many authentication failures, closing");
            self.close();
        }
    }

    pub(super) fn auth_done(&mut self, outcome: AuthOutcome) {
        let State::Waiting(Question::Auth(mechanism)) = self.state else {
            return;
        };
        self.state = State::Command;
        match outcome {
            AuthOutcome::Accepted(name) => {
                self.submitter = Some(name);
                self.say(235, (2, 7, 0), "Authentication successful");
            }
            AuthOutcome::Rejected => self.auth_failed(),
            AuthOutcome::Unavailable => {
                self.say(454, (4, 7, 0), "Temporary authentication failure")
            }
            AuthOutcome::Challenge(octets) => match mechanism {
                Some(mechanism) => {
                    self.ask(&BASE64.encode(&octets));
                    self.state = State::AuthResponse(Awaited::Message(mechanism, false));
                }
                None => self.auth_failed(),
            },
            AuthOutcome::Malformed(why) => self.refuse(&bad(why)),
        }
    }
}

/// What the next line of an exchange has to bring.
#[derive(Debug)]
pub(super) enum Awaited {
    /// All that PLAIN has to say.
    Plain,
    /// The name, for LOGIN.
    Name,
    /// The password of this name, for LOGIN.
    Password(String),
    /// A message of this mechanism; true: the first one.
    Message(Mechanism, bool),
}

/// What follows from a line. Never printed: it may have a password.
enum Next {
    /// Another one is needed.
    Ask(Awaited),
    /// Verify name and password.
    Verify(String, Vec<u8>),
    /// Let the driver judge it; true: the exchange begins.
    Pass(Mechanism, bool, Vec<u8>),
    /// PLAIN may ask to act as someone else: nobody may.
    Reject,
}

fn bad(text: &str) -> Reply {
    Reply::new(501, (5, 5, 2), text)
}

impl Awaited {
    /// How an exchange begins.
    fn first(mechanism: &str, offered: &[Mechanism]) -> Option<Self> {
        match mechanism.to_ascii_uppercase().as_str() {
            "PLAIN" => Some(Awaited::Plain),
            "LOGIN" => Some(Awaited::Name),
            other => {
                let found = offered.iter().find(|m| m.name() == other);
                found.map(|m| Awaited::Message(*m, true))
            }
        }
    }

    /// Asked with 334.
    fn challenge(&self) -> &'static str {
        match self {
            Awaited::Plain | Awaited::Message(..) => "",
            // "Username:" and "Password:": some clients look at it.
            Awaited::Name => "VXNlcm5hbWU6",
            Awaited::Password(_) => "UGFzc3dvcmQ6",
        }
    }

    /// Takes the line that was awaited.
    fn answered(self, encoded: &str) -> Result<Next, Reply> {
        let encoded = if encoded == "=" { "" } else { encoded };
        let octets = BASE64
            .decode(encoded.as_bytes())
            .map_err(|_| bad("Invalid base64"))?;
        match self {
            Awaited::Plain => plain(&octets),
            Awaited::Message(mechanism, begins) => Ok(Next::Pass(mechanism, begins, octets)),
            Awaited::Name if octets.is_empty() => Err(bad("Malformed LOGIN response")),
            Awaited::Name => {
                let name = String::from_utf8(octets);
                let name = name.map_err(|_| bad("LOGIN response is not UTF-8"))?;
                Ok(Next::Ask(Awaited::Password(name)))
            }
            Awaited::Password(_) if octets.is_empty() || octets.contains(&0) => {
                Err(bad("Malformed LOGIN response"))
            }
            Awaited::Password(name) => Ok(Next::Verify(name, octets)),
        }
    }
}

/// Authorization id, authentication id, password.
fn plain(octets: &[u8]) -> Result<Next, Reply> {
    let mut parts = octets.splitn(3, |b| *b == 0);
    let (Some(authzid), Some(authcid), Some(password)) = (parts.next(), parts.next(), parts.next())
    else {
        return Err(bad("Malformed PLAIN response"));
    };
    let text =
        |b: &[u8]| String::from_utf8(b.to_vec()).map_err(|_| bad("PLAIN response is not UTF-8"));
    if authcid.is_empty() || password.is_empty() || password.contains(&0) {
        return Err(bad("Malformed PLAIN response"));
    }
    let (authzid, name) = (text(authzid)?, text(authcid)?);
    if !authzid.is_empty() && authzid != name {
        return Ok(Next::Reject);
    }
    Ok(Next::Verify(name, password.to_vec()))
}
