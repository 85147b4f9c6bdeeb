//! Clients that brought no mail because they have no TLS, or none that we can use: somebody may
//! want to call them. Anybody can become one, so they are few, and who never named a sender goes
//! first.
use crate::{
    records::{decode, get, put},
    step::Step,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use prost::Message;
use sealane_records::v1::{self, command_reply::Result as Answer};

const DAY: u64 = 86_400_000;
/// Days after its last attempt that a client is forgotten.
const KEPT: u64 = 30;
/// Clients that are kept, and how many are left when there were more.
const MOST: usize = 5_000;
const LEFT: usize = 4_500;
/// Clients of one command, and octets of one.
const AT_ONCE: usize = 1_000;
const LONGEST: usize = 1_200;
/// Clients that are told.
const TOLD: usize = 1_000;

/// Adds what a relay counted.
pub(crate) fn note<T: WriteTables>(
    s: &mut Step<'_, T>,
    o: v1::NoteTlsRefusalsRequest,
) -> Result<Answer, TableError> {
    let mut effective = 0;
    for client in o.clients.into_iter().take(AT_ONCE) {
        if client.network.is_empty() || client.encoded_len() > LONGEST {
            continue;
        }
        let key = client.network.clone().into_bytes();
        let known = get(s.tables, Table::TlsRefusal, &key)?;
        let record = joined(known, client, s.now);
        put(s.tables, Table::TlsRefusal, &key, &record);
        effective += 1;
    }
    tidy(s)?;
    Ok(Answer::Counted(v1::Counted {
        effective,
        ..Default::default()
    }))
}

/// The last attempt counts, but for what it leaves unsaid.
fn joined(known: Option<v1::TlsRefusal>, client: v1::TlsRefusal, now: u64) -> v1::TlsRefusal {
    let Some(known) = known else {
        return v1::TlsRefusal {
            first_ms: now,
            last_ms: now,
            ..client
        };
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
    client.last_ms.saturating_add(KEPT * DAY) < now
}

fn all(t: &impl ReadTables) -> Result<Vec<v1::TlsRefusal>, TableError> {
    let rows = t.scan(Table::TlsRefusal, b"", b"", MOST + AT_ONCE)?;
    let rows = rows.into_iter();
    rows.map(|(_, v)| decode(Table::TlsRefusal, v)).collect()
}

/// A relay comes once a minute at most, so all rows may be looked at.
fn tidy<T: WriteTables>(s: &mut Step<'_, T>) -> Result<(), TableError> {
    let mut clients = all(s.tables)?;
    let mut surplus = 0;
    if clients.len() > MOST {
        surplus = clients.len() - LEFT;
        clients.sort_by_key(|c| (!c.sender.is_empty(), c.last_ms));
    }
    for (n, client) in clients.iter().enumerate() {
        if n < surplus || is_over(client, s.now) {
            s.tables
                .delete(Table::TlsRefusal, client.network.as_bytes());
        }
    }
    Ok(())
}

/// Those of the last days, the latest first.
pub(crate) fn latest(t: &impl ReadTables, now: u64) -> Result<Vec<v1::TlsRefusal>, TableError> {
    let mut clients = all(t)?;
    clients.retain(|client| !is_over(client, now));
    clients.sort_by_key(|client| std::cmp::Reverse(client.last_ms));
    clients.truncate(TOLD);
    Ok(clients)
}
