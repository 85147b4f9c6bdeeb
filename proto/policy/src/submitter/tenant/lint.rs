//! Warnings about tenants, their routes, and Submitters that trust a whole provider.
use super::provider::{self, is_microsoft_host};
use crate::PolicySnapshot;
use sealane_records::v1::{self, dkim_key::Algorithm};

/// Returns the warnings about a Submitter.
pub(crate) fn hints(submitter: &v1::SubmitterDocument, policy: &PolicySnapshot) -> Vec<String> {
    let mut out = Vec::new();
    for provider in &provider::ALL {
        let certificate = submitter.certificates.iter().find(|name| name.ends_with(provider.certificate));
        let network = submitter.networks.iter().find(|network| provider.overlaps(network));
        for (field, shared) in [("certificates", certificate), ("networks", network)] {
            out.extend(shared.map(|shared| {
                format!(
                    "{field}: all customers of {0} share {shared}, so each of them can send in your name: \
                     write tenant: {{ provider: {0} }} with your id or secret instead",
                    provider.name
                )
            }));
        }
    }
    let Some(tenant) = &submitter.tenant else {
        return out;
    };
    if submitter.senders.iter().any(|sender| sender == "*") {
        out.push("senders: a tenant may forward the mail of others anyway: name your domains".to_owned());
    }
    if tenant.secret_hashes.len() > 1 {
        out.push(
            "tenant.previousSecret: the old secret still works: remove it once the provider sends the new one"
                .to_owned(),
        );
    }
    if policy.domains().iter().next().is_some() && !policy.has_tenant_routes() {
        out.push(
            "tenant: no route has tenant: true, so a stranger's mail reaches the tenant with the fields that it \
             trusts, and a loop is found late"
                .to_owned(),
        );
    }
    out
}

/// Returns the warnings about one entry of a route.
pub(crate) fn route_hints(entry: &v1::Route, policy: &PolicySnapshot) -> Vec<String> {
    let mut out = Vec::new();
    if entry.to_tenant && is_microsoft_host(&entry.host) && entry.client_certificate.is_none() {
        out.push(
            "route: a connector can recognise the relays only by their addresses: set clientCertificate to the name in \
             their public certificate"
                .to_owned(),
        );
    }
    // A file without any Submitter is only a part of the policy.
    if !entry.seal.is_empty() && policy.submitters().any() {
        let keys = policy.dkim_keys().of(&entry.seal).map_or(&[][..], |document| &document.keys);
        if !keys.iter().any(|key| crate::in_use(key) && key.algorithm() != Algorithm::Ed25519) {
            let domain = &entry.seal;
            out.push(format!(
                "route.seal: {domain} has no active RSA key, so nothing is sealed: run sealane dkim rotate {domain}"
            ));
        }
    }
    out
}
