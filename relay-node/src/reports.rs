//! TLS reports (RFC 8460) and DMARC reports (RFC 9990). The relay counts its TLS sessions with other
//! domains and the mail that arrives in their name, and sends reports to the domains that request them.
//! It also reads the reports that others send about our domains.
//!
//! ```text
//!  delivery ─▶ Sessions ─────┬─ upload, every minute ─▶ control plane ─a day later─▶ one relay ─▶ send
//!  accept ───▶ DmarcCounter ─┘
//!  accept ─▶ Inbox ─▶ read ─▶ control plane ─▶ `sealane tls report`, `sealane dmarc report`
//! ```
//!
//! Counts are discarded unless there is an active DKIM key to sign their reports.
mod dmarc_counter;
mod inbox;
mod read;
mod send;
mod sessions;
mod store;
mod task;
mod upload;

pub(crate) use dmarc_counter::DmarcCounter;
pub(crate) use inbox::{Inbox, Reading};
pub(crate) use sessions::Sessions;
pub(crate) use task::{Context, run};
#[cfg(test)]
pub(crate) use {inbox::Arrived, read::keep, send::send_due, store::Store, upload::Uploader};
