//! Which features of Postfix may be called translated, and how the translations of others differ.
use std::{collections::HashSet, sync::LazyLock};

/// The parameters, services, restrictions, actions and table types that are compared with real
/// Postfix. Each line is a feature, such as `parameter relayhost`, or a comment after `#`.
pub const TRANSLATABLE: &str = include_str!("../../translatable.txt");

/// The known differences of features that are imported, by the ends of their names.
const DIFFERENCES: &[(&[&str], &str)] = &[
    (
        &[" sender_canonical_maps", " canonical_maps"],
        "Postfix also rewrites the mail of unauthenticated clients, looks up each header address \
         separately, and uses the new sender in later tables.",
    ),
    (&[" recipient_canonical_maps", " canonical_maps"], "Recipients in the header are not rewritten."),
    (
        &[" masquerade_domains"],
        "The rules go by the envelope sender of a submission, and change it and From. Postfix also \
         changes the other address fields, and each address separately.",
    ),
    (
        &[" smtp_header_checks"],
        "The rules act before the milters, on all submissions, and on incoming mail only at a \
         gateway without milters. Postfix edits the mail that leaves by SMTP.",
    ),
    (
        &[" recipient_delimiter"],
        "An alias does not pass the extension on, and a rule for user@ covers user+x@ only in \
         your own domains.",
    ),
    (&[" mailbox_transport"], "Sealane adds no Delivered-To field, and reads no .forward files."),
    (&["_data_restrictions"], "The rules refuse each recipient, and not the message."),
    (&["_rate_limit", " anvil_rate_time_unit"], "The allowance refills gradually, and users who log in have no limit."),
    (&["_concurrency_limit", "_rate_delay"], "Postfix counts for each next hop."),
    (
        &["_backoff_time", " maximal_queue_lifetime", " delay_warning_time"],
        "Attempts fall at other times, and TLS failures have their own tlsLifetime and \
         tlsDelayNotice.",
    ),
    (&[" smtpd_client_connection_count_limit"], "Only loopback is exempt, not all of mynetworks."),
    (&[" smtpd_hard_error_limit"], "It counts invalid commands, whereas Postfix counts all refusals."),
    (
        &[" inet_protocols"],
        "Mail for a domain whose hosts have only addresses of the other family is deferred, \
         whereas Postfix bounces it at once.",
    ),
    (&[" smtp_tls_CAfile"], "Mozilla's CAs are trusted too, unless a Destination has tls.rootsPem."),
    (&["service postscreen"], "The tests of postscreen are not made."),
    (&[" defer_unauth_destination"], "Other clients get a permanent refusal, and not 454."),
    (&[" defer_if_permit", " DEFER_IF_PERMIT"], "It also defers the mail that a later restriction would reject."),
    (&[" WARN", " INFO"], "Nothing is logged."),
    (
        &[" reject_unverified_recipient"],
        "It applies to all mail of unauthenticated clients, and passes on the next hop's 550 \
         where Postfix replies 450.",
    ),
];

/// Whether an item with these features may be called translated.
pub(super) fn are_translatable(features: &[String]) -> bool {
    static DECLARED: LazyLock<HashSet<&str>> = LazyLock::new(|| TRANSLATABLE.lines().collect());
    !features.is_empty() && features.iter().all(|f| DECLARED.contains(f.as_str()))
}

pub(super) fn differences(features: &[String]) -> impl Iterator<Item = &'static str> {
    let applies = |end: &&str| features.iter().any(|feature| feature.ends_with(end));
    let rows = DIFFERENCES.iter().filter(move |(ends, _)| ends.iter().any(applies));
    rows.map(|(_, note)| *note)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_feature_with_a_known_difference_is_translatable() {
        let all: Vec<String> = TRANSLATABLE.lines().map(str::to_owned).collect();
        assert_eq!(differences(&all).next(), None);
    }
}
