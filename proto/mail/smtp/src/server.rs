//! The server session.
mod chunk;
mod config;
mod data;
mod events;
mod line_end;
mod session;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub use config::{Listener, ServerConfig};
pub use events::{Action, AuthOutcome, BodyOutcome, Event, Mechanism, Phase, Refused, Secret, Verdict};
pub use session::ServerSession;
