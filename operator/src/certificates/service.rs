//! Issues and renews the certificate of the SMTP Service, and its CA.
use super::{
    CERTIFICATE, KEY, Secrets, draft,
    issue::{self, IssueError, Pair, Validity},
    read,
};
use k8s_openapi::{ByteString, api::core::v1::Secret};
use sealane_plan::{
    ValidCluster, build,
    service_certificate::{CA_VALIDITY_SECS, VALIDITY_SECS, dns_names, is_due, is_wanted},
};

/// Returns the Secrets that have to be written, with their names. That of the CA is first.
pub(super) fn renewals(valid: &ValidCluster, secrets: &Secrets, now: u64) -> Result<Vec<(String, Secret)>, IssueError> {
    if !is_wanted(valid) {
        return Ok(Vec::new());
    }
    let stored = |name: &str| {
        let [certificate, key] =
            [CERTIFICATE, KEY].map(|entry| String::from_utf8_lossy(secrets.text(name, entry)).into());
        Pair { certificate, key }
    };
    let parsed = |pair: &Pair| read::authority(pair.certificate.as_bytes(), pair.key.as_bytes());
    let secret = |name: String, pair: Pair, is_kept| {
        let data = [(CERTIFICATE, pair.certificate), (KEY, pair.key)];
        let data = data.map(|(entry, text)| (entry.to_owned(), ByteString(text.into_bytes())));
        let secret = draft::over(secrets.0.get(&name), build::secret_meta(valid, name.clone(), is_kept), data.into());
        (name, secret)
    };
    let n = valid.names();
    let mut written = Vec::new();
    let mut ca = stored(&n.smtp_ca());
    let old_ca = parsed(&ca);
    if old_ca.as_ref().is_none_or(|old| is_due(&old.facts, now)) {
        let key = old_ca.as_ref().map(|_| ca.key.as_str());
        ca = issue::authority_with(key, "for an SMTP Service", Validity { now, until: now + CA_VALIDITY_SECS })?;
        written.push(secret(n.smtp_ca(), ca.clone(), true));
    }
    let names = dns_names(valid);
    let is_current = parsed(&stored(&n.smtp_certificate())).zip(old_ca).is_some_and(|(leaf, ca)| {
        leaf.is_signed_by(&ca) && !is_due(&leaf.facts, now) && names.iter().all(|name| read::is_valid_for(&leaf, name))
    });
    if !is_current {
        let pair = issue::server(&ca, &names, Validity { now, until: now + VALIDITY_SECS })?;
        // Without an owner, it needs no change when the RelayCluster is made again.
        written.push(secret(n.smtp_certificate(), pair, true));
    }
    Ok(written)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_types::DAY_SECONDS;
    use serde_json::json;

    #[test]
    fn the_first_ca_verifies_every_certificate_of_twelve_years() {
        let cluster = json!({
            "apiVersion": "sealane.io/v1alpha1", "kind": "RelayCluster", "metadata": { "name": "mail", "namespace": "ns" },
            "spec": { "image": "sealane", "relay": { "hostname": "mx.example.org" } },
        });
        let valid = sealane_plan::validate(&serde_json::from_value(cluster).unwrap()).unwrap();
        let (mut secrets, mut first_ca, mut writes) = (Secrets::default(), None, 0);
        for now in (0..12 * 12).map(|month| 1_800_000_000 + month * 30 * DAY_SECONDS) {
            let written = renewals(&valid, &secrets, now).unwrap();
            writes += written.len();
            secrets.0.extend(written);
            let [ca, leaf] = ["mail-smtp-issuer", "mail-smtp-issued"]
                .map(|name| read::certificates(secrets.text(name, CERTIFICATE)).remove(0));
            assert!([&ca, &leaf].iter().all(|c| c.facts.not_after > now + 90 * DAY_SECONDS));
            assert!(leaf.is_signed_by(first_ca.get_or_insert(ca)) && read::is_valid_for(&leaf, "mail-smtp.ns.svc"));
        }
        assert_eq!(writes, 2 + 16);
    }
}
