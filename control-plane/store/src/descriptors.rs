//! How many files may be open.
//!
//! A database that may open no more files cannot flush, and a node that cannot flush ends. The more
//! mail waits, the more files there are: one for each 32 to 64 MiB.
use nix::sys::resource::{Resource, getrlimit};

/// What a process usually may, where the system does not say.
const USUAL: u64 = 1024;
/// With fewer the database would open a file for nearly every read.
const LEAST: u64 = 64;

/// Files that the database keeps open at most, by the limit that the process has now.
pub(crate) fn for_database() -> i32 {
    share(getrlimit(Resource::RLIMIT_NOFILE).map_or(USUAL, |(soft, _)| soft))
}

/// Half of all: the rest is for connections and for the files beside the database.
fn share(limit: u64) -> i32 {
    i32::try_from((limit / 2).max(LEAST)).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_database_gets_half_of_the_descriptors_but_never_too_few() {
        assert_eq!(share(1024), 512);
        assert_eq!(share(20), 64);
        assert_eq!(share(u64::MAX), i32::MAX);
    }
}
