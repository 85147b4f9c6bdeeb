//! Gets a short-lived identity from the operator, for a key that exists only in this process.
//! `operator/plan/src/users.rs` describes the other side.
use super::{
    CLUSTER_LABEL, Unavailable,
    kubectl::{Call, Kubectl},
    target::{Cluster, items, text},
};
use anyhow::{Context, bail};
use data_encoding::BASE64;
use rcgen::{CertificateParams, KeyPair};
use sealane_runtime::identity::Identity;
use serde_json::{Value, json};
use std::{
    thread,
    time::{Duration, Instant},
};

/// Timeout for the operator's answer. It allows for a standby operator to take over.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// The first and the longest interval between two looks at the request.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// What a user needs for requests, which belong to no namespace.
const NEEDS: &str = "a ClusterRoleBinding to Sealane's ClusterRole requester";
const PEM_END: &str = "-----END CERTIFICATE-----";

/// Makes a key and a CertificateSigningRequest, and waits up to `timeout` for the certificate.
pub(super) fn request(kubectl: &Kubectl, cluster: &Cluster, timeout: Duration) -> anyhow::Result<Identity> {
    let key = KeyPair::generate()?;
    // The operator chooses the name and the role, so the request names nobody.
    let pkcs10 = CertificateParams::default().serialize_request(&key)?;
    let object = json!({
        "apiVersion": "certificates.k8s.io/v1",
        "kind": "CertificateSigningRequest",
        "metadata": { "generateName": "sealane-", "labels": { CLUSTER_LABEL: cluster.name } },
        "spec": {
            "signerName": format!("sealane.io/{}", cluster.namespace),
            "request": BASE64.encode(pkcs10.pem()?.as_bytes()),
            "usages": ["digital signature", "client auth"],
        },
    });
    let created = kubectl.call(&Call {
        purpose: "request a certificate",
        needs: NEEDS,
        args: &["create", "--filename=-", "--validate=false"],
        input: Some(&object),
    })?;
    let chain = wait(kubectl, cluster, text(&created, "/metadata/name"), timeout)?;
    // The certificate comes first, and then the CAs that the cluster trusts.
    let end = chain.find(PEM_END).map_or(0, |at| at + PEM_END.len());
    let (certificate, ca) = chain.split_at(end);
    Identity::from_pem(certificate, &key.serialize_pem(), ca).context("the operator's answer")
}

fn wait(kubectl: &Kubectl, cluster: &Cluster, name: &str, timeout: Duration) -> anyhow::Result<String> {
    let deadline = Instant::now() + timeout;
    let mut interval = MIN_POLL_INTERVAL;
    loop {
        let request = kubectl.call(&Call {
            purpose: "read the request for a certificate",
            needs: NEEDS,
            args: &["get", "certificatesigningrequests.certificates.k8s.io", name],
            input: None,
        })?;
        if let Some(chain) = answer(&request)? {
            return Ok(chain);
        }
        if Instant::now() >= deadline {
            bail!(Unavailable(format!(
                "the operator has not answered the CertificateSigningRequest {name} within {timeout:?}. \
                 Check that it runs (kubectl get pods -A -l app.kubernetes.io/name=sealane-operator), \
                 watches the namespace {}, and was installed with rbac.kubectlPlugin. \
                 Without it, give --cert, --key and --ca (docs/kubectl.md)",
                cluster.namespace
            )));
        }
        thread::sleep(interval);
        interval = MAX_POLL_INTERVAL.min(interval * 2);
    }
}

/// Returns the PEM text in a request's status, or `None` while it is unanswered.
fn answer(request: &Value) -> anyhow::Result<Option<String>> {
    let mut conditions = items(request, "/status/conditions").iter();
    if let Some(refusal) = conditions.find(|c| matches!(text(c, "/type"), "Denied" | "Failed")) {
        bail!("you get no certificate: {}", text(refusal, "/message"));
    }
    let chain = BASE64.decode(text(request, "/status/certificate").as_bytes());
    let chain = String::from_utf8(chain.context("status.certificate")?)?;
    Ok((!chain.is_empty()).then_some(chain))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// Returns the error of a request that has this status when it is read.
    fn failure(status: &Value) -> anyhow::Error {
        let object = json!({ "metadata": { "name": "sealane-1" }, "status": status });
        let kubectl = Kubectl::scripted(&format!("echo '{object}'"));
        let cluster = Cluster { volume_key_problem: None, namespace: "ns".to_owned(), name: "mail".to_owned() };
        request(&kubectl, &cluster, Duration::ZERO).unwrap_err()
    }

    #[test]
    fn an_operator_that_does_not_answer_is_named_with_exit_code_69() {
        let error = failure(&json!({ "conditions": [{ "type": "Approved" }] }));
        let expected = "the operator has not answered the CertificateSigningRequest sealane-1";
        assert!(error.to_string().starts_with(expected), "{error}");
        assert_eq!(crate::exit_code(&error), 69);
    }

    #[test]
    fn a_refusal_gives_the_operators_reason() {
        for type_ in ["Denied", "Failed"] {
            let error = failure(&json!({ "conditions": [{ "type": type_, "message": "why" }] }));
            assert_eq!(error.to_string(), "you get no certificate: why");
            assert_eq!(crate::exit_code(&error), 1);
        }
    }

    #[test]
    fn an_answer_without_a_certificate_is_an_error() {
        let error = failure(&json!({ "certificate": BASE64.encode(b"text") }));
        assert_eq!(error.to_string(), "the operator's answer");
    }
}
