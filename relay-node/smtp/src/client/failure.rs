//! Why mail was not taken, and what that says of us and of each recipient.
use sealane_types::Reply;

/// Why the session, or all of a transaction, failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The peer's words, or ours with code 0.
    pub reply: Reply,
    /// Do not try again.
    pub permanent: bool,
    /// Missing or failing TLS is the cause.
    pub tls_caused: bool,
    /// The peer wants to know who we are, or does not take our login.
    pub login_caused: bool,
}

impl Failure {
    /// A failure of our own finding, to be tried again.
    pub fn temporary(enhanced: (u8, u16, u16), text: impl Into<String>, tls_caused: bool) -> Self {
        Self {
            reply: Reply::new(0, enhanced, text),
            permanent: false,
            tls_caused,
            login_caused: false,
        }
    }

    /// A failure of our own finding, final.
    pub fn permanent(enhanced: (u8, u16, u16), text: impl Into<String>) -> Self {
        Self {
            reply: Reply::new(0, enhanced, text),
            permanent: true,
            tls_caused: false,
            login_caused: false,
        }
    }

    pub(super) fn said(reply: Reply) -> Self {
        Self {
            permanent: reply.is_permanent(),
            reply,
            tls_caused: false,
            login_caused: false,
        }
    }

    /// Whatever the peer says: an operator can mend it, and no message is to blame.
    pub(super) fn of_login(reply: Reply) -> Self {
        Self {
            permanent: false,
            login_caused: true,
            ..Self::said(reply)
        }
    }

    /// To RCPT. 552 is what some say who have enough recipients for this message: the others are to
    /// come with another one (RFC 5321 section 4.5.3.1.10), unless the enhanced status names
    /// another reason.
    pub(super) fn said_to_recipient(reply: Reply) -> Self {
        let enough = reply.code == 552 && reply.enhanced.is_none_or(|e| (e.1, e.2) == (5, 3));
        Self {
            permanent: reply.is_permanent() && !enough,
            ..Self::said(reply)
        }
    }
}

/// What became of one recipient.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecipientOutcome {
    /// The next hop took responsibility.
    Delivered(Reply),
    /// It did not.
    Failed(Failure),
}

/// Whether a refusal is of who we are and not of a mailbox: X.7.z, or words to that effect where
/// there is no better status.
pub(super) fn is_about_us(r: &Reply) -> bool {
    let words = || {
        let text = r.text.to_ascii_lowercase();
        ["auth", "relay"].iter().any(|word| text.contains(word))
    };
    match r.enhanced {
        Some(status) if status.1 != 5 => status.1 == 7,
        _ => words(),
    }
}
