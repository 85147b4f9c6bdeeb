//! The cluster-wide cache of other domains' MTA-STS policies (RFC 8461), so that a relay that
//! restarts does not forget an enforced policy.
use crate::{
    queries,
    records::{decode, put},
    step::{ApplyContext, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer, sts_policy_record::Mode};

/// Maximum number of cached domains.
const MAX_DOMAINS: u64 = 100_000;
/// Maximum size of the command, in bytes. A policy file has at most 64 KiB.
const MAX_COMMAND_BYTES: usize = 72 << 10;
/// Number of rows after the written one that each write checks for expiry.
const ROWS_PER_SWEEP: usize = 8;

/// Caches a policy in `enforce` mode. A policy in any other mode removes the domain's cached one.
pub(crate) fn sts_policy<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::StsPolicyOp,
) -> Result<Answer, TableError> {
    if o.domain.is_empty() || o.domain.len() > 255 {
        return Ok(refused("domain", "needs 1 to 255 bytes"));
    }
    if s.bytes > MAX_COMMAND_BYTES {
        return Ok(refused("policy", "is too long"));
    }
    let Some(policy) = o.policy else {
        return Ok(refused("policy", "missing"));
    };
    let mut count = sweep(s, o.domain.as_bytes())?;
    let old = queries::sts_policy(s.tables, &o.domain)?;
    let is_late = |old: &v1::StsPolicyRecord| old.fetched_at_ms > policy.fetched_at_ms;
    let mut kept = old.is_some();
    if !old.as_ref().is_some_and(is_late) {
        kept = policy.mode() == Mode::Enforce;
        if kept && old.is_none() && count >= MAX_DOMAINS {
            return Ok(refused("domain", format!("{MAX_DOMAINS} policies are kept already")));
        }
        if kept {
            put(s.tables, Table::StsPolicy, o.domain.as_bytes(), &policy);
        } else {
            s.tables.delete(Table::StsPolicy, o.domain.as_bytes());
        }
        count = count + u64::from(kept) - u64::from(old.is_some());
    }
    s.tables.put(Table::StsPolicy, b"", &count.to_be_bytes());
    Ok(Answer::StsPolicy(v1::StsPolicyKept { kept }))
}

/// Deletes the expired policies among the few rows after `key`, and returns how many policies
/// remain in the table.
fn sweep<T: WriteTables>(s: &mut ApplyContext<'_, T>, key: &[u8]) -> Result<u64, TableError> {
    let stored = s.tables.get(Table::StsPolicy, b"")?;
    let mut count = stored.and_then(|b| b.as_ref().try_into().ok()).map_or(0, u64::from_be_bytes);
    let behind = [key, &[0]].concat();
    let mut rows = s.tables.scan(Table::StsPolicy, &behind, b"", ROWS_PER_SWEEP)?;
    if rows.len() < ROWS_PER_SWEEP {
        // Wrap around to the start of the table, so that every row is eventually checked.
        rows.extend(s.tables.scan(Table::StsPolicy, &[0], key, ROWS_PER_SWEEP)?);
    }
    for (key, value) in rows {
        let policy: v1::StsPolicyRecord = decode(Table::StsPolicy, value)?;
        let ends = policy.fetched_at_ms.saturating_add(policy.max_age_s.saturating_mul(1000));
        if ends < s.now {
            s.tables.delete(Table::StsPolicy, &key);
            count = count.saturating_sub(1);
        }
    }
    Ok(count)
}
