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

/// Returns all values, or else the first error. Further errors are printed, so that one run names every bad input.
pub(crate) fn all<T>(results: impl IntoIterator<Item = anyhow::Result<T>>) -> anyhow::Result<Vec<T>> {
    let (values, errors): (Vec<_>, Vec<_>) = results.into_iter().partition(Result::is_ok);
    for further in errors.iter().skip(1).filter_map(|result| result.as_ref().err()) {
        eprintln!("sealane: {further:#}");
    }
    errors.into_iter().chain(values).collect()
}
