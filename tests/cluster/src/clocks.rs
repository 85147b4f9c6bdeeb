//! Clock skew for real processes. A preloaded library offsets a process's wall clock, and leaves
//! its monotonic clock unchanged.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::tools;

/// The C source of the library that is loaded with `LD_PRELOAD`.
const SOURCE: &str = include_str!("clocks/clock.c");
const LIBRARY: &str = "clock.so";
/// The size of a clock file in bytes. It holds the offset, and a count of the skewed readings.
const SIZE: u64 = 16;

/// Creates the folder for a cluster's clock files, and compiles the library into it.
///
/// # Errors
/// When there is no C compiler.
pub fn prepare(folder: &Path) -> Result<()> {
    fs::create_dir_all(folder)?;
    let source = folder.join("clock.c");
    fs::write(&source, SOURCE)?;
    let mut compiler = Command::new("cc");
    compiler.args(["-O2", "-shared", "-fPIC", "-o"]);
    tools::run(compiler.arg(folder.join(LIBRARY)).arg(source)).map(|_| ())
}

/// Returns the environment variables that make a process read its clock offset from `file`.
#[must_use]
pub fn environment(file: &Path) -> Vec<(String, String)> {
    let library = file.with_file_name(LIBRARY);
    let pair = |name: &str, path: &Path| (name.to_owned(), path.display().to_string());
    vec![pair("LD_PRELOAD", &library), pair("TEST_CLOCK", file)]
}

/// Sets the clock's offset from the real time, in seconds.
///
/// # Errors
/// When the file cannot be written.
pub fn set(file: &Path, seconds: i64) -> Result<()> {
    // Write in place, because running processes have the file memory-mapped.
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(file)?;
    if file.metadata()?.len() < SIZE {
        file.set_len(SIZE)?;
    }
    Ok(file.write_all_at(&seconds.to_ne_bytes(), 0)?)
}

/// Returns how often processes have read a skewed time through this clock file.
///
/// # Errors
/// When it cannot be read.
pub fn skewed_readings(file: &Path) -> Result<u64> {
    let mut count = [0; 8];
    File::open(file)?.read_exact_at(&mut count, SIZE / 2)?;
    Ok(u64::from_ne_bytes(count))
}
