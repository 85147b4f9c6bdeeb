//! Checksummed frames, which make up the whole file after its 12-byte preamble.
use crate::BackupError;
use bytes::Bytes;
use sealane_state_machine::cluster_version::CLUSTER_VERSION;
use std::io::{ErrorKind, Read};

/// The magic number at the start of a backup file.
pub(crate) const MAGIC: &[u8; 8] = b"SEALBKUP";
/// The highest cluster version whose backups have the format version 1.
const LAST_OF_FORMAT_1: u32 = 8;
/// Maximum size of a frame's payload, in bytes.
pub const MAX_FRAME_BYTES: usize = 16 << 20;
/// Size of the frame header (type and length), in bytes.
pub(crate) const HEADER_LEN: usize = 5;
/// Size of the checksum that follows the payload, in bytes.
pub(crate) const CRC_LEN: usize = 4;

/// The type of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum FrameKind {
    Header = 1,
    Group = 2,
    Records = 3,
    End = 4,
    Trailer = 5,
}

impl FrameKind {
    fn of(n: u8) -> Option<Self> {
        [Self::Header, Self::Group, Self::Records, Self::End, Self::Trailer].into_iter().find(|k| *k as u8 == n)
    }
}

/// A frame whose checksum has been verified.
#[derive(Debug, Clone)]
pub(crate) struct Frame {
    /// File offset of the frame.
    pub(crate) at: u64,
    pub(crate) kind: FrameKind,
    pub(crate) payload: Bytes,
    /// The complete encoded frame, which goes into the digest of the file.
    pub(crate) raw: Bytes,
}

pub(crate) fn damaged(at: u64, what: impl Into<String>) -> BackupError {
    BackupError::Damaged { at, what: what.into() }
}

/// Encodes a frame. Returns `None` if the payload is longer than [`MAX_FRAME_BYTES`].
pub(crate) fn encode(kind: FrameKind, payload: &[u8]) -> Option<Vec<u8>> {
    let length = u32::try_from(payload.len()).ok().filter(|_| payload.len() <= MAX_FRAME_BYTES)?;
    let mut out = Vec::with_capacity(HEADER_LEN + payload.len() + CRC_LEN);
    out.push(kind as u8);
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(payload);
    let crc = crc_fast::crc32_iscsi(&out);
    out.extend_from_slice(&crc.to_be_bytes());
    Some(out)
}

/// Reads and verifies the next frame, whose file offset is `at`. Returns `None` at the end of the
/// input.
pub(crate) fn read(input: &mut impl Read, at: u64) -> Result<Option<Frame>, BackupError> {
    let mut raw = Vec::with_capacity(HEADER_LEN);
    fill(input, &mut raw, HEADER_LEN)?;
    let (kind, length) = match raw.as_slice() {
        [] => return Ok(None),
        [kind, a, b, c, d] => (*kind, u32::from_be_bytes([*a, *b, *c, *d])),
        _ => return Err(damaged(at, "it ends within a frame")),
    };
    let payload = usize::try_from(length).unwrap_or(usize::MAX);
    if payload > MAX_FRAME_BYTES {
        return Err(damaged(at, format!("a frame of {length} bytes")));
    }
    // The buffer grows as data arrives, so a corrupt length field cannot cause a large allocation.
    fill(input, &mut raw, HEADER_LEN + payload + CRC_LEN)?;
    if raw.len() != HEADER_LEN + payload + CRC_LEN {
        return Err(damaged(at, "it ends within a frame"));
    }
    let (framed, crc) = raw.split_at(HEADER_LEN + payload);
    if crc != crc_fast::crc32_iscsi(framed).to_be_bytes() {
        return Err(damaged(at, "checksum does not match"));
    }
    let kind = FrameKind::of(kind).ok_or_else(|| damaged(at, format!("a frame of kind {kind}")))?;
    let raw = Bytes::from(raw);
    let payload = raw.slice(HEADER_LEN..HEADER_LEN + payload);
    Ok(Some(Frame { at, kind, payload, raw }))
}

/// Reads until `raw` holds `want` bytes or the input ends.
fn fill(input: &mut impl Read, raw: &mut Vec<u8>, want: usize) -> Result<(), BackupError> {
    let missing = want.saturating_sub(raw.len());
    match input.take(missing as u64).read_to_end(raw) {
        Ok(_) => Ok(()),
        Err(e) if e.kind() == ErrorKind::UnexpectedEof => Ok(()),
        Err(e) => Err(e.into()),
    }
}

/// Returns the first 12 bytes of a backup: the magic number and the format version.
///
/// The layout is the same in all versions. But a program restores only the fields that it knows, and
/// would silently drop a revoked key or the plan of a message. So the format version of newer data is
/// its cluster version, which older programs refuse.
pub(crate) fn preamble(cluster_version: u32) -> [u8; 12] {
    let version = match cluster_version {
        ..=LAST_OF_FORMAT_1 => 1,
        newer => newer,
    };
    let mut out = [0; 12];
    out[..8].copy_from_slice(MAGIC);
    out[8..].copy_from_slice(&version.to_be_bytes());
    out
}

/// Reads the preamble and checks its magic number and format version.
pub(crate) fn read_preamble(input: &mut impl Read) -> Result<[u8; 12], BackupError> {
    let mut raw = Vec::with_capacity(12);
    fill(input, &mut raw, 12)?;
    if !raw.starts_with(MAGIC) {
        return Err(BackupError::NotABackup);
    }
    let raw: [u8; 12] = raw.try_into().map_err(|_| damaged(8, "it ends within its version"))?;
    match u32::from_be_bytes([raw[8], raw[9], raw[10], raw[11]]) {
        1 => Ok(raw),
        version if (LAST_OF_FORMAT_1 + 1..=CLUSTER_VERSION).contains(&version) => Ok(raw),
        other => Err(BackupError::Version(other)),
    }
}
