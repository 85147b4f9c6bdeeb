//! What is known of each mailbox provider. docs/tenants.md names the sources.
use sealane_records::v1::{self, tenant};

/// The field in which Exchange Online names the tenant to which it has attributed a message.
pub(super) const ID_FIELD: &str = "X-MS-Exchange-CrossTenant-Id";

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
}

pub(super) const MICROSOFT: Provider = Provider {
    stored: tenant::Provider::Microsoft365,
    name: "microsoft-365",
    certificate: "mail.protection.outlook.com",
    written_there: &[
        ("X-MS-Exchange-CrossTenant-AuthAs", "internal"),
        ("X-MS-Exchange-CrossTenant-FromEntityHeader", "hosted"),
    ],
    passed_on: &["X-MS-Exchange-ForwardingLoop", "X-MS-Exchange-Inbox-Rules-Loop", "Resent-From"],
    networks: "40.92.0.0/15 40.107.0.0/16 52.100.0.0/14 104.47.0.0/17 2a01:111:f400::/48 2a01:111:f403::/48",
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
};

pub(super) static ALL: [Provider; 2] = [MICROSOFT, GOOGLE];

impl Provider {
    pub(super) fn of(tenant: &v1::Tenant) -> Option<&'static Self> {
        ALL.iter().find(|provider| provider.stored == tenant.provider())
    }
}
