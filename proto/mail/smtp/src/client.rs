//! The client session: one connection to a next hop, any number of transactions.
mod capabilities;
mod failure;
mod limits;
mod login;
mod replies;
mod session;
mod stuffing;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "tests")]
mod tests;
mod transaction;

pub use capabilities::Capabilities;
pub use failure::{Failure, RecipientOutcome};
pub use limits::Limits;
pub use login::{Login, Secret};
pub use session::{Action, Awaited, ClientConfig, ClientSession, PeerKind};
pub use stuffing::DotStuffer;
pub use transaction::{Needs, Recipient, Transaction};
