//! Decides from a session's TLS results whether a message may be sent, deferred or bounced.
use crate::{Checks, HopRequirement, OnFailure, Row, Status};

/// The TLS results of a connection, before any MAIL command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SessionFacts {
    /// The state of TLS.
    pub tls: TlsSession,
    /// The EHLO reply inside TLS lists REQUIRETLS.
    pub offers_require_tls: bool,
}

/// The outcome of the TLS negotiation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TlsSession {
    /// No connection was made.
    NotTried,
    /// STARTTLS is not offered, or is refused.
    NotOffered,
    /// The handshake failed, or the protocol around it was violated (D21: never retried without
    /// TLS).
    HandshakeFailed,
    /// TLS 1.2 or later is established, and the certificate passes these checks.
    Established(Checks),
}

/// The verdict on one hop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Judgement {
    /// MAIL may be sent.
    Deliver(Level),
    /// Nothing of the message may be sent.
    Refuse {
        /// The enhanced status of this attempt. Class 5 bounces the message at once.
        status: Status,
        /// The enhanced status of the bounce if the message expires in the queue.
        at_limit: Status,
        /// Whether TLS is the cause, so that the shorter `tlsLifetime` applies.
        tls_caused: bool,
        /// Whether another host of the destination may be tried before the message is deferred.
        next_host: bool,
    },
}

/// The level of authentication that a delivery reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Level {
    /// TLS without a required certificate check.
    Encrypted,
    /// The host is authenticated by DANE, but the MX records are not signed.
    DaneHost,
    /// The host is authenticated by DANE, under signed MX records.
    Dane,
    /// The host is authenticated by an enforced MTA-STS policy.
    Sts,
    /// The MX records are signed, and the certificate is valid under WebPKI.
    SecureMx,
    /// The certificate has a configured name, and chains to the configured roots.
    Secure,
    /// The certificate has a configured public key.
    Fingerprint,
    /// Like `Secure`, and the peer also authenticated our client certificate.
    Peer,
}

/// Decides whether the session meets the requirement.
pub fn judge(requirement: HopRequirement, session: SessionFacts) -> Judgement {
    if !requirement.connects() {
        return refuse(requirement, DETAIL_CRYPTOGRAPHIC_FAILURE);
    }
    match session.tls {
        TlsSession::NotOffered => refuse(requirement, DETAIL_NO_TLS),
        TlsSession::NotTried | TlsSession::HandshakeFailed => refuse(requirement, DETAIL_CRYPTOGRAPHIC_FAILURE),
        TlsSession::Established(passed) if !covers(passed, requirement.checks) => {
            refuse(requirement, DETAIL_CRYPTOGRAPHIC_FAILURE)
        }
        TlsSession::Established(_) if requirement.require_tls && !session.offers_require_tls => {
            Judgement::Refuse { status: (5, 7, 30), at_limit: (5, 7, 30), tls_caused: true, next_host: true }
        }
        TlsSession::Established(_) => Judgement::Deliver(level(requirement)),
    }
}

/// Detail of X.7.4 (security features not supported, RFC 3463).
const DETAIL_NO_TLS: u16 = 4;
/// Detail of X.7.5 (cryptographic failure, RFC 3463).
const DETAIL_CRYPTOGRAPHIC_FAILURE: u16 = 5;

fn refuse(requirement: HopRequirement, detail: u16) -> Judgement {
    let (status, at_limit, tls_caused, next_host) = match requirement.on_failure {
        OnFailure::DeferDns => ((4, 4, 3), (5, 4, 3), false, false),
        OnFailure::NextHostDns => ((4, 4, 3), (5, 4, 3), false, true),
        OnFailure::BounceNoDomain => ((5, 1, 2), (5, 1, 2), false, false),
        OnFailure::BounceNullMx => ((5, 1, 10), (5, 1, 10), false, false),
        OnFailure::BounceRequireTls => ((5, 7, 30), (5, 7, 30), true, false),
        OnFailure::NextHostRefetch | OnFailure::NextHostTls => ((4, 7, 5), (5, 7, 5), true, true),
        OnFailure::DeferTls => ((4, 7, 5), (5, 7, 5), true, requirement.connects()),
        OnFailure::DeferNoTls | OnFailure::NextHost => ((4, 7, detail), (5, 7, detail), true, true),
    };
    let at_limit = if requirement.require_tls { (5, 7, 30) } else { at_limit };
    Judgement::Refuse { status, at_limit, tls_caused, next_host }
}

fn covers(passed: Checks, wanted: Checks) -> bool {
    (passed.dane || !wanted.dane)
        && (passed.webpki || !wanted.webpki)
        && (passed.secure || !wanted.secure)
        && (passed.fingerprint || !wanted.fingerprint)
        && (passed.peer || !wanted.peer)
}

fn level(requirement: HopRequirement) -> Level {
    match requirement.row {
        Row::D4 | Row::D5 => Level::Dane,
        Row::D9 | Row::D13 => Level::Sts,
        Row::D7 | Row::D11 => Level::SecureMx,
        Row::D12 => Level::DaneHost,
        Row::D19 if requirement.checks.peer => Level::Peer,
        Row::D19 if requirement.checks.fingerprint => Level::Fingerprint,
        Row::D19 => Level::Secure,
        _ => Level::Encrypted,
    }
}
