//! The keys with which relays sign traces. The newest key is the active one. Of a key that came from a
//! backup, only the public half is stored.
use crate::{
    records::{decode, put},
    step::{ApplyContext, audit, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_evidence::{KeyError, PublicKey, SigningKey};
use sealane_records::v1::{self, command_reply::Result as Answer};

/// Maximum number of keys that a query reads.
const ALL: usize = 10_000;

/// Returns all trace keys, oldest first.
pub fn keys(t: &impl ReadTables) -> Result<Vec<v1::TraceKeyRecord>, TableError> {
    t.scan(Table::TraceKey, b"", b"", ALL)?.into_iter().map(|(_, row)| decode(Table::TraceKey, row)).collect()
}

/// Returns the public half of a stored key.
pub fn public_key(record: &v1::TraceKeyRecord) -> Option<PublicKey> {
    match SigningKey::new(&record.name, &record.seed) {
        Ok(key) => Some(key.public().clone()),
        Err(_) => PublicKey::parse(&record.public_key).ok(),
    }
}

fn id(name: &str, seed: &[u8]) -> Result<String, KeyError> {
    SigningKey::new(name, seed).map(|key| key.public().id())
}

/// Stores a new trace key. If the command names a key to replace that is no longer the active one,
/// it replies with the active key instead. Whether a first key is needed is left to the leader,
/// which checks its own state.
pub(crate) fn make<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::MakeTraceKeyOp) -> Result<Answer, TableError> {
    let new = match id(&o.name, &o.seed) {
        Ok(id) => id,
        Err(e) => return Ok(refused("seed", e)),
    };
    if !o.replaces.is_empty()
        && let Some(in_force) = keys(s.tables)?.pop()
        && id(&in_force.name, &in_force.seed).ok() != Some(o.replaces)
    {
        return Ok(Answer::TraceKey(in_force));
    }
    let record = v1::TraceKeyRecord { name: o.name, seed: o.seed, made_at_ms: s.now, ..Default::default() };
    let key = s.record_index().to_be_bytes();
    put(s.tables, Table::TraceKey, &key, &record);
    let actor = match o.actor.as_str() {
        "" => "control-plane",
        actor => actor,
    };
    audit(s, actor, "trace.key", &new);
    Ok(Answer::TraceKey(record))
}
