//! The YAML form of the Notices document.
use crate::{
    server_tls::YamlServerTls,
    yaml::{ConversionError, KindName, ms, span, words::Words, wrong},
};
use schemars::JsonSchema;
use sealane_records::v1;
use serde::{Deserialize, Serialize};

/// Who is told when something stops mail, or soon will. See docs/notices.md.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlNotices {
    kind: KindName,
    /// Always `site`.
    name: String,
    /// Up to ten addresses that get notices. One outside the served domains gets them even while the cluster cannot
    /// deliver mail. Default: the postmaster of the first served domain by name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    to: Option<Words>,
    /// An `https://` URL that is called every five minutes while all is well. Whoever can read the policy sees it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ping_url: Option<String>,
    /// How the certificate of that server is checked: `rootsPem`, `names` or `pins`. Default: the public CAs. See
    /// docs/policy.md#a-servers-certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls: Option<YamlServerTls>,
    /// Whether a bounce to a sender in a served domain is held for 30 days if it cannot be delivered. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    keep_bounces: bool,
    /// The age at which the newest backup is a finding. Default: 2d, once a backup has been made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max_backup_age: Option<String>,
    /// How long mail may be deferred before that is a finding, from 1s to 1h. The periods of probes and notices are
    /// multiples of it. Default: 10m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    grace_period: Option<String>,
}

impl YamlNotices {
    pub(crate) fn into_wire(self) -> Result<v1::NoticesDocument, ConversionError> {
        if self.to.as_ref().is_some_and(Words::is_empty) {
            return wrong("to", "an empty list tells nobody: leave it out for the postmaster");
        }
        let (roots_pem, server_identity) = self.tls.unwrap_or_default().into_wire()?;
        Ok(v1::NoticesDocument {
            name: self.name,
            to: self.to.map(Words::into_texts).unwrap_or_default(),
            ping_url: self.ping_url.unwrap_or_default().trim().to_owned(),
            roots_pem,
            server_identity,
            keep_bounces: self.keep_bounces,
            max_backup_age_ms: period("maxBackupAge", self.max_backup_age)?,
            grace_ms: period("gracePeriod", self.grace_period)?,
        })
    }

    pub(crate) fn readable(x: &v1::NoticesDocument) -> Self {
        let period = |value| (value > 0).then(|| ms(value));
        Self {
            kind: KindName::Notices,
            name: x.name.clone(),
            to: (!x.to.is_empty()).then(|| Words::of(&x.to)),
            ping_url: Some(x.ping_url.clone()).filter(|url| !url.is_empty()),
            tls: YamlServerTls::readable(&x.roots_pem, x.server_identity.as_ref()),
            keep_bounces: x.keep_bounces,
            max_backup_age: period(x.max_backup_age_ms),
            grace_period: period(x.grace_ms),
        }
    }
}

/// Returns a period in milliseconds, or 0 for the default.
fn period(field: &str, given: Option<String>) -> Result<u64, ConversionError> {
    match given.map(|text| span(field, &text)).transpose()? {
        Some(0) => wrong(field, "must be more than 0: leave it out for the default"),
        other => Ok(other.unwrap_or(0)),
    }
}
