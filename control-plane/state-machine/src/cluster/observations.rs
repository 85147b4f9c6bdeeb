//! The latest observation of each route, identity and backup, the renewals, and the ledger of notices. The state machine
//! only keeps them: their writers and readers decide what they mean.
use crate::{
    records::{decode, get, prefix_end, put},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use prost::Message;
use sealane_records::v1::{self, command_reply::Result as Answer, observation::About};

const TABLE: Table = Table::Observation;

/// Returns the first byte of the keys of a kind, its maximum number of rows, and the maximum size of each in bytes.
fn limits(about: &About) -> (u8, usize, usize) {
    match about {
        About::Route(_) => (1, 512, 2 << 10),
        About::Backup(_) => (2, 2, 2 << 10),
        About::Identity(_) => (3, 1024, 1 << 10),
        About::Notices(_) => (4, 1, 256 << 10),
        About::Renewal(_) => (5, 256, 12 << 10),
        About::Authority(_) => (6, 1, 1 << 10),
    }
}

/// Stores an observation. If its kind has no room, the one that has not changed for the longest time is dropped.
pub(crate) fn store<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::PutObservationOp,
) -> Result<Answer, TableError> {
    let counted = |effective| Ok(Answer::Counted(v1::Counted { effective, accepted: Vec::new() }));
    let new = o.observation.unwrap_or_default();
    let Some((kind, max_rows, max_bytes)) = new.about.as_ref().map(limits) else {
        return Ok(refused("observation", "is about nothing"));
    };
    if new.encoded_len() > max_bytes {
        return Ok(refused("observation", format!("has more than {max_bytes} bytes")));
    }
    let key = [&[kind], new.name.as_bytes()].concat();
    let old: Option<v1::Observation> = get(s.tables, TABLE, &key)?;
    // The proposer of a command that is committed twice sees only the second answer.
    if old.as_ref().is_some_and(|old| old.about == new.about) {
        return counted(1);
    }
    if o.expected_revision.is_some_and(|expected| expected != old.as_ref().map_or(0, |old| old.revision)) {
        return counted(0);
    }
    if old.is_none() {
        let mut by_age = Vec::new();
        for (key, value) in s.tables.scan(TABLE, &[kind], &prefix_end(&[kind]), max_rows)? {
            by_age.push((decode::<v1::Observation>(TABLE, value)?.revision, key));
        }
        if let Some((_, oldest)) = by_age.iter().min().filter(|_| by_age.len() == max_rows) {
            s.tables.delete(TABLE, oldest);
        }
    }
    put(s.tables, TABLE, &key, &v1::Observation { revision: s.index, ..new });
    counted(1)
}

pub(crate) fn all(t: &impl ReadTables) -> Result<Vec<v1::Observation>, TableError> {
    t.scan(TABLE, b"", b"", usize::MAX)?.into_iter().map(|(_, value)| decode(TABLE, value)).collect()
}
