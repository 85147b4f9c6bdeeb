//! Setting a damaged volume aside, and the record that a node keeps beside its database for that.
//!
//! The volume's directory may be a mount point, so its files move one by one into a folder within it:
//!
//! 1. The next record is stored as `SETTING-ASIDE`. From then on, every start completes the move.
//! 2. The files move into [`KEPT_FOLDER`]. Those that the store has not made stay.
//! 3. `SETTING-ASIDE` becomes the record, `HEALING`.
use crate::{
    ballast,
    encryption::key_file,
    error::StoreError,
    files::{Cursor, Files, OpenMode},
    high_water,
    layout::{frame, unframe},
    manifest::DB_NAME,
    markers::{DAMAGED, FORMAT, SUPERSEDED},
    snapshot::staged_files,
};
use bytes::Bytes;
use std::io::{self, Read};

/// Name of the folder that holds a damaged volume.
pub const KEPT_FOLDER: &str = "set-aside";
const RECORD: &str = "HEALING";
const NEXT_RECORD: &str = "SETTING-ASIDE";
/// Name of a record while it is being written.
const UNFINISHED_RECORD: &str = "HEALING.new";

fn has(files: &dyn Files, name: &str) -> io::Result<bool> {
    Ok(files.names()?.iter().any(|found| found == name))
}

fn remove(files: &dyn Files, name: &str) -> io::Result<()> {
    if has(files, name)? { files.remove(name) } else { Ok(()) }
}

fn write(files: &dyn Files, name: &str, record: &[u8]) -> io::Result<()> {
    remove(files, UNFINISHED_RECORD)?;
    let file = files.open(UNFINISHED_RECORD, OpenMode::CreateNew)?;
    file.write_at(&frame(&[record]), 0)?;
    file.sync()?;
    files.rename(UNFINISHED_RECORD, name)
}

/// Returns whether a volume that was refused with this `error` is of no use to any node. A wrong key or
/// an unknown format is no damage, and a superseded volume may hold mail that exists nowhere else.
pub fn may_set_aside(files: &dyn Files, error: &StoreError) -> io::Result<bool> {
    Ok((error.is_damage() || matches!(error, StoreError::Lost { .. })) && !has(files, SUPERSEDED)?)
}

/// Returns whether the directory has a record, intact or not, or a damaged volume. Either shows that its
/// node has belonged to a cluster.
pub fn has_history(files: &dyn Files) -> io::Result<bool> {
    Ok(has(files, RECORD)? || has_kept(files)?)
}

/// Returns the record, unless it is missing or cannot be read.
pub fn read_record(files: &dyn Files) -> Option<Bytes> {
    let mut framed = Vec::new();
    Cursor::new(files.open(RECORD, OpenMode::Read).ok()?).read_to_end(&mut framed).ok()?;
    unframe(RECORD, &[], framed).ok()
}

/// Replaces the record, atomically and durably.
pub fn write_record(files: &dyn Files, record: &[u8]) -> io::Result<()> {
    write(files, RECORD, record)
}

/// Moves a volume that is not open into [`KEPT_FOLDER`], in place of an earlier one, and replaces the
/// record. Once it is [finished](finish), either both have happened or neither.
pub fn set_aside(files: &dyn Files, record: &[u8]) -> Result<(), StoreError> {
    // The volume may be full.
    remove(files, ballast::NAME)?;
    delete_kept(files)?;
    write(files, NEXT_RECORD, record)?;
    finish(files)
}

/// Completes an interrupted [`set_aside`]. Call it before the volume is opened.
pub fn finish(files: &dyn Files) -> Result<(), StoreError> {
    let names = match files.names() {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names?,
    };
    if !names.iter().any(|name| name == NEXT_RECORD) {
        return Ok(());
    }
    // The marker goes last, so that an older release refuses what is left.
    let fixed = [DB_NAME, high_water::NAME, key_file::NAME, FORMAT, DAMAGED].map(str::to_owned);
    for name in staged_files(files)?.iter().chain(&fixed).filter(|name| names.contains(name)) {
        files.rename(name, &format!("{KEPT_FOLDER}/{name}"))?;
    }
    Ok(files.rename(NEXT_RECORD, RECORD)?)
}

/// Returns whether a damaged volume is kept.
pub fn has_kept(files: &dyn Files) -> io::Result<bool> {
    has(files, KEPT_FOLDER)
}

/// Deletes the damaged volume, if one is kept.
pub fn delete_kept(files: &dyn Files) -> io::Result<()> {
    remove(files, KEPT_FOLDER)?;
    files.sync_directory()
}
