//! The certificate that the operator issues for the SMTP Service, and where its CA is published.
//!
//! That CA signs nothing else, so a pod that trusts it trusts no other server and no identity of the cluster. It is
//! renewed with the same key and subject, so that a pod needs no particular version of it.
use crate::{
    ValidCluster,
    certs::CertFacts,
    conditions::{DesiredCondition, wanted},
    names::MANAGED_BY,
};
use k8s_openapi::{api::core::v1::ConfigMap, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use sealane_crd::{condition, reason};
use sealane_types::DAY_SECONDS;

/// The validity of the certificate, in seconds. A third of it is longer than the time for which `doctor` warns.
pub const VALIDITY_SECS: u64 = 365 * DAY_SECONDS;
/// The validity of the CA, in seconds.
pub const CA_VALIDITY_SECS: u64 = 10 * VALIDITY_SECS;

/// Whether the operator issues the certificate. With ACME, the relay nodes can have no second one.
pub fn is_wanted(c: &ValidCluster) -> bool {
    let r = &c.spec().relay;
    r.certificate.acme.is_none() && (r.certificate.secret_name.is_none() || r.service_account_login)
}

/// Returns the Secret with the certificate that clients get by default, unless that comes from ACME.
pub fn default_secret(c: &ValidCluster) -> Option<String> {
    let given = c.spec().relay.certificate.secret_name.clone();
    given.or_else(|| is_wanted(c).then(|| c.names().smtp_certificate()))
}

/// Returns the names in the certificate.
pub fn dns_names(c: &ValidCluster) -> Vec<String> {
    let (n, r) = (c.names(), &c.spec().relay);
    let of_service = [
        n.smtp_host(),
        format!("{}.cluster.local", n.smtp_host()),
        format!("{}.{}", n.smtp(), n.namespace()),
        n.smtp(),
    ];
    of_service.into_iter().chain(r.certificate.secret_name.is_none().then(|| r.hostname.clone())).collect()
}

/// Whether two thirds of a certificate's validity have passed.
pub fn is_due(certificate: &CertFacts, now: u64) -> bool {
    now >= certificate.not_after - certificate.not_after.saturating_sub(certificate.not_before) / 3
}

/// Builds the ConfigMap with the CA. It has no owner, because that would have to be in the same namespace.
pub fn config_map(c: &ValidCluster, namespace: &str, ca: &str) -> ConfigMap {
    ConfigMap {
        metadata: ObjectMeta {
            name: Some(c.names().smtp_host()),
            namespace: Some(namespace.to_owned()),
            labels: Some([(MANAGED_BY.0.to_owned(), MANAGED_BY.1.to_owned())].into()),
            ..ObjectMeta::default()
        },
        data: Some([("ca.crt".to_owned(), ca.to_owned())].into()),
        ..ConfigMap::default()
    }
}

/// Returns the condition CaPublished. `failures` has the reason for each namespace that lacks the CA.
pub fn condition(c: &ValidCluster, failures: &[String]) -> DesiredCondition {
    let name = c.names().smtp_host();
    match failures {
        [] => wanted(condition::CA_PUBLISHED, Some(true), reason::READY, format!("it is in the ConfigMaps {name}")),
        [first, others @ ..] => {
            let others =
                if others.is_empty() { String::new() } else { format!(" ({} more have failed)", others.len()) };
            let message = format!("{first}{others}. Pods that mount the ConfigMap {name} do not start there");
            wanted(condition::CA_PUBLISHED, Some(false), reason::MISSING, message)
        }
    }
}
