//! Removing the addresses of a link, for `message forget`. A closed record without a secret stays until
//! its usual time, so that a relay whose lease has long ended cannot announce the message again.
use super::{RECORD, TABLE};
use crate::{
    records::{get, put},
    tables::{TableError, WriteTables},
};
use sealane_records::v1;

/// The beginning of the key of every link. The key of its recipient follows, and then one byte.
pub(crate) const KEY_PREFIX: &[u8] = &[RECORD];

/// Closes the link with this key, and keeps only its deadline. Returns whether it had more.
pub(crate) fn remove(t: &mut impl WriteTables, key: &[u8]) -> Result<bool, TableError> {
    if !key.starts_with(KEY_PREFIX) {
        return Ok(false);
    }
    let Some(record) = get::<v1::PickupRecord>(t, TABLE, key)? else {
        return Ok(false);
    };
    let closed = v1::PickupRecord {
        registration: Some(v1::PickupRegistration {
            deadline_ms: record.registration.as_ref().map_or(0, |r| r.deadline_ms),
            ..Default::default()
        }),
        notified: true,
        closed: true,
        ..Default::default()
    };
    put(t, TABLE, key, &closed);
    Ok(record != closed)
}
