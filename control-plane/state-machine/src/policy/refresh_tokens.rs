//! The refresh tokens that token endpoints have issued in place of those in the policy.
//!
//! An endpoint may accept each token only once, and revoke its successors if it sees one again. A relay therefore
//! leases the token for one request, and hands in the next one with the release.
use crate::{
    records::{decode, get, prefix_end, put},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_records::v1::{self, command_reply::Result as Answer, document::Kind, refresh_token_op::Step};
use std::collections::BTreeSet;

const TABLE: Table = Table::RefreshToken;
/// How long a relay has for its request and the release, in milliseconds.
const LEASE_MS: u64 = 60_000;
/// Maximum size of the command, in bytes. The endpoint's response has at most 64 KiB.
const MAX_COMMAND_BYTES: usize = 65 << 10;

/// Applies a command, and replies with the resulting record. Its holder shows whether a lease was granted.
pub(crate) fn apply<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::RefreshTokenOp) -> Result<Answer, TableError> {
    if s.bytes > MAX_COMMAND_BYTES {
        return Ok(refused("step", "is too long"));
    }
    let mut record: v1::RefreshTokenRecord = match get(s.tables, TABLE, &o.key)? {
        Some(record) => record,
        None if keys_in_policy(s.tables)?.contains(&o.key) => v1::RefreshTokenRecord::default(),
        None => return Ok(refused("key", "the policy has no such refresh token")),
    };
    match o.step {
        None => return Ok(refused("step", "missing or unknown")),
        Some(Step::Lease(holder)) => {
            // A lease that begins in the future ends too, so that a wrong clock cannot stop logins.
            let is_free = record.holder == 0 || s.now.abs_diff(record.leased_at_ms) >= LEASE_MS;
            if is_free || record.holder == holder {
                record.holder = holder;
                record.epoch = s.now.max(record.epoch.saturating_add(1));
                record.leased_at_ms = s.now;
            }
        }
        Some(Step::Release(release)) => {
            if release.epoch == record.epoch {
                record.holder = 0;
            }
            // A release that comes after the end of its lease may still bring the only valid token.
            if release.token.as_ref().map(|token| token.epoch) > record.token.as_ref().map(|token| token.epoch) {
                record.token = release.token;
            }
        }
    }
    put(s.tables, TABLE, &o.key, &record);
    Ok(Answer::RefreshToken(record.into()))
}

/// Deletes the successors of tokens that have left the policy. The table is empty before cluster version 19.
pub(super) fn drop_unused(t: &mut impl WriteTables) -> Result<(), TableError> {
    let rows = t.scan(TABLE, b"", b"", usize::MAX)?;
    if !rows.is_empty() {
        let used = keys_in_policy(t)?;
        for (key, _) in rows.iter().filter(|(key, _)| !used.contains(key)) {
            t.delete(TABLE, key);
        }
    }
    Ok(())
}

fn keys_in_policy(t: &impl ReadTables) -> Result<BTreeSet<Bytes>, TableError> {
    let mut keys = BTreeSet::new();
    for kind in ["Destination/", "Domain/", "Flow/"].map(str::as_bytes) {
        for (_, value) in t.scan(Table::Policy, kind, &prefix_end(kind), usize::MAX)? {
            let routes: Vec<v1::Route> = match decode::<v1::Document>(Table::Policy, value)?.kind {
                Some(Kind::Destination(destination)) => Vec::from_iter(destination.route),
                Some(Kind::Domain(domain)) => Vec::from_iter(domain.route),
                Some(Kind::Flow(flow)) => flow.rules.into_iter().filter_map(|rule| rule.route).collect(),
                _ => Vec::new(),
            };
            let logins = routes.iter().flat_map(v1::Route::logins);
            keys.extend(logins.filter_map(|login| login.oauth.as_ref()?.refresh_token_key()));
        }
    }
    Ok(keys)
}
