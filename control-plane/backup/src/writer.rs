//! Writes a backup sequentially, one Raft group after another.
use crate::{
    BackupError, Digest,
    frame::{self, FrameKind},
    group_at, rows,
};
use prost::Message;
use sealane_records::v1;
use sha2::{Digest as _, Sha256};
use std::io::Write;

/// A writer of backups. The output is complete only after [`Writer::finish`] has returned.
#[derive(Debug)]
pub struct Writer<W> {
    out: W,
    mark: RewindPoint,
    header: v1::BackupHeader,
    /// Record count and running digest of the group being written, or `None` between groups.
    group: Option<(u64, Sha256)>,
}

/// A position between two groups, to which the writer can be rewound.
#[derive(Debug, Clone)]
pub struct RewindPoint {
    at: u64,
    frames: u64,
    digest: Sha256,
    next: u32,
}

impl RewindPoint {
    /// Returns the file offset of this position, in bytes.
    pub fn offset(&self) -> u64 {
        self.at
    }
}

fn write_error(what: impl Into<String>) -> BackupError {
    BackupError::Io(what.into())
}

impl<W: Write> Writer<W> {
    /// Starts a backup by writing the preamble and the header.
    pub fn new(out: W, header: &v1::BackupHeader) -> Result<Self, BackupError> {
        let mut writer = Self {
            out,
            mark: RewindPoint { at: 0, frames: 0, digest: Sha256::new(), next: 0 },
            header: header.clone(),
            group: None,
        };
        writer.put(&frame::preamble(header.cluster_version))?;
        writer.frame(FrameKind::Header, &header.encode_to_vec())?;
        Ok(writer)
    }

    fn put(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        self.out.write_all(bytes)?;
        self.mark.digest.update(bytes);
        self.mark.at += bytes.len() as u64;
        Ok(())
    }

    fn frame(&mut self, kind: FrameKind, payload: &[u8]) -> Result<(), BackupError> {
        let raw = frame::encode(kind, payload)
            .ok_or_else(|| write_error(format!("{} bytes do not fit a frame", payload.len())))?;
        self.put(&raw)?;
        self.mark.frames += 1;
        Ok(())
    }

    /// Starts the next group. Groups must be written in the order of [`group_at`].
    pub fn group(&mut self, group: &v1::BackupGroup) -> Result<(), BackupError> {
        let is_next = group.group == group_at(&self.header, self.mark.next);
        if self.group.is_some() || !is_next || group.group > self.header.shards {
            return Err(write_error(format!("group {} is not the next one", group.group)));
        }
        self.group = Some((0, Sha256::new()));
        self.frame(FrameKind::Group, &group.encode_to_vec())
    }

    /// Writes a sorted batch of records to the current group. Each is a table number (0 for a
    /// body), a key and a value. Returns the CRC-32C of the encoded batch, which equals the
    /// checksum of the same batch in a snapshot.
    pub fn records<'a>(
        &mut self,
        records: impl IntoIterator<Item = (u8, &'a [u8], &'a [u8])>,
    ) -> Result<u32, BackupError> {
        let mut payload = Vec::new();
        let mut number = 0;
        for (table, key, value) in records {
            rows::encode(&mut payload, table, key, value).ok_or_else(|| write_error("a record of more than 4 GiB"))?;
            number += 1;
        }
        let Some((count, digest)) = &mut self.group else {
            return Err(write_error("records outside of a group"));
        };
        *count += number;
        digest.update(&payload);
        self.frame(FrameKind::Records, &payload)?;
        Ok(crc_fast::crc32_iscsi(&payload))
    }

    /// Ends the current group. Fails unless the records written match the count and digest that the
    /// group's leader sent.
    pub fn end_group(&mut self, records: u64, sha256: &[u8]) -> Result<(), BackupError> {
        let Some((count, digest)) = self.group.take() else {
            return Err(write_error("no group is open"));
        };
        let digest: Digest = digest.finalize().into();
        if count != records || digest != sha256 {
            return Err(write_error("count or digest of the group does not match"));
        }
        let payload = [count.to_be_bytes().as_slice(), &digest].concat();
        self.frame(FrameKind::End, &payload)?;
        self.mark.next += 1;
        Ok(())
    }

    /// Ends a group whose records were read locally, so that there is no leader's digest to match.
    pub fn end_local_group(&mut self) -> Result<(), BackupError> {
        let (count, digest) = self.group.clone().unwrap_or_default();
        self.end_group(count, &digest.finalize())
    }

    /// Returns the current position, for [`Self::rewind`]. Call it only between two groups.
    pub fn mark(&self) -> RewindPoint {
        self.mark.clone()
    }

    /// Rewinds the writer's state to `mark`. Returns the output, which the caller must truncate to
    /// the mark's offset.
    pub fn rewind(&mut self, mark: &RewindPoint) -> &mut W {
        self.group = None;
        self.mark = mark.clone();
        &mut self.out
    }

    /// Writes the trailer and flushes. Returns the output and the digest that identifies the
    /// backup.
    pub fn finish(mut self) -> Result<(W, Digest), BackupError> {
        if self.group.is_some() || self.mark.next != self.header.shards.saturating_add(1) {
            return Err(write_error(format!("{} groups are missing", self.header.shards + 1 - self.mark.next)));
        }
        let digest: Digest = self.mark.digest.clone().finalize().into();
        let payload = [self.mark.frames.to_be_bytes().as_slice(), &digest].concat();
        self.frame(FrameKind::Trailer, &payload)?;
        self.out.flush()?;
        Ok((self.out, digest))
    }
}
