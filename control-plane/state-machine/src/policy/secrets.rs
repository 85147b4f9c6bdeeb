//! The secrets in the policy history: private keys, API keys and the logins of routes.
//!
//! A secret that has left the policy is erased by emptying its field in the history. The rest of
//! the document stays, so that old revisions can still be shown and compared. Neither a placeholder
//! nor a hash takes its place: one could be applied by mistake, and the other confirms a guess.
use crate::{
    queries::{self, replaced_key},
    records::{decode, put},
    step::{ApplyContext, audit},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_records::{
    Secret, Secrets,
    v1::{self, command_reply::Result as Answer, document::Kind},
};
use std::{collections::BTreeSet, mem::take};

/// The fields whose secrets only the cluster ever knows.
const SRS: &str = "srs";
const ANSWERS: &str = "pickup.answers";

/// A field of a document that holds a secret.
struct NeededSecret<'a> {
    /// The field's path in YAML.
    field: &'static str,
    /// The public key or certificate that identifies the secret, or empty if the document has none.
    public: &'a [u8],
    value: &'a mut String,
}

/// Returns the secrets that a document needs, including empty ones.
fn needed_secrets(document: &mut v1::Document) -> Vec<NeededSecret<'_>> {
    match &mut document.kind {
        Some(Kind::Domain(v1::DomainDocument { route, srs, .. })) => {
            let mut all = logins(ROUTE_FIELDS, route.iter_mut());
            all.extend(srs.as_mut().map(|srs| NeededSecret { field: SRS, public: &[], value: &mut srs.secret }));
            all
        }
        Some(Kind::Destination(v1::DestinationDocument { route, .. })) => logins(ROUTE_FIELDS, route.iter_mut()),
        Some(Kind::Flow(flow)) => {
            let routes = flow.rules.iter_mut().flat_map(|rule| &mut rule.route);
            logins(FLOW_ROUTE_FIELDS, routes)
        }
        Some(Kind::DkimKey(dkim)) => {
            let keys = dkim.keys.iter_mut().map(|key| NeededSecret {
                field: "keys.privateKey",
                public: &key.public_key,
                value: &mut key.private_key,
            });
            keys.collect()
        }
        Some(Kind::Protection(protection)) => {
            let smime = protection.smime.iter_mut().chain(&mut protection.smime_users).map(|key| NeededSecret {
                field: "sign.smime.key",
                public: key.certificate_pem.as_bytes(),
                value: &mut key.key_pem,
            });
            let openpgp = protection.openpgp.iter_mut().map(|key| NeededSecret {
                field: "sign.openpgp.key",
                public: &[],
                value: &mut key.key,
            });
            let answers = protection.answers.iter_mut().map(|answers| NeededSecret {
                field: ANSWERS,
                public: &[],
                value: &mut answers.secret,
            });
            smime.chain(openpgp).chain(answers).collect()
        }
        Some(Kind::UserKey(user)) => {
            let keys = user.smime.iter_mut().map(|key| NeededSecret {
                field: "smime.key",
                public: key.certificate_pem.as_bytes(),
                value: &mut key.key_pem,
            });
            keys.collect()
        }
        Some(Kind::Directory(directory)) => {
            let passwords = directory.bind.iter_mut().map(|bind| NeededSecret {
                field: "bind.password",
                public: &[],
                value: &mut bind.password,
            });
            passwords.collect()
        }
        // Of its password, a Submitter has only hashes.
        Some(Kind::Submitter(submitter)) => {
            let keys = submitter.api_keys.iter_mut().flat_map(|all| &mut all.keys);
            let secrets = keys.map(|key| NeededSecret { field: "apiKeys.secret", public: &[], value: &mut key.secret });
            secrets.collect()
        }
        Some(Kind::Webhook(webhook)) => {
            let mut all = vec![("secret", &mut webhook.secret)];
            all.extend(webhook.credentials.as_mut().map(|c| ("url (password)", c)));
            let secret = |(field, value)| NeededSecret { field, public: &[], value };
            all.into_iter().map(secret).collect()
        }
        Some(Kind::Content(_) | Kind::Access(_) | Kind::Expectation(_) | Kind::Notices(_)) | None => Vec::new(),
    }
}

/// The paths of a login's password, client secret and refresh token.
const ROUTE_FIELDS: [&str; 3] =
    ["route.login.password", "route.login.oauth.clientSecret", "route.login.oauth.refreshToken"];
const FLOW_ROUTE_FIELDS: [&str; 3] =
    ["rules.route.login.password", "rules.route.login.oauth.clientSecret", "rules.route.login.oauth.refreshToken"];

/// Returns the secrets that the logins of `routes` use.
fn logins<'a>(
    [password, client_secret, refresh_token]: [&'static str; 3],
    routes: impl Iterator<Item = &'a mut v1::Route>,
) -> Vec<NeededSecret<'a>> {
    let mut all = Vec::new();
    for login in routes.flat_map(v1::Route::logins_mut) {
        let Some(client) = &mut login.oauth else {
            all.push((password, &mut login.password));
            continue;
        };
        if client.grant() == v1::oauth_client::Grant::RefreshToken {
            all.push((refresh_token, &mut client.refresh_token));
        }
        all.extend(client.client_secret.iter_mut().map(|s| (client_secret, s)));
    }
    let secret = |(field, value)| NeededSecret { field, public: &[], value };
    all.into_iter().map(secret).collect()
}

/// Calls `visit` with each secret of a document that is erased once it has left the policy.
///
/// This decides what a log entry does, so a field may become a secret only in the cluster version
/// that introduces it.
fn visit_erasable(document: &mut v1::Document, mut visit: impl FnMut(&mut String)) {
    document.visit_secrets(&mut |mut field| {
        if Secret::UNHASHED.contains(&field.kind)
            && let Some(value) = field.value()
        {
            visit(value);
        }
    });
}

/// Returns the secrets in the documents that the revisions up to `through` replaced, except those
/// that a later revision or the current policy holds in any document.
fn removed(t: &impl ReadTables, through: u64) -> Result<BTreeSet<String>, TableError> {
    let mut removed = values(Table::PolicyHistory, replaced_up_to(t, through)?)?;
    if removed.is_empty() {
        return Ok(removed);
    }
    let later = t.scan(Table::PolicyHistory, &key_after(through), b"", usize::MAX)?;
    let (_, current) = queries::policy(t)?;
    for (table, rows) in [(Table::PolicyHistory, later), (Table::Policy, current)] {
        let held = values(table, rows)?;
        removed.retain(|secret| !held.contains(secret));
    }
    Ok(removed)
}

/// Returns the first key after the documents that the revisions up to `through` replaced.
fn key_after(through: u64) -> Vec<u8> {
    replaced_key(through.saturating_add(1), b"")
}

fn replaced_up_to(t: &impl ReadTables, through: u64) -> Result<Vec<(Bytes, Bytes)>, TableError> {
    let from = replaced_key(0, b"");
    let to = key_after(through);
    t.scan(Table::PolicyHistory, &from, &to, usize::MAX)
}

/// Returns the secrets in `rows` of encoded documents.
fn values(table: Table, rows: Vec<(Bytes, Bytes)>) -> Result<BTreeSet<String>, TableError> {
    let mut values = BTreeSet::new();
    for (_, row) in rows {
        let mut document = decode(table, row)?;
        visit_erasable(&mut document, |value| values.extend([take(value)]));
    }
    values.remove("");
    Ok(values)
}

/// Returns whether the history holds a secret that left the policy with a revision up to `through`.
pub fn is_any_removed(t: &impl ReadTables, through: u64) -> Result<bool, TableError> {
    Ok(!removed(t, through)?.is_empty())
}

/// Erases the secrets that left the policy with a revision up to `o.through`, and replies with
/// their number. The history's recorded sizes stay as they are, so it is trimmed as before.
pub(crate) fn erase<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: &v1::ErasePolicySecretsOp,
) -> Result<Answer, TableError> {
    let removed = removed(s.tables, o.through)?;
    if removed.is_empty() {
        return Ok(Answer::Counted(v1::Counted::default()));
    }
    for (key, row) in replaced_up_to(s.tables, o.through)? {
        let mut document = decode(Table::PolicyHistory, row)?;
        let mut is_changed = false;
        visit_erasable(&mut document, |value| {
            if removed.contains(value.as_str()) {
                value.clear();
                is_changed = true;
            }
        });
        if is_changed {
            put(s.tables, Table::PolicyHistory, &key, &document);
        }
    }
    let count = removed.len();
    let through = o.through;
    let what = format!("keys and passwords removed up to revision {through}: {count}");
    audit(s, "control-plane", "policy.erase", &what);
    Ok(Answer::Counted(v1::Counted { effective: u32::try_from(count).unwrap_or(u32::MAX), ..Default::default() }))
}

/// The error for a document of the history that cannot be applied again, because it lacks a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{field} is no longer stored")]
pub struct MissingSecret {
    /// The field's path in YAML.
    pub field: &'static str,
}

/// Fills the erased keys of `old`, a document of the history, from its `current` version. That has
/// them if they were applied again after their erasure.
///
/// A key is recognised by its public key or certificate. Nothing shows whether the current password
/// or OpenPGP key is the erased one, so these are never filled in. An erased secret of addresses stays empty,
/// and the current or a new one takes its place when the document is applied.
pub fn complete(old: &mut v1::Document, mut current: v1::Document) -> Result<(), MissingSecret> {
    let mut known = needed_secrets(&mut current);
    known.retain(|secret| !secret.public.is_empty() && !secret.value.is_empty());
    let is_missing = |secret: &NeededSecret<'_>| secret.value.is_empty() && ![SRS, ANSWERS].contains(&secret.field);
    for secret in needed_secrets(old).into_iter().filter(is_missing) {
        let same = known.iter().find(|known| known.public == secret.public);
        let field = secret.field;
        let same = same.ok_or(MissingSecret { field })?;
        secret.value.clone_from(same.value);
    }
    Ok(())
}
