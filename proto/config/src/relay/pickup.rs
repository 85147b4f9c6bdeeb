//! The `pickup` setting.
use crate::ConfigError;
use sealane_types::BaseUrl;
use serde::Deserialize;

/// Pick-up: recipients answer certified offers, and read protected messages, in a browser.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PickupConfig {
    /// The public address of `listeners.https`, such as `https://mail.example.org`. It switches
    /// pick-up on. See docs/pickup.md.
    pub url: Option<String>,
}

impl PickupConfig {
    /// Parses the URL.
    pub fn url(&self) -> Result<Option<BaseUrl>, ConfigError> {
        let url = self.url.as_deref().map(str::parse::<BaseUrl>).transpose();
        url.map_err(|e| ConfigError::field("pickup.url", e))
    }
}
