//! Cluster versions: which commands and fields each build of the state machine understands.
//!
//! During a rolling upgrade, different builds apply the same log. An older one refuses unknown
//! commands and ignores unknown fields, so its state would diverge permanently. A leader therefore
//! proposes only what all members of its group understand; see [`for_version`].
//!
//! Any change to the result of applying a log needs a version that no release has. Raise
//! [`CLUSTER_VERSION`] if it has been released, and gate the change in one of two ways:
//!
//! - A new command, field or value gets an option of `proto/sealane/v1/options.proto`.
//! - A new rule for an unchanged command applies only once the group has [`reached`] the version.
//!   The leader records the version in the log as soon as all members support it, so all replicas
//!   switch at the same entry.
pub use sealane_records::versions::{CLUSTER_VERSION, NeedsUpgrade};

use crate::{
    records::CLUSTER_VERSION_KEY,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use prost::Message;
use sealane_records::{
    v1,
    versions::{COMMAND, payload},
};

/// The number of the field `record_cluster_version` in `Command`.
const RECORD_CLUSTER_VERSION: u32 = 83;

/// Returns the version that an encoded `Command` records, or 0 if it is another command.
fn recorded_by(command: &[u8]) -> u32 {
    let op = payload(command, RECORD_CLUSTER_VERSION);
    let op = op.and_then(|op| v1::RecordClusterVersionOp::decode(op).ok());
    op.map_or(0, |op| op.version)
}

/// Returns the lowest cluster version that understands all of an encoded `Command`.
pub fn needed_by(command: &[u8]) -> u32 {
    COMMAND.newest(command).version.max(recorded_by(command))
}

/// Returns an encoded `Command` without the fields that `version` does not understand, or `None` if
/// it has no such fields.
pub fn for_version(version: u32, command: &[u8]) -> Result<Option<Vec<u8>>, NeedsUpgrade> {
    if recorded_by(command) > version {
        return Err(NeedsUpgrade);
    }
    COMMAND.reduce(command, version)
}

/// Returns the highest cluster version that this group's log is known to need. It never decreases,
/// because a node with a lower version would derive a different state from that log.
pub fn reached(t: &impl ReadTables) -> Result<u32, TableError> {
    let Some(value) = t.get(Table::Clock, CLUSTER_VERSION_KEY)? else {
        return Ok(1);
    };
    let value = value
        .as_ref()
        .try_into()
        .map_err(|_| TableError { table: Table::Clock, reason: "the level needs 4 bytes".to_owned() })?;
    Ok(u32::from_be_bytes(value))
}

/// Records that the log holds a command that needs cluster version `version`.
pub(crate) fn reach(t: &mut impl WriteTables, version: u32) -> Result<(), TableError> {
    if version > 1 && reached(t)? < version {
        t.put(Table::Clock, CLUSTER_VERSION_KEY, &version.to_be_bytes());
    }
    Ok(())
}
