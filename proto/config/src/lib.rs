//! The configuration files of the relay node, the control plane and the console: their fields,
//! defaults and rules.
//!
//! The programs and the operator use the same types, so the operator refuses exactly what would keep
//! a pod from starting. Nothing here opens a file: each program checks those that its configuration
//! names, before anything binds.
//!
//! The doc comments of fields are written for users: `make reference` turns them into the manual.
#![forbid(unsafe_code)]

pub mod console;
pub mod control;
pub mod relay;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod schema;
mod service_url;
pub mod telemetry;

pub use sealane_yaml::{ByteSize, ConfigSpan};
pub use service_url::ServiceUrl;

use serde::{Deserialize, de::DeserializeOwned};
use std::path::PathBuf;

/// The paths of the PEM files of a workload's identity.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct IdentityConfig {
    /// The PEM file with the certificate chain, end entity first.
    pub certificate: PathBuf,
    /// The PEM file with the certificate's private key.
    pub key: PathBuf,
    /// The PEM file with the cluster's CA certificates.
    pub ca: PathBuf,
}

/// A certificate chain and its private key, as PEM or DER files.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct PublicCertificate {
    /// The PEM or DER file with the certificate, followed by its intermediates.
    pub certificate: PathBuf,
    /// The file with the private key, which must not have a passphrase.
    pub key: PathBuf,
}

/// A configuration error, with its file, line and field where known.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("configuration error{}: {reason}", self.location())]
pub struct ConfigError {
    file: Option<String>,
    line: Option<u64>,
    /// The path of the field, as it is spelt in the file, or empty if it is not known.
    pub field: String,
    /// What is wrong, and what to write.
    pub reason: String,
}

impl ConfigError {
    /// Creates an error for an invalid value in `field`.
    pub fn field(field: &str, reason: impl ToString) -> Self {
        Self { file: None, line: None, field: field.to_owned(), reason: reason.to_string() }
    }

    /// Creates an error for a file that cannot be read or parsed.
    pub fn unreadable(file: &str, line: Option<u64>, reason: impl ToString) -> Self {
        Self { file: Some(file.to_owned()), line, ..Self::field("", reason) }
    }

    fn location(&self) -> String {
        let file = self.file.as_ref().map(|file| format!(" in {file}"));
        let line = self.line.map(|line| format!(" line {line}"));
        let field = (!self.field.is_empty()).then(|| format!(": {}", self.field));
        [file, line, field].into_iter().flatten().collect()
    }
}

/// Blames `field` unless a rule `holds`.
pub fn check(holds: bool, field: &str, reason: &str) -> Result<(), ConfigError> {
    if holds { Ok(()) } else { Err(ConfigError::field(field, reason)) }
}

/// Blames `field` for the error in `result`, with all its causes.
pub fn blame<T>(field: &str, result: Result<T, impl std::fmt::Display>) -> Result<T, ConfigError> {
    result.map_err(|error| ConfigError::field(field, format!("{error:#}")))
}

fn check_name_is_given(field: &str, name: &str) -> Result<(), ConfigError> {
    let reason = "must not be empty: give it in the file, with --name or in SEALANE_NAME";
    check(!name.is_empty(), field, reason)
}

/// The configuration of one program.
pub trait Config: DeserializeOwned {
    /// Checks what goes beyond one field's type. The error names the first invalid field.
    fn validate(&self) -> Result<(), ConfigError>;

    /// Returns the paths in all fields that may name any file.
    fn files(&self) -> Vec<&PathBuf> {
        Vec::new()
    }
}

/// Parses `text`, applies command-line overrides with `adjust`, validates the result, and then calls
/// `check_files`. `file` is used only in error messages.
pub fn parse<T: Config>(
    text: &str,
    file: &str,
    adjust: impl FnOnce(&mut T) -> Result<(), ConfigError>,
    check_files: impl FnOnce(&T) -> Result<(), ConfigError>,
) -> Result<T, ConfigError> {
    let parsed = sealane_yaml::parse(text);
    let mut config: T = parsed.map_err(|e| ConfigError::unreadable(file, e.line, &e))?;
    adjust(&mut config)?;
    let checked = config.validate().and_then(|()| check_files(&config));
    checked.map_err(|e| ConfigError {
        file: Some(file.to_owned()),
        line: sealane_yaml::line_of(text, &e.field),
        ..e
    })?;
    Ok(config)
}
