//! The key under which the scheduler queues a message: whose mail it is, and which relays may get it.
use prost::Message;
use sealane_scheduler::SenderKey;
use sealane_state_machine::queries::StoredMessage;
use sealane_wire::{
    Origin, domain_of, gates,
    v1::recipient_record::State,
    versions::{ENVELOPE, UNANNOUNCED_RELAY_VERSION},
};

pub(super) fn key(m: &StoredMessage) -> SenderKey {
    let submitter = m.record.entry.as_ref().map_or("", |e| e.submitter.as_str());
    let mut key = SenderKey::of_submitter(submitter);
    key.is_own_bulk = m.record.entry.as_ref().and_then(|e| e.origin()).is_some_and(Origin::is_bulk);
    key.is_suspect = m.recipients.iter().any(|r| r.dead_holders > 0 && r.state() == State::Waiting);
    let Some(envelope) = &m.record.envelope else {
        return key;
    };
    if submitter.is_empty() {
        key.domain = domain_of(&envelope.reverse_path);
    }
    let mut version = ENVELOPE.newest(&envelope.encode_to_vec()).version;
    // An older relay would deliver the decrypted content that a hook has refused or deferred.
    let mut replies = m.recipients.iter().flat_map(|r| &r.last_reply);
    if replies.any(|reply| reply.is_secret) {
        version = version.max(gates::QUARANTINE);
    }
    // Every relay counts as having the lower versions, so their mail shares one queue.
    if version > UNANNOUNCED_RELAY_VERSION {
        key.needed_version = version;
    }
    key
}
