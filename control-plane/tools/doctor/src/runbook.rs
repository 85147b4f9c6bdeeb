//! The sections of docs/trouble.md that findings name. The chart's alerts name the same ones.

/// Declares the anchors, and a list of them for the test.
macro_rules! anchors {
    ($($name:ident = $anchor:literal,)*) => {
        $(pub const $name: &str = $anchor;)*
        #[cfg(test)]
        const ALL: &[&str] = &[$($name),*];
    };
}

anchors! {
    ANY = "trouble-by-symptom",
    ACME = "an-acme-order-fails",
    ADDRESS_TRUST = "the-policy-trusts-addresses-that-are-lost",
    BACKUP = "there-is-no-recent-backup",
    BOUNCE_SURGE = "much-mail-bounces",
    BRAKE = "a-brake-has-tripped",
    CERTIFICATE = "a-certificate-expires",
    CLIENT_IDENTITY = "the-identity-of-a-client-expires",
    CLOCK = "a-clock-is-wrong",
    DEFERRED = "mail-stays-deferred",
    DISK = "the-disk-is-full",
    DNS = "mail-lands-in-spam",
    HELD = "mail-is-held",
    IDENTITY = "an-identity-expires",
    KEPT_VOLUME = "a-damaged-volume-was-set-aside",
    ISSUER = "the-keys-of-a-token-issuer-cannot-be-loaded",
    LAPSED_KEY = "a-partner-has-no-valid-key-any-more",
    LOST_BOUNCE = "a-bounce-cannot-be-delivered",
    MOVED = "a-node-has-another-address",
    NODE = "a-node-is-down",
    NOTICES = "notices-do-not-arrive",
    POLICY_EXPIRY = "a-key-in-the-policy-expires",
    PORT = "a-port-cannot-be-opened",
    PROOFS = "proofs-end-early",
    QUORUM = "there-is-no-quorum",
    RELAY = "the-cluster-takes-no-mail",
    RENEWAL = "identities-are-not-renewed",
    REPLICA = "a-replica-is-not-in-sync",
    ROUTE = "a-route-fails",
    ROUTE_CERTIFICATE = "the-certificate-of-a-next-hop-expires",
    SEARCH_DOMAIN = "a-search-domain-has-completed-a-route",
    SERVICE = "a-hook-a-directory-or-a-callout-fails",
    SPOOL = "mail-waits-in-the-spool",
    TENANT = "the-certificate-of-a-tenants-provider-does-not-verify",
    WEBHOOK = "a-webhook-fails",
}

#[cfg(test)]
mod tests {
    #[test]
    fn findings_name_sections_of_the_manual_and_each_alert_has_its_own() {
        let headings = include_str!("../../../../docs/trouble.md").lines().filter(|line| line.starts_with('#'));
        let anchor = |heading: &str| {
            heading.trim_start_matches(['#', ' ']).to_lowercase().replace([',', '\''], "").replace(' ', "-")
        };
        let sections: Vec<String> = headings.map(anchor).collect();
        let alerts = include_str!("../../../../charts/sealane/monitoring/alerts.yaml");
        let of_alerts =
            alerts.lines().filter_map(|line| Some(line.split_once("RUNBOOK_URL#")?.1.trim_end_matches('"')));
        let of_alerts: std::collections::BTreeSet<&str> = of_alerts.collect();
        assert_eq!(of_alerts.len(), alerts.matches("- alert: ").count());
        for anchor in super::ALL.iter().chain(&of_alerts) {
            assert!(sections.iter().any(|section| section == anchor), "{anchor}");
        }
    }
}
