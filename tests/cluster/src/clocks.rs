//! Clock skew for real processes. A preloaded library offsets a process's wall clock, and leaves
//! its monotonic clock unchanged.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::{layout::Layout, tools};

/// The C source of the library that is loaded with `LD_PRELOAD`.
const SOURCE: &str = include_str!("clocks/clock.c");
/// The size of a clock file in bytes. It holds the offset, and a count of the skewed readings.
const SIZE: u64 = 16;

/// Compiles the library, and gives each process of a cluster a clock that shows the real time.
///
/// # Errors
/// When there is no C compiler.
pub fn prepare(layout: &Layout) -> Result<()> {
    fs::create_dir_all(layout.clock(""))?;
    compile(&layout.clock_library())?;
    let mut names = layout.names().into_iter();
    names.try_for_each(|name| set(&layout.clock(&name), 0))
}

/// Builds the library as the file `library`.
pub(crate) fn compile(library: &Path) -> Result<()> {
    let source = library.with_extension("c");
    fs::write(&source, SOURCE)?;
    tools::run(Command::new("cc").args(["-O2", "-shared", "-fPIC", "-o"]).arg(library).arg(source)).map(drop)
}

/// Sets the clock's offset from the real time, in seconds.
///
/// # Errors
/// When the file cannot be written.
pub fn set(file: &Path, seconds: i64) -> Result<()> {
    // Write in place, because running processes have the file memory-mapped.
    let file = File::options().create(true).truncate(false).write(true).open(file)?;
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
