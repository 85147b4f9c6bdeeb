//! What is known of each mailbox provider. docs/tenants.md names the sources.
use sealane_records::v1::{self, tenant};
use sealane_types::Network;

/// The field in which Exchange Online names the tenant to which it has attributed a message.
pub(super) const ID_FIELD: &str = "X-MS-Exchange-CrossTenant-Id";

/// Whether Exchange has authenticated the sender.
pub(super) const AUTH_FIELD: &str = "X-MS-Exchange-CrossTenant-AuthAs";
/// Where the message has entered Exchange Online.
pub(super) const ENTITY_FIELD: &str = "X-MS-Exchange-CrossTenant-FromEntityHeader";
/// The host that has handed the message to the tenant through a connector, as `TenantId=ID;Ip=[ADDRESS];Helo=[NAME]`.
pub(super) const CONNECTOR_FIELD: &str = "X-MS-Exchange-CrossTenant-OriginalAttributedTenantConnectingIp";
/// Marks what a mailbox's rules have forwarded, and its automatic replies too.
pub(super) const RULES_FIELD: &str = "X-MS-Exchange-Inbox-Rules-Loop";
pub(super) const BOUNCE_FIELD: &str = "X-MS-Exchange-Message-Is-Ndr";

#[derive(Debug)]
pub(super) struct Provider {
    pub(super) stored: tenant::Provider,
    /// Its name in YAML.
    pub(super) name: &'static str,
    /// A name in the client certificate of its servers.
    pub(super) certificate: &'static str,
    /// The fields, with their values in lower case, that it stamps on mail from a mailbox of a tenant.
    pub(super) written_there: &'static [(&'static str, &'static str)],
    /// The fields that it adds to mail which it has received and passes on.
    pub(super) passed_on: &'static [&'static str],
    /// The networks in its SPF record. They change, so only warnings use them.
    pub(super) networks: &'static str,
    /// The endings of the hosts at which it receives a tenant's mail, if each tenant has its own.
    pub(super) tenant_hosts: &'static [&'static str],
    /// Its mail hosts, and in PEM the roots that it documents for them and that Mozilla's list lacks.
    pub(super) roots: Option<(&'static [&'static str], &'static str)>,
}

pub(super) const MICROSOFT: Provider = Provider {
    stored: tenant::Provider::Microsoft365,
    name: "microsoft-365",
    certificate: "mail.protection.outlook.com",
    written_there: &[(AUTH_FIELD, "internal"), (ENTITY_FIELD, "hosted")],
    passed_on: &["X-MS-Exchange-ForwardingLoop", RULES_FIELD, "Resent-From"],
    networks: "40.92.0.0/15 40.107.0.0/16 52.100.0.0/14 104.47.0.0/17 2a01:111:f400::/48 2a01:111:f403::/48",
    tenant_hosts: &[".mail.protection.outlook.com", ".mx.microsoft"],
    // Source: Microsoft's "Azure Certificate Authority details", 2026-04-29. webpki-roots has its other six roots. No page
    // of Microsoft's maps roots to hosts, so these are the names that it documents for SMTP.
    roots: Some((
        &[".protection.outlook.com", ".mx.microsoft", "smtp.office365.com", "smtp-mail.outlook.com"],
        include_str!("digicert_global_root_ca.pem"),
    )),
};

/// Gmail stamps nothing on mail that was written there, but it does on all mail that it receives.
const GOOGLE: Provider = Provider {
    stored: tenant::Provider::GoogleWorkspace,
    name: "google-workspace",
    certificate: "smtp.gmail.com",
    written_there: &[],
    passed_on: &["Received-SPF", "Authentication-Results", "Delivered-To", "X-Forwarded-To", "X-Original-Sender"],
    networks: "35.190.247.0/24 64.233.160.0/19 66.102.0.0/20 66.249.80.0/20 72.14.192.0/18 74.125.0.0/16 \
               108.177.8.0/21 173.194.0.0/16 209.85.128.0/17 216.58.192.0/19 216.239.32.0/19 \
               2001:4860:4000::/36 2404:6800:4000::/36 2607:f8b0:4000::/36 2800:3f0:4000::/36",
    tenant_hosts: &[],
    roots: None,
};

pub(super) static ALL: [Provider; 2] = [MICROSOFT, GOOGLE];

impl Provider {
    pub(super) fn of(tenant: &v1::Tenant) -> Option<&'static Self> {
        ALL.iter().find(|provider| provider.stored == tenant.provider())
    }

    pub(super) fn known_networks(&self) -> impl Iterator<Item = Network> {
        self.networks.split_whitespace().flat_map(str::parse)
    }

    /// Whether `network` has an address in common with those that all its customers share.
    pub(super) fn overlaps(&self, network: &str) -> bool {
        let has_common = |own: Network| self.known_networks().any(|n| n.contains(own.base()) || own.contains(n.base()));
        network.parse().is_ok_and(has_common)
    }
}

/// Returns the roots that count only for a provider's mail hosts: the hosts, and the roots in PEM. A host that begins
/// with a dot stands for all names below it.
pub fn provider_roots() -> impl Iterator<Item = (&'static [&'static str], &'static str)> {
    ALL.iter().filter_map(|provider| provider.roots)
}

/// Whether Exchange Online receives a tenant's mail at a host with this name.
pub fn is_microsoft_host(host: &str) -> bool {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    MICROSOFT.tenant_hosts.iter().any(|ending| host.ends_with(ending))
}
