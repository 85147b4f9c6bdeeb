//! The sender's SMTPUTF8, DELIVERBY and MT-PRIORITY requests, adapted to the current time and to
//! the next hop's extensions.
use crate::queue::lease::{Envelope, Lease};
use bytes::Bytes;
use sealane_runtime::world;
use sealane_smtp::{DeliverBy, client::Capabilities};
use sealane_types::Mailbox;

/// Returns whether the transaction with this hop needs SMTPUTF8. With `sends_utf8_header`, a hop
/// without it gets a message with an ASCII envelope like any other 8-bit message. That departs from
/// RFC 6531 section 3.2, but encoding the header instead would break its signatures.
pub(crate) fn needs_smtputf8(envelope: &Envelope, offers: Capabilities, sends_utf8_header: bool) -> bool {
    let recipients = envelope.recipients.iter().map(|r| &r.mailbox);
    let mut addresses = recipients.chain(envelope.reverse_path.mailbox());
    envelope.parameters.smtputf8 && (offers.smtputf8 || !sends_utf8_header || addresses.any(Mailbox::is_international))
}

/// Returns the BY parameter for the next hop, with the time that remains until the deadline (RFC
/// 2852 section 4.1.4).
pub(crate) fn time_left(envelope: &Envelope) -> Option<DeliverBy> {
    let by = envelope.parameters.deliver_by.as_ref()?;
    let at = i64::try_from(by.at_ms).unwrap_or(i64::MAX);
    let seconds = at.saturating_sub_unsigned(world::now_ms()) / 1000;
    Some(DeliverBy { seconds, notify: by.notify, trace: by.trace })
}

/// Returns whether DELIVERBY requires a "relayed" DSN for this hop: the sender set the trace flag,
/// or wants to be notified of lateness and the next hop lacks DELIVERBY (RFC 2852 sections 4.1.4
/// and 4.1.4.2).
pub(crate) fn requires_relayed_dsn(envelope: &Envelope, offers: Capabilities) -> bool {
    let by = envelope.parameters.deliver_by.as_ref();
    by.is_some_and(|by| by.trace || by.notify && offers.deliver_by.is_none())
}

/// Returns the header fields to prepend: the signatures, and an MT-Priority field if the next hop
/// lacks the MT-PRIORITY extension (RFC 6758).
pub(crate) fn fields(lease: &Lease, signatures: Bytes, offers: Capabilities) -> Bytes {
    if lease.envelope.parameters.priority == 0 || lease.content.priority_in_header || offers.priority {
        return signatures;
    }
    let field = format!("MT-Priority: {}\r\n", lease.envelope.parameters.priority);
    [field.as_bytes(), &signatures].concat().into()
}
