//! What the scheduler knows about a message: where it queues, and what a next hop may hold against it.
use std::hash::{DefaultHasher, Hash, Hasher};

/// Separates a domain from a Flow rule in the name of a destination.
const VIA: char = ' ';
/// The sender of all mail without a submitter. It is never paused, because anybody can forge a reverse-path.
pub(crate) const UNKNOWN_SENDER: u32 = 0;

/// Returns the name of the destination for the recipients in `domain` that a Flow rule routes. The
/// name of any other destination is its domain.
pub fn destination_via(domain: &str, rule: &str) -> String {
    format!("{domain}{VIA}{rule}")
}

/// Splits the name of a destination into its domain and its Flow rule.
pub fn split_destination(destination: &str) -> (&str, Option<&str>) {
    match destination.split_once(VIA) {
        Some((domain, rule)) => (domain, Some(rule)),
        None => (destination, None),
    }
}

/// Returns the recipient domain of a destination.
pub fn destination_domain(destination: &str) -> &str {
    split_destination(destination).0
}

/// What a message itself demands of TLS (RFC 8689), beside the policy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsDemand {
    /// The policy, DANE and MTA-STS decide.
    #[default]
    Policy,
    /// The message has REQUIRETLS.
    Required,
    /// The message has `TLS-Required: No`.
    Waived,
}

/// The properties of a message for which a next hop may refuse it while it accepts other mail.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traits {
    /// A hash that identifies the sender. A string would cost memory for each queued message.
    pub(crate) sender: u32,
    pub(crate) tls: TlsDemand,
}

impl Traits {
    /// Describes a message. `submitter` is empty for an unauthenticated client.
    ///
    /// A sender is a submitter with the domain of the reverse-path, which is what SPF, DMARC and
    /// reputation go by.
    pub fn new(submitter: &str, reverse_path: &str, tls: TlsDemand) -> Self {
        let domain = reverse_path.rsplit('@').next().unwrap_or_default();
        let sender = match submitter {
            "" => UNKNOWN_SENDER,
            _ => hash((submitter, domain.to_ascii_lowercase())).max(UNKNOWN_SENDER + 1),
        };
        Self { sender, tls }
    }
}

/// The key under which mail queues for its destination: whose mail it is, and which relays may get it.
/// The keys of a destination take turns, and one that no relay can serve holds up no other.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct SenderKey {
    /// The submitter's name, or empty for mail without one.
    pub submitter: String,
    /// The domain of the reverse-path, for mail without a submitter.
    pub domain: String,
    /// The cluster version that a relay needs for this mail, or 0 if any relay may get it.
    pub needed_version: u32,
    /// Whether the last relay of this mail died while it had the lease.
    pub is_suspect: bool,
    /// Whether so many have died that no other suspect may share a relay with it.
    pub is_tried_alone: bool,
    /// Whether this is bulk mail that the cluster writes itself.
    pub is_own_bulk: bool,
}

impl SenderKey {
    /// Returns the key for a submitter's mail that any relay may get.
    pub fn of_submitter(name: &str) -> Self {
        Self { submitter: name.to_owned(), ..Self::default() }
    }
}

/// The mail of one message for one destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mail<'a> {
    /// The name of the destination.
    pub destination: &'a str,
    /// The key for fair queueing.
    pub sender: &'a SenderKey,
    /// What decides which pauses apply.
    pub traits: Traits,
}

/// Hashes a value in the same way in every process, because the simulation must be deterministic.
pub(crate) fn hash(value: impl Hash) -> u32 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    let [a, b, c, d, ..] = hasher.finish().to_le_bytes();
    u32::from_le_bytes([a, b, c, d])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sender_is_a_submitter_with_a_domain() {
        let of = |submitter, path| Traits::new(submitter, path, TlsDemand::Policy);
        assert_eq!(of("shop", "1@a.example"), of("shop", "2@A.example"));
        assert_ne!(of("shop", "1@a.example"), of("shop", "1@b.example"));
        assert_ne!(of("shop", "1@a.example"), of("news", "1@a.example"));
        assert_ne!(of("shop", "1@a.example"), of("", "1@a.example"));
    }
}
