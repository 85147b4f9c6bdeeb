//! The brakes of logins. No message is changed: shard leaders hold the mail of a login while its record has a trip.
use crate::{
    records::{decode, get, put},
    step::{ApplyContext, Effect, audit, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{self, brake_op::Change, command_reply::Result as Answer};
use sealane_types::{DAY_MS, day_of};

const TABLE: Table = Table::Brake;
/// How long the end of a brake is remembered, in milliseconds. Mail that it has released and that is still queued
/// after that time trips it again.
const ENDED_MS: u64 = 100 * DAY_MS;

/// A name has no control character.
fn key(login: &v1::SenderLogin) -> Vec<u8> {
    [login.submitter.as_bytes(), &[0], login.user.as_bytes()].concat()
}

/// Returns the brakes that are on, and those that have ended lately.
pub fn all(t: &impl ReadTables) -> Result<Vec<v1::BrakeRecord>, TableError> {
    t.scan(TABLE, b"", b"", usize::MAX)?.into_iter().map(|(_, value)| decode(TABLE, value)).collect()
}

/// Returns whether the brake of its login holds a message.
pub fn holds(t: &impl ReadTables, entry: &v1::EntryRecord) -> Result<bool, TableError> {
    let Some(login) = entry.login() else { return Ok(false) };
    Ok(get::<v1::BrakeRecord>(t, TABLE, &key(&login))?.unwrap_or_default().holds(entry))
}

pub(crate) fn apply<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::BrakeOp) -> Result<Answer, TableError> {
    let counted = |effective| Ok(Answer::Counted(v1::Counted { effective, accepted: Vec::new() }));
    let (Some(login), Some(change)) = (o.login, o.change) else {
        return Ok(refused("brake", "needs a login and a change"));
    };
    let mut record: v1::BrakeRecord = get(s.tables, TABLE, &key(&login))?.unwrap_or_default();
    match (change, &record.trip) {
        (Change::Trip(trip), None) if trip.since_ms >= record.ended_ms => {
            record.trip = Some(trip);
            audit(s, "cluster", "brake", &login.to_string());
        }
        (Change::End(actor), Some(trip)) => {
            // The clock that began the count may be ahead of this one.
            record = v1::BrakeRecord { ended_ms: s.now.max(trip.since_ms.saturating_add(1)), ..Default::default() };
            audit(s, &actor, "release", &format!("the brake of {login}"));
            forget_old(s)?;
        }
        (Change::Summarize(id), Some(_)) if record.summary_day < day_of(s.now) || record.summary_id == id => {
            (record.summary_day, record.summary_id) = (day_of(s.now), id);
        }
        _ => return counted(0),
    }
    put(s.tables, TABLE, &key(&login), &v1::BrakeRecord { login: Some(login.clone()), ..record });
    s.effects.push(Effect::Holds);
    counted(1)
}

fn forget_old<T: WriteTables>(s: &mut ApplyContext<'_, T>) -> Result<(), TableError> {
    for record in all(s.tables)? {
        if record.trip.is_none() && record.ended_ms.saturating_add(ENDED_MS) < s.now {
            s.tables.delete(TABLE, &key(&record.login.unwrap_or_default()));
        }
    }
    Ok(())
}
