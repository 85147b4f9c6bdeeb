//! Explains failed TLS handshakes to operators, in printable ASCII of bounded length.
//!
//! A TLS alert carries no text, so the explanation gives its usual cause and the remedy.
use rustls::{AlertDescription, Error, InvalidMessage, PeerIncompatible, PeerMisbehaved};
use sealane_types::sanitize;
use std::io;

/// The hint for a handshake without a common cipher suite: the suites that we support, and the
/// usual remedy.
const CIPHER_SUITE_HINT: &str =
    "we offer ECDHE with AES-GCM or ChaCha20, which an old Windows supports only with an ECDSA certificate";

/// The maximum length of the text of an error that has no explanation of ours, in bytes.
const MAX_ERROR_BYTES: usize = 200;

/// Explains a failed outbound handshake. `implicit_tls` is true if it began without STARTTLS.
pub fn failed_with_host(error: &io::Error, implicit_tls: bool) -> String {
    match reason(error) {
        Some(Error::InvalidMessage(what)) if is_no_tls(*what) && implicit_tls => {
            "the port does not speak TLS from the first byte (implicitTls?)".to_owned()
        }
        Some(Error::InvalidMessage(what)) if is_no_tls(*what) => {
            "the host's answer after STARTTLS is not TLS".to_owned()
        }
        Some(
            Error::AlertReceived(AlertDescription::HandshakeFailure | AlertDescription::InsufficientSecurity)
            | Error::PeerMisbehaved(PeerMisbehaved::SelectedUnofferedCipherSuite),
        ) => format!("no common cipher suite, most likely: {CIPHER_SUITE_HINT}"),
        Some(
            Error::AlertReceived(AlertDescription::ProtocolVersion)
            | Error::PeerIncompatible(PeerIncompatible::ServerDoesNotSupportTls12Or13),
        ) => "the host has neither TLS 1.2 nor TLS 1.3".to_owned(),
        Some(Error::NoApplicationProtocol | Error::AlertReceived(AlertDescription::NoApplicationProtocol)) => {
            "this is no port for relays: it does not know the protocol x-smtps-relay/1".to_owned()
        }
        Some(Error::InvalidCertificate(_)) => {
            "the host's signature cannot be verified: an RSA key needs 2048 bits".to_owned()
        }
        None if is_closed(error) && implicit_tls => {
            "the host hung up: does the port speak TLS from the first byte (implicitTls?)".to_owned()
        }
        None if is_closed(error) => {
            format!("the host hung up, perhaps because there is no common cipher suite: {CIPHER_SUITE_HINT}")
        }
        _ => other(error),
    }
}

/// Explains a failed inbound handshake.
pub fn failed_with_client(error: &io::Error) -> String {
    match reason(error) {
        Some(Error::InvalidMessage(what)) if is_no_tls(*what) => "the client does not speak TLS here".to_owned(),
        Some(Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon)) => {
            "no common cipher suite: an old Windows needs an ECDSA certificate, which `certificate` may have beside an \
             RSA one"
                .to_owned()
        }
        Some(Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered | PeerIncompatible::Tls12NotOfferedOrEnabled,
        )) => "the client has neither TLS 1.2 nor TLS 1.3".to_owned(),
        Some(Error::AlertReceived(
            alert @ (AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown),
        )) => format!("the client does not accept our certificate: {alert:?}"),
        Some(
            Error::InvalidMessage(InvalidMessage::InvalidServerName)
            | Error::PeerMisbehaved(PeerMisbehaved::ServerNameMustContainOneHostName),
        ) => {
            "the client's server name (SNI) is no host name, such as host:587: give it host and port separately, as in \
              smtplib.SMTP(host, 587)"
                .to_owned()
        }
        Some(Error::NoApplicationProtocol) => "the client wants another protocol than this port has (ALPN)".to_owned(),
        None if is_closed(error) => "the client closed the connection".to_owned(),
        _ => other(error),
    }
}

fn reason(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Returns whether the error means that the peer sent something other than a TLS record header,
/// such as plain text (RFC 8446 section 5.1).
fn is_no_tls(what: InvalidMessage) -> bool {
    matches!(what, InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion)
}

fn is_closed(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::BrokenPipe
    )
}

fn other(error: &io::Error) -> String {
    sanitize(error.to_string().as_bytes(), MAX_ERROR_BYTES)
}
