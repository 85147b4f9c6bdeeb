//! What a volume says of itself before anything on it is opened: its format, and damage that was
//! found earlier.
use crate::{
    error::{OnFatal, StoreError},
    files::{Files, How},
    manifest::DB_NAME,
};
use sealane_mutants::mutant;
use std::{path::Path, sync::Arc};

const FORMAT: &str = "FORMAT";
/// RocksDB holds everything. An orderly stop leaves this, so that an older version can follow.
pub(crate) const WITHOUT_WAL: u8 = 1;
/// The same rows, but some of them may be only in a WAL that older versions do not read.
pub(crate) const WITH_WAL: u8 = 2;
/// Its text is the damage that was found.
const DAMAGED: &str = "DAMAGED";

/// Writes down why this volume must not be used again, then does what was to be done. After a
/// failed sync the kernel may show what the disk never got (P4): whoever opens it next cannot know.
/// A full disk is no damage, nor is a read that failed, nor a process that may open no more files.
pub(crate) fn marking(dir: &Path, then: OnFatal) -> OnFatal {
    let dir = dir.to_owned();
    Arc::new(move |e| {
        if e.is_suspicious()
            && let Err(unwritten) = mark_damaged(&dir, e)
        {
            tracing::warn!(error = %unwritten, "the damage is not written down");
        }
        then(e);
    })
}

pub(crate) fn mark_damaged(dir: &Path, damage: &StoreError) -> std::io::Result<()> {
    let mut file = std::fs::File::create(dir.join(DAMAGED))?;
    std::io::Write::write_all(&mut file, damage.to_string().as_bytes())?;
    file.sync_all()?;
    std::fs::File::open(dir)?.sync_all()
}

/// What was found damaged once is not tried again: the next reader may be one who does not notice.
pub(crate) fn check_damaged(dir: &Path) -> Result<(), StoreError> {
    match std::fs::read(dir.join(DAMAGED)) {
        Ok(found) => {
            let found = String::from_utf8_lossy(&found).into_owned();
            let first = found.split(". Nothing on").next().unwrap_or_default();
            Err(StoreError::Damaged(format!("found earlier: {first}")))
        }
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(e) => Err(e.into()),
    }
}

/// The volume says which format it has before anything of it is read.
pub(crate) fn check_format(files: &dyn Files) -> Result<(), StoreError> {
    let stated = match files.open(FORMAT, How::Read) {
        Ok(file) => {
            let mut version = [0];
            (file.read_at(&mut version, 0)? == 1).then_some(version)
        }
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => None,
        Err(e) => return Err(e.into()),
    };
    let database = files.names()?.iter().any(|n| n == DB_NAME);
    match stated {
        Some([WITHOUT_WAL | WITH_WAL]) => Ok(()),
        // A power loss may leave the length of a file without its content.
        Some([found]) if database || found != 0 || mutant!(RefusesEmptyFormat) => {
            Err(StoreError::Format {
                found,
                known: WITH_WAL,
            })
        }
        None if database => Err(StoreError::Format {
            found: 0,
            known: WITH_WAL,
        }),
        // The first start, or another one after it ended before the octet was on the disk. Durable
        // before the database exists: a volume without it would be refused.
        _ => {
            set_format(files, WITHOUT_WAL)?;
            files.sync_names()?;
            Ok(())
        }
    }
}

/// Synced when it returns.
pub(crate) fn set_format(files: &dyn Files, format: u8) -> std::io::Result<()> {
    let file = files.open(FORMAT, How::Keep)?;
    file.write_at(&[format], 0)?;
    file.sync()
}
