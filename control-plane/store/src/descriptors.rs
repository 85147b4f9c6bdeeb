//! The limit on how many files RocksDB keeps open.
//!
//! A database that runs out of file descriptors cannot flush, which ends the process. The number of
//! files grows with the queue, to thousands for a million messages.
use nix::sys::resource::{Resource, getrlimit};

/// The descriptor limit that is assumed if `getrlimit` fails.
const DEFAULT_FD_LIMIT: u64 = 1024;
/// Minimum number of open files. With fewer, nearly every read would have to open a file.
const MIN_OPEN_FILES: u64 = 64;

/// Returns RocksDB's `max_open_files`, derived from the current soft limit of the process.
pub(crate) fn for_database() -> i32 {
    max_open_files(getrlimit(Resource::RLIMIT_NOFILE).map_or(DEFAULT_FD_LIMIT, |(soft, _)| soft))
}

/// Gives the database half of the descriptors. The rest is for connections and other files.
fn max_open_files(limit: u64) -> i32 {
    i32::try_from((limit / 2).max(MIN_OPEN_FILES)).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_database_gets_half_of_the_descriptors_but_never_too_few() {
        assert_eq!(max_open_files(1024), 512);
        assert_eq!(max_open_files(20), 64);
        assert_eq!(max_open_files(u64::MAX), i32::MAX);
    }
}
