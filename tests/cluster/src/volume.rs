//! Reads the files of a control-plane node without the product's code, as the thief of its disk
//! would.
//!
//! `control-plane/store/src/layout.rs` defines the column families, keys and frames.

mod erasable;
mod sealed;
mod table_file;
mod wal;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use data_encoding::{HEXLOWER, HEXUPPER};
use memchr::memmem;

pub(crate) use self::erasable::state_row;
pub(crate) use self::sealed::DataKey;
pub(crate) use self::wal::replay;
use crate::layout::Layout;
use crate::{tools, wait};

/// The column family with each group's Raft metadata.
pub(crate) const METAS: &str = "raft_meta";
/// The column family with the rows of the state machines.
pub(crate) const ROWS: &str = "sm";
const BODIES: &str = "body";
/// All column families, by their numbers in the WAL.
const FAMILIES: [&str; 5] = [METAS, "raft_log", BODIES, "body_gc", ROWS];

/// The first byte of a frame, which says how its payload is encoded.
const PLAIN: u8 = 1;
const SEALED: u8 = 2;
const OWN_KEY: u8 = 3;
const CRC_BYTES: usize = 4;

/// How long a running node may keep changing its files faster than they are read.
const COPY_TIMEOUT: Duration = Duration::from_secs(30);

/// The rows of one column family.
pub(crate) type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// One version of a row.
#[derive(Debug)]
pub(crate) struct Record {
    family: &'static str,
    pub(crate) key: Vec<u8>,
    encoding: u8,
    pub(crate) payload: Vec<u8>,
}

impl Record {
    /// Takes the payload out of its frame. A value that has no frame is its own payload.
    pub(crate) fn of(family: &'static str, key: Vec<u8>, value: &[u8]) -> Self {
        let framed = value.split_last_chunk::<CRC_BYTES>();
        let (encoding, payload) = match framed.and_then(|(rest, _)| rest.split_first()) {
            Some((&encoding @ PLAIN..=OWN_KEY, payload)) => (encoding, payload),
            _ => (PLAIN, value),
        };
        Self { family, key, encoding, payload: payload.to_vec() }
    }

    /// Opens the payload, if it is sealed and there is a key.
    pub(crate) fn opened(mut self, data_key: Option<&DataKey>) -> Result<Self> {
        if let (SEALED, Some(data_key)) = (self.encoding, data_key) {
            let family = self.family;
            let key = &self.key;
            let value = data_key.open(family, key, &self.payload);
            self.payload = value.with_context(|| format!("{family} {key:02x?} does not open"))?;
            self.encoding = PLAIN;
        }
        Ok(self)
    }
}

/// All that can be read from a volume at one moment: the bytes of every file, and every version of
/// every row in its table, blob and WAL files, including deleted ones.
#[derive(Debug)]
pub struct VolumeCopy {
    /// The readable bytes, each with a description of where they are.
    parts: Vec<(String, Vec<u8>)>,
}

impl VolumeCopy {
    /// Reads a node's volume, and opens whatever its volume key opens.
    ///
    /// # Errors
    /// When a file cannot be parsed, or a sealed value does not open.
    pub async fn with_key(layout: &Layout, name: &str) -> Result<Self> {
        let data_key = DataKey::of(&layout.data(name), &layout.volume_key(name))?;
        Self::take(&layout.data(name), Some(&data_key)).await
    }

    /// Reads a node's volume. It opens only the bodies whose own keys are not sealed.
    ///
    /// # Errors
    /// When a file cannot be parsed.
    pub async fn without_key(layout: &Layout, name: &str) -> Result<Self> {
        Self::take(&layout.data(name), None).await
    }

    async fn take(volume: &Path, data_key: Option<&DataKey>) -> Result<Self> {
        // A compaction may be writing one file, and may delete another.
        wait::until("a copy of the volume", COPY_TIMEOUT, || async { Self::read(volume, data_key) }).await
    }

    fn read(volume: &Path, data_key: Option<&DataKey>) -> Result<Self> {
        let mut parts = Vec::new();
        let mut records = Vec::new();
        for path in files(volume)? {
            let name = path.strip_prefix(volume)?.display().to_string();
            ensure!(!name.starts_with("snapshot-"), "{name} is not installed yet");
            let bytes = fs::read(&path).with_context(|| name.clone())?;
            for record in records_in(&name, &bytes).with_context(|| name.clone())? {
                let place = format!("{name}, {} {}", record.family, HEXLOWER.encode(&record.key));
                records.push((place, record.opened(data_key)?));
            }
            parts.push((name, bytes));
        }
        let body_keys = erasable::BodyKeys::among(records.iter().map(|(_, record)| record));
        for (place, record) in records {
            let value = body_keys.open(&record).unwrap_or(record.payload);
            parts.push((place, [record.key, value].concat()));
        }
        Ok(Self { parts })
    }

    /// Returns the places that have `marker`, as it is or in hexadecimal.
    fn places_of(&self, marker: &str) -> impl Iterator<Item = &str> {
        let hex = [HEXLOWER, HEXUPPER].map(|digits| digits.encode(marker.as_bytes()));
        let forms = [&hex[..], &[marker.to_owned()]].concat();
        let has_marker = move |bytes: &[u8]| forms.iter().any(|form| memmem::find(bytes, form.as_bytes()).is_some());
        let found = self.parts.iter().filter(move |(_, part)| has_marker(part));
        found.map(|(place, _)| place.as_str())
    }

    /// Returns those of the `markers` that can be read, in their order.
    #[must_use]
    pub fn reveals<'a>(&self, markers: &[&'a str]) -> Vec<&'a str> {
        let is_found = |marker: &&str| self.places_of(marker).next().is_some();
        markers.iter().copied().filter(is_found).collect()
    }

    /// Returns a line for each file and each row in which one of the `markers` can be read.
    #[must_use]
    pub fn places(&self, markers: &[&str]) -> Vec<String> {
        let mut lines = Vec::new();
        for marker in markers {
            lines.extend(self.places_of(marker).map(|at| format!("{marker} in {at}")));
        }
        lines
    }
}

/// Lists the files below `folder`, except for the ballast, which is large and empty.
fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            all.extend(files(&path)?);
        } else if !path.ends_with("BALLAST") {
            all.push(path);
        }
    }
    Ok(all)
}

/// Returns the records in the file with this name, which is relative to the volume.
fn records_in(name: &str, bytes: &[u8]) -> Result<Vec<Record>> {
    let (family, rows) = match name.rsplit_once('.') {
        Some((_, "sst")) => {
            let (name, rows) = table_file::table(bytes)?;
            let family = FAMILIES.into_iter().find(|family| *family == name);
            (family.context("an unknown column family")?, rows)
        }
        Some((_, "blob")) => (BODIES, table_file::blobs(bytes)?),
        _ if name.starts_with("db/wal/") => return Ok(wal::records(bytes)),
        _ => return Ok(Vec::new()),
    };
    let record = |(key, value): (_, Vec<u8>)| Record::of(family, key, &value);
    Ok(rows.into_iter().map(record).collect())
}

/// Replaces `volume` with the content of a gzipped tar archive.
///
/// # Errors
/// When the archive cannot be unpacked.
pub fn unpack(archive: &Path, volume: &Path) -> Result<()> {
    fs::remove_dir_all(volume)?;
    fs::create_dir(volume)?;
    let mut tar = Command::new("tar");
    tools::run(tar.arg("-xzf").arg(archive).arg("-C").arg(volume)).map(drop)
}
