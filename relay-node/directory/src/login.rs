//! Verifies a password: finds the user's entry, and binds to it.
use crate::{
    connection::Connection,
    entry::{self, Entry},
    failure::Failure,
    pool::Query,
    protocol::{Scope, Search, code},
};
use sealane_policy::{Directory, DirectoryUser, fold};
use sealane_types::sanitize;
use std::sync::Arc;

/// Maximum bytes of a login name.
const MAX_NAME_BYTES: usize = 320;

/// A login name in the one form in which it is searched, cached and throttled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginName(String);

impl LoginName {
    /// Normalises a name, and removes the domain from `DOMAIN\name`. Returns `None` if no user can
    /// have this name.
    pub fn new(typed: &str) -> Option<Self> {
        let name = typed
            .split_once('\\')
            .map_or(typed, |(_, name)| name)
            .trim();
        let is_valid = (1..=MAX_NAME_BYTES).contains(&name.len());
        (is_valid && !name.contains(char::is_control)).then(|| Self(fold(name)))
    }

    /// Returns the name in lower case and NFC.
    pub fn as_str(&self) -> &str {
        &self.0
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
    name: &'a LoginName,
    password: &'a [u8],
}

impl<'a> LoginQuery<'a> {
    /// Returns `None` for an empty password, with which a bind succeeds without proving anything
    /// (RFC 4513 section 5.1.2). A server may take a password that begins with NUL for empty.
    pub(crate) fn new(name: &'a LoginName, password: &'a [u8]) -> Option<Self> {
        (!password.is_empty() && !password.contains(&0)).then_some(Self { name, password })
    }
}

impl Query for LoginQuery<'_> {
    type Answer = LoginAnswer;

    async fn run(
        &self,
        directory: &Directory,
        connection: &mut Connection,
    ) -> Result<LoginAnswer, Failure> {
        let attributes = directory.login_attributes.iter();
        let attributes = attributes.chain(&directory.address_attributes);
        let attributes: Vec<&str> = attributes.map(String::as_str).collect();
        let search = Search {
            base: &directory.base,
            scope: Scope::Subtree,
            filter: entry::name_filter(directory, &directory.login_filter, self.name.as_str()),
            attributes: &attributes,
        };
        let mut entries = connection.search(search).await?;
        if let Some(entry) = entries.iter().find(|e| names(e, directory).is_empty()) {
            let (dn, what) = (entry.dn.clone(), "login names");
            return Err(Failure::Unreadable { dn, what });
        }
        // A server may match more loosely, for example by ignoring accents. Each such spelling
        // would have its own count of failures in the throttle.
        let is_wanted = |name: &&str| fold(name) == self.name.0;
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
                let dn = entry.dn.clone();
                return Err(Failure::LoginTimeout { dn });
            }
            outcome => outcome?,
        };
        match outcome.code {
            code::SUCCESS => Ok(LoginAnswer::Accepted(Arc::new(user(entry, directory)))),
            // Some servers give the last two for an entry without a password, and for a lockout.
            code::INVALID_CREDENTIALS
            | code::INAPPROPRIATE_AUTHENTICATION
            | code::CONSTRAINT_VIOLATION => {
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
    let attributes = directory.login_attributes.iter();
    attributes.flat_map(|name| entry.values(name)).collect()
}

fn user(entry: &Entry, directory: &Directory) -> DirectoryUser {
    let name = names(entry, directory).first().copied().unwrap_or_default();
    // The name goes into the entry record, which operators print.
    let name = match name.len() > MAX_NAME_BYTES || name.contains(char::is_control) {
        true => sanitize(name.as_bytes(), MAX_NAME_BYTES),
        false => name.to_owned(),
    };
    DirectoryUser::new(name, &entry.addresses(directory))
}
