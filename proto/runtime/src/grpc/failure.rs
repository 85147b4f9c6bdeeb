//! Explains a failed TLS handshake with a control-plane node, and suggests a fix. The caller adds
//! the node's address.
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};
use std::io;

/// The advice for errors that suggest a wrong port.
const PORT: &str = "give the address that `listen` of a control-plane node has";

/// Returns an error of the same kind with an explanatory message.
pub(super) fn explained(error: &io::Error) -> io::Error {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    io::Error::new(error.kind(), words(error, inner))
}

fn words(error: &io::Error, inner: Option<&Error>) -> String {
    match inner {
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion)) => {
            format!("the port does not speak TLS: {PORT}")
        }
        Some(Error::AlertReceived(AlertDescription::NoApplicationProtocol)) => {
            format!("the port speaks TLS, but not gRPC: {PORT}")
        }
        Some(Error::InvalidCertificate(why)) => certificate(why),
        None if error.kind() == io::ErrorKind::UnexpectedEof || error.kind() == io::ErrorKind::ConnectionReset => {
            format!("it hung up during the TLS handshake: {PORT}")
        }
        _ => error.to_string(),
    }
}

fn certificate(why: &CertificateError) -> String {
    match why {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "its certificate is not by the CA that we have: is it a node of this cluster, \
             and `ca` the cluster's ca.crt?"
                .to_owned()
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "its certificate has expired, or our clock is wrong: sealane pki issue --force makes a new one".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "its certificate is not valid yet: is our clock wrong?".to_owned()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let names = if presented.is_empty() { "no host".to_owned() } else { presented.join(", ") };
            format!("it is no control-plane node: its certificate is for {names}; wanted: {}", expected.to_str())
        }
        other => format!("its certificate: {other}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::pki_types::ServerName;

    fn explanation(error: Error) -> String {
        explained(&io::Error::new(io::ErrorKind::InvalidData, error)).to_string()
    }

    #[test]
    fn a_failed_handshake_says_what_to_do() {
        let no_tls = explanation(Error::InvalidMessage(InvalidMessage::InvalidContentType));
        assert!(no_tls.contains("does not speak TLS: give the address that `listen`"), "{no_tls}");
        let smtp = explanation(Error::AlertReceived(AlertDescription::NoApplicationProtocol));
        assert!(smtp.contains("not gRPC"), "{smtp}");
        let foreign = explanation(CertificateError::UnknownIssuer.into());
        assert!(foreign.contains("not by the CA that we have"), "{foreign}");
        let name = CertificateError::NotValidForNameContext {
            expected: ServerName::try_from("control.sealane.internal").expect("a name"),
            presented: vec!["DnsName(\"mx.example\")".into()],
        };
        let name = explanation(name.into());
        assert!(name.contains("mx.example") && name.contains("wanted: control.sealane.internal"), "{name}");
        let closed = explained(&io::Error::from(io::ErrorKind::UnexpectedEof));
        assert_eq!(closed.kind(), io::ErrorKind::UnexpectedEof);
        assert!(closed.to_string().contains("hung up"), "{closed}");
    }
}
