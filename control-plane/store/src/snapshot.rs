//! Export and installation of Raft snapshots, each of which holds the state of one group.
//!
//! An export reads every record of the state machine and every referenced body from a pinned
//! RocksDB snapshot. It yields batches with a CRC each, followed by the record count and a SHA-256
//! digest. The receiver stages them in a file, verifies and syncs it, and then installs it under a
//! marker record. After a crash at any step, the installation is repeated from the file.
//!
//! Bodies that the receiver already has are sent only as references; see [`kept`].
mod kept;
mod tables;

use crate::{
    crc::crc32c,
    encryption::StagingCipher,
    engine::Range,
    error::StoreError,
    files::{Cursor, Files, OpenMode, VolumeFile},
    group::{GroupStore, read_body},
    layout::{BODY, BODY_GC, LOG, META, MetaField, SM, frame, index_key, meta_key, put_bytes, sm_key, unframe},
    log::{Applied, encode_position},
};
use bytes::Bytes;
use sealane_mutants::mutant;
use sealane_state_machine::Table;
use sha2::{Digest, Sha256};
use std::{
    cell::Cell,
    io::{BufReader, BufWriter, ErrorKind, Read, Write},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

/// Size in bytes at which an exported batch is full.
const EXPORT_BATCH_BYTES: usize = 1 << 20;
/// The table number that marks a snapshot record as a body. No state machine table uses it.
const BODY_TABLE: u8 = 0;
const PREFIX: &str = "snapshot-";
/// Counter that gives each staged file of this process a unique name. Files of earlier processes
/// are removed when the store opens.
static NEXT_STAGING_NUMBER: AtomicU64 = AtomicU64::new(0);

/// A function that returns the body of the log entry with an index.
pub type ReadBody<'a> = dyn Fn(u64) -> Option<Bytes> + 'a;

/// A row of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotRecord {
    /// The table number. 0 marks a body, and 255 a reference to a body that the receiver already
    /// has.
    pub table: u8,
    /// The key, without its group and table prefix.
    pub key: Bytes,
    /// The value, without its frame.
    pub value: Bytes,
}

impl SnapshotRecord {
    /// Returns the index of the log entry that this body record belongs to.
    fn log_index(&self) -> Result<u64, StoreError> {
        let key = self.key.as_ref().try_into();
        key.map(u64::from_be_bytes).map_err(|_| damaged("body key"))
    }
}

/// The items that an export yields, in this order.
#[derive(Debug)]
pub enum Export {
    /// The applied log position and membership that the snapshot represents.
    Start(Applied),
    /// Records and their checksum.
    Batch(Vec<SnapshotRecord>, u32),
    /// The total number of records, and their SHA-256 digest.
    End(u64, [u8; 32]),
}

/// CRC-32C over the encoded records.
pub(crate) fn checksum(records: &[SnapshotRecord]) -> u32 {
    crc32c(&encode(records))
}

pub(crate) fn encode(records: &[SnapshotRecord]) -> Vec<u8> {
    let mut out = Vec::new();
    for r in records {
        out.push(r.table);
        for b in [&r.key, &r.value] {
            out.extend_from_slice(&u32::try_from(b.len()).unwrap_or(u32::MAX).to_be_bytes());
            out.extend_from_slice(b);
        }
    }
    out
}

impl GroupStore {
    /// Streams the group's current state to `sink`, which may block. The bodies of entries up to
    /// index `applied` are left out, because the receiver already has them; 0 sends all bodies.
    pub fn export<E: From<StoreError>>(
        &self,
        applied: u64,
        sink: impl FnMut(Export) -> Result<(), E>,
    ) -> Result<(), E> {
        self.export_without(&[], |record, _| kept::replace_with_reference(record, applied), sink)
    }

    /// Like [`Self::export`], but omits the tables in `left_out` and passes each record through
    /// `change`, which may read the bodies of the same snapshot.
    pub fn export_without<E: From<StoreError>>(
        &self,
        left_out: &[Table],
        change: impl Fn(&mut SnapshotRecord, &ReadBody<'_>),
        mut sink: impl FnMut(Export) -> Result<(), E>,
    ) -> Result<(), E> {
        let pinned = self.core.engine.pin();
        let key = meta_key(self.id(), MetaField::Applied);
        let applied = pinned
            .get(META, &key)
            .map_err(|e| self.core.on_read_error(e))?
            .map(|v| unframe(META, &key, v).and_then(Applied::decode))
            .transpose()
            .map_err(|e| self.core.on_read_error(e))?
            .unwrap_or_default();
        let last = applied.last.map_or(0, |p| p.index);
        sink(Export::Start(applied))?;
        let mut count = 0u64;
        let mut digest = Sha256::new();
        let mut batch = Vec::new();
        let mut size = 0usize;
        let bytes_read = Cell::new(0);
        // A body that cannot be read fails the export later, when the scan reaches it.
        let read_body = |index| {
            let body = read_body(pinned.as_ref(), &index_key(self.id(), index)).ok()??;
            bytes_read.set(bytes_read.get() + body.len());
            Some(body)
        };
        let mut push = |record: Option<SnapshotRecord>| -> Result<(), E> {
            let flush = record.is_none();
            if let Some(mut r) = record {
                // Count the size before `change` shrinks the record, so that batches stay frequent
                // and a disconnected receiver is noticed soon.
                size += r.key.len() + r.value.len();
                change(&mut r, &read_body);
                size += bytes_read.take();
                count += 1;
                batch.push(r);
            }
            if !batch.is_empty() && (flush || size >= EXPORT_BATCH_BYTES) {
                let full = std::mem::take(&mut batch);
                size = 0;
                let encoded = encode(&full);
                digest.update(&encoded);
                sink(Export::Batch(full, crc32c(&encoded)))?;
            }
            Ok(())
        };
        let group = self.id();
        let bodies = (index_key(group, 0), index_key(group, last.saturating_add(1)));
        let range = |family, from, to| Range { family, from, to, cache: false };
        // An error from the sink stops the scan, and is returned to the caller.
        let mut refused = Ok(());
        let read = tables::scan_without(pinned.as_ref(), group, left_out, &mut |key, value| {
            let table = key.get(4).copied().unwrap_or_default();
            let record = SnapshotRecord {
                table,
                key: Bytes::copy_from_slice(key).slice(5..),
                value: unframe(SM, key, value.to_vec())?,
            };
            refused = push(Some(record));
            Ok(refused.is_ok())
        });
        self.core.check_read(read)?;
        refused?;
        let mut refused = Ok(());
        let read = pinned.scan(range(BODY, &bodies.0, &bodies.1), &mut |key, value| {
            if pinned.has(BODY_GC, key)? {
                return Ok(true);
            }
            refused = push(Some(SnapshotRecord {
                table: BODY_TABLE,
                key: Bytes::copy_from_slice(key).slice(4..),
                value: unframe(BODY, key, value.to_vec())?,
            }));
            Ok(refused.is_ok())
        });
        self.core.check_read(read)?;
        refused?;
        push(None)?;
        sink(Export::End(count, digest.finalize().into()))
    }

    /// Creates a staging file for an incoming snapshot.
    pub fn stage_snapshot(&self) -> Result<SnapshotStage, StoreError> {
        // Each transfer gets its own file: two leaders may send at once, or one leader may retry
        // before its broken stream is noticed.
        let number = NEXT_STAGING_NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("{PREFIX}{}-{number}.part", self.id());
        let applied = self.applied()?.last.map_or(0, |p| p.index);
        let files = self.core.files.clone();
        let file = BufWriter::new(Cursor::new(files.open(&name, OpenMode::CreateNew)?));
        Ok(SnapshotStage {
            file,
            cipher: StagingCipher::new(self.core.sealed.as_deref(), &name),
            part: StagingFile { name, files },
            bytes: 0,
            count: 0,
            applied,
            kept: 0,
            has_bodies: false,
            digest: Sha256::new(),
        })
    }

    /// Replaces the group's state with a staged snapshot. The result is synced on return.
    pub fn install(&self, staged: StagedSnapshot, applied: Applied) -> Result<(), StoreError> {
        let source = self.mark_installing(staged, &applied)?;
        self.load(&source, &applied)
    }

    /// Writes the durable marker after which a crash repeats the installation from the staged file.
    /// Returns that file.
    pub(crate) fn mark_installing(
        &self,
        staged: StagedSnapshot,
        applied: &Applied,
    ) -> Result<InstallSource, StoreError> {
        let source = InstallSource { bytes: staged.bytes, kept: staged.kept, name: staged.part.keep() };
        let mut payload = Vec::new();
        put_bytes(&mut payload, &applied.encode());
        payload.extend_from_slice(source.encode().as_bytes());
        self.core.write_once(|batch| {
            self.put_meta(batch, MetaField::Installing, &payload);
            Ok(())
        })?;
        self.core.sync()?;
        Ok(source)
    }

    /// Wipes the group's state, loads the staged file, and only then removes the marker and the
    /// file. This is idempotent.
    fn load(&self, source: &InstallSource, applied: &Applied) -> Result<(), StoreError> {
        let group = self.id();
        let staged = self.core.check_read(source.open(self.core.files.as_ref()))?;
        let _guard = self.shared.bodies.lock().expect("no panic while held");
        self.shared.invalidate_clock();
        let last = applied.last.map_or(0, |p| p.index);
        let purged = self.core.check_read(self.purged())?;
        let behind = applied.last.filter(|last| purged < Some(*last));
        self.core.write_once(|wipe| {
            let start = sm_key(group, 0, b"");
            let end = sm_key(group, u8::MAX, b"");
            wipe.delete_range(SM, &start, &end);
            // Keep the bodies of log entries that come after the snapshot.
            let start = index_key(group, 0);
            let end = index_key(group, last.saturating_add(1));
            wipe.delete_range(BODY, &index_key(group, source.kept + 1), &end);
            wipe.delete_range(BODY_GC, &start, &end);
            // Delete the covered entries together with their bodies. Raft would purge them only
            // later, and they must not be read without bodies in the meantime.
            if let Some(position) = behind {
                wipe.delete_range(LOG, &start, &end);
                self.put_meta(wipe, MetaField::Purged, &encode_position(position));
            }
            Ok(())
        })?;
        self.recent().purge(last);
        let mut file = BufReader::new(Cursor::new(staged));
        let mut cipher = StagingCipher::new(self.core.sealed.as_deref(), &source.name);
        let mut referenced = Vec::new();
        while let Some(records) = self.core.check_read(read_batch(&mut file, &mut cipher))? {
            self.core.write_once(|batch| {
                for r in records {
                    match r.table {
                        kept::TABLE => referenced.push(r.log_index()?),
                        BODY_TABLE => {
                            let key = index_key(group, r.log_index()?);
                            batch.put(BODY, &key, &frame(&[&r.value]));
                        }
                        table => batch.put(SM, &sm_key(group, table, &r.key), &frame(&[&r.value])),
                    }
                }
                Ok(())
            })?;
        }
        self.keep_only(&referenced)?;
        self.core.write_once(|done| {
            self.put_meta(done, MetaField::Applied, &applied.encode());
            done.delete(META, &meta_key(group, MetaField::Installing));
            Ok(())
        })?;
        self.core.note_erasure_work();
        self.core.sync()?;
        discard(self.core.files.as_ref(), &source.name);
        tracing::info!(
            %group,
            index = last,
            octets = source.bytes,
            kept_bodies = referenced.len(),
            "snapshot installed"
        );
        Ok(())
    }
}

/// The staged file from which a snapshot is installed, and installed again after a crash.
#[derive(Debug)]
pub(crate) struct InstallSource {
    pub(crate) name: String,
    bytes: u64,
    /// The highest log index whose body the file only refers to, or 0 if it contains all bodies.
    kept: u64,
}

impl InstallSource {
    /// Encodes the source for the marker record. An older release that does not know kept bodies
    /// rejects the third field, which stops it from deleting them.
    fn encode(&self) -> String {
        match self.kept {
            0 => format!("{} {}", self.name, self.bytes),
            kept => format!("{} {} {kept}", self.name, self.bytes),
        }
    }

    fn decode(text: &str) -> Result<Self, StoreError> {
        let parts = text.split_once(' ');
        let source = parts.and_then(|(name, numbers)| {
            let (bytes, kept) = numbers.split_once(' ').unwrap_or((numbers, "0"));
            Some(Self { name: name.to_owned(), bytes: bytes.parse().ok()?, kept: kept.parse().ok()? })
        });
        source.ok_or_else(|| damaged("the install under way does not name its file and the length of it"))
    }

    /// Opens the file and checks its length, because a file truncated between two batches would
    /// look complete.
    pub(crate) fn open(&self, files: &dyn Files) -> Result<Box<dyn VolumeFile>, StoreError> {
        let damaged = |how: &str| {
            let name = &self.name;
            StoreError::Damaged(format!("{name}, a snapshot that is being installed, is {how}"))
        };
        let file = files.open(&self.name, OpenMode::Read).map_err(|e| match e.kind() {
            ErrorKind::NotFound => damaged("missing"),
            _ => e.into(),
        })?;
        match self.bytes.checked_sub(1) {
            Some(last) if file.read_at(&mut [0], last)? == 0 => Err(damaged("too short")),
            _ => Ok(file),
        }
    }
}

fn damaged(reason: &str) -> StoreError {
    StoreError::Corrupt { family: "snapshot", key: String::new(), reason: reason.into() }
}

fn read_batch(file: &mut impl Read, cipher: &mut StagingCipher) -> Result<Option<Vec<SnapshotRecord>>, StoreError> {
    let mut head = [0; 8];
    match file.read_exact(&mut head) {
        Ok(()) => {}
        Err(e) if e.kind() == std::io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(e) => return Err(e.into()),
    }
    let (len, crc) = head.split_at(4);
    let len = usize::try_from(u32::from_be_bytes([len[0], len[1], len[2], len[3]])).unwrap_or(usize::MAX);
    let mut bytes = Vec::new();
    file.take(len as u64).read_to_end(&mut bytes)?;
    if bytes.len() != len || crc != crc32c(&bytes).to_be_bytes() {
        return Err(damaged("batch checksum does not match"));
    }
    let mut f = crate::layout::FieldReader::new("snapshot", cipher.open(bytes)?.into());
    let mut out = Vec::new();
    while let Ok(table) = f.u8() {
        out.push(SnapshotRecord { table, key: f.bytes()?, value: f.bytes()? });
    }
    Ok(Some(out))
}

/// A guard that deletes a staged file on drop. Otherwise a broken transfer or a rejected snapshot
/// would leave a file as large as the whole queue.
#[derive(Debug)]
struct StagingFile {
    /// The file's name, or empty once an installation has taken ownership of the file.
    name: String,
    files: Arc<dyn Files>,
}

impl StagingFile {
    fn keep(mut self) -> String {
        std::mem::take(&mut self.name)
    }
}

impl Drop for StagingFile {
    fn drop(&mut self) {
        if !self.name.is_empty() {
            discard(self.files.as_ref(), &self.name);
        }
    }
}

/// Removes a staged file. If that fails, the next start removes it.
fn discard(files: &dyn Files, name: &str) {
    if let Err(e) = files.remove(name) {
        tracing::warn!(error = %e, file = name, "a staged snapshot was not removed");
    }
}

/// A snapshot that is being received. Dropping it deletes its file.
#[derive(Debug)]
pub struct SnapshotStage {
    /// Declared before `part`, because the writer flushes on drop and must do so before the file is
    /// deleted.
    file: BufWriter<Cursor>,
    part: StagingFile,
    cipher: StagingCipher,
    bytes: u64,
    count: u64,
    /// The last log index that this replica had applied when the transfer began.
    applied: u64,
    /// See [`InstallSource::kept`].
    kept: u64,
    has_bodies: bool,
    digest: Sha256,
}

impl SnapshotStage {
    /// Returns whether any body has been received, beyond those that the replica keeps.
    pub fn has_bodies(&self) -> bool {
        self.has_bodies
    }

    /// Verifies an exported batch against its checksum, and appends it to the file.
    pub fn write(&mut self, records: &[SnapshotRecord], crc: u32) -> Result<(), StoreError> {
        if checksum(records) != crc {
            return Err(damaged("batch checksum does not match"));
        }
        self.has_bodies |= records.iter().any(|r| r.table == BODY_TABLE);
        for referenced in records.iter().filter(|r| r.table == kept::TABLE) {
            self.kept = self.kept.max(referenced.log_index()?);
        }
        // The sender's view of our applied index may predate a power loss here. An unapplied entry
        // may be missing, or may be a different entry with the same index.
        if self.kept > self.applied {
            return Err(damaged("a body is left out that this replica may lack"));
        }
        let encoded = encode(records);
        self.digest.update(&encoded);
        self.count += records.len() as u64;
        self.bytes += encoded.len() as u64;
        let encoded = self.cipher.seal(encoded);
        self.file.write_all(&u32::try_from(encoded.len()).unwrap_or(u32::MAX).to_be_bytes())?;
        self.file.write_all(&crc32c(&encoded).to_be_bytes())?;
        self.file.write_all(&encoded)?;
        Ok(())
    }

    /// Returns the bytes that would remain free after installing the data received so far.
    /// Installing writes that data a second time.
    pub fn left(&self) -> Result<u64, StoreError> {
        let free = self.part.files.free_bytes()?;
        Ok(free.saturating_sub(self.bytes))
    }

    /// Verifies the record count and the digest, and makes the file durable.
    pub fn finish(self, records: u64, sha256: &[u8]) -> Result<StagedSnapshot, StoreError> {
        let found: [u8; 32] = self.digest.finalize().into();
        if records != self.count || (sha256 != found && !mutant!(SkipsSnapshotDigest)) {
            return Err(damaged("count or digest does not match"));
        }
        let file = self.file.into_inner().map_err(|e| StoreError::Io(e.to_string()))?;
        file.file.sync()?;
        self.part.files.sync_directory()?;
        Ok(StagedSnapshot { part: self.part, bytes: file.at, kept: self.kept })
    }
}

/// A complete, durable and verified snapshot that is not installed yet. Dropping it deletes its
/// file.
#[derive(Debug)]
pub struct StagedSnapshot {
    part: StagingFile,
    bytes: u64,
    kept: u64,
}

/// Returns the staged file and target position of an installation that a crash interrupted, if
/// there is one.
pub(crate) fn interrupted(group: &GroupStore) -> Result<Option<(InstallSource, Applied)>, StoreError> {
    let Some(marker) = group.meta(MetaField::Installing)? else {
        return Ok(None);
    };
    let mut f = crate::layout::FieldReader::new(META, marker);
    let applied = Applied::decode(f.bytes()?)?;
    let source = InstallSource::decode(&String::from_utf8_lossy(&f.remainder()))?;
    Ok(Some((source, applied)))
}

/// Completes an installation that a crash interrupted.
pub(crate) fn recover(group: &GroupStore) -> Result<(), StoreError> {
    let Some((source, applied)) = interrupted(group)? else {
        return Ok(());
    };
    tracing::info!(group = %group.id(), file = %source.name, "finishing an interrupted snapshot install");
    // The staged file must still exist, because it is removed only after the marker is gone.
    group.load(&source, &applied)
}

/// Returns the names of all staged snapshot files.
pub(crate) fn staged_files(files: &dyn Files) -> Result<Vec<String>, StoreError> {
    let mut names = files.names()?;
    names.retain(|name| name.starts_with(PREFIX));
    Ok(names)
}

/// Removes all staged snapshot files except the `needed` ones.
pub(crate) fn remove_orphans(files: &dyn Files, needed: &[String]) -> Result<(), StoreError> {
    for name in staged_files(files)?.iter().filter(|n| !needed.contains(n)) {
        files.remove(name)?;
    }
    Ok(())
}
