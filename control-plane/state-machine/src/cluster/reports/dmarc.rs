//! The counts for outgoing DMARC reports (RFC 9990).
//!
//! Any sender can invent domains that ask for reports. So a day has a limited number of reports, in all
//! and for each organization. At a limit, a new domain replaces the one with the fewest messages, unless
//! that has more. A flood thus replaces itself, and cannot lock out the domains that come later.
pub(crate) mod received;

use super::{is_domain, key};
use crate::{
    records::{get, put},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::{
    reports::{MAX_COUNTED_BYTES, compact, messages},
    v1::{self, dmarc_domains::Entry},
};

const TABLE: Table = Table::DmarcReport;
/// Maximum number of reports for one day.
const MAX_DOMAINS: usize = 1_000;
/// Maximum number of those that are about one registered domain, or go to it.
const MAX_PER_ORGANIZATION: usize = 200;

/// Adds counts to the records of `day`, and returns the number of domains that had room.
pub(super) fn count(t: &mut impl WriteTables, day: u32, domains: Vec<v1::DmarcCounts>) -> Result<usize, TableError> {
    let index_key = key(day, "\x01");
    let mut index: v1::DmarcDomains = get(t, TABLE, &index_key)?.unwrap_or_default();
    let mut effective = 0;
    for mut counts in domains.into_iter().filter(|c| is_domain(&c.domain)) {
        let entry = Entry {
            domain: counts.domain.clone(),
            organizations: std::mem::take(&mut counts.organizations),
            messages: messages(&counts.rows),
        };
        let Some(replaced) = admit(&mut index.entries, entry) else {
            continue;
        };
        for domain in replaced {
            t.delete(TABLE, &key(day, &domain));
        }
        let key = key(day, &counts.domain);
        let known: Option<v1::OutgoingReportRecord> = get(t, TABLE, &key)?;
        counts.rows.extend(known.and_then(|r| r.dmarc).into_iter().flat_map(|c| c.rows));
        counts.rows = compact(counts.rows, MAX_COUNTED_BYTES);
        let record = v1::OutgoingReportRecord { day, dmarc: Some(counts), ..Default::default() };
        put(t, TABLE, &key, &record);
        effective += 1;
    }
    put(t, TABLE, &index_key, &index);
    Ok(effective)
}

/// Enters a domain's messages in the index. Returns the domains that it replaces, or `None` if it has no
/// room.
fn admit(entries: &mut Vec<Entry>, mut new: Entry) -> Option<Vec<String>> {
    let position = entries.iter().position(|e| e.domain == new.domain);
    let known = position.map(|n| entries.remove(n));
    if let Some(known) = &known {
        new.messages = new.messages.saturating_add(known.messages);
    }
    let mut replaced: Vec<usize> = Vec::new();
    let organizations = new.organizations.iter().map(|name| (Some(name), MAX_PER_ORGANIZATION));
    for (organization, limit) in organizations.chain([(None, MAX_DOMAINS)]) {
        let rivals = entries
            .iter()
            .enumerate()
            .filter(|(n, entry)| !replaced.contains(n) && organization.is_none_or(|o| entry.organizations.contains(o)));
        if rivals.clone().count() < limit {
            continue;
        }
        match rivals.min_by_key(|(_, entry)| entry.messages) {
            Some((n, smallest)) if smallest.messages <= new.messages => replaced.push(n),
            _ => {
                // A known domain has changed its `rua`. Its earlier counts keep the earlier address.
                entries.extend(known);
                return None;
            }
        }
    }
    replaced.sort_unstable();
    let replaced = replaced.iter().rev().map(|n| entries.remove(*n).domain).collect();
    entries.push(new);
    Some(replaced)
}
