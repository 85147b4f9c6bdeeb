//! Sender authentication (SPF, DKIM, DMARC and ARC) and external content filters for incoming mail.
//!
//! ```text
//!  message ──▶ Evidence ──▶ Checker: SPF, DKIM, ARC, then DMARC ──▶ Report ─┬─▶ findings, for Authentication-Results
//!              (header,        (asks DNS, each part with a deadline)        ├─▶ facts, by name
//!              body hashes)                                                 └─▶ refusal, if the author's domain wants it
//!  message, facts ──▶ Hook: a milter, rspamd, or any program that speaks JSON ──▶ Verdict
//!  recipient ──▶ PolicyService ──▶ PolicyAction
//! ```
//!
//! RFC 7208 (SPF), 6376, 8301 and 8463 (DKIM), 9989 (DMARC), 8617 (ARC), 8601 (how results are
//! written). A look-up that fails never refuses mail. The body is not kept.
//!
//! [`Preflight`] applies the same code to our own domains without a message, for `sealane doctor`.
//!
//! SPF and DMARC are evaluated here; mail-auth reads and verifies DKIM signatures and ARC seals.
//! Every DNS query goes through the relay's one [`sealane_next_hop::Resolver`].
#![forbid(unsafe_code)]

mod arc;
mod checker;
mod dkim;
mod dmarc;
mod domain;
mod evidence;
mod finding;
#[doc(hidden)]
pub mod fuzzing;
mod hook;
mod preflight;
mod report;
mod rsa;
mod spf;
mod verifier;

pub use checker::{Checker, Session};
pub use dmarc::{DmarcResult, Policy as DmarcPolicy, report_addresses};
pub use evidence::{Evidence, TooLong};
pub use finding::{Facts, Finding};
pub use hook::{
    Change, Hook, HookError, LastFailure, Mail, MilterSession, Operation, PolicyAction, PolicyService, PolicySession,
    Protocol, Reserve, Sent, Settings, Value, Verdict, probe_hook,
};
pub use preflight::{KeyDefect, Preflight};
pub use report::Report;
pub use spf::SpfResult;
