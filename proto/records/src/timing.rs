//! Delivery deadlines (DELIVERBY, RFC 2852) and future release (RFC 4865) in an envelope.
use crate::v1;
use sealane_types::Notify;

impl v1::Envelope {
    /// Returns the time at which the message bounces if undelivered, from BY with mode R (RFC 2852
    /// section 4), in milliseconds since 1970.
    pub fn bounce_at_ms(&self) -> Option<u64> {
        let by = self.deliver_by.as_ref().filter(|by| !by.notify);
        by.map(|by| by.at_ms)
    }

    /// Whether the sender may get a "relayed" DSN for this recipient (RFC 3461 section 5.2.2, RFC
    /// 2852 section 4.1.4).
    pub fn wants_relayed_dsn(&self, recipient: &v1::Recipient) -> bool {
        let notify = Notify::from_bits(recipient.notify);
        notify.on_success() || self.deliver_by.is_some() && notify != Notify::NEVER
    }
}

impl v1::MessageRecord {
    /// Returns the earliest delivery time in milliseconds since 1970, or 0 for none (RFC 4865).
    pub fn release_at_ms(&self) -> u64 {
        self.envelope.as_ref().map_or(0, |e| e.release_at_ms)
    }

    /// Returns the start of the message's lifetime: its enqueue or release time, whichever is
    /// later.
    pub fn begins_at_ms(&self) -> u64 {
        self.enqueued_at_ms.max(self.release_at_ms())
    }
}
