//! The two shares of the spool that each account has: one for mail that waits, and one for refused mail.
//!
//! So a program whose mail is always refused does not stop the account's other mail. A relay may refuse more than the second
//! share holds. That mail has been acknowledged, so it stays, and the excess counts towards the first.
use crate::{
    config::Limits,
    envelope::Envelope,
    failure::{Exit, Failure},
};

/// An amount of mail.
#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    messages: usize,
    bytes: u64,
}

/// Checks that a `new` message has room beside the `present` ones of its owner. Each comes with its size in bytes.
pub(super) fn admit<'a>(
    limits: &Limits,
    present: impl Iterator<Item = (&'a Envelope, u64)>,
    new: (&'a Envelope, u64),
) -> Result<(), Failure> {
    let (mut waiting, mut refused) = (Usage::default(), Usage::default());
    for (envelope, bytes) in present.chain([new]).filter(|(envelope, _)| !envelope.is_notice) {
        let usage = if envelope.pending.is_empty() { &mut refused } else { &mut waiting };
        *usage = Usage { messages: usage.messages + 1, bytes: usage.bytes + bytes };
    }
    let excess = Usage {
        messages: refused.messages.saturating_sub(limits.refused_per_user),
        bytes: refused.bytes.saturating_sub(limits.refused_size_per_user.0),
    };
    let (envelope, _) = new;
    let (has_room, share) = if envelope.pending.is_empty() {
        (excess.messages == 0 && excess.bytes == 0, "its share for refused mail")
    } else {
        let has_room = waiting.messages + excess.messages <= limits.messages_per_user
            && waiting.bytes + excess.bytes <= limits.size_per_user.0;
        (has_room || envelope.is_notice, "its share of the spool")
    };
    let name = &envelope.owner.name;
    if has_room {
        Ok(())
    } else {
        Err(Exit::TempFail.because(format!("the account {name} has used up {share}: see mailq")))
    }
}
