//! Hashes the part of a message that a trace field signs, in one pass with constant memory.
mod boundary;
mod header;
#[cfg(test)]
mod tests;

pub(crate) use header::is_displayed;

use crate::{Hash, Sha256, field::tag, hex, sha256};
use data_encoding::HEXLOWER;
use header::HeaderHasher;
use sealane_records::v1;
use std::fmt;

/// The separator between the `c` and `xh` values in [`v1::RelayTrace::covers`]. `xh` has no
/// Protobuf field of its own, because older replicas would drop it and their state would diverge.
const EXTRA_TAG: &str = ";xh=";

/// How much of the message a trace field's signature covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    /// The whole message.
    All,
    /// The header and this many bytes of the body. The rest arrived after the field was written.
    First(u64),
    /// Nothing, because the field was written before the whole header had arrived.
    Nothing,
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Coverage::All => f.write_str("all"),
            Coverage::First(bytes) => bytes.fmt(f),
            Coverage::Nothing => f.write_str("none"),
        }
    }
}

impl Coverage {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text {
            "all" => Some(Coverage::All),
            "none" => Some(Coverage::Nothing),
            bytes => bytes.parse().ok().map(Coverage::First),
        }
    }
}

/// The hashes of the message content below a trace field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Covered {
    pub(crate) coverage: Coverage,
    pub(crate) trace_fields: Hash,
    pub(crate) content: Hash,
    pub(crate) body: Hash,
    /// The `xh` hash, over less common displayed fields and malformed lines. `None` if there are
    /// none.
    pub(crate) extra: Option<Hash>,
}

impl Covered {
    /// Hashes `below`, the content after the trace field. `whole` means that no more will follow.
    pub fn new(below: &[u8], whole: bool) -> Self {
        let mut hasher = Hasher::default();
        hasher.push(below);
        if whole { hasher.finish() } else { hasher.so_far() }
    }

    /// Hashes what a field with this reach covers of a message.
    pub(crate) fn within(below: &[u8], coverage: Coverage) -> Self {
        let mut hasher = Hasher::default();
        match coverage {
            Coverage::All => hasher.push(below),
            Coverage::First(length) => {
                let body = hasher.header.push(below);
                let length = usize::try_from(length).unwrap_or(usize::MAX);
                hasher.push_body(body.get(..length).unwrap_or(body));
            }
            Coverage::Nothing => {}
        }
        hasher.into_covered(coverage)
    }

    /// Reads the hashes from the record of a message. `None`: the record is malformed.
    pub fn from_record(trace: &v1::RelayTrace) -> Option<Self> {
        let (coverage, extra) = match trace.covers.split_once(EXTRA_TAG) {
            Some((coverage, extra)) => {
                let extra = HEXLOWER.decode(extra.as_bytes()).ok()?;
                (coverage, Some(extra.try_into().ok()?))
            }
            None => (trace.covers.as_str(), None),
        };
        let mut hashes = trace.hashes.chunks_exact(32).skip(1);
        let mut hash = || hashes.next()?.try_into().ok();
        Some(Self {
            coverage: Coverage::parse(coverage)?,
            trace_fields: hash()?,
            content: hash()?,
            body: hash()?,
            extra,
        })
    }

    /// Reads the hashes from the value of a trace field without white space.
    pub fn from_field(value: &str) -> Option<Self> {
        let hash = |name: &str| -> Option<Hash> { HEXLOWER.decode(tag(value, name)?.as_bytes()).ok()?.try_into().ok() };
        Some(Self {
            coverage: Coverage::parse(tag(value, "c")?)?,
            trace_fields: hash("th")?,
            content: hash("hh")?,
            body: hash("bh")?,
            extra: hash("xh"),
        })
    }

    /// Whether both messages have the same fields that a reader sees. Trace fields do not count.
    pub fn has_header_of(&self, other: &Self) -> bool {
        self.content == other.content && self.extra_hash() == other.extra_hash()
    }

    /// Returns `xh`, which is the hash of the empty string if it has nothing to cover.
    pub(crate) fn extra_hash(&self) -> Hash {
        self.extra.unwrap_or_else(|| sha256(b""))
    }

    /// Whether both messages have the same body.
    pub fn has_body_of(&self, other: &Self) -> bool {
        self.body == other.body
    }

    /// Whether the whole message is covered.
    pub fn is_whole(&self) -> bool {
        self.coverage == Coverage::All
    }

    /// Returns the value of [`v1::RelayTrace::covers`].
    pub(crate) fn covers(&self) -> String {
        match &self.extra {
            Some(extra) => format!("{}{EXTRA_TAG}{}", self.coverage, hex(extra)),
            None => self.coverage.to_string(),
        }
    }

    /// Appends the tags `c`, `th`, `hh`, `bh` and `xh` to a field, with a line fold after each.
    pub(crate) fn write_tags(&self, text: &mut String) {
        *text += "c=";
        *text += &self.coverage.to_string();
        let hashes = [("th", &self.trace_fields), ("hh", &self.content), ("bh", &self.body)];
        let extra = self.extra.as_ref().map(|extra| ("xh", extra));
        for (name, hash) in hashes.into_iter().chain(extra) {
            *text += ";\r\n\t";
            *text += name;
            *text += "=";
            HEXLOWER.encode_append(hash, text);
        }
        *text += ";\r\n\t";
    }
}

/// A streaming hasher for the content below a trace field. It accepts chunks of any size.
#[derive(Debug, Clone, Default)]
pub struct Hasher {
    header: HeaderHasher,
    body: Sha256,
    body_length: u64,
    /// The state of `body` before its trailing CR and LF bytes. These are not hashed, because mail
    /// programs add and remove empty lines at the end.
    before_line_ends: Option<Sha256>,
}

impl Hasher {
    /// Hashes the next chunk.
    pub fn push(&mut self, bytes: &[u8]) {
        let body = self.header.push(bytes);
        self.push_body(body);
    }

    /// Returns provisional hashes, for a field that must be written before the message is complete.
    pub fn so_far(&self) -> Covered {
        if self.header.is_complete() {
            return self.clone().into_covered(Coverage::First(self.body_length));
        }
        Covered {
            // Reserve room for `xh`, because the final field must not be longer than this one.
            extra: Some(sha256(b"")),
            ..Self::default().into_covered(Coverage::Nothing)
        }
    }

    /// Returns the hashes of the whole message.
    pub fn finish(self) -> Covered {
        self.into_covered(Coverage::All)
    }

    fn push_body(&mut self, bytes: &[u8]) {
        self.body_length += bytes.len() as u64;
        let last = bytes.iter().rposition(|b| !matches!(b, b'\r' | b'\n'));
        let (text, line_ends) = bytes.split_at(last.map_or(0, |at| at + 1));
        if !text.is_empty() {
            self.body.update(text);
            self.before_line_ends = None;
        }
        if !line_ends.is_empty() {
            let body = &mut self.body;
            self.before_line_ends.get_or_insert_with(|| body.clone());
            body.update(line_ends);
        }
    }

    fn into_covered(self, coverage: Coverage) -> Covered {
        let trimmed = self.before_line_ends.filter(|_| coverage == Coverage::All);
        let (trace_fields, content, extra) = self.header.finish();
        Covered { coverage, trace_fields, content, body: trimmed.unwrap_or(self.body).finish(), extra }
    }
}
