//! Translates a Postfix configuration into a policy, for `sealane import postfix`.
//!
//! ```text
//! main.cf, master.cf, tables ──config──► settings and entries ──translate──► policy
//!                                                 │                  │       relay configuration
//!                                                 └─────► report ◄───┘
//! ```
//!
//! The entry point is [`import`]. The crate does no I/O, and asks its caller for each file.
//!
//! - Every setting, service, override and table line is entered in the report when it is read. One
//!   for which no translation records an outcome is listed as not possible.
//! - An item is translated only if [`TRANSLATABLE`] has every feature of Postfix that it uses.
//! - The policy is checked with the parser of `sealane-policy` before it is returned.
//! - A client that may not relay through Postfix may not relay under the policy. If that cannot be
//!   established, its Submitter is printed as a comment. The exceptions are those of Access rules:
//!   none refuses mail to a postmaster, and none refuses a bounce because of its sender. Milters
//!   and policy services are in the relay configuration, which has to be installed too.
//! - The report names settings and keys, but never the contents of a table of passwords.
#![forbid(unsafe_code)]

pub mod alias_file;
mod config;
mod mail_log;
mod names;
mod networks;
mod prefix_map;
mod report;
mod takeover;
mod translate;
mod yaml;

pub use mail_log::{LOG_FILE, MailLog};
pub use report::{Finding, Outcome, TRANSLATABLE};
pub use takeover::Takeover;

/// A function that returns the contents of a file as Postfix names it, or why it cannot be read.
pub type ReadFile<'a> = dyn Fn(&str) -> Result<Vec<u8>, String> + 'a;

/// Whether the policy includes the passwords for smart hosts and directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Passwords {
    /// Logins have only their user names.
    Omit,
    /// Logins have their passwords in clear text.
    Include,
}

/// The result of an import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Import {
    /// The policy documents, in YAML.
    pub policy: String,
    /// The fields for the configuration file of each relay node, in YAML.
    pub relay_configuration: String,
    /// What became of each setting, service, override and table line, by file and line.
    pub findings: Vec<Finding>,
    /// The hosted domains whose mailboxes the policy does not serve, each with the cause.
    pub unserved_domains: Vec<String>,
    /// What has to be done before the switch, although the translation is complete.
    pub steps: Vec<String>,
    /// The same policy and configuration, for `sealane setup` to adapt.
    pub takeover: Takeover,
}

/// Why a configuration cannot be imported.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// `main.cf` cannot be read.
    #[error("{0}")]
    Unreadable(String),
    /// A line has an error with which Postfix would not start either.
    #[error("{file}:{line}: {reason}")]
    Syntax {
        /// The name of the file.
        file: String,
        /// The line number, counted from 1.
        line: usize,
        /// What is wrong.
        reason: String,
    },
    /// The translation exceeds a limit of the policy.
    #[error("the translated policy is not valid: {0}")]
    InvalidPolicy(String),
}

/// Translates the configuration whose `main.cf` is in `directory`. With a `log`, the findings name the peers without
/// TLS.
pub fn import(
    directory: &str,
    read: &ReadFile<'_>,
    passwords: Passwords,
    log: Option<&MailLog>,
) -> Result<Import, ImportError> {
    let postfix = config::Postfix::load(directory, read)?;
    let (file, relay) = translate::translate(&postfix, passwords);
    let (policy, relay_configuration) = (file.documents_text() + &file.drafts_text(), relay.to_yaml());
    let unserved_domains = postfix.report.unserved_domains();
    let steps = postfix.report.steps();
    let tls = mail_log::TlsSettings::read(postfix.main());
    let mut findings = postfix.finish()?;
    let invalid = |why: &dyn ToString| ImportError::InvalidPolicy(why.to_string());
    let (documents, _) = sealane_policy::parse_with_passwords(&policy, "policy").map_err(|e| invalid(&e))?;
    sealane_policy::check_size([], &documents, &[]).map_err(|e| invalid(&e))?;
    if let Some(log) = log {
        let snapshot = sealane_policy::PolicySnapshot::new(1, documents).map_err(|e| invalid(&e))?;
        findings.extend(log.findings(&tls, &snapshot));
    }
    Ok(Import { policy, relay_configuration, findings, unserved_domains, steps, takeover: Takeover::new(file, relay) })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
