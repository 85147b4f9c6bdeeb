//! What a lease repeats of its message's envelope and entry record.
use crate::v1;

impl v1::Lease {
    /// Returns a lease with all that delivery needs of an envelope, apart from its recipients.
    pub fn of(envelope: &v1::Envelope) -> Self {
        let unresolved = envelope.plan.iter().flat_map(|plan| &plan.unresolved);
        let mailbox = |number: &u32| Some(envelope.recipients.get(*number as usize)?.mailbox.clone());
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
            is_letter_mail: envelope.letter.is_some(),
            flow: envelope.flow.clone(),
            plan: envelope.plan.clone(),
            unresolved_mailboxes: unresolved.filter_map(mailbox).collect(),
            srs: envelope.srs.clone(),
            ..Self::default()
        }
    }
}

impl v1::EntryRecord {
    /// Returns the part of the record that goes into [`v1::Lease::arrival`].
    pub fn arrival(&self) -> Box<Self> {
        let result = |check: &v1::MailCheck| v1::MailCheck {
            method: check.method.clone(),
            result: check.result.clone(),
            about: check.about.clone(),
            ..Default::default()
        };
        Box::new(Self {
            listener: self.listener.clone(),
            peer: self.peer.clone(),
            helo: self.helo.clone(),
            tls: self.tls.as_ref().map(|tls| v1::TlsFacts {
                version: tls.version.clone(),
                cipher: tls.cipher.clone(),
                ..Default::default()
            }),
            user: self.user.clone(),
            rule: self.rule.clone(),
            checks: self.checks.iter().map(result).collect(),
            flow: self.flow.clone(),
            author: self.author.clone(),
            ..Default::default()
        })
    }
}
