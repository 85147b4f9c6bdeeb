//! Why a directory gave no answer.
use crate::protocol::{Outcome, code};
use std::io;

/// A failure of the latest attempt to use a directory, or one of its servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryFailure {
    /// The name of the Directory document.
    pub directory: String,
    /// The server, unless the failure is that of a look-up.
    pub server: Option<String>,
    /// A text for operators, which may quote the server.
    pub cause: String,
}

/// A failure, with a text that tells an operator what to correct.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    #[error("the server refuses StartTLS, and TLS is mandatory: {0}")]
    StartTls(Outcome),
    #[error(
        "TLS failed: {0}. Unless tls.pins has its key, tls.rootsPem has to list the certificate, \
         or the CA of one with the host of `url` as a subjectAltName"
    )]
    Tls(io::Error),
    #[error("the server refuses bind.dn or bind.password: {0}")]
    Bind(Outcome),
    #[error("the connection was lost: {0}")]
    Lost(#[from] io::Error),
    #[error("no reply within `timeout`")]
    Timeout,
    #[error("the reply is not valid in this protocol; check `protocol` and `url`")]
    Malformed,
    #[error("the reply exceeds the limit on its size")]
    TooLarge,
    #[error("the search below {base:?} failed: {outcome}{}", advice(outcome))]
    Search { base: String, outcome: Outcome },
    #[error("the server cannot verify the password of {dn:?}: {outcome}")]
    Login { dn: String, outcome: Outcome },
    #[error("no reply within `timeout` to the password of {user:?}")]
    LoginTimeout { user: String },
    #[error("{dn:?} matches, but bind.dn may not read its {what}")]
    Unreadable { dn: String, what: &'static str },
    #[error("Dovecot does not offer PLAIN here; check auth_mechanisms, and that `url` names a socket for clients")]
    NoMechanism,
    #[error("Dovecot reports a temporary failure; see its log")]
    Dovecot,
    #[error("the map {map} failed: {reason}")]
    Map { map: String, reason: String },
    #[error("the protocol of this directory cannot look up {0}")]
    Unsupported(&'static str),
    #[error("a filter cannot be parsed")]
    Filter,
    #[error("the look-up has taken too long, with its wait for a connection")]
    Deadline,
    #[error("every server has failed in the last seconds")]
    Down,
    #[error("too many look-ups are waiting for this directory")]
    Busy,
    #[error("the policy has no Directory document of this name")]
    Missing,
}

fn advice(outcome: &Outcome) -> &'static str {
    match outcome.code {
        code::NO_SUCH_OBJECT => ". Check `base`, and that bind.dn may read it",
        code::REFERRAL => ". Referrals are not followed: check `base`, or use a global catalog",
        _ => "",
    }
}

impl Failure {
    /// Whether another server may do better. Otherwise the fault lies with one question, and must
    /// not stop the others.
    pub(crate) fn is_of_server(&self) -> bool {
        match self {
            Self::Connect(_)
            | Self::StartTls(_)
            | Self::Tls(_)
            | Self::Bind(_)
            | Self::Lost(_)
            | Self::Timeout
            | Self::NoMechanism
            | Self::Malformed => true,
            Self::Search { outcome, .. } | Self::Login { outcome, .. } => {
                matches!(outcome.code, code::BUSY | code::UNAVAILABLE)
            }
            Self::TooLarge
            | Self::LoginTimeout { .. }
            | Self::Unreadable { .. }
            | Self::Dovecot
            | Self::Map { .. }
            | Self::Unsupported(_)
            | Self::Filter
            | Self::Deadline
            | Self::Down
            | Self::Busy
            | Self::Missing => false,
        }
    }

    /// Returns the value of the label `cause`.
    pub(crate) fn cause(&self) -> &'static str {
        match self {
            Self::Connect(_) | Self::Lost(_) | Self::Down => "connection",
            Self::StartTls(_) | Self::Tls(_) => "tls",
            Self::Bind(_) => "bind",
            Self::Timeout | Self::LoginTimeout { .. } | Self::Deadline => "timeout",
            Self::Malformed | Self::TooLarge | Self::NoMechanism => "protocol",
            Self::Search { .. } | Self::Login { .. } | Self::Unreadable { .. } | Self::Dovecot | Self::Map { .. } => {
                "request"
            }
            Self::Busy => "busy",
            Self::Filter | Self::Missing | Self::Unsupported(_) => "policy",
        }
    }
}
