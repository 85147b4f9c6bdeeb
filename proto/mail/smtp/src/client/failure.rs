//! Failures of an outbound session, and the outcome for each recipient.
use sealane_types::{Reply, classifier::Stage};

/// The reason why a session, a transaction or a recipient failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The server's reply, or a locally generated one with code 0.
    pub reply: Reply,
    /// Whether the failure is permanent, so that delivery must not be retried.
    pub permanent: bool,
    /// Whether missing or failed TLS caused the failure.
    pub tls_caused: bool,
    /// Whether the server requires authentication or rejected our credentials.
    pub login_caused: bool,
    /// The part of the session in which it occurred.
    pub stage: Stage,
    /// Whether the one reply has failed several recipients.
    pub is_shared: bool,
}

impl Failure {
    /// Creates a temporary failure that we detected locally, without a reply from the server.
    pub fn temporary(enhanced: (u8, u16, u16), text: impl Into<String>, tls_caused: bool) -> Self {
        Self {
            reply: Reply::new(0, enhanced, text),
            permanent: false,
            tls_caused,
            login_caused: false,
            stage: Stage::Unknown,
            is_shared: false,
        }
    }

    /// Creates a permanent failure that we detected locally, without a reply from the server.
    pub fn permanent(enhanced: (u8, u16, u16), text: impl Into<String>) -> Self {
        Self {
            reply: Reply::new(0, enhanced, text),
            permanent: true,
            tls_caused: false,
            login_caused: false,
            stage: Stage::Unknown,
            is_shared: false,
        }
    }

    pub(super) fn from_reply(reply: Reply) -> Self {
        Self {
            permanent: reply.is_permanent(),
            reply,
            tls_caused: false,
            login_caused: false,
            stage: Stage::Unknown,
            is_shared: false,
        }
    }

    /// Sets the stage, unless the failure has one from an earlier command.
    pub(super) fn at(mut self, stage: Stage) -> Self {
        if self.stage == Stage::Unknown {
            self.stage = stage;
        }
        self
    }

    /// Creates an authentication failure. It is temporary whatever the reply code, because an
    /// operator can fix the credentials and the message is not at fault.
    pub(super) fn authentication(reply: Reply) -> Self {
        Self { permanent: false, login_caused: true, ..Self::from_reply(reply) }
    }

    /// Creates a failure from a reply to RCPT. Some servers reply 552 for "too many recipients", so
    /// 552 is temporary (RFC 5321 section 4.5.3.1.10) unless its enhanced status code names another
    /// reason.
    pub(super) fn from_rcpt_reply(reply: Reply) -> Self {
        let too_many_recipients = reply.code == 552 && reply.enhanced.is_none_or(|e| (e.1, e.2) == (5, 3));
        Self { permanent: reply.is_permanent() && !too_many_recipients, ..Self::from_reply(reply) }
    }
}

/// The result of a transaction for one recipient.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecipientOutcome {
    /// The next hop accepted responsibility for the message, with this reply.
    Delivered(Reply),
    /// The next hop rejected the recipient or the message, or the transaction broke off.
    Failed(Failure),
}

/// Returns whether a rejection concerns our authorization rather than the mailbox: it has the
/// status X.7.z, or it has no specific status and its text mentions "auth" or "relay".
pub(super) fn concerns_authorization(r: &Reply) -> bool {
    let words = || {
        let text = r.text.to_ascii_lowercase();
        ["auth", "relay"].iter().any(|word| text.contains(word))
    };
    match r.enhanced {
        Some(status) if status.1 != 5 => status.1 == 7,
        _ => words(),
    }
}
