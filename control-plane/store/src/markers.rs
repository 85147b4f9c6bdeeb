//! The two marker files that are checked before the database is opened: `FORMAT` holds the format
//! version of the volume, and `DAMAGED` records damage that an earlier process found.
use crate::{
    error::{OnFatal, StoreError},
    files::{Files, OpenMode},
    manifest::DB_NAME,
};
use sealane_mutants::mutant;
use std::{path::Path, sync::Arc};

pub(crate) const FORMAT: &str = "FORMAT";
/// Format version in which RocksDB holds all data. An orderly shutdown leaves the volume in this
/// format, so that the node can be downgraded.
const WITHOUT_WAL: u8 = 1;
/// Format version with the same rows, some of which may exist only in our WAL. Older releases
/// cannot read that WAL.
const WITH_WAL: u8 = 2;
/// Format version in which values may be sealed, with or without a WAL. A volume never leaves this or
/// a later format for an earlier one.
const ENCRYPTED: u8 = 3;
/// Format version in which rows may have the erasable layout.
const ERASABLE: u8 = 4;
/// Format version that combines the two before it.
const ERASABLE_ENCRYPTED: u8 = 5;
/// Name of the marker file that condemns a volume. It contains a description of the damage.
pub(crate) const DAMAGED: &str = "DAMAGED";
/// Name of the marker file of a volume whose cluster has a later incarnation. It contains that id.
pub(crate) const SUPERSEDED: &str = "SUPERSEDED";

/// Wraps the fatal-error callback `then`, so that the volume is first marked as damaged if the
/// error calls for it.
///
/// After a failed sync the page cache may show data that never reached the disk (storage rule P4),
/// and the next process could not detect that. A full disk, a failed read and a lack of file
/// descriptors do not count as damage.
pub(crate) fn with_damage_marker(dir: &Path, then: OnFatal) -> OnFatal {
    let dir = dir.to_owned();
    Arc::new(move |e| {
        if e.condemns_volume()
            && let Err(unwritten) = mark_damaged(&dir, e)
        {
            tracing::warn!(error = %unwritten, "the volume could not be marked as damaged");
        }
        then(e);
    })
}

fn mark_damaged(dir: &Path, damage: &StoreError) -> std::io::Result<()> {
    let mut file = std::fs::File::create(dir.join(DAMAGED))?;
    std::io::Write::write_all(&mut file, damage.to_string().as_bytes())?;
    file.sync_all()?;
    std::fs::File::open(dir)?.sync_all()
}

/// Refuses a volume that was marked as damaged. Opening it again is unsafe, because the next
/// process might not notice the damage.
pub(crate) fn check_damaged(dir: &Path) -> Result<(), StoreError> {
    match std::fs::read(dir.join(DAMAGED)) {
        Ok(marker) => Err(StoreError::found_earlier(&String::from_utf8_lossy(&marker))),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(e) => Err(e.into()),
    }
}

/// Returns the version in the `FORMAT` file, and refuses an unknown one. Creates the file on a new
/// volume.
pub(crate) fn check_format(files: &dyn Files) -> Result<u8, StoreError> {
    let stated = match files.open(FORMAT, OpenMode::Read) {
        Ok(file) => {
            let mut version = [0];
            (file.read_at(&mut version, 0)? == 1).then_some(version)
        }
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => None,
        Err(e) => return Err(e.into()),
    };
    let database = files.names()?.iter().any(|n| n == DB_NAME);
    match stated {
        Some([known @ WITHOUT_WAL..=ERASABLE_ENCRYPTED]) => Ok(known),
        // A power loss can leave the file with its length but zeroed content, so a 0 is tolerated
        // as long as no database exists.
        Some([found]) if database || found != 0 || mutant!(RefusesEmptyFormat) => {
            Err(StoreError::Format { found, known: ERASABLE_ENCRYPTED })
        }
        None if database => Err(StoreError::Format { found: 0, known: ERASABLE_ENCRYPTED }),
        // This is the first start, or an earlier one died before the version byte reached the disk.
        // The file must be durable before the database is created, because a database without it is
        // refused.
        _ => {
            set_format(files, WITHOUT_WAL)?;
            files.sync_directory()?;
            Ok(WITHOUT_WAL)
        }
    }
}

pub(crate) fn is_encrypted(format: u8) -> bool {
    matches!(format, ENCRYPTED | ERASABLE_ENCRYPTED)
}

/// Records that the volume may have data in our WAL.
pub(crate) fn add_wal(files: &dyn Files) -> Result<(), StoreError> {
    change_format(files, |format| format.max(WITH_WAL))
}

/// Records that the volume has no WAL, if an older release can then open it.
pub(crate) fn remove_wal(files: &dyn Files) -> Result<(), StoreError> {
    change_format(files, |format| match format {
        WITH_WAL => WITHOUT_WAL,
        other => other,
    })
}

/// Records that values may be sealed.
pub(crate) fn add_encryption(files: &dyn Files) -> Result<(), StoreError> {
    change_format(files, |format| match format {
        ..ERASABLE => ENCRYPTED,
        _ => ERASABLE_ENCRYPTED,
    })
}

/// Records that rows may have the erasable layout.
pub(crate) fn add_erasable_layout(files: &dyn Files) -> Result<(), StoreError> {
    change_format(files, |format| if is_encrypted(format) { ERASABLE_ENCRYPTED } else { ERASABLE })
}

/// Writes the format even if it is unchanged, because an earlier process may have died before it
/// had synced it.
fn change_format(files: &dyn Files, change: impl Fn(u8) -> u8) -> Result<(), StoreError> {
    Ok(set_format(files, change(check_format(files)?))?)
}

/// Writes the format version to the `FORMAT` file and syncs it.
fn set_format(files: &dyn Files, format: u8) -> std::io::Result<()> {
    let file = files.open(FORMAT, OpenMode::Create)?;
    file.write_at(&[format], 0)?;
    file.sync()
}
