//! The record of revoked API keys. It stands beside the policy, so that no rollback and no old file
//! changes it.
use crate::{
    records::{get, put},
    step::ApplyContext,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1;

/// Key of the record in [`Table::Cluster`].
pub const KEY: &[u8] = b"revoked-api-keys";
/// Maximum number of keys on record. Beyond it the oldest leaves, because revoking must never fail.
pub(crate) const MAX_KEYS: usize = 10_000;

/// Returns the stored record.
pub fn stored(t: &impl ReadTables) -> Result<v1::RevokedApiKeys, TableError> {
    Ok(get(t, Table::Cluster, KEY)?.unwrap_or_default())
}

pub(crate) fn store<T: WriteTables>(s: &mut ApplyContext<'_, T>, record: &v1::RevokedApiKeys) {
    if record.keys.is_empty() {
        s.tables.delete(Table::Cluster, KEY);
    } else {
        put(s.tables, Table::Cluster, KEY, record);
    }
}

/// Changes the record, and returns whether it differs now.
pub(crate) fn change<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::ApiKeyRevocation) -> Result<bool, TableError> {
    let mut keys = stored(s.tables)?.keys;
    let before = keys.len();
    keys.retain(|key| !o.unrevoke.contains(&key.fingerprint));
    let is_new = |new: &v1::RevokedApiKey| keys.iter().all(|k| k.fingerprint != new.fingerprint);
    let new = o.revoke.filter(is_new);
    if new.is_none() && keys.len() == before {
        return Ok(false);
    }
    let at_ms = s.now;
    keys.extend(new.map(|new| v1::RevokedApiKey { at_ms, ..new }));
    keys.drain(..keys.len().saturating_sub(MAX_KEYS));
    store(s, &v1::RevokedApiKeys { keys });
    Ok(true)
}
