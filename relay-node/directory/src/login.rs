//! Verifies a password. With LDAP, it finds the user's entry, and binds to it.
use crate::{
    connection::Connection,
    dovecot,
    entry::{self, Entry},
    failure::Failure,
    pool::Query,
    protocol::{Scope, Search, code},
};
use sealane_policy::{Directory, DirectoryProtocol, DirectoryUser, fold};
use sealane_types::{Mailbox, sanitize};
use std::{net::IpAddr, sync::Arc};

/// Maximum bytes of a login name.
const MAX_NAME_BYTES: usize = 320;

/// A login name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginName {
    /// The one form in which the name is throttled, and searched in LDAP.
    folded: String,
    typed: String,
}

impl LoginName {
    /// Normalises a name, and removes the domain from `DOMAIN\name`. Returns `None` if no user can
    /// have this name.
    pub fn new(typed: &str) -> Option<Self> {
        let name = typed.split_once('\\').map_or(typed, |(_, name)| name).trim();
        let is_valid = (1..=MAX_NAME_BYTES).contains(&name.len());
        (is_valid && !name.contains(char::is_control)).then(|| Self { folded: fold(name), typed: typed.to_owned() })
    }

    /// Returns the name in lower case and NFC.
    pub fn as_str(&self) -> &str {
        &self.folded
    }

    /// Returns the name as the client gave it, for Dovecot, which has its own rules for names.
    pub(crate) fn typed(&self) -> &str {
        &self.typed
    }
}

/// What a directory says to a name and a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoginAnswer {
    /// The password is that of this user.
    Accepted(Arc<DirectoryUser>),
    /// The directory knows the name, and refuses the login for this reason, which is for the log.
    Rejected(&'static str),
    /// No entry that may log in has the name.
    Unknown,
    /// The directory knows the name, and has not judged the password in time. The failure has been
    /// logged and counted.
    TimedOut,
}

/// A login with a password that is not empty. It has no `Debug`, because of that password.
pub(crate) struct LoginQuery<'a> {
    pub(crate) name: &'a LoginName,
    pub(crate) password: &'a [u8],
    pub(crate) client: IpAddr,
}

impl<'a> LoginQuery<'a> {
    /// Returns `None` for an empty password, with which a bind succeeds without proving anything
    /// (RFC 4513 section 5.1.2). A server may take a password that begins with NUL for empty.
    pub(crate) fn new(name: &'a LoginName, password: &'a [u8], client: IpAddr) -> Option<Self> {
        (!password.is_empty() && !password.contains(&0)).then_some(Self { name, password, client })
    }

    /// Returns all that the answer depends on. Only the last part can contain NUL, so the boundaries
    /// are unambiguous.
    pub(crate) fn credentials(&self, protocol: DirectoryProtocol) -> Vec<u8> {
        // Dovecot may admit a user from some networks only.
        let (client, name) = match protocol {
            DirectoryProtocol::Dovecot => (self.client.to_string(), self.name.typed()),
            _ => (String::new(), self.name.as_str()),
        };
        [client.as_bytes(), self.password, name.as_bytes()].join(&0)
    }
}

impl Query for LoginQuery<'_> {
    type Answer = LoginAnswer;

    async fn run(&self, directory: &Directory, connection: &mut Connection) -> Result<LoginAnswer, Failure> {
        if directory.protocol == DirectoryProtocol::Dovecot {
            return dovecot::log_in(directory, connection, self).await;
        }
        let attributes: Vec<&str> =
            directory.login_attributes.iter().chain(&directory.address_attributes).map(String::as_str).collect();
        let search = Search {
            base: &directory.base,
            scope: Scope::Subtree,
            filter: entry::name_filter(directory, &directory.login_filter, self.name.as_str()),
            attributes: &attributes,
        };
        let mut entries = connection.search(search).await?;
        if let Some(entry) = entries.iter().find(|e| names(e, directory).is_empty()) {
            let dn = entry.dn.clone();
            let what = "login names";
            return Err(Failure::Unreadable { dn, what });
        }
        // A server may match more loosely, for example by ignoring accents. Each such spelling
        // would have its own count of failures in the throttle.
        let is_wanted = |name: &&str| fold(name) == self.name.folded;
        entries.retain(|e| !e.dn.is_empty() && names(e, directory).iter().any(is_wanted));
        let entry = match entries.as_slice() {
            [] => return Ok(LoginAnswer::Unknown),
            [entry] => entry,
            _ => return Ok(LoginAnswer::Rejected("several entries have this name")),
        };
        let outcome = match connection.bind(&entry.dn, self.password).await {
            // The server has just answered the search. It may be delaying a wrong password, or
            // waiting for a second factor.
            Err(Failure::Timeout) => {
                let user = entry.dn.clone();
                return Err(Failure::LoginTimeout { user });
            }
            outcome => outcome?,
        };
        match outcome.code {
            code::SUCCESS => {
                let name = names(entry, directory).first().copied().unwrap_or_default();
                let user = user(name, &entry.own_addresses(directory));
                Ok(LoginAnswer::Accepted(Arc::new(user)))
            }
            // Some servers give the last two for an entry without a password, and for a lockout.
            code::INVALID_CREDENTIALS | code::INAPPROPRIATE_AUTHENTICATION | code::CONSTRAINT_VIOLATION => {
                Ok(LoginAnswer::Rejected("the directory refuses the password"))
            }
            _ => {
                let dn = entry.dn.clone();
                Err(Failure::Login { dn, outcome })
            }
        }
    }
}

fn names<'a>(entry: &'a Entry, directory: &'a Directory) -> Vec<&'a str> {
    directory.login_attributes.iter().flat_map(|name| entry.values(name)).collect()
}

pub(crate) fn user(name: &str, addresses: &[Mailbox]) -> DirectoryUser {
    // The name goes into the entry record, which operators print.
    let name = if name.len() > MAX_NAME_BYTES || name.contains(char::is_control) {
        sanitize(name.as_bytes(), MAX_NAME_BYTES)
    } else {
        name.to_owned()
    };
    DirectoryUser::new(name, addresses)
}
