//! The web console: HTML pages that are rendered on the server from the admin calls.
//!
//! It stores nothing but sessions, in memory, and decides nothing about access: each call is made
//! in a person's name, and the control plane enforces that person's role and limits.
//!
//! ```text
//! browser ─► server ─► guard ──────┬─► assets
//!            limits    Host, Origin├─► login ─────────► a one-time link, or OpenID Connect
//!            TLS       headers     └─► authenticate ──► pages ──► Visit ──► control plane
//!                                      session, CSRF
//! ```
//!
//! - [`run_local`] serves one person on loopback, with that person's own identity.
//! - [`run_service`] serves a team over HTTPS, with an identity of the role `console`.
//! - [`page`] has what the handler of a page takes and returns, and [`ui`] what its template shows.
//!   `pages/cluster.rs` is an example, and `templates/ui.html` lists the components.
//!
//! These rules hold throughout:
//!
//! - A GET request for a page changes nothing. Any other request reaches a page only with its
//!   session's CSRF token.
//! - A client without a session leaves no state behind, so it cannot displace anybody's.
//! - All markup comes from templates, which escape what they insert. None has an inline script or
//!   style, because the Content Security Policy forbids both.
#![forbid(unsafe_code)]

mod assets;
mod config;
mod cookies;
mod dns;
mod local;
mod login;
mod members;
pub mod page;
mod pages;
mod router;
mod secret;
mod service;
mod session;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
pub mod ui;

pub use config::{ConsoleConfig, Hostname, check_files};
pub use dns::DnsSettings;
pub use local::run_local;
pub use service::run_service;
