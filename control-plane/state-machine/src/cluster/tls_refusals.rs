//! Records of clients that could not submit mail because they offered no usable TLS, so that an
//! administrator can contact them. Anyone can create such a record, so their number is bounded, and
//! clients that never named a sender are evicted first.
use crate::{
    records::{decode, get, put},
    step::ApplyContext,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use prost::Message;
use sealane_records::v1::{self, command_reply::Result as Answer};
use sealane_types::DAY_MS;

/// Number of days that a client is kept after its last attempt.
const RETENTION_DAYS: u64 = 30;
/// Maximum number of clients. When it is exceeded, the table is trimmed to `TRIMMED_CLIENTS`.
const MAX_CLIENTS: usize = 5_000;
const TRIMMED_CLIENTS: usize = 4_500;
/// Maximum number of clients in one command. `MAX_CLIENT_BYTES` is the maximum encoded size of
/// each, in bytes.
const MAX_CLIENTS_PER_COMMAND: usize = 1_000;
const MAX_CLIENT_BYTES: usize = 1_200;
/// Maximum number of clients that a query returns.
const MAX_QUERY_ROWS: usize = 1_000;

/// Merges the refusals that a relay has counted into the table.
pub(crate) fn note<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::NoteTlsRefusalsRequest,
) -> Result<Answer, TableError> {
    let mut effective = 0;
    for client in o.clients.into_iter().take(MAX_CLIENTS_PER_COMMAND) {
        if client.network.is_empty() || client.encoded_len() > MAX_CLIENT_BYTES {
            continue;
        }
        let key = client.network.clone().into_bytes();
        let known = get(s.tables, Table::TlsRefusal, &key)?;
        let record = joined(known, client, s.now);
        put(s.tables, Table::TlsRefusal, &key, &record);
        effective += 1;
    }
    tidy(s)?;
    Ok(Answer::Counted(v1::Counted { effective, ..Default::default() }))
}

/// Merges a new refusal into a client's record. Connections are summed and the first time is kept.
/// Other fields take the new value, unless `helo` or `sender` is empty.
fn joined(known: Option<v1::TlsRefusal>, client: v1::TlsRefusal, now: u64) -> v1::TlsRefusal {
    let Some(known) = known else {
        return v1::TlsRefusal { first_ms: now, last_ms: now, ..client };
    };
    let or = |new: String, old| if new.is_empty() { old } else { new };
    v1::TlsRefusal {
        helo: or(client.helo, known.helo),
        sender: or(client.sender, known.sender),
        connections: known.connections.saturating_add(client.connections),
        first_ms: known.first_ms,
        last_ms: now.max(known.last_ms),
        ..client
    }
}

fn is_over(client: &v1::TlsRefusal, now: u64) -> bool {
    client.last_ms.saturating_add(RETENTION_DAYS * DAY_MS) < now
}

/// Removes the last sender of the client with this key, and returns whether it had one.
pub(crate) fn remove_sender(t: &mut impl WriteTables, key: &[u8]) -> Result<bool, TableError> {
    let client: Option<v1::TlsRefusal> = get(t, Table::TlsRefusal, key)?;
    let Some(mut client) = client.filter(|client| !client.sender.is_empty()) else {
        return Ok(false);
    };
    client.sender.clear();
    t.redact(Table::TlsRefusal, key, &client.encode_to_vec());
    Ok(true)
}

/// Returns all stored clients, including those that have expired.
pub(crate) fn all(t: &impl ReadTables) -> Result<Vec<v1::TlsRefusal>, TableError> {
    let rows = t.scan(Table::TlsRefusal, b"", b"", MAX_CLIENTS + MAX_CLIENTS_PER_COMMAND)?;
    rows.into_iter().map(|(_, v)| decode(Table::TlsRefusal, v)).collect()
}

/// Deletes expired and surplus clients. Scanning the whole table is affordable, because a relay
/// reports at most once a minute.
fn tidy<T: WriteTables>(s: &mut ApplyContext<'_, T>) -> Result<(), TableError> {
    let mut clients = all(s.tables)?;
    let mut surplus = 0;
    if clients.len() > MAX_CLIENTS {
        surplus = clients.len() - TRIMMED_CLIENTS;
        clients.sort_by_key(|c| (!c.sender.is_empty(), c.last_ms));
    }
    for (n, client) in clients.iter().enumerate() {
        if n < surplus || is_over(client, s.now) {
            s.tables.delete(Table::TlsRefusal, client.network.as_bytes());
        }
    }
    Ok(())
}

/// Returns the clients that have not expired, most recent first.
pub(crate) fn latest(t: &impl ReadTables, now: u64) -> Result<v1::ListTlsRefusalsReply, TableError> {
    let mut clients = all(t)?;
    clients.retain(|client| !is_over(client, now));
    clients.sort_by_key(|client| std::cmp::Reverse(client.last_ms));
    let omitted = clients.len().saturating_sub(MAX_QUERY_ROWS) as u64;
    clients.truncate(MAX_QUERY_ROWS);
    Ok(v1::ListTlsRefusalsReply { clients, omitted })
}
