//! The origin of the mail that the cluster writes itself.
//!
//! An entry record has no field for it. It is stored in `listener`, where other mail has the listener that it came
//! through. Only this file knows those texts, and they never change, because signed evidence covers them.
use crate::v1;

/// Why the cluster has written a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// A delivery status notification, such as a bounce.
    Dsn,
    TlsReport,
    DmarcReport,
    /// An offer, answer, receipt, notice or code of certified mail or pick-up.
    Letter,
    /// The answer to a request for certificate revocation lists.
    CrlAnswer,
    /// A notice to the site's administrators of what `sealane doctor` has found.
    Notice,
}

impl Origin {
    const ALL: [Self; 6] = [Self::Dsn, Self::TlsReport, Self::DmarcReport, Self::Letter, Self::CrlAnswer, Self::Notice];
    /// The lowest MT-PRIORITY (RFC 6710). A lease has no origin, so this tells the relay that own mail is bulk mail.
    pub const BULK_PRIORITY: i8 = -9;

    /// Whether such mail yields to other mail, like that of a bulk submitter.
    pub fn is_bulk(self) -> bool {
        self == Self::DmarcReport
    }

    /// Returns the entry record of such a message, which `node` has written for the reason `rule`.
    pub fn entry(self, rule: String, node: String, now_ms: u64) -> v1::EntryRecord {
        let listener = self.listener().to_owned();
        v1::EntryRecord { listener, rule, relay: node, accepted_at_ms: now_ms, ..Default::default() }
    }

    fn listener(self) -> &'static str {
        match self {
            Self::Dsn => "dsn",
            Self::TlsReport => "tls-report",
            Self::DmarcReport => "dmarc-report",
            Self::Letter => "certified",
            Self::CrlAnswer => "crl-service",
            Self::Notice => "notice",
        }
    }

    fn from_listener(listener: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|origin| origin.listener() == listener)
    }
}

impl v1::EntryRecord {
    /// Returns why the cluster has written the message, or `None` if a client has sent it.
    pub fn origin(&self) -> Option<Origin> {
        Origin::from_listener(&self.listener)
    }

    /// The `listener` of an answer from the pick-up page.
    pub const PICKUP_LISTENER: &str = "pickup";

    pub fn is_pickup_answer(&self) -> bool {
        self.listener == Self::PICKUP_LISTENER
    }

    /// Whether a DSN is a bounce. Its kind is stored only as the first word of `rule`.
    pub fn reports_failure(&self) -> bool {
        self.rule.starts_with("failure ")
    }
}

impl v1::MessageRecord {
    /// Whether `recipient` is held because the message is a bounce that cannot be delivered.
    pub fn is_kept_bounce(&self, recipient: &v1::RecipientRecord) -> bool {
        recipient.state() == v1::recipient_record::State::Held
            && recipient.last_reply.is_some()
            && self.hold.is_empty()
            && self.entry.as_ref().is_some_and(|entry| entry.origin() == Some(Origin::Dsn) && entry.reports_failure())
    }
}

impl v1::Reception {
    /// As [`v1::EntryRecord::origin`].
    pub fn origin(&self) -> Option<Origin> {
        Origin::from_listener(&self.listener)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_origin_is_stored_as_in_every_release_and_a_client_has_none() {
        let entries = Origin::ALL.map(|origin| origin.entry(String::new(), String::new(), 0));
        let stored = entries.each_ref().map(|entry| entry.listener.as_str());
        assert_eq!(stored, ["dsn", "tls-report", "dmarc-report", "certified", "crl-service", "notice"]);
        assert_eq!(entries.each_ref().map(v1::EntryRecord::origin), Origin::ALL.map(Some));
        for listener in ["", "mx", "submission", "https", "pickup"] {
            assert_eq!(v1::EntryRecord { listener: listener.into(), ..Default::default() }.origin(), None);
        }
    }
}
