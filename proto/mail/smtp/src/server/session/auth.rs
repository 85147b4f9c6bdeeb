//! The AUTH command (RFC 4954). The session itself parses PLAIN (RFC 4616) and LOGIN, which was
//! never standardized but is all that many printers, scanners and .NET programs support. It passes
//! the messages of other mechanisms to the driver.
use super::{DriverRequest, ServerSession, State};
use crate::server::{Action, AuthOutcome, Mechanism, Secret};
use data_encoding::BASE64;
use sealane_types::Reply;

/// The start of the AUTH line in the EHLO reply, with the mechanisms that are always offered.
const BASIC_AUTH_LINE: &str = "AUTH PLAIN LOGIN";
/// The maximum length of a line in an AUTH exchange, in bytes (RFC 4954 section 4).
pub(super) const MAX_LINE_BYTES: usize = 12_288;

impl ServerSession {
    /// Returns whether the client must authenticate before it may send mail (RFC 6409 section 4.3).
    pub(super) fn unauthenticated(&self) -> bool {
        self.may_authenticate() && self.network_submitter.is_none()
    }

    /// Returns whether AUTH is available. A client in a trusted network does not need it, but may
    /// still authenticate as a specific user.
    pub(super) fn may_authenticate(&self) -> bool {
        self.config.listener.needs_auth() && self.submitter.is_none() && !self.is_local
    }

    /// Returns the AUTH line of the EHLO reply.
    pub(super) fn auth_line(&self) -> String {
        let more = self.mechanisms.iter().map(|m| m.name());
        std::iter::once(BASIC_AUTH_LINE).chain(more).collect::<Vec<_>>().join(" ")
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
        let (mechanism, initial) =
            argument.split_once([' ', '\t']).map_or((argument, None), |(m, i)| (m, Some(i.trim_start())));
        let Some(expected) = ExpectedResponse::first(mechanism, &self.mechanisms) else {
            return self.error(504, (5, 5, 4), "Mechanism not supported");
        };
        match initial {
            Some(response) => self.auth_response(expected, response.as_bytes()),
            None => self.challenge(expected),
        }
    }

    fn challenge(&mut self, expected: ExpectedResponse) {
        self.write_challenge(expected.challenge());
        self.state = State::AuthResponse(expected);
    }

    fn write_challenge(&mut self, encoded: &str) {
        self.out.extend_from_slice(format!("334 {encoded}\r\n").as_bytes());
    }

    pub(super) fn auth_response(&mut self, expected: ExpectedResponse, line: &[u8]) {
        let line = line.trim_ascii_end();
        if line == b"*" {
            return self.error(501, (5, 7, 0), "Authentication cancelled");
        }
        let Ok(text) = std::str::from_utf8(line) else {
            return self.error(501, (5, 5, 2), "Invalid base64");
        };
        match expected.process_response(text) {
            Err(r) => self.refuse(&r),
            Ok(AuthStep::Challenge(more)) => self.challenge(more),
            Ok(AuthStep::Reject) => self.auth_failed(),
            Ok(AuthStep::Verify(name, password)) => {
                self.push(Action::Authenticate { name, password: Secret(password) });
                self.state = State::Waiting(DriverRequest::Auth(None));
            }
            Ok(AuthStep::Pass(mechanism, begins, message)) => {
                self.push(Action::Respond { mechanism, begins, message: Secret(message) });
                self.state = State::Waiting(DriverRequest::Auth(Some(mechanism)));
            }
        }
    }

    fn auth_failed(&mut self) {
        self.send_reply(535, (5, 7, 8), "Authentication credentials invalid");
        self.auth_failures += 1;
        if self.auth_failures >= self.config.max_auth_failures {
            self.send_reply(421, (4, 7, 0), "Too many authentication failures, closing");
            self.close();
        }
    }

    pub(super) fn auth_done(&mut self, outcome: AuthOutcome) {
        let State::Waiting(DriverRequest::Auth(mechanism)) = self.state else {
            return;
        };
        self.state = State::Command;
        match outcome {
            AuthOutcome::Accepted(name) => {
                self.submitter = Some(name);
                self.send_reply(235, (2, 7, 0), "Authentication successful");
            }
            AuthOutcome::Rejected => self.auth_failed(),
            AuthOutcome::Unavailable => self.send_reply(454, (4, 7, 0), "Temporary authentication failure"),
            AuthOutcome::Challenge(bytes) => match mechanism {
                Some(mechanism) => {
                    self.write_challenge(&BASE64.encode(&bytes));
                    self.state = State::AuthResponse(ExpectedResponse::Message(mechanism, false));
                }
                None => self.auth_failed(),
            },
            AuthOutcome::Malformed(why) => self.refuse(&syntax_error(why)),
        }
    }
}

/// The response that an AUTH exchange expects from the client next.
#[derive(Debug)]
pub(super) enum ExpectedResponse {
    /// The single message of PLAIN.
    Plain,
    /// The user name of LOGIN.
    Name,
    /// The password of LOGIN, for this user name.
    Password(String),
    /// A message of a mechanism that the driver implements. The flag is true for the first message.
    Message(Mechanism, bool),
}

/// The next step after a client's response. It has no `Debug`, because it may contain a password.
enum AuthStep {
    /// Send a challenge and wait for another response.
    Challenge(ExpectedResponse),
    /// Verify name and password.
    Verify(String, Vec<u8>),
    /// Pass the message to the driver. The flag is true for the first message of the exchange.
    Pass(Mechanism, bool, Vec<u8>),
    /// Fail the exchange, because PLAIN named an authorization identity other than the user.
    Reject,
}

fn syntax_error(text: &str) -> Reply {
    Reply::new(501, (5, 5, 2), text)
}

impl ExpectedResponse {
    /// Returns the first expected response for `mechanism`, or `None` if that is not offered.
    fn first(mechanism: &str, offered: &[Mechanism]) -> Option<Self> {
        match mechanism.to_ascii_uppercase().as_str() {
            "PLAIN" => Some(ExpectedResponse::Plain),
            "LOGIN" => Some(ExpectedResponse::Name),
            other => {
                let found = offered.iter().find(|m| m.name() == other);
                found.map(|m| ExpectedResponse::Message(*m, true))
            }
        }
    }

    /// Returns the base64 challenge of the 334 reply that asks for this response.
    fn challenge(&self) -> &'static str {
        match self {
            ExpectedResponse::Plain | ExpectedResponse::Message(..) => "",
            // Base64 of "Username:" and "Password:". Some clients depend on these exact prompts.
            ExpectedResponse::Name => "VXNlcm5hbWU6",
            ExpectedResponse::Password(_) => "UGFzc3dvcmQ6",
        }
    }

    /// Decodes the client's base64 response and returns the next step.
    fn process_response(self, encoded: &str) -> Result<AuthStep, Reply> {
        let encoded = if encoded == "=" { "" } else { encoded };
        let bytes = BASE64.decode(encoded.as_bytes()).map_err(|_| syntax_error("Invalid base64"))?;
        match self {
            ExpectedResponse::Plain => plain(&bytes),
            ExpectedResponse::Message(mechanism, begins) => Ok(AuthStep::Pass(mechanism, begins, bytes)),
            ExpectedResponse::Name if bytes.is_empty() => Err(syntax_error("Malformed LOGIN response")),
            ExpectedResponse::Name => {
                let name = String::from_utf8(bytes);
                let name = name.map_err(|_| syntax_error("LOGIN response is not UTF-8"))?;
                Ok(AuthStep::Challenge(ExpectedResponse::Password(name)))
            }
            ExpectedResponse::Password(_) if bytes.is_empty() || bytes.contains(&0) => {
                Err(syntax_error("Malformed LOGIN response"))
            }
            ExpectedResponse::Password(name) => Ok(AuthStep::Verify(name, bytes)),
        }
    }
}

/// Parses a PLAIN message: authorization identity, authentication identity and password, separated
/// by NULs.
fn plain(bytes: &[u8]) -> Result<AuthStep, Reply> {
    let mut parts = bytes.splitn(3, |b| *b == 0);
    let (Some(authzid), Some(authcid), Some(password)) = (parts.next(), parts.next(), parts.next()) else {
        return Err(syntax_error("Malformed PLAIN response"));
    };
    let text = |b: &[u8]| String::from_utf8(b.to_vec()).map_err(|_| syntax_error("PLAIN response is not UTF-8"));
    if authcid.is_empty() || password.is_empty() || password.contains(&0) {
        return Err(syntax_error("Malformed PLAIN response"));
    }
    let authzid = text(authzid)?;
    let name = text(authcid)?;
    if !authzid.is_empty() && authzid != name {
        return Ok(AuthStep::Reject);
    }
    Ok(AuthStep::Verify(name, password.to_vec()))
}
