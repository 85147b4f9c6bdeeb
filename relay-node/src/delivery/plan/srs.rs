//! The envelope sender of forwarded mail.
use crate::queue::lease::Lease;
use sealane_policy::PolicySnapshot;
use std::collections::BTreeMap;

/// Splits a lease, or a part of one, into parts whose recipients get the same sender in MAIL FROM.
pub(crate) fn parts(lease: &Lease, policy: &PolicySnapshot, now_ms: u64) -> Vec<Lease> {
    let mut domains = BTreeMap::new();
    for forward in &lease.srs {
        let numbers = forward.recipients.iter();
        domains.extend(numbers.map(|number| (*number, forward.domain.as_str())));
    }
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for recipient in &lease.envelope.recipients {
        let group = groups.entry(domains.get(&recipient.number).copied());
        group.or_default().push(recipient.clone());
    }
    let mut without_recipients = lease.with_recipients(Vec::new());
    without_recipients.srs = Vec::new();
    let part = |(domain, recipients): (Option<&str>, _)| {
        let mut part = without_recipients.with_recipients(recipients);
        part.envelope.new_sender = domain.and_then(|domain| sender(lease, domain, policy, now_ms));
        part
    };
    groups.into_iter().map(part).collect()
}

/// Returns the SRS address for the lease's sender, or `<>` if there is no `domain`. Without a result the message keeps
/// its sender, which may fail SPF but loses no bounce.
fn sender(lease: &Lease, domain: &str, policy: &PolicySnapshot, now_ms: u64) -> Option<String> {
    if domain.is_empty() {
        return Some(String::new());
    }
    match policy.domains().srs_sender(domain, lease.envelope.reverse_path.mailbox()?, now_ms) {
        Ok(address) => Some(address.to_string()),
        Err(why) => {
            tracing::info!(message_id = %lease.key.id, domain, %why, "message forwarded without SRS");
            None
        }
    }
}
