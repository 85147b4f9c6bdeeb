//! Which domains have the subject and the attachments of their mail recorded for proofs.
use crate::ServedDomains;
use sealane_types::Mailbox;

impl ServedDomains {
    /// Whether the domain of `mailbox` has `proofManifest`.
    pub fn keeps_manifest(&self, mailbox: &Mailbox) -> bool {
        let served = self.of(mailbox);
        served.is_some_and(|served| served.proof_manifest)
    }
}

#[cfg(test)]
mod tests {
    use crate::domain::tests::{explained, policy};

    const POLICY: [&str; 3] = [
        "kind: Domain, name: law.example, recipients: any, proofManifest: true",
        "kind: Domain, name: old.example, aliasOf: law.example",
        "kind: Domain, name: shop.example, recipients: any, aliases: { legal: [ann@law.example] }",
    ];

    #[test]
    fn the_domain_of_the_sender_or_of_a_recipient_asks_for_a_manifest() {
        let policy = policy(&POLICY);
        for (from, to, expected) in [
            ("a@far.example", "b@shop.example", None),
            ("", "b@LAW.example", Some("law")),
            ("a@law.example", "b@shop.example", Some("law")),
            ("a@old.example", "b@shop.example", Some("old")),
            ("a@far.example", "legal@shop.example", Some("law")),
        ] {
            let found = explained(&policy, "192.0.2.1", from, to).proof_manifest;
            assert_eq!(
                found.map(|source| source.to_string()),
                expected.map(|name| format!("Domain/{name}.example: proofManifest")),
                "{from} to {to}"
            );
        }
    }
}
