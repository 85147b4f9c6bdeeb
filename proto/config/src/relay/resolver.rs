//! The `resolver` section of the configuration.
use crate::ConfigError;
use sealane_types::DomainName;
use serde::{Deserialize, Deserializer, de::Error as _};
use std::{net::SocketAddr, path::PathBuf, str::FromStr};

/// The settings of DNS.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct ResolverConfig {
    /// The `address:port` of the DNS servers for all look-ups, in order. The next server is queried
    /// after a failure or a 5 s timeout. A server that answers no query at all is skipped after 3
    /// s, and for the following minute after 0.25 s. Default: the system's.
    pub nameservers: Vec<SocketAddr>,
    /// Names other than `hostname` under which your relay nodes appear in MX records. They are used
    /// to detect loops (5.4.6).
    pub exchange_names: Vec<String>,
    /// Who validates DNSSEC. Default: `auto`. See docs/configuration.md#dnssec.
    #[serde(deserialize_with = "dnssec")]
    pub dnssec: Dnssec,
    /// File with trusted DNSKEY records. A root key in it replaces the default. Default: the root's
    /// keys.
    pub trust_anchors: Option<PathBuf>,
    /// Private zones, whose names are not validated. Your list replaces the default. Default:
    /// `[local, internal, lan, home.arpa]`. See docs/configuration.md#private-names.
    pub insecure_zones: Vec<String>,
    /// Whether to fetch MTA-STS policies. Default: `true`. See docs/policy.md#dane-and-mta-sts.
    pub mta_sts: bool,
}

impl Default for ResolverConfig {
    fn default() -> Self {
        Self {
            nameservers: Vec::new(),
            exchange_names: Vec::new(),
            dnssec: Dnssec::default(),
            trust_anchors: None,
            insecure_zones: PRIVATE_ZONES.map(str::to_owned).into(),
            mta_sts: true,
        }
    }
}

/// Where DNSSEC signatures are validated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename_all = "lowercase"))]
pub enum Dnssec {
    /// In this process, once a probe shows that the name servers return signatures. Until then no
    /// answer is secure.
    #[default]
    Auto,
    /// Always in this process. If the name servers return no signatures, validated lookups fail.
    Require,
    /// In the name servers, which must all be on this machine.
    Server,
    /// Nowhere, so no answer is secure.
    Ignore,
}

impl Dnssec {
    /// The modes with their names in the configuration.
    pub const NAMES: [(&'static str, Self); 4] =
        [("auto", Self::Auto), ("require", Self::Require), ("server", Self::Server), ("ignore", Self::Ignore)];
}

impl FromStr for Dnssec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::NAMES.iter().find(|(name, _)| *name == text);
        found.map(|(_, mode)| *mode).ok_or_else(|| format!("{text:?}: write auto, require, server or ignore"))
    }
}

/// Zones that are used for private names only, and so are not validated by default.
pub const PRIVATE_ZONES: [&str; 4] = ["local", "internal", "lan", "home.arpa"];

/// Parses the name of an insecure zone.
pub fn zone(text: &str) -> Result<DomainName, String> {
    let name = DomainName::parse(text).ok();
    name.filter(|name| name.literal().is_none()).ok_or_else(|| {
        format!("{text:?} is no zone: write a name such as corp.example, which covers all names below it")
    })
}

fn dnssec<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Dnssec, D::Error> {
    let text = String::deserialize(deserializer)?;
    text.parse().map_err(D::Error::custom)
}

impl ResolverConfig {
    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        for name in &self.exchange_names {
            DomainName::parse(name).map_err(|e| ConfigError::field("resolver.exchangeNames", e))?;
        }
        self.insecure_zones().map(drop)
    }

    /// Parses the names of the insecure zones.
    pub fn insecure_zones(&self) -> Result<Vec<DomainName>, ConfigError> {
        let zones = self.insecure_zones.iter().map(|text| zone(text)).collect::<Result<_, _>>();
        zones.map_err(|e| ConfigError::field("resolver.insecureZones", e))
    }
}
