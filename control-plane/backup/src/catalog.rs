//! Verifies a backup in one sequential pass and builds an index of its frames.
use crate::{
    BackupError, Digest,
    frame::{self, Frame, FrameKind, damaged},
    group_at,
    rows::{self, Row, rank},
};
use bytes::Bytes;
use prost::Message;
use sealane_records::v1;
use sealane_state_machine::Table;
use sha2::{Digest as _, Sha256};
use std::io::Read;

/// The index of a backup that has been verified in full.
#[derive(Debug, Clone, PartialEq)]
pub struct Catalog {
    /// The header, which describes the cluster that was backed up.
    pub header: v1::BackupHeader,
    /// The SHA-256 digest that identifies this backup.
    pub digest: Digest,
    /// File size in bytes.
    pub bytes: u64,
    /// Group 0, then the shards.
    pub groups: Vec<Group>,
}

/// The index of one Raft group in a backup.
#[derive(Debug, Clone, PartialEq)]
pub struct Group {
    /// The group's number and its log position when it was backed up.
    pub position: v1::BackupGroup,
    /// Number of records in the group.
    pub records: u64,
    /// Total size of the group's message bodies, in bytes.
    pub body_bytes: u64,
    /// The group's non-empty RECORDS frames, in file order.
    pub(crate) frames: Vec<FrameRef>,
}

/// The index entry of one RECORDS frame, which begins at file offset `at`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FrameRef {
    pub(crate) at: u64,
    /// Table rank and key of the frame's first record.
    pub(crate) first: (u8, Bytes),
}

impl Catalog {
    /// Reads only the header at the start of `input`.
    pub fn read_header(input: &mut impl Read) -> Result<v1::BackupHeader, BackupError> {
        let at = frame::read_preamble(input)?.len() as u64;
        let first = frame::read(input, at)?.filter(|frame| frame.kind == FrameKind::Header);
        decode(&first.ok_or_else(|| damaged(at, "its header is missing"))?)
    }

    /// Reads and verifies all of `input`. Calls `progress` with the number of bytes read so far.
    pub fn read(input: &mut impl Read, mut progress: impl FnMut(u64)) -> Result<Self, BackupError> {
        let preamble = frame::read_preamble(input)?;
        let mut verifier = Verifier { at: preamble.len() as u64, frames: 0, digest: Sha256::new_with_prefix(preamble) };
        let first = verifier.expect(input, FrameKind::Header, "its header is missing")?;
        let header = decode::<v1::BackupHeader>(&first)?;
        let mut groups = Vec::new();
        loop {
            let next = verifier.next(input)?;
            match next {
                Some(f) if f.kind == FrameKind::Group => {
                    let group = verifier.group(input, &f, &header, groups.len(), &mut progress)?;
                    groups.push(group);
                }
                Some(f) if f.kind == FrameKind::Trailer => {
                    let digest = verifier.trailer(input, &f)?;
                    if groups.len() as u64 != u64::from(header.shards) + 1 {
                        return Err(damaged(f.at, "groups are missing"));
                    }
                    progress(verifier.at);
                    groups.sort_by_key(|group: &Group| group.position.group);
                    return Ok(Self { header, digest, bytes: verifier.at, groups });
                }
                Some(f) => return Err(damaged(f.at, format!("unexpected {:?} frame", f.kind))),
                None => {
                    return Err(damaged(verifier.at, "its trailer is missing: it was cut off"));
                }
            }
        }
    }
}

fn decode<M: Message + Default>(f: &Frame) -> Result<M, BackupError> {
    M::decode(f.payload.clone()).map_err(|e| damaged(f.at, e.to_string()))
}

/// Parses the payload of an END or TRAILER frame: a count and a SHA-256 digest.
fn count_and_digest(f: &Frame) -> Result<(u64, Digest), BackupError> {
    let split = f.payload.split_first_chunk::<8>();
    split
        .and_then(|(n, digest)| Some((u64::from_be_bytes(*n), digest.try_into().ok()?)))
        .ok_or_else(|| damaged(f.at, "an END or TRAILER frame has the wrong length"))
}

/// The state of the verification pass.
struct Verifier {
    at: u64,
    frames: u64,
    /// Running digest of the preamble and of all frames read so far, except the trailer.
    digest: Sha256,
}

impl Verifier {
    fn next(&mut self, input: &mut impl Read) -> Result<Option<Frame>, BackupError> {
        let Some(f) = frame::read(input, self.at)? else {
            return Ok(None);
        };
        self.at += f.raw.len() as u64;
        if f.kind != FrameKind::Trailer {
            self.digest.update(&f.raw);
            self.frames += 1;
        }
        Ok(Some(f))
    }

    fn expect(&mut self, input: &mut impl Read, kind: FrameKind, missing: &str) -> Result<Frame, BackupError> {
        let at = self.at;
        self.next(input)?.filter(|f| f.kind == kind).ok_or_else(|| damaged(at, missing))
    }

    fn trailer(&mut self, input: &mut impl Read, f: &Frame) -> Result<Digest, BackupError> {
        let (frames, digest) = count_and_digest(f)?;
        let found: Digest = self.digest.clone().finalize().into();
        if frames != self.frames || digest != found {
            return Err(damaged(f.at, "digest of the file does not match"));
        }
        if input.read(&mut [0])? > 0 {
            return Err(damaged(self.at, "unexpected data follows the trailer"));
        }
        Ok(digest)
    }

    fn group(
        &mut self,
        input: &mut impl Read,
        f: &Frame,
        header: &v1::BackupHeader,
        number: usize,
        progress: &mut impl FnMut(u64),
    ) -> Result<Group, BackupError> {
        let position = decode::<v1::BackupGroup>(f)?;
        let expected = group_at(header, u32::try_from(number).unwrap_or(u32::MAX));
        if position.group != expected || position.group > header.shards {
            return Err(damaged(f.at, format!("unexpected group {}", position.group)));
        }
        let mut group = Group { position, records: 0, body_bytes: 0, frames: Vec::new() };
        let mut digest = Sha256::new();
        let mut last: Option<Row> = None;
        loop {
            let at = self.at;
            let f = self.next(input)?.ok_or_else(|| damaged(at, "it ends within a group: it was cut off"))?;
            progress(self.at);
            match f.kind {
                FrameKind::Records => {
                    digest.update(&f.payload);
                    last = group.index_frame(&f, last)?;
                }
                FrameKind::End => {
                    let found: Digest = digest.finalize().into();
                    if count_and_digest(&f)? != (group.records, found) {
                        return Err(damaged(f.at, "count or digest of a group does not match"));
                    }
                    return Ok(group);
                }
                other => return Err(damaged(f.at, format!("a frame {other:?} within a group"))),
            }
        }
    }
}

impl Group {
    /// Indexes a RECORDS frame and checks that its records are sorted. `last` is the last record of
    /// the previous frame. Returns the last record so far, for the next call.
    fn index_frame(&mut self, f: &Frame, mut last: Option<Row>) -> Result<Option<Row>, BackupError> {
        let mut payload = f.payload.clone();
        let mut first = None;
        while let Some(row) = rows::next(&mut payload).map_err(|what| damaged(f.at, what))? {
            if last.is_some_and(|l| l.sort_key() >= row.sort_key()) {
                return Err(damaged(f.at, "records out of order"));
            }
            if row.table.is_none() {
                self.body_bytes += row.value.len() as u64;
            }
            // Copy the key, because a `Bytes` slice would keep the whole frame in memory.
            first.get_or_insert_with(|| (rank(row.table), Bytes::copy_from_slice(&row.key)));
            self.records += 1;
            last = Some(row);
        }
        if let Some(first) = first {
            self.frames.push(FrameRef { at: f.at, first });
        }
        Ok(last)
    }

    /// Returns the index of the frame in which a scan for `key` in `table` has to start.
    pub(crate) fn frame_of(&self, table: Option<Table>, key: &[u8]) -> usize {
        let before = |f: &FrameRef| (f.first.0, f.first.1.as_ref()) <= (rank(table), key);
        self.frames.partition_point(before).saturating_sub(1)
    }
}
