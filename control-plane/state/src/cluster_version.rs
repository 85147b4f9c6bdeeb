//! Cluster versions: which commands and fields each build of the state machine understands.
//!
//! During a rolling upgrade, different builds apply the same log. An older one refuses unknown
//! commands and ignores unknown fields, so its state would diverge permanently. A leader therefore
//! proposes only what all members of its group understand; see [`for_version`].
//!
//! | cluster version | what it adds |
//! |---|---|
//! | 1 | the commands and fields that the tables in this file describe |
//! | 2 | everything for which neither these tables nor `additions.rs` name a version |
//! | 3 | `from: strict`, users' S/MIME keys and the count of relay deaths |
//! | 4 | the command that records a version; sweeping and joining of trace batches; the filter of evicted greylist records; revocations |
//! | 5 | erasure of removed secrets from the policy history; Flow documents, and what their rules record with a message; the owners of policy documents; the zones of nodes |
//! | 6 | subdomains, catch-alls, alias domains and SRS; submitters on port 25; route lists, LMTP and OAuth; Directory documents; MTA-STS policies; the ACME certificate |
//! | 7 | subjects and refusals in the history, and forgetting an address; the counts of mail; changes that spare other teams' recipients; pick-up; the style of letters, and bounced offers; manifests, outcomes in the log, and time stamps |
//! | 8 | API keys, labels and idempotency keys; events, webhooks and statements; suppression; limits by MX, quotas and bulk mail |
//!
//! Any change to the result of applying a log needs a version that no existing build has. Raise
//! [`CLUSTER_VERSION`], and gate the change in one of four ways:
//!
//! - A new command gets a row in `COMMAND`.
//! - A new field gets a row in `additions.rs`. Without the field, the command must do what it did.
//! - A new value in a policy field, which older nodes could not load, gets a row in `values.rs`.
//! - A new rule for an unchanged command applies only once the group has [`reached`] the version.
//!   The leader records the version in the log as soon as all members support it, so all replicas
//!   switch at the same entry.
mod additions;
mod values;

use crate::{
    records::CLUSTER_VERSION_KEY,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use prost::{
    Message,
    encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint},
};
use sealane_records::v1;
use std::iter::from_fn;

/// The cluster version of this build.
pub const CLUSTER_VERSION: u32 = 8;
/// The number of the field `record_cluster_version` in `Command`.
const RECORD_CLUSTER_VERSION: u32 = 83;

/// The schema of a Protobuf message in cluster version 1.
struct V1Schema {
    /// The highest field number in version 1.
    last: u32,
    /// The fields that hold nested messages, by number, with the schema of each.
    inside: &'static [(u32, &'static V1Schema)],
    newer: NewerFields,
}

/// How to treat the fields of a message that cluster version 1 does not understand.
enum NewerFields {
    /// Remove them, which is what an older node does when it decodes the message.
    LeftOut,
    /// Refuse the command if it has one of these fields, and remove the others. Without the listed
    /// fields, mail would be undeliverable or handled in a way that its sender forbade.
    Needed(&'static [u32]),
    /// Refuse the command. An operator wrote these fields, and must learn that they cannot take
    /// effect.
    AllNeeded,
}

const fn known(last: u32, inside: &'static [(u32, &'static V1Schema)]) -> V1Schema {
    V1Schema {
        last,
        inside,
        newer: NewerFields::LeftOut,
    }
}

const fn written(last: u32, inside: &'static [(u32, &'static V1Schema)]) -> V1Schema {
    V1Schema {
        last,
        inside,
        newer: NewerFields::AllNeeded,
    }
}

// The policy.
static ROUTE: V1Schema = written(3, &[]);
static TLS: V1Schema = written(4, &[]);
static RETRY: V1Schema = written(3, &[]);
static LIMITS: V1Schema = written(4, &[]);
static DOMAIN: V1Schema = written(3, &[(3, &ROUTE)]);
static SUBMITTER: V1Schema = written(3, &[]);
static DESTINATION: V1Schema = written(5, &[(2, &ROUTE), (3, &TLS), (4, &RETRY), (5, &LIMITS)]);
static DOCUMENT: V1Schema = written(3, &[(1, &DOMAIN), (2, &SUBMITTER), (3, &DESTINATION)]);
static APPLY_POLICY: V1Schema = known(4, &[(1, &DOCUMENT)]);
static RESTORE_CLUSTER: V1Schema = known(8, &[(5, &DOCUMENT)]);

// Mail.
static TLS_FACTS: V1Schema = known(6, &[]);
static REPLY: V1Schema = known(4, &[]);
static RECIPIENT: V1Schema = known(2, &[]);
static ENVELOPE: V1Schema = V1Schema {
    last: 4,
    inside: &[(2, &RECIPIENT)],
    // require_tls, smtputf8, binary, deliver_by, release_at_ms, certified
    newer: NewerFields::Needed(&[6, 8, 28, 29, 30, 33]),
};
static ENTRY: V1Schema = V1Schema {
    last: 9,
    inside: &[(4, &TLS_FACTS)],
    newer: NewerFields::Needed(&[68]), // hold
};
static TRACE: V1Schema = known(2, &[]);
static ENQUEUE: V1Schema = known(10, &[(2, &ENVELOPE), (3, &ENTRY), (4, &TRACE)]);
static RESULT: V1Schema = known(6, &[(3, &REPLY), (4, &TLS_FACTS)]);
static RESULTS: V1Schema = known(4, &[(3, &RESULT), (4, &ENQUEUE)]);
static RESULTS_BATCH: V1Schema = known(1, &[(1, &RESULTS)]);
static BODY_PART: V1Schema = known(2, &[]);
static MESSAGE: V1Schema = known(
    12,
    &[(1, &ENVELOPE), (2, &ENTRY), (3, &TRACE), (4, &BODY_PART)],
);
static RECIPIENT_STATE: V1Schema = known(9, &[(7, &REPLY), (8, &TLS_FACTS)]);
static RESTORED: V1Schema = known(5, &[(3, &MESSAGE), (4, &RECIPIENT_STATE)]);
static RESTORE: V1Schema = known(5, &[(2, &TWO), (3, &TWO), (4, &RESTORED), (5, &ONE)]);
static LEASE: V1Schema = known(3, &[(3, &TWO)]);
static RENEW: V1Schema = known(3, &[(3, &THREE)]);
static RELEASE: V1Schema = known(2, &[(1, &THREE)]);

// Nodes.
static NODE: V1Schema = known(12, &[]);
static INIT_CLUSTER: V1Schema = known(5, &[(5, &NODE)]);
static REPORT: V1Schema = known(7, &[]);
static GROUP_REPORT: V1Schema = known(2, &[(2, &REPORT)]);

// Messages of one to four plain fields.
static ONE: V1Schema = known(1, &[]);
static TWO: V1Schema = known(2, &[]);
static THREE: V1Schema = known(3, &[]);
static FOUR: V1Schema = known(4, &[]);

/// Every field of `Command`: its number, the cluster version that it needs, and its schema in
/// version 1.
static COMMAND: &[(u32, u32, &V1Schema)] = &[
    (1, 1, &ONE),              // now_ms
    (2, 1, &ONE),              // settled
    (10, 1, &ENQUEUE),         // enqueue
    (11, 1, &THREE),           // chunk
    (12, 1, &ONE),             // abort
    (340, 8, &ONE),            // recall
    (13, 1, &LEASE),           // lease
    (14, 1, &RENEW),           // renew
    (15, 1, &RESULTS),         // results
    (16, 1, &RELEASE),         // release
    (17, 1, &THREE),           // sweep
    (18, 1, &RESULTS_BATCH),   // results_batch
    (19, 1, &THREE),           // hold
    (20, 1, &TWO),             // expire
    (21, 1, &RESTORE),         // restore
    (22, 1, &TWO),             // retry
    (23, 2, &ONE),             // steer
    (24, 2, &ONE),             // return_recipients
    (25, 2, &ONE),             // hold_destination
    (40, 1, &INIT_CLUSTER),    // init_cluster
    (41, 1, &THREE),           // allocate_node
    (42, 1, &APPLY_POLICY),    // apply_policy
    (43, 1, &FOUR),            // change_node
    (44, 1, &GROUP_REPORT),    // group_report
    (45, 1, &TWO),             // forget_replica
    (47, 1, &RESTORE_CLUSTER), // restore_cluster
    (48, 1, &THREE),           // audit
    (52, 2, &ONE),             // sts_policy
    (53, 2, &ONE),             // count_tls_sessions
    (54, 2, &ONE),             // take_tls_report
    (55, 2, &ONE),             // finish_tls_report
    (56, 2, &ONE),             // want_copies
    (115, 5, &ONE),            // set_zone
    (57, 2, &ONE),             // notice
    (58, 2, &ONE),             // make_trace_key
    (59, 2, &ONE),             // log_trace_batch
    (60, 2, &ONE),             // close_trace_batch
    (63, 2, &ONE),             // note_tls_refusals
    (65, 2, &ONE),             // throttle
    (69, 2, &ONE),             // count_warm_up
    (75, 2, &ONE),             // offer_message
    (76, 2, &ONE),             // follow_offer
    (77, 2, &ONE),             // answer_offer
    (80, 2, &ONE),             // forget_certified
    (270, 7, &ONE),            // pickup
    (390, 8, &ONE),            // suppression
    (391, 8, &ONE),            // record_event
    (81, 2, &ONE),             // publish_checkpoint
    (82, 2, &ONE),             // cosign
    (300, 7, &ONE),            // log_outcomes
    (301, 7, &ONE),            // add_timestamp
    (83, 4, &ONE),             // record_cluster_version
    (84, 4, &ONE),             // forget_trace_batches
    (90, 4, &ONE),             // change_revocations
    (100, 5, &ONE),            // erase_policy_secrets
    (110, 5, &ONE),            // set_policy_owners
    (200, 6, &ONE),            // acme
    (220, 7, &ONE),            // record_refusals
    (221, 7, &ONE),            // forget_records
    (350, 8, &ONE),            // sweep_events
    (351, 8, &ONE),            // move_event_consumer
    (352, 8, &ONE),            // forget_events
];

/// Returns the field numbers in `COMMAND`.
#[cfg(test)]
pub(crate) fn commands() -> impl Iterator<Item = u32> {
    COMMAND.iter().map(|(number, ..)| *number)
}

/// Returns whether the field at `path`, which begins in `Command`, has a version above 2.
#[cfg(test)]
pub(crate) fn is_added(path: &[u32]) -> bool {
    let mut added = COMMAND.iter().filter(|(_, version, _)| *version > 2);
    added.any(|(number, ..)| path == [*number]) || additions::is_listed(path)
}

/// Returns the cluster version that a field of `Command` needs, apart from the additions in it.
fn version_of(field: &Field<'_>) -> u32 {
    let row = COMMAND.iter().find(|(n, ..)| *n == field.number);
    let listed = row.map_or(1, |(_, version, _)| *version);
    let record = field
        .content
        .filter(|_| field.number == RECORD_CLUSTER_VERSION);
    let record = record.and_then(|op| v1::RecordClusterVersionOp::decode(op).ok());
    listed.max(record.map_or(0, |op| op.version))
}

/// Returns the version 1 schema of a field of `Command`, or `None` if the field is newer.
fn of_command(number: u32) -> Option<&'static V1Schema> {
    let row = COMMAND.iter().find(|(n, ..)| *n == number);
    row.filter(|(_, version, _)| *version == 1)
        .map(|(.., known)| *known)
}

/// One encoded Protobuf field.
struct Field<'a> {
    number: u32,
    /// The whole encoding, including the key (field number and wire type).
    bytes: &'a [u8],
    /// The payload of a length-delimited field: a message, a string or bytes.
    content: Option<&'a [u8]>,
}

fn next<'a>(rest: &mut &'a [u8]) -> Option<Field<'a>> {
    let start = *rest;
    let (number, kind) = decode_key(rest).ok()?;
    let mut content = None;
    let length = match kind {
        WireType::Varint => {
            decode_varint(rest).ok()?;
            0
        }
        WireType::SixtyFourBit => 8,
        WireType::ThirtyTwoBit => 4,
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
            content = Some(rest.get(..length)?);
            length
        }
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    *rest = rest.get(length..)?;
    Some(Field {
        number,
        bytes: start.get(..start.len() - rest.len())?,
        content,
    })
}

/// Iterates over the fields of an encoded message. It stops at malformed input, which the state
/// machine refuses anyway when it decodes the command.
fn fields(message: &[u8]) -> impl Iterator<Item = Field<'_>> {
    let mut rest = message;
    from_fn(move || next(&mut rest))
}

impl V1Schema {
    fn inside(&self, field: u32) -> Option<&'static V1Schema> {
        let found = self.inside.iter().find(|(n, _)| *n == field);
        found.map(|(_, known)| *known)
    }

    fn needs(&self, field: u32) -> bool {
        match self.newer {
            NewerFields::LeftOut => false,
            NewerFields::Needed(fields) => fields.contains(&field),
            NewerFields::AllNeeded => true,
        }
    }

    /// Returns whether an encoded message uses only fields of this schema.
    fn is_all_of(&self, message: &[u8]) -> bool {
        fields(message).all(|f| f.number <= self.last && self.is_all_in(&f))
    }

    fn is_all_in(&self, field: &Field<'_>) -> bool {
        let inside = self.inside(field.number).zip(field.content);
        inside.is_none_or(|(known, content)| known.is_all_of(content))
    }

    /// Appends the fields of `message` that are in this schema to `out`. Fails if a newer field
    /// must not be removed.
    fn cut(&self, message: &[u8], out: &mut Vec<u8>) -> Result<(), NeedsUpgrade> {
        for field in fields(message) {
            if field.number <= self.last {
                let known = self.inside(field.number);
                copy(&field, known, out)?;
            } else if self.needs(field.number) {
                return Err(NeedsUpgrade);
            }
        }
        Ok(())
    }
}

fn copy(
    field: &Field<'_>,
    known: Option<&'static V1Schema>,
    out: &mut Vec<u8>,
) -> Result<(), NeedsUpgrade> {
    match known.zip(field.content) {
        Some((known, content)) if !known.is_all_of(content) => {
            let mut inner = Vec::with_capacity(content.len());
            known.cut(content, &mut inner)?;
            encode_key(field.number, WireType::LengthDelimited, out);
            encode_varint(u64::try_from(inner.len()).unwrap_or(u64::MAX), out);
            out.append(&mut inner);
        }
        _ => out.extend_from_slice(field.bytes),
    }
    Ok(())
}

/// The error for a command that cannot be expressed in a lower cluster version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it needs a higher level of the state machine")]
pub struct NeedsUpgrade;

/// Returns the lowest cluster version that understands all of an encoded `Command`.
pub fn needed_by(command: &[u8]) -> u32 {
    let of_values = values::highest_version(command);
    if of_values.is_none() && is_version_1(command) {
        return 1;
    }
    let versions = fields(command).map(|field| version_of(&field));
    versions
        .chain(additions::highest_version(command))
        .chain(of_values)
        .fold(2, u32::max)
}

/// Returns an encoded `Command` without the fields that `version` does not understand, or `None` if
/// it has no such fields.
pub fn for_version(version: u32, command: &[u8]) -> Result<Option<Vec<u8>>, NeedsUpgrade> {
    if fields(command).any(|field| version_of(&field) > version.max(1)) {
        return Err(NeedsUpgrade);
    }
    if values::highest_version(command).is_some_and(|needed| needed > version) {
        return Err(NeedsUpgrade);
    }
    let reduced = additions::remove_above(version, command)?;
    if version > 1 {
        return Ok(reduced);
    }
    Ok(for_version_1(reduced.as_deref().unwrap_or(command))?.or(reduced))
}

/// Returns whether cluster version 1 understands all of an encoded `Command`.
fn is_version_1(command: &[u8]) -> bool {
    fields(command).all(|f| {
        let known = of_command(f.number);
        known.is_some_and(|known| f.content.is_none_or(|content| known.is_all_of(content)))
    })
}

/// Implements [`for_version`] for cluster version 1.
fn for_version_1(command: &[u8]) -> Result<Option<Vec<u8>>, NeedsUpgrade> {
    if is_version_1(command) {
        return Ok(None);
    }
    let mut out = Vec::with_capacity(command.len());
    for field in fields(command) {
        let known = of_command(field.number).ok_or(NeedsUpgrade)?;
        copy(&field, Some(known), &mut out)?;
    }
    Ok(Some(out))
}

/// Returns the highest cluster version that this group's log is known to need. It never decreases,
/// because a node with a lower version would derive a different state from that log.
pub fn reached(t: &impl ReadTables) -> Result<u32, TableError> {
    let Some(value) = t.get(Table::Clock, CLUSTER_VERSION_KEY)? else {
        return Ok(1);
    };
    let value = value.as_ref().try_into().map_err(|_| TableError {
        table: Table::Clock,
        reason: "the level needs 4 bytes".to_owned(),
    })?;
    Ok(u32::from_be_bytes(value))
}

/// Records that the log holds a command that needs cluster version `version`.
pub(crate) fn reach(t: &mut impl WriteTables, version: u32) -> Result<(), TableError> {
    if version > 1 && reached(t)? < version {
        t.put(Table::Clock, CLUSTER_VERSION_KEY, &version.to_be_bytes());
    }
    Ok(())
}
