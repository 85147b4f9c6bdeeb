//! Users who log in. Their passwords are with Cyrus SASL or Dovecot, so only drafts can be made.
use crate::{
    config::{Key, words},
    names,
    translate::{
        listeners::{Listener, Listeners},
        site::Site,
    },
    yaml::{Fields, Value},
};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the listeners whose restrictions apply to users who log in. Port 25 counts only if
/// Postfix has no other port for them.
pub(super) fn listeners<'l, 'a>(listeners: &'l Listeners<'a>) -> Vec<&'l Listener<'a>> {
    let allows_logins = |listener: &&Listener<'_>| {
        let (setting, report) = (
            listener.scope.get("smtpd_sasl_auth_enable"),
            listener.scope.report,
        );
        report.not_needed(&setting.origin, "Only Submitters can log in.");
        if setting.is_yes() {
            let note = "The passwords are not in Postfix's files. Add a Submitter for each user, or \
                        one with a directory. Users log in on port 587 or 465, not on port 25.";
            report.not_possible(&setting.origin, note);
        }
        setting.is_yes()
    };
    let submission: Vec<_> = listeners.submission().filter(allows_logins).collect();
    let mx = listeners.mx().filter(allows_logins);
    match submission.is_empty() {
        true => Vec::from_iter(mx),
        false => submission,
    }
}

/// Returns a Submitter without a password for each user in `smtpd_sender_login_maps`.
pub(super) fn drafts(site: &Site<'_>, listeners: &[&Listener<'_>]) -> Vec<(&'static str, Fields)> {
    let mut senders: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for Listener { scope, .. } in listeners {
        let note = "senders of a Submitter that is printed as a comment. Add its password.";
        for entry in scope.tables("smtpd_sender_login_maps", note).entries() {
            let sender = match &entry.key {
                Key::Exact(key) => match key.strip_prefix('@') {
                    Some(domain) => names::domain(domain).map(|name| format!("@{name}")),
                    None => site.qualify(key),
                },
                _ => None,
            };
            let Some(sender) = sender else {
                let note = "senders takes addresses and domains. List them in each Submitter.";
                scope.report.not_possible(&entry.origin, note);
                continue;
            };
            scope.report.translated(&entry.origin, note);
            for user in words(&entry.value) {
                senders
                    .entry(user.to_owned())
                    .or_default()
                    .insert(sender.clone());
            }
        }
    }
    let draft = |(user, senders): (String, BTreeSet<String>)| {
        let document = Fields::document("Submitter", &user).with("password", "");
        (
            "Fill in this user's password.",
            document.with("senders", Value::list(senders)),
        )
    };
    senders.into_iter().map(draft).collect()
}
