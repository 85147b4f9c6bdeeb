//! Users who log in. Dovecot becomes a Directory. For Cyrus SASL, only drafts can be made.
use super::restrictions::Evaluation;
use crate::{
    config::{Key, Scope, words},
    names,
    report::Origin,
    translate::{
        listeners::{Listener, Listeners, MX},
        site::Site,
        sockets,
    },
    yaml::{Fields, Value},
};
use std::collections::{BTreeMap, BTreeSet};

const DIRECTORY: &str = "dovecot";
const ENABLE: &str = "smtpd_sasl_auth_enable";

/// The sender addresses that only their owners may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SenderCheck {
    OwnedAddresses,
    AllAddresses,
}

pub(super) struct Users {
    pub(super) directory: Fields,
    pub(super) submitter: Fields,
    /// Whether the documents have all limits that Postfix sets on logins and senders.
    pub(super) is_complete: bool,
}

/// Returns the listeners whose restrictions apply to users who log in. Port 25 counts only if
/// Postfix has no other port for them.
pub(super) fn listeners<'l, 'a>(listeners: &'l Listeners<'a>) -> Vec<&'l Listener<'a>> {
    let submission: Vec<_> = listeners.submission().filter(|l| l.offers_logins()).collect();
    for listener in listeners.all() {
        let origin = listener.scope.get(ENABLE).origin;
        let report = listener.scope.report;
        let note = "Users log in on port 587 or 465, not on port 25.";
        match (listener.name == MX, listener.offers_logins()) {
            (true, true) if submission.is_empty() => report.not_possible(&origin, note),
            (true, true) => report.differs(&origin, note),
            (false, false) if !submission.is_empty() => {
                report.differs(&origin, "Users can log in on both submission ports.")
            }
            _ => report.not_needed(&origin, "Only Submitters can log in."),
        }
    }
    if submission.is_empty() { Vec::from_iter(listeners.mx().filter(|l| l.offers_logins())) } else { submission }
}

/// Reports why nobody can log in yet.
pub(super) fn report_missing(listeners: &[&Listener<'_>], note: &str) {
    for Listener { scope, .. } in listeners {
        scope.report.not_possible(&scope.get(ENABLE).origin, note);
    }
}

/// Returns the documents for Dovecot's users, if all `listeners` ask the same Unix socket.
pub(super) fn dovecot(site: &Site<'_>, listeners: &[&Listener<'_>], evaluations: &[Evaluation]) -> Option<Users> {
    let scope = listeners.first()?.scope;
    let report = site.main.report;
    let is_shared = |name: &str| listeners.iter().all(|l| l.scope.get(name).value == scope.get(name).value);
    let path = scope.get("smtpd_sasl_path").value;
    if scope.get("smtpd_sasl_type").value != "dovecot"
        || path.starts_with("inet:")
        || !is_shared("smtpd_sasl_type")
        || !is_shared("smtpd_sasl_path")
    {
        return None;
    }
    let url = format!("unix:{}", sockets::path(scope, path.trim_start_matches("unix:")));
    let mut directory =
        Fields::document("Directory", DIRECTORY).with("protocol", "dovecot").with("url", url).with("cache", "0s");
    let mut is_complete = listeners.iter().all(|l| l.scope.get("smtpd_sasl_exceptions_networks").value.is_empty());
    match sender_check(site, evaluations) {
        None => directory = directory.with("userSenders", "any"),
        Some(check) => {
            let (owners, has_all) = owners(site, scope);
            is_complete &= has_all && is_shared("smtpd_sender_login_maps");
            // Without the whole table, the default lets users send from their login names.
            let others = has_all.then_some(match check {
                SenderCheck::OwnedAddresses => "any",
                SenderCheck::AllAddresses => "listed",
            });
            let owners =
                owners.iter().fold(Fields::default(), |all, (sender, users)| all.with(sender, Value::list(users)));
            directory = directory.with_some("userSenders", others).with_some("owners", owners.non_empty());
        }
    }
    directory.check().inspect_err(|why| report_missing(listeners, &format!("{why}."))).ok()?;
    for Listener { scope, .. } in listeners {
        for name in [ENABLE, "smtpd_sasl_type", "smtpd_sasl_path"] {
            scope.take(name, "The Directory dovecot, and the Submitter users.");
        }
    }
    let note = "Users log in with PLAIN or LOGIN only, and permit_mynetworks does not apply to \
                them.";
    report.differs(&Origin::built_in("logins"), note);
    let submitter = Fields::document("Submitter", "users")
        .with("directory", DIRECTORY)
        .with("senders", Value::list(["*"]))
        .with("from", "any")
        .with_some("defaultDomain", site.origin.as_ref());
    Some(Users { directory, submitter, is_complete })
}

/// Returns the strictest check of any port, because they share the Directory.
fn sender_check(site: &Site<'_>, evaluations: &[Evaluation]) -> Option<SenderCheck> {
    let (strictest, origin) = evaluations.iter().flat_map(|e| &e.sender_checks).max()?;
    let has_it = |e: &Evaluation| e.sender_checks.iter().any(|(check, _)| check == strictest);
    if !evaluations.iter().all(has_it) {
        site.main.report.differs(origin, "It applies on both submission ports.");
    }
    Some(*strictest)
}

/// Returns the login names for each sender in `smtpd_sender_login_maps`, and whether those are all.
fn owners(site: &Site<'_>, scope: Scope<'_>) -> (BTreeMap<String, Vec<String>>, bool) {
    let note = "The owners of sender addresses.";
    let tables = scope.tables("smtpd_sender_login_maps", note);
    let mut owners = BTreeMap::new();
    let mut is_complete = tables.is_complete();
    let mut entries = Vec::from_iter(tables.entries());
    // A whole address is looked up before a bare user name.
    entries.sort_by_key(|entry| !matches!(&entry.key, Key::Exact(key) if key.contains('@')));
    for entry in entries {
        let senders = match &entry.key {
            Key::Exact(key) => match key.rsplit_once('@') {
                Some(("", domain)) => Vec::from_iter(names::domain(domain).map(|name| format!("@{name}"))),
                Some(_) => Vec::from_iter(names::address(key)),
                None => site.own_addresses(key).collect(),
            },
            _ => Vec::new(),
        };
        scope.report.translated(&entry.origin, note);
        if senders.is_empty() {
            let note = "owners of a Directory takes addresses and domains. List them, unless \
                        each user sends only from the login name.";
            scope.report.not_possible(&entry.origin, note);
            is_complete = false;
        }
        for sender in senders {
            let users = || words(&entry.value).into_iter().map(str::to_owned).collect();
            owners.entry(sender).or_insert_with(users);
        }
    }
    (owners, is_complete)
}

/// Returns a Submitter without a password for each user in `smtpd_sender_login_maps`.
pub(super) fn drafts(site: &Site<'_>, listeners: &[&Listener<'_>]) -> Vec<(&'static str, Fields)> {
    report_missing(
        listeners,
        "Only one Dovecot on a Unix socket is imported. Add a Directory for Dovecot over TLS or \
         for LDAP, or a Submitter for each user.",
    );
    let mut senders: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for Listener { scope, .. } in listeners {
        for name in ["smtpd_sasl_type", "smtpd_sasl_path", "smtpd_sasl_local_domain"] {
            let origin = scope.get(name).origin;
            if !origin.is_default() {
                scope.report.not_possible(&origin, "See smtpd_sasl_auth_enable.");
            }
        }
        for (sender, users) in owners(site, *scope).0 {
            for user in users {
                senders.entry(user).or_default().insert(sender.clone());
            }
        }
        let note = "senders of a Submitter that is printed as a comment. Add its password.";
        for entry in scope.tables("smtpd_sender_login_maps", note).entries() {
            scope.report.differs(&entry.origin, note);
        }
    }
    let draft = |(user, senders): (String, BTreeSet<String>)| {
        let document = Fields::document("Submitter", &user).with("password", "");
        ("Fill in this user's password.", document.with("senders", Value::list(senders)))
    };
    senders.into_iter().map(draft).collect()
}
