//! Decides which certificates to issue, and which CAs the workloads trust.
//!
//! The CA is rotated in steps, so that the processes trust each other at every moment:
//!
//! ```text
//!   signing: old      signing: old       signing: new       signing: new
//!   trusted: old  ──► trusted: old,new ► trusted: new,old ► trusted: new
//!              next is made     mounted everywhere    no leaf of old is left,
//!              after 2/3 of     for `mount` seconds   and all are mounted for
//!              its life         (promote, reissue)    `mount` seconds (drop)
//! ```
//!
//! Two rules ensure this, for cert-manager's certificates too. A leaf certificate is deployed only
//! after its CA has been trusted everywhere for `mount` seconds, or if all leaves in use are from
//! that CA. A CA stays trusted until none of its leaves has been in use for `mount` seconds.
//!
//! The state between reconciliation passes is kept in the Secret NAME-ca: the signing CA, the next
//! CA, and the list of trusted CAs with two timestamps each ([`Trust`], as JSON in the annotation
//! [`TRUST_ANNOTATION`]).
mod decide;
#[cfg(test)]
mod tests;

pub use decide::decide;

use crate::{Names, ValidCluster};
use sealane_crd::Issuer;
use serde::{Deserialize, Serialize};

/// The annotation on the Secret NAME-ca that lists the trusted CAs.
pub const TRUST_ANNOTATION: &str = "sealane.io/trusted";
/// The entry of the Secret NAME-ca with the certificate of the CA that will sign next.
pub const NEXT_CERTIFICATE: &str = "next.crt";
/// The entry of the Secret NAME-ca with the private key of the CA that will sign next.
pub const NEXT_KEY: &str = "next.key";
/// Seconds after which a changed Secret is assumed to be mounted and reloaded in all pods. The
/// kubelet syncs every minute, from a cache that may be as old again.
pub const SECRET_PROPAGATION_SECS: u64 = 600;
/// The DNS name in every control-plane certificate, which every client of gRPC verifies.
pub const CONTROL_SERVER_NAME: &str = "control.sealane.internal";
/// The NAME in the operator's own SPIFFE id.
pub const OPERATOR_NAME: &str = "sealane-operator";

/// A workload's role: the ROLE in `spiffe://CLUSTER/ROLE/NAME`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WorkloadRole {
    /// A control-plane node.
    Control,
    /// Relay nodes.
    Relay,
    /// The operator.
    Operator,
    /// Scheduled backups.
    Backup,
    /// The Job that restores a backup.
    Admin,
    /// The web console.
    Console,
}

impl WorkloadRole {
    /// Returns the role as it is written in the SPIFFE id.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Control => "control",
            Self::Relay => "relay",
            Self::Operator => "operator",
            Self::Backup => "backup",
            Self::Admin => "admin",
            Self::Console => "console",
        }
    }
}

/// A workload that needs a certificate, and the Secret in which that is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Workload {
    /// The workload's role.
    pub role: WorkloadRole,
    /// The workload's name, the last segment of `uri`.
    pub name: String,
    /// The SPIFFE id, `spiffe://CLUSTER/ROLE/NAME`.
    pub uri: String,
    /// DNS names in the certificate.
    pub dns: Vec<String>,
    /// The Secret that holds the certificate. Its ca.crt has the trusted CAs.
    pub secret: String,
    /// The entry of that Secret with the certificate.
    pub certificate_key: String,
    /// The entry of that Secret with the private key.
    pub key_key: String,
    /// With cert-manager: the name of the workload's Certificate, and of the Secret into which
    /// cert-manager writes tls.crt, tls.key and ca.crt.
    pub issued: String,
}

/// Returns the workloads that every cluster has: each control-plane node with an ordinal below
/// `ordinals`, the relay nodes (which share one), and the operator.
pub fn workloads(names: &Names, ordinals: u32) -> Vec<Workload> {
    let make = |role, name, secret, file: &str| workload(names, role, name, secret, file);
    let mut all: Vec<Workload> = (0..ordinals)
        .map(|n| {
            let name = names.control_pod(n);
            let file = name.clone();
            make(WorkloadRole::Control, name, names.control_identity(), &file)
        })
        .collect();
    all.push(make(WorkloadRole::Relay, names.relay(), names.relay_identity(), "tls"));
    all.push(make(WorkloadRole::Operator, OPERATOR_NAME.to_owned(), names.operator_identity(), "tls"));
    all
}

/// Returns [`workloads`], those of the backups and the console if the spec has them, and that of a
/// restore while it is in progress.
pub fn workloads_of(cluster: &ValidCluster, ordinals: u32) -> Vec<Workload> {
    let names = cluster.names();
    let mut all = workloads(names, ordinals);
    if cluster.spec().backup.is_some() {
        let name = names.backup();
        let secret = names.backup_identity();
        all.push(workload(names, WorkloadRole::Backup, name, secret, "tls"));
    }
    if cluster.active_restore().is_some() {
        let name = names.restore();
        let secret = names.restore_identity();
        all.push(workload(names, WorkloadRole::Admin, name, secret, "tls"));
    }
    if cluster.spec().console.is_some() {
        let name = names.console();
        let secret = names.console_identity();
        all.push(workload(names, WorkloadRole::Console, name, secret, "tls"));
    }
    all
}

/// Describes a workload whose certificate and key are `FILE.crt` and `FILE.key` in `secret`.
fn workload(names: &Names, role: WorkloadRole, name: String, secret: String, file: &str) -> Workload {
    let control = role == WorkloadRole::Control;
    Workload {
        role,
        uri: format!("spiffe://{}/{}/{name}", names.trust_domain(), role.as_str()),
        dns: control.then(|| CONTROL_SERVER_NAME.to_owned()).into_iter().collect(),
        certificate_key: format!("{file}.crt"),
        key_key: format!("{file}.key"),
        issued: match role {
            WorkloadRole::Operator => names.issued(&format!("{}-operator", names.cluster())),
            _ => names.issued(&name),
        },
        secret,
        name,
    }
}

/// A certificate's fingerprint and validity period. Times are seconds since the Unix epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertFacts {
    /// SHA-256 of its DER form, in hexadecimal digits.
    pub fingerprint: String,
    /// The start of the validity period.
    pub not_before: u64,
    /// The end of the validity period.
    pub not_after: u64,
}

impl CertFacts {
    /// Returns the renewal time, at two thirds of the validity period.
    pub fn renew_at(&self) -> u64 {
        let life = self.not_after.saturating_sub(self.not_before);
        self.not_before.saturating_add(life / 3 * 2)
    }
}

/// A workload's certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeafFacts {
    /// The certificate.
    pub cert: CertFacts,
    /// The fingerprint of the CA that signed it, or `None` if no known CA did.
    pub issuer: Option<String>,
    /// Whether it has the workload's URI and DNS names, and matches the stored private key.
    pub fits: bool,
}

/// The observed certificates of a [`Workload`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdentityFacts {
    /// The workload that they belong to.
    pub workload: Workload,
    /// The certificate in use, or `None` if it is missing or unreadable.
    pub leaf: Option<LeafFacts>,
    /// CAs in ca.crt of the same Secret.
    pub bundle: Vec<CertFacts>,
    /// With cert-manager: the certificate that it issued most recently.
    pub offered: Option<LeafFacts>,
    /// With cert-manager: the CAs in ca.crt of its Secret.
    pub cert_manager_cas: Vec<CertFacts>,
}

/// A trusted CA and its rotation timestamps, in seconds since the Unix epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Trust {
    /// The fingerprint of the CA's certificate.
    pub fingerprint: String,
    /// When it was first seen in the bundle of every workload that has a certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// Since when no workload has used a certificate from this CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unused_since: Option<u64>,
}

/// The observed content of the Secret NAME-ca.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuthorityFacts {
    /// The signing CA in tls.crt, if tls.key matches it.
    pub signing: Option<CertFacts>,
    /// The next CA in next.crt, if next.key matches it.
    pub next: Option<CertFacts>,
    /// The CAs in ca.crt.
    pub bundle: Vec<CertFacts>,
    /// The content of the trust annotation. Empty if it is missing or unreadable.
    pub trusted: Vec<Trust>,
}

/// The input of [`decide`](fn@decide).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertInput {
    /// The current time, in seconds since the Unix epoch.
    pub now: u64,
    /// `spec.certificates.issuer`.
    pub issuer: Issuer,
    /// Validity of a workload certificate, in seconds.
    pub validity: u64,
    /// Validity of a CA, in seconds.
    pub ca_validity: u64,
    /// Seconds until a changed Secret has reached all pods, usually [`SECRET_PROPAGATION_SECS`].
    pub mount: u64,
    /// The Secret NAME-ca, or the default value if it does not exist.
    pub authority: AuthorityFacts,
    /// One for each of [`workloads`].
    pub identities: Vec<IdentityFacts>,
}

/// A change to the certificate Secrets. Actions run in order. Each is self-contained, so the next
/// pass can continue if the operator dies between two.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CertAction {
    /// Create a CA, store it as tls.crt and tls.key of NAME-ca, and add it to ca.crt.
    CreateAuthority {
        /// The CA's expiry, in seconds since the Unix epoch.
        until: u64,
    },
    /// Create the next CA, store it as next.crt and next.key of NAME-ca, and add it to ca.crt.
    PrepareNext {
        /// The CA's expiry, in seconds since the Unix epoch.
        until: u64,
    },
    /// Make the next CA the signing one, by moving next.crt and next.key to tls.crt and tls.key in
    /// one write.
    PromoteNext,
    /// Issue a new key and certificate for a workload, from the CA that is signing at that point.
    Issue {
        /// The workload that gets the certificate.
        workload: Workload,
        /// The certificate's expiry, in seconds since the Unix epoch. Never later than the CA's.
        until: u64,
    },
    /// Copy tls.crt and tls.key of cert-manager's Secret to the workload's.
    Copy {
        /// The workload that gets the certificate.
        workload: Workload,
    },
}

/// The overall state of the certificates, for the condition CertificatesReady.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CertState {
    /// All certificates exist and are valid.
    Ready,
    /// All certificates are usable, and some are being replaced.
    Rotating(String),
    /// Some certificates do not exist yet.
    Missing(String),
    /// A problem needs an administrator's attention.
    Problem(String),
}

/// The certificate changes to make in one reconciliation pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertPlan {
    /// The actions to run, before the CA bundles are written.
    pub actions: Vec<CertAction>,
    /// The CAs to write, in this order, to the trust annotation and to ca.crt of NAME-ca and of
    /// every identity Secret. A CA that one of the actions creates is appended, without timestamps.
    pub trusted: Vec<Trust>,
    /// State after the actions.
    pub state: CertState,
    /// The latest time for the next decision, in seconds since the Unix epoch.
    pub recheck_at: u64,
    /// The expiry of the signing CA.
    pub ca_not_after: Option<u64>,
    /// The earliest expiry among the workload certificates.
    pub workload_not_after: Option<u64>,
}

/// The state of the SMTP server certificate, in the Secret that `spec.relay.certificate` names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerCertFacts {
    /// The relay nodes obtain it by ACME, so the operator does not see it.
    Acme,
    /// There is no such Secret.
    Missing,
    /// The Secret has no certificate with a matching key, for this reason.
    Unusable(String),
    /// The Secret has a certificate with a matching key.
    Present {
        /// The certificate.
        cert: CertFacts,
        /// Whether it is valid for `spec.relay.hostname`.
        matches_hostname: bool,
    },
}
