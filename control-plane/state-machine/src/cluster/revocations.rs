//! The revoked identities. All of them are one record, because every node needs the whole list in
//! memory, and it changes rarely. [`v1::RevocationList::refuses`] says what a revocation means.
use crate::{
    records::{get, put},
    step::{ApplyContext, Effect, audit, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_records::v1::{self, change_revocations_op::Change, command_reply::Result as Answer};

/// Maximum number of revoked identities.
pub(crate) const MAX_REVOCATIONS: usize = 1000;
/// Maximum number of stolen keys, and of accepted keys, of one identity. The oldest are dropped,
/// which leaves their certificates refused by date.
pub(crate) const MAX_KEYS: usize = 16;
/// Maximum length of an identity, an actor or a reason, in bytes.
const MAX_TEXT_BYTES: usize = 512;
/// Length of a key's digest, in bytes.
pub const KEY_BYTES: usize = 32;

/// Why the revocations cannot be changed as requested.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// A field has the wrong length.
    #[error("a key needs {KEY_BYTES} bytes, and an identity or a reason may have {MAX_TEXT_BYTES} bytes")]
    Malformed,
    /// The list has reached its bound.
    #[error(
        "at most {MAX_REVOCATIONS} identities can be revoked: remove those whose certificates have expired with \
         sealane pki unrevoke"
    )]
    Full,
    /// The identity to reinstate has no revocation.
    #[error("{0} is not revoked")]
    NotRevoked(String),
    /// A key to accept for this identity is a stolen one.
    #[error("this certificate of {0} has a key that counts as stolen: issue a certificate with a new key")]
    StolenKey(String),
}

/// Returns the stored revocations.
pub fn read(t: &impl ReadTables) -> Result<v1::RevocationList, TableError> {
    Ok(get(t, Table::Revocation, b"")?.unwrap_or_default())
}

/// Returns `list` as it is after `change`, with the same revision.
pub fn changed(list: &v1::RevocationList, change: &Change) -> Result<v1::RevocationList, ChangeError> {
    let mut list = list.clone();
    let all = &mut list.revocations;
    match change {
        Change::Revoke(revocation) => revoke(all, revocation)?,
        Change::Reinstate(certificate) => reinstate(all, certificate)?,
        Change::Unrevoke(identity) => all.retain(|r| r.identity != *identity),
        Change::Restore(backup) => backup.revocations.iter().try_for_each(|r| restore(all, r))?,
    }
    all.sort_by(|a, b| a.identity.cmp(&b.identity));
    Ok(list)
}

fn revoke(all: &mut Vec<v1::Revocation>, new: &v1::Revocation) -> Result<(), ChangeError> {
    check(new)?;
    let revocation = entry(all, &new.identity)?;
    let old = std::mem::take(revocation);
    if old.stolen_keys.iter().any(|k| new.accepted_keys.contains(k)) {
        return Err(ChangeError::StolenKey(old.identity));
    }
    let known = [&old.stolen_keys, &old.accepted_keys, &new.stolen_keys];
    let stolen = known.into_iter().flatten();
    *revocation = v1::Revocation {
        // A clock that is behind must not make refused certificates valid again.
        at_ms: new.at_ms.max(old.at_ms),
        stolen_keys: newest(stolen.filter(|key| !new.accepted_keys.contains(key))),
        accepted_keys: newest(&new.accepted_keys),
        ..new.clone()
    };
    Ok(())
}

fn reinstate(all: &mut [v1::Revocation], new: &v1::CertificateFacts) -> Result<(), ChangeError> {
    if new.key.len() != KEY_BYTES {
        return Err(ChangeError::Malformed);
    }
    let revocation = all.iter_mut().find(|r| r.identity == new.identity);
    let revocation = revocation.ok_or_else(|| ChangeError::NotRevoked(new.identity.clone()))?;
    if revocation.stolen_keys.contains(&new.key) {
        return Err(ChangeError::StolenKey(new.identity.clone()));
    }
    revocation.accepted_keys = newest(revocation.accepted_keys.iter().chain([&new.key]));
    Ok(())
}

/// Adds a revocation from a backup. One that this cluster already has is the later decision, and
/// only gains the stolen keys.
fn restore(all: &mut Vec<v1::Revocation>, saved: &v1::Revocation) -> Result<(), ChangeError> {
    check(saved)?;
    let Some(own) = all.iter_mut().find(|r| r.identity == saved.identity) else {
        return revoke(all, saved);
    };
    own.stolen_keys = newest(saved.stolen_keys.iter().chain(&own.stolen_keys));
    Ok(())
}

fn check(revocation: &v1::Revocation) -> Result<(), ChangeError> {
    let texts = [&revocation.identity, &revocation.actor, &revocation.reason];
    let keys = [&revocation.stolen_keys, &revocation.accepted_keys];
    let is_valid = texts.iter().all(|text| text.len() <= MAX_TEXT_BYTES)
        && keys.into_iter().flatten().all(|key| key.len() == KEY_BYTES);
    is_valid.then_some(()).ok_or(ChangeError::Malformed)
}

/// Returns the revocation of `identity`, after adding an empty one if there is none.
fn entry<'a>(all: &'a mut Vec<v1::Revocation>, identity: &str) -> Result<&'a mut v1::Revocation, ChangeError> {
    let position = all.iter().position(|r| r.identity == identity);
    let position = position.unwrap_or(all.len());
    if position == all.len() && position < MAX_REVOCATIONS {
        all.push(v1::Revocation::default());
    }
    all.get_mut(position).ok_or(ChangeError::Full)
}

/// Returns the last [`MAX_KEYS`] distinct keys, each at its last position.
fn newest<'a>(keys: impl IntoIterator<Item = &'a Bytes>) -> Vec<Bytes> {
    let mut kept: Vec<Bytes> = Vec::new();
    for key in keys {
        kept.retain(|other| other != key);
        if kept.len() == MAX_KEYS {
            kept.remove(0);
        }
        kept.push(key.clone());
    }
    kept
}

/// Applies a change. Replies with 1 if it had an effect, and otherwise with 0.
pub(crate) fn change<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: &v1::ChangeRevocationsOp,
) -> Result<Answer, TableError> {
    let Some(change) = &o.change else {
        return Ok(refused("change", "missing or unknown"));
    };
    let before = read(s.tables)?;
    let mut list = match changed(&before, change) {
        Ok(list) if list == before => return Ok(Answer::Counted(v1::Counted::default())),
        Ok(list) => list,
        Err(e) => return Ok(refused("change", e)),
    };
    if o.expected_revision.is_some_and(|r| r != before.revision) {
        let why = "the revocations were changed meanwhile: run the command again";
        return Ok(refused("expected_revision", why));
    }
    list.revision = s.index;
    put(s.tables, Table::Revocation, b"", &list);
    let (action, detail) = describe(change);
    audit(s, &o.actor, action, &detail);
    s.effects.push(Effect::Revocations);
    Ok(Answer::Counted(v1::Counted { effective: 1, ..Default::default() }))
}

/// Returns the action and the detail of a change's audit record.
fn describe(change: &Change) -> (&'static str, String) {
    let hex = |key: &Bytes| key.iter().map(|b| format!("{b:02x}")).collect::<String>();
    match change {
        Change::Revoke(r) => {
            let excepted: String = r.accepted_keys.iter().map(|k| format!(", except key {}", hex(k))).collect();
            let colon = if r.reason.is_empty() { "" } else { ": " };
            let detail = format!("{}{excepted}{colon}{}", r.identity, r.reason);
            ("pki.revoke", detail)
        }
        Change::Reinstate(c) => {
            let detail = format!("{} with key {}", c.identity, hex(&c.key));
            ("pki.reinstate", detail)
        }
        Change::Unrevoke(identity) => ("pki.unrevoke", identity.clone()),
        Change::Restore(backup) => {
            let detail = format!("{} identities", backup.revocations.len());
            ("restore.revocations", detail)
        }
    }
}
