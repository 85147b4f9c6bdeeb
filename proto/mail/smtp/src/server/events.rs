//! The interface between a server session and its I/O driver: events go in, actions come out.
use crate::{Durable, MailParameters, RcptParameters};
use bytes::Bytes;
use sealane_types::{DomainName, Mailbox, Reply, ReversePath, TlsFacts};
use std::fmt;

/// A password or SASL message that is passed to the driver for verification. `Debug` omits it.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// The driver's decision on a MAIL, RCPT, DATA or first BDAT command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Accept the command.
    Accept,
    /// Reject or defer the command with this reply.
    Reply(Reply),
}

/// The AUTH mechanisms that the driver implements. The session only relays their messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mechanism {
    /// SCRAM-SHA-256 (RFC 7677).
    ScramSha256,
    /// SCRAM-SHA-256 with channel binding to the TLS session.
    ScramSha256Plus,
    /// Authentication by the TLS client certificate (RFC 4422 appendix A).
    External,
    /// Authentication by an OAuth bearer token (RFC 7628).
    OauthBearer,
    /// The non-standard predecessor of OAUTHBEARER.
    Xoauth2,
}

impl Mechanism {
    /// All mechanisms that the driver can offer.
    pub const ALL: [Self; 5] =
        [Self::ScramSha256, Self::ScramSha256Plus, Self::External, Self::OauthBearer, Self::Xoauth2];

    /// Returns the SASL name that EHLO and AUTH use.
    pub fn name(self) -> &'static str {
        match self {
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha256Plus => "SCRAM-SHA-256-PLUS",
            Self::External => "EXTERNAL",
            Self::OauthBearer => "OAUTHBEARER",
            Self::Xoauth2 => "XOAUTH2",
        }
    }
}

/// The answer to [`Action::Authenticate`] and [`Action::Respond`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuthOutcome {
    /// The client is authenticated as this user.
    Accepted(String),
    /// The credentials are invalid.
    Rejected,
    /// The credentials cannot be verified at the moment (454).
    Unavailable,
    /// The exchange continues with this challenge. Valid only after [`Action::Respond`].
    Challenge(Vec<u8>),
    /// The client's message is malformed, for this reason. Valid only after [`Action::Respond`].
    Malformed(&'static str),
}

/// The result of submitting a complete message to the queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BodyOutcome {
    /// The message is durably queued: reply 250.
    Durable(Durable),
    /// The message was certainly not queued: send this reply.
    Reply(Reply),
    /// The message may or may not be queued: close the connection without a reply, so that the
    /// client retries.
    Unknown,
}

/// An event that the driver reports to the session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The connection is established. On an implicit-TLS listener, this carries the parameters of
    /// the completed handshake.
    Connected(Option<TlsFacts>),
    /// Replaces [`Event::Connected`] for a program on this machine, whose bytes cross no network. The session has neither
    /// TLS nor AUTH, offers only the basic extensions, and completes a bare name with `localhost`.
    ConnectedLocally,
    /// The client sent data before the greeting.
    EarlyTalker,
    /// The handshake after [`Action::StartTls`] succeeded.
    TlsEstablished(TlsFacts),
    /// The client's address is in a trusted network, so it may submit under this name without AUTH.
    /// Send this after TLS is established, because a handshake resets it.
    TrustedNetwork(String),
    /// The client is a submitter, on whichever listener. Its addresses must then be fully qualified,
    /// and `default_domain` completes one that has no domain. Send this after TLS is established, and
    /// before an [`Event::Auth`] that accepts a login.
    Submitter {
        /// The domain for an address such as `root`. Without one, such an address is refused.
        default_domain: Option<DomainName>,
        /// Whether that domain also replaces a sender's host that has no dot.
        replaces_bare_host: bool,
    },
    /// Offer these mechanisms in addition to PLAIN and LOGIN. Send this after TLS is established,
    /// because a handshake resets it.
    Mechanisms(Vec<Mechanism>),
    /// Offer FUTURERELEASE (RFC 4865) with this maximum hold time in seconds and this latest
    /// release time in RFC 3339 format. Send this after TLS is established, because a handshake
    /// resets it.
    FutureRelease(u32, String),
    /// The message is a submitter's own, so its bare CRs are repaired. Send this before the verdict on
    /// [`Action::BeginData`].
    OwnMail,
    /// Replaces [`Event::OwnMail`] if only the header can show that. Bare CRs are then repaired in the body alone. If
    /// the message is somebody else's, the driver must refuse it with `ServerSession::bare_cr_refusal`.
    PossiblyOwnMail,
    /// Answers [`Action::Authenticate`] and [`Action::Respond`].
    Auth(AuthOutcome),
    /// Answers [`Action::CheckMail`], [`Action::CheckRcpt`], [`Action::BeginData`].
    Verdict(Verdict),
    /// Answers [`Action::BodyEnd`].
    Body(BodyOutcome),
    /// Answers [`Action::BodyEnd`] with 250 and this text, because the message is safe. It counts only after
    /// [`Event::ConnectedLocally`], so a relay needs a [`Durable`].
    SubmittedLocally(String),
    /// The deadline of the current [`Phase`] passed.
    Timeout,
    /// The node is shutting down: close the session as soon as no transaction is open.
    Shutdown,
}

/// An instruction to the I/O driver. Actions must be carried out in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Write these bytes to the client.
    Send(Bytes),
    /// Begin the TLS handshake as server.
    StartTls,
    /// Verify a user name and password, and answer with [`Event::Auth`].
    Authenticate {
        /// The user name.
        name: String,
        /// The password.
        password: Secret,
    },
    /// Process the client's next SASL message, and answer with [`Event::Auth`].
    Respond {
        /// The mechanism of the exchange.
        mechanism: Mechanism,
        /// Whether this is the first message of a new exchange, which replaces any unfinished one.
        begins: bool,
        /// The message, decoded from base64.
        message: Secret,
    },
    /// Decide whether to accept this sender, and answer with [`Event::Verdict`].
    CheckMail {
        /// The reverse-path of the MAIL command.
        reverse_path: ReversePath,
        /// The ESMTP parameters of the MAIL command.
        parameters: MailParameters,
    },
    /// Decide whether to accept this recipient, and answer with [`Event::Verdict`].
    CheckRcpt {
        /// The address of the RCPT command.
        mailbox: Mailbox,
        /// The ESMTP parameters of the RCPT command.
        parameters: RcptParameters,
    },
    /// Decide whether the client may send the content, by DATA or BDAT, and answer with
    /// [`Event::Verdict`].
    BeginData,
    /// The next bytes of the message, with dot-stuffing undone and CRLF line endings. Between BDAT
    /// chunks, the session's [`Phase`] is `Command`.
    BodyData(Bytes),
    /// Replaces [`Action::BodyData`] for bytes that arrived by BDAT with bare line ends. They belong either to the
    /// header or to the body.
    ConvertedBodyData {
        /// The bytes to be stored, with CRLF line endings.
        converted: Bytes,
        /// The bytes as received, for the proof of a tenant and the verification of signatures.
        received: Bytes,
    },
    /// The body is complete: make it durable, answer with [`Event::Body`].
    BodyEnd,
    /// Discard the content received so far. The session sends the rejection itself.
    BodyAborted,
    /// Discard the sender and the recipients of the current transaction.
    Reset,
    /// Close the connection after writing all earlier [`Action::Send`] data.
    Close,
}

/// A rejected command, for the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    /// The reply that the client received.
    pub reply: Reply,
    /// The command in printable ASCII. It is only the verb if the arguments could be secret, and
    /// empty if the verb is unknown.
    pub command: String,
    /// Whether the command was rejected because the client had not started TLS.
    pub in_clear: bool,
}

/// What the session is waiting for. The driver chooses the timeout from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// A command from the client.
    Command,
    /// The TLS handshake.
    Handshake,
    /// Message content from the client.
    Data,
    /// The driver's answer to an action.
    Verdict,
    /// Nothing, because the session has ended.
    Closed,
}
