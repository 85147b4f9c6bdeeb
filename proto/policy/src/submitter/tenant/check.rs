//! Validation of a tenant.
use super::provider::Provider;
use crate::{
    document::{FieldError, err, name_is_domain},
    submitter::networks,
};
use sealane_records::v1::{self, tenant};

/// Maximum number of entries in a list.
const MAX_ENTRIES: usize = 100;

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}

fn is_guid(text: &str) -> bool {
    let mut groups = text.split('-');
    [8, 4, 4, 4, 12].iter().all(|digits| groups.next().is_some_and(|group| is_hex(group, *digits)))
        && groups.next().is_none()
}

pub(crate) fn check(submitter: &v1::SubmitterDocument) -> Result<(), FieldError> {
    let Some(x) = &submitter.tenant else {
        return Ok(());
    };
    for (field, entries) in [("certificates", &submitter.certificates), ("networks", &submitter.networks)] {
        if !entries.is_empty() {
            return err(field, "would admit the mail of every tenant: move the field into `tenant`");
        }
    }
    if !(submitter.password_verifier.is_empty()
        && submitter.token_subjects.is_empty()
        && submitter.service_accounts.is_empty()
        && submitter.directory.is_empty())
        || submitter.api_keys.as_ref().is_some_and(|all| !all.keys.is_empty())
    {
        return err("tenant", "takes no login: write a second Submitter for clients that log in");
    }
    let Some(provider) = Provider::of(x) else {
        return err("tenant.provider", "is unknown");
    };
    match (x.provider(), x.id.is_empty(), x.secret_hashes.is_empty()) {
        (tenant::Provider::GoogleWorkspace, false, _) => {
            return err("tenant.id", "Google stamps no id: write secret");
        }
        (tenant::Provider::GoogleWorkspace, _, true) => return err("tenant.secret", "is missing"),
        (_, true, true) => {
            return err("tenant.id", "is missing: give id or secret, or the mail of every tenant would count");
        }
        (_, false, _) if !is_guid(&x.id) => {
            return err("tenant.id", "is no tenant id: copy it from the overview of the Microsoft Entra admin center");
        }
        _ => {}
    }
    if !x.networks.is_empty() && x.secret_hashes.is_empty() {
        return err(
            "tenant.networks",
            "needs secret, because the id is public and any client in these networks could write it",
        );
    }
    if x.secret_hashes.len() > 2 || !x.secret_hashes.iter().all(|hash| is_hex(hash, 64)) {
        return err("tenant.secretHashes", "needs one or two hashes of 64 hex digits");
    }
    if [&x.certificates, &x.networks, &x.connector_networks].iter().any(|list| list.len() > MAX_ENTRIES) {
        return err("tenant", format!("has a list with more than {MAX_ENTRIES} entries"));
    }
    for network in &x.networks {
        networks::check(network).or_else(|why| err("tenant.networks", why))?;
    }
    check_own_mail(x, provider)?;
    x.certificates.iter().try_for_each(|name| name_is_domain("tenant.certificates", name))
}

/// Checks the fields that let further mail count as the tenant's own.
fn check_own_mail(x: &v1::Tenant, provider: &Provider) -> Result<(), FieldError> {
    const NETWORKS: &str = "tenant.connectorNetworks";
    for (field, is_set) in
        [(NETWORKS, !x.connector_networks.is_empty()), ("tenant.signAutomaticReplies", x.signs_automatic_replies)]
    {
        if is_set && x.provider() != tenant::Provider::Microsoft365 {
            return err(field, "depends on stamps that only microsoft-365 writes");
        }
    }
    for network in &x.connector_networks {
        networks::check(network).or_else(|why| err(NETWORKS, why))?;
        if provider.overlaps(network) {
            return err(NETWORKS, format!("all tenants share {network}: name the hosts of your own connector"));
        }
    }
    Ok(())
}
