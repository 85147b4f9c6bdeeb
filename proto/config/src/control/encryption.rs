//! Configuration of encryption at rest: where the key that wraps the volume's data key comes from.
use crate::{ConfigError, ConfigSpan};
use serde::Deserialize;
use std::{path::PathBuf, time::Duration};

/// Settings of encryption at rest. It is off unless a key file or a key command is given.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct EncryptionConfig {
    /// A file of at most 16 KiB with up to 16 keys, one per line. The first is used, and the others
    /// can still open the volume.
    pub key_file: Option<PathBuf>,
    /// Instead of a file: a program and its arguments. It prints what the file would contain, and
    /// exits with 0.
    pub key_command: Option<Vec<String>>,
    /// How long one run of the key command may take, from `1s` to `60s`. Default: `30s`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub key_command_timeout: ConfigSpan,
}

impl Default for EncryptionConfig {
    fn default() -> Self {
        Self { key_file: None, key_command: None, key_command_timeout: ConfigSpan(Duration::from_secs(30)) }
    }
}

impl EncryptionConfig {
    /// Whether the volume is to be encrypted.
    pub fn is_on(&self) -> bool {
        self.key_file.is_some() || self.key_command.is_some()
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let seconds = Duration::from_secs;
        if !(seconds(1)..=seconds(60)).contains(&self.key_command_timeout.0) {
            let field = "encryption.keyCommandTimeout";
            return Err(ConfigError::field(field, "must be 1s to 60s"));
        }
        let wrong = |why| Err(ConfigError::field("encryption.keyCommand", why));
        match (&self.key_file, &self.key_command) {
            (Some(_), Some(_)) => wrong("excludes encryption.keyFile: give one of them"),
            (None, Some(command)) if command.is_empty() => wrong("must name a program"),
            _ => Ok(()),
        }
    }
}
