//! The cautious limits for the largest mailbox providers, with which a new cluster starts.
use super::files::{FileSet, Target};
use sealane_policy::document_key;
use sealane_wire::v1;
use std::collections::BTreeSet;

/// The policy file with the providers.
pub(super) const POLICY: &str = "/etc/sealane/providers.yaml";
pub(super) const TEXT: &str = include_str!("../../../../providers.yaml");

pub(super) fn file() -> FileSet {
    FileSet::text(Target::open(POLICY), TEXT.to_owned())
}

/// Returns those of `others` that the user's `policy` does not define itself.
pub(super) fn lacking(policy: &[v1::Document], others: &[v1::Document]) -> Vec<v1::Document> {
    let own: BTreeSet<_> = policy.iter().map(document_key).collect();
    others.iter().filter(|d| !own.contains(&document_key(d))).cloned().collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_policy::{PolicySnapshot, hints, parse_with_passwords};

    #[test]
    fn the_shipped_providers_match_their_hosts_and_are_stricter_than_the_default() {
        let documents = parse_with_passwords(TEXT, POLICY).unwrap().0;
        assert!(hints(&documents).is_empty());
        let policy = PolicySnapshot::new(1, documents).unwrap();
        for (hosts, provider) in [
            ("gmail-smtp-in.l.google.com alt1.gmail-smtp-in.l.google.com", "google"),
            ("aspmx.l.google.com aspmx2.googlemail.com", "google"),
            ("smtp.google.com", "google"),
            ("example-org.mail.protection.outlook.com", "microsoft-365"),
            ("example-org.a-v1.mx.microsoft", "microsoft-365"),
            ("hotmail-com.olc.protection.outlook.com", "microsoft-outlook"),
            ("mta5.am0.yahoodns.net mx-aol.mail.gm0.yahoodns.net", "yahoo"),
            ("mx01.mail.icloud.com", "apple"),
        ] {
            assert_eq!(policy.destinations().provider_of_hosts(hosts.split(' ')), Some(provider));
            assert!(policy.limits(provider).connections < policy.limits("a.example").connections);
        }
        for other in ["www3.l.google.com", "www.googlemail.com", "edge.b.yahoodns.net", "imap.mail.icloud.com"] {
            assert_eq!(policy.destinations().provider_of_hosts([other]), None);
        }
    }

    #[test]
    fn the_first_policy_gets_the_providers_that_it_lacks() {
        let parse = |text| parse_with_passwords(text, POLICY).unwrap().0;
        let policy = parse("kind: Domain\nname: a.example\n");
        assert_eq!(lacking(&policy, &parse(TEXT)), parse(TEXT));
        assert_eq!(lacking(&policy, &policy), []);
    }
}
