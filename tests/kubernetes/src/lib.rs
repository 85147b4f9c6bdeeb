#![forbid(unsafe_code)]
//! A Kubernetes cluster for one test: a real API server and real controllers, and a simulated
//! kubelet that starts local processes.
//!
//! ```text
//!   helm, kubectl, operator ──▶ kube-apiserver ──▶ etcd
//!                                    ▲   ▲
//!        kube-controller-manager ────┘   └──── Kubelet: binds pods and volumes, starts the real binaries,
//!   (StatefulSets, Deployments, garbage)       probes them, stops them, says so in the pods' status
//! ```
//!
//! [`Cluster::start`] starts the servers on free ports, and [`Kubelet::start`] runs the pods. A
//! container is a binary from `target/`, a volume is a folder, a mounted Secret is a set of files
//! that follow its changes, and a `.svc` name is a loopback port. The API server's validation and
//! admission apply, but a pod's restrictions are not enforced at run time.
//!
//! `make test-k8s` builds the Kubernetes binaries ([`assets`]). This crate depends on no crate of
//! the product.

mod addresses;
mod api;
pub mod assets;
pub mod cert_manager;
mod cluster;
pub mod golden;
mod kubelet;
pub mod lint;
pub mod mail;
pub mod manifests;
pub mod membership;
mod pki;

pub use addresses::Directory;
pub use api::{Api, Refused};
pub use cluster::Cluster;
pub use kubelet::{Kubelet, Scope};
