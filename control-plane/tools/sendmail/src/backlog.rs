//! What the spool holds, for `sealane doctor`.
use crate::{
    command::{call_service, socket_path},
    protocol::{Listed, Request, Success},
};
use std::time::Duration;

/// Timeout for the listing, which includes the start of the service.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Why a message is still in the spool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpoolState {
    /// No relay has accepted it yet.
    Waiting,
    /// It was refused for at least one recipient.
    Refused,
    /// Its file cannot be read.
    Unreadable,
}

/// A message in the spool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Spooled {
    pub id: String,
    pub state: SpoolState,
    /// When it was handed in, in milliseconds since the epoch. 0 if it is unreadable.
    pub arrived_ms: u64,
    /// The refusal or the last failure, which may quote a relay. Empty before the first attempt.
    pub reason: String,
}

impl From<Listed> for Spooled {
    fn from(listed: Listed) -> Self {
        let (state, reason) = match listed.envelope.as_ref().map(|envelope| envelope.refused.first()) {
            None => (SpoolState::Unreadable, listed.reason),
            Some(None) => (SpoolState::Waiting, listed.reason),
            Some(Some(refusal)) => (SpoolState::Refused, Some(refusal.reply.clone())),
        };
        let arrived_s = listed.envelope.and_then(|envelope| u64::try_from(envelope.arrived_s).ok());
        Self {
            id: listed.id.to_string(),
            state,
            arrived_ms: arrived_s.unwrap_or_default().saturating_mul(1000),
            reason: reason.unwrap_or_default(),
        }
    }
}

/// Returns the messages that `mailq` shows to this account, oldest first. A machine without a spool has none.
///
/// # Cancel safety
/// It changes nothing.
pub async fn spooled() -> Result<Vec<Spooled>, String> {
    let socket = socket_path();
    if !socket.exists() {
        return Ok(Vec::new());
    }
    match call_service(&socket, &Request::List, &[], TIMEOUT).await.map_err(|failure| failure.text)? {
        (Success::Listing(messages), _) => Ok(messages.into_iter().map(Spooled::from).collect()),
        (Success::Done, _) => Err("the spool has sent no listing".to_owned()),
    }
}
