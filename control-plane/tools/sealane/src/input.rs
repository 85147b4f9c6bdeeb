//! Reads input files named on the command line.
use anyhow::{Context, ensure};
use std::{io::Read, path::Path};

/// Reads a whole file, or standard input for "-". Fails if it is longer than `max_bytes`.
pub(crate) fn read(path: &Path, max_bytes: usize) -> anyhow::Result<Vec<u8>> {
    let named = || path.display().to_string();
    let mut bytes = Vec::new();
    let limit = max_bytes as u64 + 1;
    if path == Path::new("-") {
        std::io::stdin().take(limit).read_to_end(&mut bytes)
    } else {
        std::fs::File::open(path).and_then(|f| f.take(limit).read_to_end(&mut bytes))
    }
    .with_context(named)?;
    ensure!(bytes.len() <= max_bytes, "{}: is longer than {} MiB", named(), max_bytes >> 20);
    Ok(bytes)
}
