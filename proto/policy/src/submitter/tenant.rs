//! The field `tenant` of a Submitter: a customer of Microsoft 365 or Google Workspace, whose mail arrives on port 25.
//!
//! All tenants share the provider's addresses and its certificate. So the connection proves only the provider, and the
//! header of each message proves the tenant. The header also says whether the message was written there.
mod check;
mod lint;
mod origin;
mod provider;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod yaml;

pub(super) use check::check;
pub(crate) use lint::{hints, route_hints};
pub use origin::TenantOrigin;
pub use provider::{is_microsoft_host, provider_roots};
pub(super) use yaml::YamlTenant;

use crate::{Draft, PolicySnapshot, ReceivedMessage};
use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use provider::{CONNECTOR_FIELD, ID_FIELD, Provider};
use sealane_mutants::mutant;
use sealane_records::v1;
use sealane_types::{Mailbox, Network};
use std::{collections::BTreeMap, net::IpAddr};

/// The field in which a rule of the tenant puts its secret. Gmail adds only fields that begin with `X-`.
pub const TENANT_SECRET_FIELD: &str = "X-Sealane-Tenant-Secret";

/// The beginnings of the names of the fields that Exchange trusts in mail from its own organisation, in lower case.
const ORGANISATION_FIELDS: [&str; 5] = [
    "x-ms-exchange-organization-",
    "x-ms-exchange-forest-",
    "x-ms-exchange-crosspremises-",
    "x-crosspremisesheaders",
    "x-organizationheaderspreserved",
];

/// What a connection to port 25 shows of its client.
#[derive(Debug, Clone, Copy)]
pub struct ProviderClient<'a> {
    /// The names in its certificate, if a trusted CA has issued that.
    pub names: &'a [String],
    pub address: Option<IpAddr>,
}

/// The header fields of a message that decide whose it is. A repeated field has no value.
#[derive(Debug, Default)]
pub struct TenantFields(BTreeMap<&'static str, Option<String>>);

impl TenantFields {
    /// Returns the names of the fields that matter.
    pub fn names() -> impl Iterator<Item = &'static str> {
        let of_providers = provider::ALL.iter().flat_map(|provider| {
            let origin = provider.written_there.iter().map(|(name, _)| name);
            origin.chain(provider.passed_on).copied()
        });
        [ID_FIELD, TENANT_SECRET_FIELD].into_iter().chain(of_providers).chain(origin::FIELDS)
    }

    /// Records a field with one of the [`Self::names`].
    pub fn add(&mut self, name: &'static str, value: &str) {
        let known = self.0.entry(name).and_modify(|first| *first = None);
        known.or_insert_with(|| Some(value.trim().to_ascii_lowercase()));
    }

    pub(crate) fn of(message: &ReceivedMessage) -> Self {
        let mut fields = Self::default();
        for name in Self::names() {
            message.values(&name.to_ascii_lowercase()).for_each(|value| fields.add(name, value));
        }
        fields
    }

    /// Adds the fields that a provider stamps on mail which was written in the tenant, unless they are present.
    pub(crate) fn assume_written_there(&mut self) {
        for (name, value) in provider::ALL.iter().flat_map(|provider| provider.written_there) {
            self.0.entry(name).or_insert_with(|| Some((*value).to_owned()));
        }
    }

    fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    fn value(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_deref()
    }
}

/// Returns the stored form of a secret. Letter case does not count, as in every field that rules read.
fn hash(secret: &str) -> String {
    HEXLOWER.encode(digest(&SHA256, secret.to_ascii_lowercase().as_bytes()).as_ref())
}

#[derive(Debug, Clone)]
struct Tenant {
    provider: &'static Provider,
    id: String,
    secret_hashes: Vec<String>,
    certificates: Vec<String>,
    networks: Vec<Network>,
    connector_networks: Vec<Network>,
    signs_automatic_replies: bool,
}

impl Tenant {
    fn is_provider(&self, client: ProviderClient<'_>) -> bool {
        let is_shown = |name: &String| client.names.iter().any(|shown| shown.eq_ignore_ascii_case(name));
        let is_inside = |address| self.networks.iter().any(|network| network.contains(address));
        self.certificates.iter().any(is_shown) || client.address.is_some_and(is_inside)
    }

    /// Validation has ensured that there is a proof, and that one with `networks` includes a secret.
    fn is_proved(&self, id: Option<&str>, secret_hash: Option<&String>) -> bool {
        let has_secret = secret_hash.is_some_and(|hash| self.secret_hashes.contains(hash));
        (self.id.is_empty() || id == Some(&self.id)) && (self.secret_hashes.is_empty() || has_secret)
    }
}

/// The tenants of one policy revision, by the names of their Submitters.
#[derive(Debug, Clone, Default)]
pub struct Tenants(BTreeMap<String, Tenant>);

impl Tenants {
    pub(super) fn add(&mut self, submitter: &v1::SubmitterDocument) {
        let Some((stored, provider)) = submitter.tenant.as_ref().and_then(|t| Some((t, Provider::of(t)?))) else {
            return;
        };
        let tenant = Tenant {
            provider,
            id: stored.id.clone(),
            secret_hashes: stored.secret_hashes.clone(),
            certificates: match stored.certificates.as_slice() {
                [] => vec![provider.certificate.to_owned()],
                given => given.to_vec(),
            },
            networks: stored.networks.iter().flat_map(|text| text.parse()).collect(),
            connector_networks: stored.connector_networks.iter().flat_map(|text| text.parse()).collect(),
            signs_automatic_replies: stored.signs_automatic_replies,
        };
        self.0.insert(submitter.name.clone(), tenant);
    }

    /// Whether the policy has a tenant.
    pub fn any(&self) -> bool {
        !self.0.is_empty()
    }

    /// Whether the Submitter with this name is a tenant.
    pub fn has(&self, submitter: &str) -> bool {
        self.0.contains_key(submitter)
    }

    /// Whether the client is the provider of some tenant.
    pub fn is_provider(&self, client: ProviderClient<'_>) -> bool {
        self.0.values().any(|tenant| tenant.is_provider(client))
    }

    /// Whether `address` is in the usual networks of a tenant's provider, which proves nothing.
    pub fn has_provider_at(&self, address: IpAddr) -> bool {
        self.0.values().flat_map(|tenant| tenant.provider.known_networks()).any(|network| network.contains(address))
    }

    /// Returns a Submitter whose provider has one of these `names` in its certificate and `address` in its usual
    /// networks. That proves nothing, and only tells a fault of the provider from a stranger's claim.
    pub fn suspected_at(&self, names: &[String], address: IpAddr) -> Option<&str> {
        let found = self.0.iter().find(|(_, tenant)| {
            tenant.is_provider(ProviderClient { names, address: None })
                && tenant.provider.known_networks().any(|network| network.contains(address))
        });
        found.map(|(name, _)| name.as_str())
    }

    /// Returns the Submitter whose message this is.
    pub fn identify(&self, client: ProviderClient<'_>, fields: &TenantFields) -> Option<&str> {
        let id = fields.value(ID_FIELD);
        let secret_hash = fields.value(TENANT_SECRET_FIELD).map(hash);
        let found = self.0.iter().find(|(_, tenant)| {
            (tenant.is_proved(id, secret_hash.as_ref()) || mutant!(AcceptsAnotherTenant)) && tenant.is_provider(client)
        });
        found.map(|(name, _)| name.as_str())
    }

    /// Returns the names of the fields that prove a tenant in a message of `submitter`. An id is public, so it counts
    /// only in the mail of the tenant that it proves.
    pub fn proof_fields<'a>(&self, submitter: Option<&str>) -> impl Iterator<Item = &'a str> + use<'a> {
        let has_id = submitter.and_then(|name| self.0.get(name)).is_some_and(|tenant| !tenant.id.is_empty());
        [TENANT_SECRET_FIELD].into_iter().chain(has_id.then_some(ID_FIELD))
    }
}

/// Whether a sender has one of the forms in which forwarders rewrite it: SRS, Microsoft's variant of it, or Gmail's.
pub(crate) fn is_rewritten(sender: &Mailbox) -> bool {
    let address = sender.to_string().to_ascii_lowercase();
    let is_srs =
        matches!(address.trim_start_matches('"').as_bytes(), [b's', b'r', b's', b'0' | b'1', b'=' | b'+' | b'-', ..]);
    is_srs || address.contains("+srs=") || address.contains("+caf_=")
}

/// The header fields that are removed from one message, because a tenant or this cluster would trust them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UntrustedFields {
    secret: bool,
    /// Microsoft's stamps, which must not travel through a tenant and come back as its own.
    stamps: bool,
    organisation: bool,
}

impl UntrustedFields {
    /// Whether a field with this name, which must be in lower case, is removed.
    pub fn has(self, name: &str) -> bool {
        let is = |other: &str| other.eq_ignore_ascii_case(name);
        let is_stamp = || {
            is(ID_FIELD) || is(CONNECTOR_FIELD) || provider::MICROSOFT.written_there.iter().any(|(stamp, _)| is(stamp))
        };
        (self.secret && is(TENANT_SECRET_FIELD))
            || (self.stamps && is_stamp())
            || (self.organisation && ORGANISATION_FIELDS.iter().any(|start| name.starts_with(start)))
    }
}

impl PolicySnapshot {
    /// Returns the tenants.
    pub fn tenants(&self) -> &Tenants {
        &self.submitters().tenants
    }

    /// Whether a provider gets a provisional 250 for this recipient, to whom only a submitter may write.
    pub fn is_provisional(&self, recipient: &Mailbox) -> bool {
        recipient.domain().is_some_and(|domain| !self.domains().serves(domain))
            || crate::protection::is_reply_address(recipient)
    }

    /// Returns the fields to remove from a message of `submitter`.
    pub fn untrusted_fields(&self, submitter: Option<&str>, draft: &Draft) -> UntrustedFields {
        let tenants = self.tenants();
        let is_outsiders = submitter.is_none() || draft.may_be_forwarded(self);
        UntrustedFields {
            secret: tenants.any(),
            stamps: tenants.any() && !submitter.is_some_and(|name| tenants.has(name)),
            organisation: is_outsiders && self.may_reach_tenant(draft.recipients()),
        }
    }
}
