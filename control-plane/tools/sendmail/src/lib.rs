//! `sendmail`, `mailq` and `newaliases` for cron, PHP and other programs, and the spool behind them.
//!
//! ```text
//! sendmail ──Unix socket──► service ──compose──► spool ──► relay ──TLS──► a relay node
//!     └───────── no socket, as in a container ──compose──────┘
//! ```
//!
//! The entry point is [`run`]. `compose` makes all decisions about a message, and does no I/O. [`sidecar`] offers the
//! same connection to programs that speak SMTP without TLS. This is not a mail server: it has no mailboxes, looks
//! up no MX record, and talks only to the configured relays.
//!
//! - `sendmail` has no privileges, and the service trusts nothing that it sends. The kernel names the user.
//! - The service replies only after the message and its directory entry have been synced.
//! - A message is composed once. Each attempt sends the same bytes, so `deduplicate` recognises a retry. Each
//!   message has a trace field with its own id, so two calls are never taken for one.
//! - A message that cannot be composed is kept as it came, and a retry composes it for its own account.
//! - A message leaves the spool only when a relay has accepted it for all recipients, or when it is deleted.
//! - Nothing in the aliases file is run or written to.
#![forbid(unsafe_code)]

mod backlog;
mod command;
mod compose;
mod config;
mod envelope;
mod failure;
pub mod fuzzing;
mod machine;
mod protocol;
mod relay;
mod service;
mod session;
pub mod sidecar;
mod spool;

pub use backlog::{Backlog, SpoolState, Spooled, backlog};
pub use command::{Program, USAGE, run};
pub use config::DEFAULT_PATH as CONFIG_PATH;
pub use protocol::Others;
