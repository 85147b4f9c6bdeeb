//! Conversions between generated messages and domain types. They validate untrusted input, and
//! their errors name the field.
use crate::v1::{self, reply::Origin};
use sealane_quota::{Grant, Need, TokenCounts};
use sealane_types::{Mailbox, MessageId, ReversePath, TlsFacts, TraceContext};

/// A field of a received message is missing or malformed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {reason}")]
pub struct FieldError {
    /// Path of the field, as in the `.proto` file.
    pub field: &'static str,
    /// What is wrong with it.
    pub reason: String,
}

impl FieldError {
    /// An error of `field`.
    pub fn new(field: &'static str, reason: impl ToString) -> Self {
        Self { field, reason: reason.to_string() }
    }
}

impl From<TlsFacts> for v1::TlsFacts {
    fn from(t: TlsFacts) -> Self {
        Self {
            version: t.version,
            cipher: t.cipher,
            group: t.group,
            server_name: t.server_name,
            verification: t.verification,
            peer_certificate_sha256: t.peer_certificate_sha256.into(),
        }
    }
}

impl From<v1::TlsFacts> for TlsFacts {
    fn from(t: v1::TlsFacts) -> Self {
        Self {
            version: t.version,
            cipher: t.cipher,
            group: t.group,
            server_name: t.server_name,
            verification: t.verification,
            peer_certificate_sha256: t.peer_certificate_sha256.to_vec(),
            root: None,
        }
    }
}

impl From<TraceContext> for v1::TraceContext {
    fn from(t: TraceContext) -> Self {
        Self { traceparent: t.traceparent, tracestate: t.tracestate }
    }
}

impl From<v1::TraceContext> for TraceContext {
    fn from(t: v1::TraceContext) -> Self {
        Self { traceparent: t.traceparent, tracestate: t.tracestate }
    }
}

/// Parses the `id` field that many messages carry.
pub fn message_id(field: &'static str, bytes: &[u8]) -> Result<MessageId, FieldError> {
    MessageId::from_slice(bytes).map_err(|e| FieldError::new(field, e))
}

/// Returns the lower-case domain of an address, or an empty string. It splits at the last "@",
/// because a quoted local part may contain one (RFC 5321 section 4.1.2).
pub fn domain_of(address: &str) -> String {
    let domain = address.rsplit_once('@').map_or("", |(_, domain)| domain);
    domain.to_ascii_lowercase()
}

impl v1::Recipient {
    /// Returns the recipient's domain in lower case.
    pub fn domain(&self) -> String {
        domain_of(&self.mailbox)
    }
}

impl v1::Envelope {
    /// The destination that all recipients share; `None` if they have several, or none.
    pub fn destination(&self) -> Option<String> {
        let mut all = self.recipients.iter().map(v1::Recipient::domain);
        let first = all.next().filter(|domain| !domain.is_empty())?;
        all.all(|domain| domain == first).then_some(first)
    }

    /// Validates the reverse-path, the number of recipients and each recipient's address.
    pub fn validate(&self) -> Result<(), FieldError> {
        ReversePath::parse(&self.reverse_path).map_err(|e| FieldError::new("envelope.reverse_path", e))?;
        if self.recipients.is_empty() {
            return Err(FieldError::new("envelope.recipients", "empty"));
        }
        if self.recipients.len() > sealane_types::MAX_RECIPIENTS {
            return Err(FieldError::new("envelope.recipients", "too many"));
        }
        for r in &self.recipients {
            let mailbox = Mailbox::parse(&r.mailbox).map_err(|e| FieldError::new("envelope.recipients.mailbox", e))?;
            if mailbox.domain().is_none() {
                let reason = format!("{mailbox}: domain is missing");
                return Err(FieldError::new("envelope.recipients.mailbox", reason));
            }
        }
        Ok(())
    }
}

impl v1::Reply {
    /// Returns where the reply originated. Older relays do not record this, so it is inferred: a
    /// reply with a code is the remote host's, and otherwise the enhanced status tells (RFC 3463
    /// section 3).
    pub fn effective_origin(&self) -> Origin {
        let about = self.enhanced.split_once('.').map_or("", |(_, about)| about);
        match self.origin() {
            Origin::Unspecified if self.code != 0 => Origin::Host,
            Origin::Unspecified if about == "4.2" => Origin::Broken,
            Origin::Unspecified if about.starts_with("4.") => Origin::Unreachable,
            Origin::Unspecified if about.starts_with("7.") => Origin::Tls,
            Origin::Unspecified => Origin::Relay,
            explicit => explicit,
        }
    }
}

impl v1::ShareNeed {
    /// Converts a quota request for `destination` to its wire form.
    pub fn of(destination: &str, need: Need) -> Self {
        Self {
            destination: destination.to_owned(),
            holds: need.holds,
            needs: need.needs,
            open: need.open,
            connection_tokens: need.tokens.connections,
            message_tokens: need.tokens.messages,
            lease_tokens: need.tokens.leases,
        }
    }

    /// Converts the wire form back, without the destination.
    pub fn need(&self) -> Need {
        Need {
            holds: self.holds,
            needs: self.needs,
            open: self.open,
            tokens: TokenCounts {
                connections: self.connection_tokens,
                messages: self.message_tokens,
                leases: self.lease_tokens,
            },
        }
    }
}

impl From<Grant> for v1::Share {
    fn from(g: Grant) -> Self {
        Self {
            places: g.slots,
            connection_tokens: g.tokens.connections,
            message_tokens: g.tokens.messages,
            lease_tokens: g.tokens.leases,
        }
    }
}

impl From<&v1::Share> for Grant {
    fn from(s: &v1::Share) -> Self {
        Self {
            slots: s.places,
            tokens: TokenCounts {
                connections: s.connection_tokens,
                messages: s.message_tokens,
                leases: s.lease_tokens,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_domain_of_a_recipient_is_behind_the_last_at_and_lower_case() {
        for (mailbox, expected) in
            [("a@Example.ORG", "example.org"), ("\"a@b\"@example.org", "example.org"), ("postmaster", ""), ("", "")]
        {
            let recipient = v1::Recipient { mailbox: mailbox.into(), ..v1::Recipient::default() };
            assert_eq!(recipient.domain(), expected, "{mailbox}");
        }
    }

    #[test]
    fn the_origin_of_a_reply_is_inferred_if_it_is_not_recorded() {
        let reply = |code, enhanced: &str, origin: Origin| v1::Reply {
            code,
            enhanced: enhanced.into(),
            origin: origin.into(),
            ..v1::Reply::default()
        };
        for (code, enhanced, expected) in [
            (450, "", Origin::Host),
            (554, "5.7.1", Origin::Host),
            (0, "4.4.1", Origin::Unreachable),
            (0, "4.4.2", Origin::Broken),
            (0, "4.7.5", Origin::Tls),
            (0, "5.3.4", Origin::Relay),
            (0, "", Origin::Relay),
        ] {
            let silent = reply(code, enhanced, Origin::Unspecified);
            assert_eq!(silent.effective_origin(), expected, "{code} {enhanced}");
        }
        // An explicit origin takes precedence over the inference.
        let explicit = reply(0, "4.7.8", Origin::Relay);
        assert_eq!(explicit.effective_origin(), Origin::Relay);
    }
}
