//! The configuration that all sessions of a listener share.

/// The role of a listener, which decides its TLS and authentication requirements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listener {
    /// Mail for served domains; STARTTLS required.
    Mx,
    /// Submission (RFC 6409). STARTTLS is required, and then AUTH, unless the client is in a
    /// trusted network.
    Submission,
    /// Submission over implicit TLS (RFC 8314). AUTH is required as for `Submission`.
    Submissions,
    /// Mail for served domains over implicit TLS, from relays that are configured to use this port.
    SmtpsRelay,
    /// Submission through the HTTP API. It has no SMTP session, but its mail passes the same checks.
    Https,
}

impl Listener {
    /// Returns the name that is used in records and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Listener::Mx => "mx",
            Listener::Submission => "submission",
            Listener::Submissions => "submissions",
            Listener::SmtpsRelay => "smtps-relay",
            Listener::Https => "https",
        }
    }

    /// Returns the listener that [`Self::as_str`] calls `name`.
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::Mx, Self::Submission, Self::Submissions, Self::SmtpsRelay, Self::Https];
        all.into_iter().find(|listener| listener.as_str() == name)
    }

    /// Returns whether this is a submission listener. Its clients are applications and devices, not
    /// mail servers, and their common protocol mistakes are tolerated.
    pub fn is_submission(self) -> bool {
        matches!(self, Listener::Submission | Listener::Submissions | Listener::Https)
    }
    /// Returns whether the TLS handshake precedes the SMTP greeting.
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
    /// The host name in the greeting and the EHLO reply.
    pub hostname: String,
    /// The role of the listener.
    pub listener: Listener,
    /// The maximum message size, in bytes.
    pub max_size: u64,
    /// The maximum number of recipients per message; at least 100 (RFC 5321 section 4.5.3.1.8).
    pub max_recipients: usize,
    /// The maximum length of a command line, in bytes.
    pub max_line: usize,
    /// The number of protocol errors after which the session closes with 421.
    pub max_errors: u32,
    /// The number of failed authentications after which the session closes with 421.
    pub max_auth_failures: u32,
    /// Whether a client that sends before it has received the greeting or a required reply is
    /// rejected with 554.
    pub refuses_early_talkers: bool,
}
