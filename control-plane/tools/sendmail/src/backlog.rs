//! What the spool holds, for `sealane doctor`.
use crate::{
    command::{call_service, socket_path},
    machine,
    protocol::{Listed, Others, Request, Success},
    spool::blocking,
};
use std::{path::PathBuf, time::Duration};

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

/// The mail that `sendmail` has not passed on, or will not.
#[derive(Debug, Default)]
pub struct Backlog {
    /// The messages that `mailq` shows to this account, oldest first.
    pub messages: Vec<Spooled>,
    pub others: Others,
    /// The `.forward` files, none of which is followed.
    pub forward_files: Vec<PathBuf>,
}

/// Asks the spool. A machine without one has no backlog.
///
/// # Cancel safety
/// It changes nothing.
pub async fn backlog() -> Result<Backlog, String> {
    let socket = socket_path();
    if !socket.exists() {
        return Ok(Backlog::default());
    }
    let (messages, others) = match call_service(&socket, &Request::List, &[], TIMEOUT).await.map_err(|f| f.text)?.0 {
        Success::Listing(messages) => (messages, Others::default()),
        Success::PartialListing(messages, others) => (messages, others),
        Success::Done | Success::Sent(_) => return Err("the spool has sent no listing".to_owned()),
    };
    let forward_files = blocking(machine::forward_files).await.found;
    Ok(Backlog { messages: messages.into_iter().map(Spooled::from).collect(), others, forward_files })
}
