//! What a lease repeats of its message's envelope.
use crate::v1;

impl v1::Lease {
    /// Returns a lease with all that delivery needs of an envelope, apart from its recipients.
    pub fn of(envelope: &v1::Envelope) -> Self {
        Self {
            reverse_path: envelope.reverse_path.clone(),
            body_type: envelope.body_type,
            envid: envelope.envid.clone(),
            long_lines: envelope.long_lines,
            require_tls: envelope.require_tls,
            tls_optional: envelope.tls_optional,
            smtputf8: envelope.smtputf8,
            dsn_return: envelope.dsn_return,
            binary: envelope.binary,
            deliver_by: envelope.deliver_by,
            priority: envelope.priority,
            priority_in_header: envelope.priority_in_header,
            needs_signature: envelope.needs_signature,
            release_at_ms: envelope.release_at_ms,
            certified: envelope.certified,
            flow: envelope.flow.clone(),
            plan: envelope.plan.clone(),
            srs: envelope.srs.clone(),
            ..Self::default()
        }
    }
}
