//! Fetches the page of a message from a cluster.
use crate::{Verified, VerifyError, page::write_unsigned, verify};
use sealane_cluster_admin::{CallError, Cluster};
use sealane_evidence::{Keys, note};
use sealane_types::MessageId;
use sealane_wire::v1;

/// A page, as a cluster gave it.
#[derive(Debug, Clone)]
pub struct Fetched {
    /// The page. It must be saved or served unchanged, or its signature breaks.
    pub html: String,
    /// What it establishes.
    pub verified: Verified,
    /// Whether an outcome still waits for its time stamp, so that a later page will prove more.
    pub is_timestamp_pending: bool,
    /// The nodes that did not answer.
    pub unreached: Vec<v1::UnreachedNode>,
}

/// Why there is no page.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The call was refused, or no replica of the message's shard answered.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The cluster has no history of the message.
    #[error("{0} is not known: it was never accepted, or its history has expired (history.keep, history.messages)")]
    Unknown(MessageId),
    /// The message has no such recipient. Nothing tells whether it had one that was forgotten.
    #[error("{0} was no recipient of the message, or has been forgotten since")]
    NotARecipient(String),
    /// The cluster's answer fails verification.
    #[error("the cluster's answer is not a valid proof: {0}")]
    Invalid(#[from] VerifyError),
}

/// Fetches and verifies the page of a message. A non-empty `recipient` restricts it to that one. With
/// `decryption` it says what became of encrypted content.
///
/// # Cancel safety
/// Cancel safe: nothing is changed.
pub async fn fetch(cluster: &Cluster, id: MessageId, recipient: &str, decryption: bool) -> Result<Fetched, FetchError> {
    let without_dot = recipient.strip_suffix('.').filter(|r| r.contains('@'));
    let recipient = without_dot.unwrap_or(recipient);
    let request =
        v1::OpenEvidenceRequest { id: id.to_string(), recipient: recipient.to_owned(), page: true, decryption };
    let (reply, unreached) = cluster.open_evidence_with(&request).await?;
    if reply.delivery.is_empty() {
        return Err(FetchError::Unknown(id));
    }
    let html = if reply.page.is_empty() { of_older_node(&reply).ok_or(VerifyError::Changed)? } else { reply.page };
    let verified = verify(html.as_bytes(), None)?;
    if verified.statement.recipients.is_empty() {
        return Err(FetchError::NotARecipient(recipient.to_owned()));
    }
    Ok(Fetched { html, verified, is_timestamp_pending: reply.pending_timestamps > 0, unreached })
}

/// Makes a page from the signed statement alone.
pub(crate) fn of_older_node(reply: &v1::OpenEvidenceReply) -> Option<String> {
    let keys = Keys::parse(&reply.key).ok()?;
    let (text, key) = note::open(&reply.delivery, &keys)?;
    let signature = reply.delivery.trim_end().rsplit(' ').next()?;
    let signature = data_encoding::BASE64.decode(signature.as_bytes()).ok()?;
    // In a note, the key's hash of four bytes precedes the signature.
    Some(write_unsigned(text, signature.get(4..)?, key))
}
