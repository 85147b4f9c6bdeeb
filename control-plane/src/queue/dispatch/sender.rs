//! The key under which the scheduler queues a message: whose mail it is, and which relays may get it.
use super::suspects;
use prost::Message;
use sealane_scheduler::SENDER_QUALIFIER;
use sealane_state::queries::StoredMessage;
use sealane_wire::{
    domain_of,
    versions::{ENVELOPE, UNANNOUNCED_RELAY_VERSION},
};

/// The prefix that marks a key as a domain. No submitter's name contains it.
const DOMAIN: char = '\0';
/// The cluster version from which relays inspect what they decrypt.
const QUARANTINE_VERSION: u32 = 12;

/// Returns the key by which the scheduler shares capacity fairly: the submitter's name or, without
/// one, the domain of the reverse-path. If a relay could be too old for the envelope, the key also has
/// the cluster version that it needs.
pub(super) fn key(m: &StoredMessage) -> String {
    let submitter = m.record.entry.as_ref().map_or("", |e| e.submitter.as_str());
    let Some(envelope) = &m.record.envelope else {
        return submitter.to_owned();
    };
    let name = match submitter {
        "" => format!("{DOMAIN}{}", domain_of(&envelope.reverse_path)),
        submitter => submitter.to_owned(),
    };
    let version = ENVELOPE.newest(&envelope.encode_to_vec()).version;
    // An older relay would deliver the decrypted content that a hook has refused or deferred.
    let mut replies = m.recipients.iter().flat_map(|r| &r.last_reply);
    match replies.any(|reply| reply.is_secret) {
        true => qualified(name, version.max(QUARANTINE_VERSION)),
        false => qualified(name, version),
    }
}

/// Adds a cluster version to a key, unless every relay counts as having it.
pub(super) fn qualified(name: String, version: u32) -> String {
    match version > UNANNOUNCED_RELAY_VERSION {
        true => format!("{name}{SENDER_QUALIFIER}{version}"),
        false => name,
    }
}

/// Returns the submitter's name in a key, or an empty string if the key is a domain.
pub(super) fn submitter(key: &str) -> &str {
    let name = suspects::unmarked(key).split(SENDER_QUALIFIER).next();
    name.filter(|name| !name.starts_with(DOMAIN))
        .unwrap_or_default()
}

/// Returns the cluster version that the mail of a key needs, or 0 if any relay may get it.
pub(super) fn needed_version(key: &str) -> u32 {
    let qualifier = key.rsplit_once(SENDER_QUALIFIER);
    qualifier
        .and_then(|(_, version)| version.parse().ok())
        .unwrap_or(0)
}
