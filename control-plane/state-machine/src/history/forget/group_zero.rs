//! The rows of group 0 that name a person: certified records and pick-up links, together called
//! letters here, and the clients that were refused for their TLS.
//!
//! A letter keeps a queued message from being offered or announced twice, so it has to stay for as
//! long as that message. Only the leader of the message's shard knows how long that is. It therefore
//! searches the letters of its own shard, in its replica of group 0.
use super::Person;
use crate::{
    cluster::tls_refusals,
    history::mail_records::{ID_BYTES, PAGE, next_start},
    letters::{certified, pickup},
    records::{decode, get, prefix_end},
    step::ApplyContext,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_evidence::statement::lines;
use sealane_records::v1;
use sealane_types::{MessageId, ShardId};

/// The tables of letters, each with what precedes the message id in its keys.
const WALKED: [(Table, &[u8]); 2] = [(Table::Certified, &[]), (Table::Pickup, pickup::removal::KEY_PREFIX)];
/// Bytes of the key of a certified record: a message id, and the number of a recipient.
const RECIPIENT_KEY_BYTES: usize = ID_BYTES + 2;
/// Number of certified records that are read at a time. Each may hold a signed reply of 256 KiB.
const CERTIFIED_PAGE: usize = 100;

/// A certified record or a pick-up link that names a person.
#[derive(Debug)]
pub struct Letter {
    table: Table,
    key: Bytes,
    message: Bytes,
    /// Whether its offer can still be answered.
    is_answerable: bool,
}

impl Letter {
    /// Returns whether the letter has to stay. `shard` must be at least as recent as the letter.
    pub fn is_open(&self, shard: &impl ReadTables) -> Result<bool, TableError> {
        Ok(self.is_answerable || shard.get(Table::Message, &self.message)?.is_some())
    }

    /// Adds the letter to the command that removes its addresses.
    pub fn add_to(self, rows: &mut v1::ForgetInGroupZero) {
        match self.table {
            Table::Certified => rows.certified.push(self.key),
            _ => rows.links.push(self.key),
        }
    }
}

/// Returns the beginning of the keys of a shard's letters. The first byte of an id is its shard.
fn shard_prefix(before_id: &[u8], shard: ShardId) -> Vec<u8> {
    [before_id, &MessageId::new(shard, 0, [0; 9]).as_bytes()[..1]].concat()
}

/// Returns whether any message of a shard has a letter.
pub fn has_letters(meta: &impl ReadTables, shard: ShardId) -> Result<bool, TableError> {
    for (table, before_id) in WALKED {
        let start = shard_prefix(before_id, shard);
        if !meta.scan(table, &start, &prefix_end(&start), 1)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Reads a page of the letters of a shard's messages. Returns those from or to the person, and the
/// position at which to continue. The position is empty at the beginning, and after the end.
pub fn find_letters(
    meta: &impl ReadTables,
    shard: ShardId,
    position: &[u8],
    person: &impl Person,
    now_ms: u64,
) -> Result<(Vec<Letter>, Vec<u8>), TableError> {
    let (&number, start) = position.split_first().unwrap_or((&0, &[]));
    let Some(&(table, before_id)) = WALKED.get(usize::from(number)) else {
        return Ok((Vec::new(), Vec::new()));
    };
    let prefix = shard_prefix(before_id, shard);
    let limit = match table {
        Table::Certified => CERTIFIED_PAGE,
        _ => PAGE,
    };
    let rows = meta.scan(table, start.max(&prefix), &prefix_end(&prefix), limit)?;
    let next = match next_start(&rows, limit) {
        Some(key) => [vec![number], key].concat(),
        None if usize::from(number) + 1 < WALKED.len() => vec![number + 1],
        None => Vec::new(),
    };
    let mut found = Vec::new();
    for (key, value) in rows {
        let range = before_id.len()..before_id.len() + RECIPIENT_KEY_BYTES;
        let Some(recipient) = key.get(range) else {
            continue;
        };
        if !is_party(table, value, person)? {
            continue;
        }
        let offer: Option<v1::CertifiedRecord> = get(meta, Table::Certified, recipient)?;
        found.push(Letter {
            table,
            message: Bytes::copy_from_slice(&recipient[..ID_BYTES]),
            is_answerable: offer.is_some_and(|o| certified::removal::is_answerable(&o, now_ms)),
            key,
        });
    }
    Ok((found, next))
}

/// Returns whether the person is the sender, the submitter or the recipient of a stored letter.
fn is_party(table: Table, value: Bytes, person: &impl Person) -> Result<bool, TableError> {
    if table == Table::Certified {
        let record: v1::CertifiedRecord = decode(table, value)?;
        let mut parties = lines(&record.offer).filter(|(name, _)| matches!(*name, "from" | "to"));
        return Ok(parties.any(|(_, address)| person.has_address(address)) || person.has_address(&record.submitter));
    }
    let link = decode::<v1::PickupRecord>(table, value)?.registration;
    Ok(link.is_some_and(|l| [l.sender, l.given_sender, l.mailbox, l.submitter].iter().any(|a| person.has_address(a))))
}

/// Returns the keys of the clients without TLS whose last sender is the person.
pub fn find_tls_clients(meta: &impl ReadTables, person: &impl Person) -> Result<Vec<Bytes>, TableError> {
    let own = tls_refusals::all(meta)?.into_iter().filter(|client| person.has_address(&client.sender));
    Ok(own.map(|client| client.network.into()).collect())
}

pub(super) fn key_count(rows: &v1::ForgetInGroupZero) -> usize {
    rows.certified.len() + rows.links.len() + rows.tls_clients.len()
}

/// Removes the addresses of these rows, and returns the number of rows that had any.
pub(super) fn remove<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    rows: &v1::ForgetInGroupZero,
) -> Result<u32, TableError> {
    let mut removed = 0;
    for key in &rows.certified {
        removed += u32::from(certified::removal::remove(s, key)?);
    }
    for key in &rows.links {
        removed += u32::from(pickup::removal::remove(s.tables, key)?);
    }
    for key in &rows.tls_clients {
        removed += u32::from(tls_refusals::remove_sender(s.tables, key)?);
    }
    Ok(removed)
}
