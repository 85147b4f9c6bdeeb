//! The `pickup` setting.
use crate::ConfigError;
use sealane_types::BaseUrl;
use serde::Deserialize;

/// Pick-up: recipients answer certified offers, and read protected messages, in a browser.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PickupConfig {
    /// The URL at which recipients reach `listeners.https` of the relays, such as
    /// `https://mail.example.org`. Default: none, so that this relay sends no links.
    pub url: Option<String>,
}

impl PickupConfig {
    /// Parses the URL.
    pub fn url(&self) -> Result<Option<BaseUrl>, ConfigError> {
        let url = self.url.as_deref().map(str::parse::<BaseUrl>).transpose();
        url.map_err(|e| ConfigError::field("pickup.url", e))
    }
}
