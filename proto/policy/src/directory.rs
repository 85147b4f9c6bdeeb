//! Directory documents: servers that know recipients or verify passwords.
//!
//! This module decides what to ask a directory, and what its answers mean. The crate
//! `sealane-directory` asks.
mod check;
mod expansion;
mod lint;
mod paths;
mod secret;
mod server;
mod user;
mod yaml;

pub(crate) use check::{check, check_domain, check_submitter};
pub use expansion::{DirectoryAnswer, DirectoryAnswers, DirectoryQuestion, Expansion, Listing};
pub(crate) use lint::hints;
pub use paths::DirectoryPaths;
pub use sealane_records::v1::directory_document::{DeliverTo, Protocol as DirectoryProtocol};
pub(crate) use secret::{keep_password, password};
pub use server::DirectoryServer;
pub use user::DirectoryUser;
pub(crate) use yaml::{YamlDirectory, YamlRecipients};

use crate::ServedDomains;
use sealane_records::v1::{self, directory_document::Schema};
use sealane_types::Mailbox;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use user::Ownership;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// Dovecot delays its reply to a wrong password by two seconds, and PAM may add as much.
const DOVECOT_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_CACHE_TTL: Duration = Duration::from_secs(300);

/// The filters and attributes that a schema supplies.
struct SchemaDefaults {
    recipient_filter: &'static str,
    login_filter: &'static str,
    addresses: &'static [&'static str],
    logins: &'static [&'static str],
    members: &'static [&'static str],
}

/// The matching rule 1.2.840.113556.1.4.803 is a bitwise AND, and 2 is the flag of a disabled
/// account. Exchange's shared mailboxes and rooms are disabled accounts that do receive mail.
const ACTIVE_DIRECTORY: SchemaDefaults = SchemaDefaults {
    recipient_filter: "(|(!(userAccountControl:1.2.840.113556.1.4.803:=2))(msExchRecipientTypeDetails=*))",
    login_filter: "(&(objectClass=user)(!(objectClass=computer))(!(userAccountControl:1.2.840.113556.1.4.803:=2)))",
    addresses: &["mail", "proxyAddresses"],
    logins: &["sAMAccountName", "userPrincipalName", "mail"],
    members: &["member"],
};

const OPENLDAP: SchemaDefaults = SchemaDefaults {
    recipient_filter: "(objectClass=*)",
    login_filter: "(objectClass=*)",
    addresses: &["mail", "mailLocalAddress", "mailAlternateAddress"],
    logins: &["uid", "mail"],
    members: &["member", "uniqueMember", "memberUid", "rfc822MailMember"],
};

/// A Directory document with its defaults filled in. Equal values give equal answers.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Directory {
    /// The name of the document.
    pub name: String,
    /// The protocol of the servers.
    pub protocol: DirectoryProtocol,
    /// The servers, in the order to try them.
    pub servers: Vec<DirectoryServer>,
    /// The DN below which entries are searched.
    pub base: String,
    /// The account that searches. `None` means anonymous.
    pub bind: Option<v1::DirectoryBind>,
    /// The issuers of the servers' certificates. If empty, the relay's CAs are trusted.
    pub roots_pem: String,
    /// What identifies the servers, in place of the hosts in their URLs.
    pub server_identity: Option<v1::ServerIdentity>,
    /// The filter for entries that receive mail.
    pub recipient_filter: String,
    /// The filter for entries that may log in.
    pub login_filter: String,
    /// The attributes that hold addresses. The first address found is the primary one.
    pub address_attributes: Vec<String>,
    /// The attributes that hold login names. The first name found identifies the user in logs.
    pub login_attributes: Vec<String>,
    /// The attributes that hold the members of a group. If empty, groups are not expanded.
    pub member_attributes: Vec<String>,
    /// The address that gets the mail for an LDAP entry.
    pub deliver_to: DeliverTo,
    /// The names of the socketmaps that hold aliases.
    pub alias_maps: Vec<String>,
    /// The names of the socketmaps that hold the other recipients.
    pub recipient_maps: Vec<String>,
    /// The time that a server has for a connection, and for each request.
    pub timeout: Duration,
    /// How long a relay reuses an answer.
    pub cache_ttl: Duration,
}

impl Directory {
    /// The attribute whose values begin with their type. `SMTP:` marks the primary mail address,
    /// and `smtp:` the others.
    pub const PROXY_ADDRESSES: &str = "proxyAddresses";

    /// Whether `recipient_filter` compares the address itself, as a `query_filter` of Postfix does.
    pub fn has_placeholders(&self) -> bool {
        has_placeholders(&self.recipient_filter)
    }

    fn reads_proxy_addresses(&self) -> bool {
        self.address_attributes.iter().any(|name| name.eq_ignore_ascii_case(Self::PROXY_ADDRESSES))
    }

    /// Fills in the defaults of a validated document.
    fn new(document: v1::DirectoryDocument) -> Self {
        let defaults = match document.schema() {
            Schema::ActiveDirectory => ACTIVE_DIRECTORY,
            Schema::Openldap | Schema::Unspecified => OPENLDAP,
        };
        let filter = |given: String, default: &str| if given.is_empty() { default.to_owned() } else { given };
        let attributes = |given: Option<v1::DirectoryAttributes>, default: &[&str]| match given {
            Some(given) => given.names,
            None => default.iter().map(ToString::to_string).collect(),
        };
        let span = |ms: Option<u64>, default| ms.map_or(default, Duration::from_millis);
        let timeout = match document.protocol() {
            DirectoryProtocol::Dovecot => DOVECOT_TIMEOUT,
            DirectoryProtocol::Ldap | DirectoryProtocol::Socketmap => DEFAULT_TIMEOUT,
        };
        Self {
            protocol: document.protocol(),
            deliver_to: document.deliver_to(),
            alias_maps: document.alias_maps,
            recipient_maps: document.recipient_maps,
            name: document.name,
            servers: document.urls.iter().flat_map(|url| url.parse()).collect(),
            base: document.base,
            bind: document.bind,
            roots_pem: document.roots_pem,
            server_identity: document.server_identity,
            recipient_filter: filter(document.recipient_filter, defaults.recipient_filter),
            login_filter: filter(document.login_filter, defaults.login_filter),
            address_attributes: attributes(document.address_attributes, defaults.addresses),
            login_attributes: attributes(document.login_attributes, defaults.logins),
            member_attributes: attributes(document.member_attributes, defaults.members),
            timeout: span(document.timeout_ms, timeout),
            cache_ttl: span(document.cache_ms, DEFAULT_CACHE_TTL),
        }
    }
}

fn has_placeholders(filter: &str) -> bool {
    ["%s", "%u", "%d"].iter().any(|word| filter.contains(word))
}

/// The directories of a policy, and the submitters that use them.
#[derive(Debug, Clone, Default)]
pub struct Directories {
    by_name: BTreeMap<String, Arc<Directory>>,
    /// The rules for the users' senders, by the name of the directory.
    ownership: BTreeMap<String, Ownership>,
    /// The name of a directory, by the name of the submitter as which its users log in.
    by_submitter: BTreeMap<String, String>,
}

impl Directories {
    pub(crate) fn add(&mut self, document: v1::DirectoryDocument) {
        self.ownership.insert(document.name.clone(), Ownership::new(&document));
        let directory = Arc::new(Directory::new(document));
        self.by_name.insert(directory.name.clone(), directory);
    }

    pub(crate) fn add_submitter(&mut self, submitter: &v1::SubmitterDocument) {
        if !submitter.directory.is_empty() {
            self.by_submitter.insert(submitter.name.clone(), submitter.directory.clone());
        }
    }
}

impl Directories {
    /// Returns the Directory document of this name. Other documents may name one that is missing.
    pub fn get(&self, name: &str) -> Option<&Arc<Directory>> {
        self.by_name.get(name)
    }

    /// Returns the name of each submitter that has a directory, and the name of that directory, in
    /// the order in which a login tries them.
    pub fn submitters(&self) -> impl Iterator<Item = (&str, &str)> {
        self.by_submitter.iter().map(|(submitter, directory)| (submitter.as_str(), directory.as_str()))
    }
}

impl ServedDomains {
    /// Returns the name of the directory that knows the recipients of this mailbox's domain.
    pub fn directory_of(&self, mailbox: &Mailbox) -> Option<&str> {
        let served = self.of(mailbox)?;
        Some(served.directory.as_str()).filter(|name| !name.is_empty())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
