//! The custom resources `RelayCluster` and `RelayPolicy`, API version `sealane.io/v1alpha1`.
//!
//! The crate is pure. It has the types, their defaults, and the CEL rules that the API server
//! checks; `sealane-plan` checks what CEL cannot express. [`crds`] returns the definitions to
//! install. Their schemas are structural and contain every default, so a stored resource is fully
//! explicit.
//!
//! Field names are a public interface. `tests/golden.rs` shows how a change to a type affects
//! users.
#![forbid(unsafe_code)]
#![expect(unreachable_pub, reason = "KubeSchema copies each struct, with its visibility, into a function")]
#![expect(clippy::duplicated_attributes, reason = "columns of the same type in one attribute are no repetition")]

mod backup;
mod backup_job;
mod cluster;
mod console;
mod control_plane;
mod ip_family;
mod names;
mod pod_template;
mod policy;
mod relay;
mod restore;
mod schema;
mod settings;
mod status;
mod trace_log;

pub use backup::{Backup, BackupStatus};
pub use backup_job::{BackupJob, S3Location, WebIdentity};
pub use cluster::{RelayCluster, RelayClusterSpec};
pub use console::{Console, ConsoleGroup, ConsoleOidc, ConsoleRole};
pub use control_plane::{ControlPlane, OnScaleDown, Spread, Storage};
pub use ip_family::IpFamily;
pub use names::{SecretKey, SecretName, condition, reason};
pub use pod_template::{KubernetesObject, PodTemplate, RunAs};
pub use policy::{
    ClusterRef, DocumentKind, PolicyDocument, PolicyOwnership, RelayPolicy, RelayPolicySpec, RelayPolicyStatus,
    ReleaseRef,
};
pub use relay::{
    Acme, Autoscaling, ClientAddress, Expose, ExposeType, ListenerName, Listeners, NodePorts, PublicCertificate, Relay,
    RelayCertificate,
};
pub use restore::{Restore, RestorePhase, RestoreStatus};
pub use settings::{
    CertManager, Certificates, Issuer, IssuerRef, LogFormat, Monitoring, NetworkPolicySettings, PullPolicy, Signal,
    Telemetry,
};
pub use status::{CertificateTimes, MemberStatus, QueueStatus, RelayClusterStatus};
pub use trace_log::{ServiceType, TraceLog, TracePublication, Witness};

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;

/// API group of both kinds.
pub const GROUP: &str = "sealane.io";
/// The only API version.
pub const VERSION: &str = "v1alpha1";
/// The optional finalizer with which the deletion of a RelayCluster waits for its relay nodes.
pub const FINALIZER: &str = "sealane.io/cleanup";

/// Returns both CustomResourceDefinitions, ready to install.
pub fn crds() -> Vec<CustomResourceDefinition> {
    [RelayCluster::crd(), RelayPolicy::crd()].into_iter().map(schema::tidy).collect()
}
