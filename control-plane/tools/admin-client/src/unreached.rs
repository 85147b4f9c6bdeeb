//! Explains why nodes were not reached.
use sealane_cluster_admin::CallError;
use sealane_wire::v1;
use tonic::Status;

/// The error when no node accepted or refused a request, so that a retry may succeed.
#[derive(Debug, thiserror::Error)]
#[error("no control-plane node answered, or none can serve the request now:\n{0}")]
pub struct Unreachable(pub String);

impl Unreachable {
    pub fn new(nodes: &[v1::UnreachedNode]) -> Self {
        Self(causes(nodes).join("\n"))
    }
}

/// Describes the error of a call that any node could have answered.
pub fn describe(error: &CallError) -> String {
    match error {
        CallError::Refused(_) => error.to_string(),
        CallError::Unreachable(nodes) => Unreachable::new(nodes).to_string(),
    }
}

/// Returns an indented line for each node, with its address and why it was not reached.
pub fn causes(nodes: &[v1::UnreachedNode]) -> Vec<String> {
    let line = |node: &v1::UnreachedNode| format!("  {}: {}", node.address, explain_tls_alert(node.cause.clone()));
    nodes.iter().map(line).collect()
}

/// Returns the text of the innermost error, which tonic wraps in several layers.
pub fn cause(s: &Status) -> String {
    explain_tls_alert(sealane_cluster_admin::cause(s))
}

/// Translates a TLS alert about our client certificate into advice. In TLS 1.3, such an alert
/// arrives only after the handshake.
fn explain_tls_alert(text: String) -> String {
    let Some((_, alert)) = text.split_once("received fatal alert: ") else {
        return text;
    };
    let why = match alert {
        "CertificateExpired" => "your certificate has expired: make a new one with sealane pki issue --force",
        "UnknownCA" | "DecryptError" | "BadCertificate" | "CertificateUnknown" => {
            "your certificate is of another CA than that of this cluster"
        }
        _ => return text,
    };
    format!("{why} ({alert})")
}

#[cfg(test)]
mod tests {
    use super::explain_tls_alert;

    #[test]
    fn a_tls_alert_is_translated_into_certificate_advice() {
        let advice = |alert: &str| explain_tls_alert(format!("received fatal alert: {alert}"));
        assert!(advice("UnknownCA").starts_with("your certificate is of another CA"));
        assert!(advice("CertificateExpired").contains("pki issue --force"));
        assert_eq!(advice("InternalError"), "received fatal alert: InternalError");
    }
}
