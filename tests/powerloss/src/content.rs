//! The content of one file. Durable bytes are in a backing file, and unsynced ones in memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use rand::Rng;
use rand::rngs::StdRng;

use crate::faults::PowerCut;

const BLOCK: usize = 4096;
/// The unit that a disk writes atomically, in bytes.
pub(crate) const SECTOR: usize = 512;
const SECTORS: usize = BLOCK / SECTOR;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sector {
    /// The sector matches the disk.
    Clean,
    /// The next sync writes the sector.
    Dirty,
    /// A sync of the sector failed. It can be read from memory, but is never written.
    Lost,
}

/// A block that differs from the disk.
struct Block {
    bytes: Box<[u8; BLOCK]>,
    sectors: [Sector; SECTORS],
}

/// A backing file, overlaid with the blocks that are not synced yet.
pub(crate) struct Content {
    path: PathBuf,
    /// The backing file, kept open while any process has the file open.
    file: Option<File>,
    size: u64,
    durable_size: u64,
    /// The offset from which durable bytes are hidden by a truncation that is not synced yet.
    floor: u64,
    blocks: BTreeMap<u64, Block>,
}

impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Content")
            .field("path", &self.path)
            .field("size", &self.size)
            .field("durable_size", &self.durable_size)
            .finish_non_exhaustive()
    }
}

impl Content {
    /// Creates an empty file, with `path` as its backing file.
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, file: None, size: 0, durable_size: 0, floor: 0, blocks: BTreeMap::new() }
    }

    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// Returns the bytes that a power cut would discard, in whole sectors.
    pub(crate) fn unsynced(&self) -> u64 {
        let sectors: usize = self.blocks.values().map(|block| block.dirty().count()).sum();
        (sectors * SECTOR) as u64
    }

    /// Closes the backing file, after the last handle was released.
    pub(crate) fn close(&mut self) {
        self.file = None;
    }

    /// Deletes the backing file.
    pub(crate) fn remove(&self) {
        let _never_synced = std::fs::remove_file(&self.path);
    }

    fn file(&mut self) -> io::Result<&File> {
        if self.file.is_none() {
            let file = File::options().read(true).write(true).create(true).truncate(false).open(&self.path)?;
            self.file = Some(file);
        }
        self.file.as_ref().ok_or_else(|| io::Error::other("closed"))
    }

    pub(crate) fn read(&mut self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let end = self.size.min(offset.saturating_add(length as u64));
        let length = usize::try_from(end.saturating_sub(offset)).map_err(io::Error::other)?;
        let mut bytes = vec![0; length];
        self.read_durable(offset, &mut bytes)?;
        if length == 0 {
            return Ok(bytes);
        }
        for (number, block) in self.blocks.range(blocks(offset, length)) {
            let (inside, outside) = overlap(*number, offset, length);
            bytes[outside].copy_from_slice(&block.bytes[inside]);
        }
        Ok(bytes)
    }

    /// Reads durable bytes into `into`. The part beyond them is left unchanged.
    fn read_durable(&mut self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let visible = self.floor.min(self.durable_size);
        let there = usize::try_from(visible.saturating_sub(offset)).unwrap_or(usize::MAX);
        let there = there.min(into.len());
        if there > 0 {
            let file = self.file()?;
            file.read_exact_at(&mut into[..there], offset)?;
        }
        Ok(())
    }

    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        for number in blocks(offset, bytes.len()) {
            let (inside, outside) = overlap(number, offset, bytes.len());
            if !self.blocks.contains_key(&number) {
                let mut old = Box::new([0; BLOCK]);
                if inside.len() < BLOCK {
                    self.read_durable(number * BLOCK as u64, &mut old[..])?;
                }
                let block = Block { bytes: old, sectors: [Sector::Clean; SECTORS] };
                self.blocks.insert(number, block);
            }
            if let Some(block) = self.blocks.get_mut(&number) {
                block.sectors[inside.start / SECTOR..=(inside.end - 1) / SECTOR].fill(Sector::Dirty);
                block.bytes[inside].copy_from_slice(&bytes[outside]);
            }
        }
        self.size = self.size.max(offset + bytes.len() as u64);
        Ok(())
    }

    pub(crate) fn truncate(&mut self, size: u64) {
        if size < self.size {
            self.floor = self.floor.min(size);
            let first = size.div_ceil(BLOCK as u64);
            self.blocks.split_off(&first);
            if let Some(block) = self.blocks.get_mut(&(size / BLOCK as u64)) {
                let from = (size % BLOCK as u64) as usize;
                block.bytes[from..].fill(0);
                block.sectors[from.div_ceil(SECTOR)..].fill(Sector::Clean);
            }
        }
        self.size = size;
    }

    /// Makes the whole content durable, and returns the number of bytes written.
    pub(crate) fn sync(&mut self) -> io::Result<u64> {
        self.persist(|_| true)
    }

    /// Writes the dirty sectors for whose offset `reached` is true, and updates the durable size.
    fn persist(&mut self, mut reached: impl FnMut(u64) -> bool) -> io::Result<u64> {
        let mut written = 0;
        let size = self.size;
        let floor = self.floor.min(self.durable_size);
        let mut blocks = std::mem::take(&mut self.blocks);
        let mut durable = floor;
        let file = self.file()?;
        if floor < file.metadata()?.len() {
            file.set_len(floor)?;
        }
        for (number, block) in &mut blocks {
            for sector in 0..SECTORS {
                let at = number * BLOCK as u64 + (sector * SECTOR) as u64;
                let length = usize::try_from(size.saturating_sub(at)).unwrap_or(SECTOR).min(SECTOR);
                if block.sectors[sector] != Sector::Dirty || length == 0 || !reached(at) {
                    continue;
                }
                let from = sector * SECTOR;
                file.write_all_at(&block.bytes[from..from + length], at)?;
                block.sectors[sector] = Sector::Clean;
                durable = durable.max(at + length as u64);
                written += length as u64;
            }
        }
        let all = blocks.values().all(|block| block.dirty().count() == 0);
        self.durable_size = if all { size } else { durable };
        let durable = self.durable_size;
        self.file()?.set_len(durable)?;
        self.floor = durable;
        self.blocks = blocks;
        self.blocks.retain(|_, block| block.sectors.iter().any(|one| *one != Sector::Clean));
        Ok(written)
    }

    /// Simulates a failed sync: the dirty sectors stay readable, but will never be written.
    pub(crate) fn lose(&mut self) {
        for block in self.blocks.values_mut() {
            for sector in &mut block.sectors {
                if *sector == Sector::Dirty {
                    *sector = Sector::Lost;
                }
            }
        }
    }

    /// Simulates a power cut, and returns the number of bytes lost.
    pub(crate) fn cut(&mut self, cut: PowerCut, rng: &mut StdRng) -> io::Result<u64> {
        let before = self.unsynced();
        let changed = before > 0 || self.floor < self.durable_size;
        let kept = match cut {
            PowerCut::Lose => 0,
            PowerCut::Torn(_) if changed => {
                let dirty: Vec<u64> = self.dirty_sectors();
                let prefix = rng.random_range(0..=dirty.len());
                let end = dirty.get(prefix).copied().unwrap_or(u64::MAX);
                self.persist(|at| at < end)?
            }
            PowerCut::Reordered(_) if changed => self.persist(|_| rng.random_bool(0.5))?,
            PowerCut::Torn(_) | PowerCut::Reordered(_) => 0,
        };
        self.blocks.clear();
        self.size = self.durable_size;
        self.floor = self.durable_size;
        self.file = None;
        Ok(before.saturating_sub(kept.next_multiple_of(SECTOR as u64)))
    }

    fn dirty_sectors(&self) -> Vec<u64> {
        self.blocks
            .iter()
            .flat_map(|(number, block)| {
                let start = number * BLOCK as u64;
                block.dirty().map(move |sector| start + (sector * SECTOR) as u64)
            })
            .collect()
    }

    /// Flips one bit, both on disk and in memory.
    pub(crate) fn flip(&mut self, offset: u64, bit: u8) -> io::Result<()> {
        let mask = 1u8.checked_shl(u32::from(bit)).unwrap_or(1);
        if offset >= self.size {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("offset {offset} of {} bytes", self.size)));
        }
        if offset < self.floor.min(self.durable_size) {
            let mut byte = [0];
            let file = self.file()?;
            file.read_exact_at(&mut byte, offset)?;
            file.write_all_at(&[byte[0] ^ mask], offset)?;
        }
        if let Some(block) = self.blocks.get_mut(&(offset / BLOCK as u64)) {
            block.bytes[(offset % BLOCK as u64) as usize] ^= mask;
        }
        Ok(())
    }
}

impl Block {
    /// Numbers of the sectors that the next sync writes.
    fn dirty(&self) -> impl Iterator<Item = usize> {
        let numbered = self.sectors.iter().enumerate();
        numbered.filter(|(_, sector)| **sector == Sector::Dirty).map(|(number, _)| number)
    }
}

/// Returns the numbers of the blocks that a byte range touches.
fn blocks(offset: u64, length: usize) -> Range<u64> {
    offset / BLOCK as u64..(offset + length as u64).div_ceil(BLOCK as u64)
}

/// Returns the overlap of a block and a byte range, first as offsets in the block and then as
/// offsets in the range.
fn overlap(number: u64, offset: u64, length: usize) -> (Range<usize>, Range<usize>) {
    let start = number * BLOCK as u64;
    let from = offset.max(start);
    let to = (offset + length as u64).min(start + BLOCK as u64);
    let at = |position: u64, base: u64| (position - base) as usize;
    (at(from, start)..at(to, start), at(from, offset)..at(to, offset))
}
