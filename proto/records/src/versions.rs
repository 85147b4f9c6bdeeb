//! Cluster versions: which fields of a log command or a policy document each build understands.
//!
//! An older build ignores unknown fields. A control-plane node would then derive another state from
//! the same log, and a relay would misread the policy. So every added field has the option `since`,
//! and a [`Schema`] finds such fields in an encoded message.
//!
//! | cluster version | what it adds |
//! |---|---|
//! | 1 | the queue, the nodes, and Domain, Submitter and Destination documents |
//! | 2 | most SMTP extensions, the history, evidence, TLS reports, throttling, and four kinds of document |
//! | 3 | `from: strict`, users' S/MIME keys and the count of relay deaths |
//! | 4 | the command that records a version; sweeping and joining of trace batches; the filter of evicted greylist records; revocations |
//! | 5 | erasure of removed secrets from the policy history; Flow documents, and what their rules record with a message; the owners of policy documents; the zones of nodes |
//! | 6 | subdomains, catch-alls, alias domains and SRS; submitters on port 25; route lists, LMTP and OAuth; Directory documents; MTA-STS policies; the ACME certificate |
//! | 7 | subjects and refusals in the history, and forgetting an address; the counts of mail; changes that spare other teams' recipients; pick-up; the style of letters, and bounced offers; manifests, outcomes in the log, and time stamps |
//! | 8 | API keys, labels and idempotency keys; events, webhooks and statements; suppression; limits by MX, quotas and bulk mail |
//! | 9 | the record of revoked API keys |
//! | 10 | `tls.names` and `tls.pins` of directories and webhooks |
//! | 11 | the plan of a message, and dropping its protection; held copies |
//! | 12 | the paths to recipients; directories for the mail that the cluster adds; quarantine after decryption; large patterns in conditions |
//! | 13 | the limits of a route's host; the stage, cause and scope of a reply, and the policy's rules for replies |
//! | 14 | restoring all records of a backup; forgetting letters and single recipients; volumes with a key for each body, and concealed row keys |
//! | 15 | abandoning a restore; the caveats and the owners of documents that a restored cluster inherits; a restore keeps the time of an offer |
//! | 16 | the state and the steps of a letter, and the mails that belong to it; the author of a message |
//! | 17 | `via`, `followAliases` and `hideClient` in rules; `utf8Header`; Dovecot and socketmap directories, `deliverTo`, and the owners of addresses; the delay of an ACME rejection; `skipSuppressed`; From, To and the time of expiry in events |
//! | 18 | everything that is new in release 0.4.0 |
//! | 19 | everything that is new in release 0.5.0 |
//!
//! A release has one cluster version. Until 0.5.0 is released, every change joins version 19, so two
//! builds of 19 from before the release may differ, and must not be mixed in a cluster. After a
//! release, the first such change raises the cluster version and the package version.
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use std::{fmt, iter::from_fn};

/// The cluster version of this build. Any change to the result of applying a log, or to the meaning
/// of a policy, needs a version that no release has.
pub const CLUSTER_VERSION: u32 = 19;

/// The gRPC metadata key under which a relay announces its cluster version in every call.
pub const RELAY_VERSION_KEY: &str = "sealane-relay-version";
/// The cluster version of a relay that announces none. It is the last one whose relays did not.
pub const UNANNOUNCED_RELAY_VERSION: u32 = 8;

/// The depth of messages beyond which nothing is examined, because prost refuses to decode it.
const MAX_DEPTH: u32 = 100;

/// The fields of a message that have a cluster version, or that lead to such a field.
pub struct Schema(&'static [Rule]);

impl fmt::Debug for Schema {
    /// Lists only the names, because a schema may contain itself.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.0.iter().map(|rule| rule.name);
        f.debug_list().entries(names).finish()
    }
}

/// The options of one field.
struct Rule {
    number: u32,
    name: &'static str,
    since: u32,
    is_droppable: bool,
    new_values: &'static [NewValue],
    inner: Option<&'static Schema>,
}

/// A value of an older field that was first allowed in the cluster version `since`.
struct NewValue {
    since: u32,
    text: &'static [u8],
    is_prefix: bool,
}

include!(concat!(env!("OUT_DIR"), "/versions.rs"));

/// The newest field in an encoded message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewestField {
    /// The lowest cluster version that understands it.
    pub version: u32,
    /// Its name in JSON, or empty if the message has only fields of version 1.
    pub name: &'static str,
}

/// The error for a message that cannot be expressed in a lower cluster version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it needs a higher level of the state machine")]
pub struct NeedsUpgrade;

impl Schema {
    /// Returns the field of an encoded message that needs the highest cluster version.
    pub fn newest(&self, message: &[u8]) -> NewestField {
        self.newest_within(message, MAX_DEPTH)
    }

    /// Returns an encoded message without the fields that `version` does not understand, or `None`
    /// if it has none. Fails if such a field is not droppable.
    pub fn reduce(&self, message: &[u8], version: u32) -> Result<Option<Vec<u8>>, NeedsUpgrade> {
        let version = version.max(1);
        if self.newest(message).version <= version {
            return Ok(None);
        }
        self.reduce_within(message, version, MAX_DEPTH).map(Some)
    }

    fn rule(&self, field: &Field<'_>) -> Option<&Rule> {
        self.0.iter().find(|rule| rule.number == field.number)
    }

    fn newest_within(&self, message: &[u8], depth: u32) -> NewestField {
        let mut newest = NewestField { version: 1, name: "" };
        for field in fields(message) {
            let Some(rule) = self.rule(&field) else {
                continue;
            };
            let version = rule.version(&field);
            let name = rule.name;
            if version > newest.version {
                newest = NewestField { version, name };
            }
            if let Some(inner) = rule.inner.filter(|_| depth > 0) {
                let found = inner.newest_within(field.content, depth - 1);
                // Of two equally new fields, the inner one is what a policy file names.
                let is_more_exact = found.version == newest.version && !found.name.is_empty();
                if found.version > newest.version || (is_more_exact && newest.name == name) {
                    newest = found;
                }
            }
        }
        newest
    }

    fn reduce_within(&self, message: &[u8], version: u32, depth: u32) -> Result<Vec<u8>, NeedsUpgrade> {
        let mut out = Vec::with_capacity(message.len());
        for field in fields(message) {
            match self.rule(&field) {
                Some(rule) if rule.version(&field) > version => {
                    if !rule.is_droppable {
                        return Err(NeedsUpgrade);
                    }
                }
                Some(Rule { inner: Some(inner), .. }) if depth > 0 => {
                    let mut reduced = inner.reduce_within(field.content, version, depth - 1)?;
                    encode_key(field.number, WireType::LengthDelimited, &mut out);
                    encode_varint(reduced.len() as u64, &mut out);
                    out.append(&mut reduced);
                }
                _ => out.extend_from_slice(field.bytes),
            }
        }
        Ok(out)
    }
}

impl Rule {
    /// Returns the cluster version that a field needs with its value, apart from the fields in it.
    fn version(&self, field: &Field<'_>) -> u32 {
        let is_used = |value: &&NewValue| match field.content.strip_prefix(value.text) {
            Some(rest) => value.is_prefix || rest.is_empty(),
            None => false,
        };
        let used = self.new_values.iter().filter(is_used);
        used.map(|value| value.since).fold(self.since, u32::max)
    }
}

/// Returns the payload of the field `number` of an encoded message, without decoding the others.
pub fn payload(message: &[u8], number: u32) -> Option<&[u8]> {
    let found = fields(message).find(|field| field.number == number);
    found.map(|field| field.content)
}

/// One encoded Protobuf field.
struct Field<'a> {
    number: u32,
    /// The whole encoding, including the key (field number and wire type).
    bytes: &'a [u8],
    /// The payload of a message, a string or bytes. It is empty for a number.
    content: &'a [u8],
}

fn next<'a>(rest: &mut &'a [u8]) -> Option<Field<'a>> {
    let start = *rest;
    let (number, kind) = decode_key(rest).ok()?;
    let mut content: &[u8] = &[];
    let length = match kind {
        WireType::Varint => {
            decode_varint(rest).ok()?;
            0
        }
        WireType::SixtyFourBit => 8,
        WireType::ThirtyTwoBit => 4,
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
            content = rest.get(..length)?;
            length
        }
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    *rest = rest.get(length..)?;
    Some(Field { number, bytes: start.get(..start.len() - rest.len())?, content })
}

/// Iterates over the fields of an encoded message. It stops at malformed input, which is refused
/// anyway when the message is decoded.
fn fields(message: &[u8]) -> impl Iterator<Item = Field<'_>> {
    let mut rest = message;
    from_fn(move || next(&mut rest))
}
