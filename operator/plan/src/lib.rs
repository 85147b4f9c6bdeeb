//! The operator's decision logic. It is pure: it uses no clock, randomness or API server, so the
//! same input always gives the same output.
//!
//! ```text
//!   RelayCluster ──► validate::validate ──► ValidCluster
//!                                              │
//!   Observed ────────► plan::plan ──► Plan ────┤   one step at most
//!   certs::CertInput ► certs::decide ─► what to issue, which CAs to trust
//!   RelayPolicies ───► policy::merge ─► documents, or who is to blame
//!   spec.restore ────► restore::decide ► its phase, and what to do with its Job
//!   a user's request ► users::* ──────► the role and name of a certificate
//!                                              ▼
//!                                     build::build ──► Children, to be applied
//!                                     conditions::*  ──► status
//! ```
//!
//! # A reconciliation pass
//!
//! 1. Run [`validate`](validate::validate). An invalid spec sets the condition
//!    Degraded=True/Invalid, and nothing is built from it.
//! 2. Observe the cluster, and call [`plan::plan`].
//! 3. Call [`certs::decide`], and run its actions in order.
//! 4. Call [`build::build`] with [`Plan::build_input`](plan::Plan::build_input), and apply all
//!    objects.
//! 5. Perform the [`PlanStep`](plan::PlanStep). `CreateControlPlane`, `RaiseReplicas` and
//!    `LowerReplicas` need nothing beyond applying the StatefulSet in step 4.
//! 6. Compute the [`conditions`], and write the status.
//!
//! # Invariants
//!
//! - A pass takes at most one step, and none while the previous step is in progress.
//! - A ready member is never stopped if that would leave a group without a majority of ready
//!   voters. The exception is a replication factor of 1, where the spec accepts an outage during a
//!   restart.
//! - The StatefulSet shrinks only by its highest ordinal, and only if that member is `removed` or
//!   never joined.
//! - A volume is deleted only if at least one member has had its name, and all such members are
//!   `removed`.
#![forbid(unsafe_code)]

pub mod backup;
pub mod build;
pub mod certs;
pub mod conditions;
mod file_reference;
pub mod jobs;
pub mod lost_addresses;
pub mod names;
pub mod observed;
pub mod plan;
mod pod_additions;
pub mod policy;
pub mod quantity;
pub mod restore;
pub mod service_certificate;
mod trace_log;
pub mod users;
pub mod validate;
pub mod volume_key;

pub use names::Names;
pub use observed::Observed;
pub use plan::{Plan, PlanStep, plan};
pub use validate::{SpecError, ValidCluster, observation_only, validate};
