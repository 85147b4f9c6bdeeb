//! A key of a Secret or ConfigMap that stands for a file in `relay.config` or `controlPlane.config`.
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Maximum length of an object's name, and of a key within it.
const MAX_NAME_BYTES: usize = 253;

/// A reference, written as in a container's `env`: `{secretKeyRef: {name, key}}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) enum FileReference {
    SecretKeyRef { name: String, key: String },
    ConfigMapKeyRef { name: String, key: String },
}

impl FileReference {
    /// Parses a reference. Its name and key are safe to use as components of a path.
    pub(crate) fn parse(value: &Value) -> Result<Self, String> {
        let reference = Self::deserialize(value)
            .map_err(|_| "write a path, {secretKeyRef: {name, key}} or {configMapKeyRef: {name, key}}")?;
        let (Self::SecretKeyRef { name, key } | Self::ConfigMapKeyRef { name, key }) = &reference;
        let of_key = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
        if !is_object_name(name) {
            Err(format!("{name:?} is not the name of a Kubernetes object"))
        } else if !(1..=MAX_NAME_BYTES).contains(&key.len())
            || !key.chars().all(of_key)
            || key == "."
            || key.starts_with("..")
        {
            Err(format!("{key:?} is not a key, such as ca.crt"))
        } else {
            Ok(reference)
        }
    }
}

/// Whether `name` is a DNS subdomain name (RFC 1123), as Kubernetes requires of most objects.
pub(crate) fn is_object_name(name: &str) -> bool {
    let of_label = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_label = |label: &str| !label.is_empty() && label.trim_matches('-') == label && label.chars().all(of_label);
    name.len() <= MAX_NAME_BYTES && name.split('.').all(is_label)
}
