//! What all sessions of a listener share.

/// Which rules apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listener {
    /// Mail for served domains; STARTTLS required.
    Mx,
    /// Submission (RFC 6409): STARTTLS, then AUTH, required; AUTH not of who is known by its
    /// network.
    Submission,
    /// Submission over implicit TLS (RFC 8314): AUTH required as there.
    Submissions,
    /// Mail for served domains over implicit TLS, from relays that know this port.
    SmtpsRelay,
}

impl Listener {
    /// Name in records and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Listener::Mx => "mx",
            Listener::Submission => "submission",
            Listener::Submissions => "submissions",
            Listener::SmtpsRelay => "smtps-relay",
        }
    }
    /// Whether programs and devices send here, which get a good deal wrong, and not mail servers.
    pub fn is_submission(self) -> bool {
        matches!(self, Listener::Submission | Listener::Submissions)
    }
    /// Whether TLS comes first.
    pub fn is_implicit_tls(self) -> bool {
        matches!(self, Listener::Submissions | Listener::SmtpsRelay)
    }
    pub(super) fn needs_auth(self) -> bool {
        self.is_submission()
    }
}

/// Limits and names, shared by all sessions of a listener.
#[derive(Debug, Clone)]
pub struct ServerConfig {
    /// Name in greeting and EHLO reply.
    pub hostname: String,
    /// Rules.
    pub listener: Listener,
    /// Octets of a message.
    pub max_size: u64,
    /// Recipients of a message; at least 100 (RFC 5321 section 4.5.3.1.8).
    pub max_recipients: usize,
    /// Octets of a command line.
    pub max_line: usize,
    /// Protocol errors before 421.
    pub max_errors: u32,
    /// Failed authentications before 421.
    pub max_auth_failures: u32,
    /// Who speaks before its turn hears 554.
    pub refuses_early_talkers: bool,
}
