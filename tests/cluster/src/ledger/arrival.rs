//! Parses and verifies the messages that arrived at the sink.

use std::collections::HashMap;

use anyhow::{Result, ensure};
use sha2::{Digest, Sha256};

use super::{Entry, Offer, TOKEN_HEADER};
use crate::sink::{Received, check_trace};

/// The number of lines at the start of a message that are searched for the queue id.
const TRACE: usize = 8;

/// One file of the sink, as far as the ledger cares.
#[derive(Debug, Clone)]
pub(super) enum Arrival {
    /// A DSN, recognised by its null reverse-path.
    Dsn(Dsn),
    NoToken,
    Message {
        token: String,
        reverse_path: String,
        recipients: Vec<String>,
        bytes: Vec<u8>,
        at_ms: u64,
        bare_line_ends: bool,
        tls: bool,
    },
    /// A message that has been verified, so its content is no longer kept.
    Checked {
        token: String,
        /// The message's id in the queue, or empty if its Received field has none.
        queue_id: String,
        recipients: Vec<String>,
        /// When it came, by the clock of the sink.
        at_ms: u64,
        problem: Option<String>,
    },
}

impl Arrival {
    pub(super) fn is_valid(&self) -> bool {
        matches!(self, Self::Dsn(_) | Self::Checked { problem: None, .. })
    }
}

/// The fields of a DSN. A missing field is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Dsn {
    /// The DSN's own Message-ID, which identifies a duplicate delivery of the same DSN.
    pub(super) id: String,
    /// The queue's id of the message that failed.
    pub(super) original: String,
    /// The ledger token of the failed message, from its returned header.
    pub(super) token: String,
    /// Recipients that failed.
    pub(super) failed: Vec<String>,
    /// The envelope recipients of the DSN.
    pub(super) to: Vec<String>,
}

impl Dsn {
    pub(super) fn read(bytes: &[u8], to: &[String]) -> Self {
        let text = String::from_utf8_lossy(bytes);
        let all = |name: &str| -> Vec<String> {
            let lines = text.lines().filter_map(|line| line.strip_prefix(name));
            lines.map(|value| value.trim().to_owned()).collect()
        };
        let first = |name: &str| all(name).into_iter().next().unwrap_or_default();
        Self {
            id: first("Message-ID:"),
            original: first("X-Sealane-Message-Id:"),
            token: first(TOKEN_HEADER),
            failed: all("Final-Recipient: rfc822;"),
            to: to.to_owned(),
        }
    }
}

pub(super) fn arrival(received: &Received) -> Result<Arrival> {
    let envelope = &received.envelope;
    let bytes = received.bytes()?;
    if envelope.reverse_path.is_empty() {
        let dsn = Dsn::read(&bytes, &envelope.recipients);
        return Ok(Arrival::Dsn(dsn));
    }
    let Some(token) = token(&bytes) else {
        return Ok(Arrival::NoToken);
    };
    Ok(Arrival::Message {
        token,
        reverse_path: envelope.reverse_path.clone(),
        recipients: envelope.recipients.clone(),
        at_ms: envelope.received_at_ms,
        bare_line_ends: envelope.bare_line_ends,
        tls: !envelope.tls_version.is_empty(),
        bytes,
    })
}

pub(super) fn check(arrival: Arrival, entries: &HashMap<String, Entry>) -> Arrival {
    let Arrival::Message { token, reverse_path, recipients, bytes, at_ms, bare_line_ends, tls } = arrival else {
        return arrival;
    };
    let problem = entries.get(&token).and_then(|entry| {
        let offer = &entry.offer;
        if bare_line_ends {
            return Some("bare CR or LF".to_owned());
        }
        if !tls {
            return Some("came in clear".to_owned());
        }
        if reverse_path != offer.reverse_path || !recipients.iter().all(|one| offer.recipients.contains(one)) {
            return Some(format!("envelope <{reverse_path}> {recipients:?}"));
        }
        check_content_after_trace(&bytes, offer).err().map(|error| error.to_string())
    });
    Arrival::Checked { token, queue_id: queue_id(&bytes), recipients, at_ms, problem }
}

/// Extracts the queue id, which has its own line in Sealane's Received field.
fn queue_id(bytes: &[u8]) -> String {
    let mut lines = bytes.split(|byte| *byte == b'\n').take(TRACE);
    let id = lines.find_map(|line| line.strip_prefix(b"\tid "));
    let id = String::from_utf8_lossy(id.unwrap_or_default()).into_owned();
    id.trim_end().trim_end_matches(';').to_owned()
}

/// The token of a message, if it carries one.
#[must_use]
pub fn token(bytes: &[u8]) -> Option<String> {
    let at = bytes.windows(TOKEN_HEADER.len()).position(|window| window == TOKEN_HEADER.as_bytes())?;
    let rest = bytes.get(at + TOKEN_HEADER.len()..)?;
    let end = rest.iter().position(|byte| byte.is_ascii_whitespace())?;
    Some(String::from_utf8_lossy(rest.get(..end)?).into_owned())
}

/// Checks that `bytes` are trace headers and then exactly the content of the offer.
///
/// # Errors
/// When the content differs. The error says how.
pub fn check_content_after_trace(bytes: &[u8], offer: &Offer) -> Result<()> {
    ensure!(bytes.len() > offer.bytes, "{} bytes arrived of {}", bytes.len(), offer.bytes);
    let (trace, content) = bytes.split_at(bytes.len() - offer.bytes);
    let digest: [u8; 32] = Sha256::digest(content).into();
    ensure!(digest == offer.sha256, "content differs");
    check_trace(trace)
}
