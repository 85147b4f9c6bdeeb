//! Sums up a profile of Callgrind, as "Callgrind Format Specification" in Valgrind's manual describes it.
//! Its names and positions must be uncompressed.

use anyhow::{Context, Result, ensure};

use super::{Counts, probe::LIBRARY};

/// The entry points of jemalloc that return memory. Rust, C and C++ all end up in these.
const ALLOCATORS: [&str; 7] = ["malloc", "mallocx", "calloc", "realloc", "rallocx", "posix_memalign", "aligned_alloc"];
/// The functions that make a system call only under Valgrind, which has no vDSO.
const CLOCKS: [&str; 2] = ["clock_gettime", "gettimeofday"];
/// The functions that are called once for each gRPC message that is sent.
const ENCODERS: [&str; 2] = ["tonic::codec::encode::finish_encoding", "sealane_wire::spliced::Segments::request"];

/// Returns the instructions, system calls, allocations and gRPC messages of a profile. The instructions of
/// the counters are left out.
///
/// # Errors
/// When it is no such profile.
pub(super) fn counts(profile: &str) -> Result<Counts> {
    let events = profile.lines().find_map(|line| line.strip_prefix("events: "));
    ensure!(events.is_some_and(|events| events.starts_with("Ir sysCount")), "the profile has the events {events:?}");
    let number = |text: Option<&str>| text.unwrap_or("0").parse::<f64>().context("a count");
    let mut counts = Counts::default();
    let mut object = "";
    let mut function = "";
    let mut callee = "";
    let mut lines = profile.lines();
    while let Some(line) = lines.next() {
        match line.split_once('=') {
            Some(("ob", name)) => object = name,
            Some(("fn", name)) => function = name,
            // A recursive call has its depth after an apostrophe.
            Some(("cfn", name)) => callee = name.split('\'').next().unwrap_or(name),
            Some(("calls", calls)) => {
                let calls = number(calls.split(' ').next())?;
                if ALLOCATORS.contains(&callee) {
                    counts.allocations += calls;
                } else if ENCODERS.contains(&callee) {
                    counts.grpc_messages += calls;
                }
                // The next line has the callee's cost, which is also listed with the callee.
                lines.next();
            }
            _ if line.starts_with(|c: char| c.is_ascii_digit()) && !object.ends_with(LIBRARY) => {
                let mut costs = line.split(' ').skip(1);
                counts.instructions += number(costs.next())?;
                if !CLOCKS.iter().any(|clock| function.starts_with(clock)) {
                    counts.system_calls += number(costs.next())?;
                }
            }
            _ => {}
        }
    }
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_callee_is_counted_once_and_the_counters_not_at_all() {
        let profile = "events: Ir sysCount sysTime\nsummary: 1130 2 9\n\
            ob=/bin/relay-node\nfn=main\n0 100\ncfn=malloc\ncalls=3 0\n0 30 2 9\n\
            cfn=tonic::codec::encode::finish_encoding'2\ncalls=4 0\n0 0\n\
            fn=malloc\n0 30 2 9\nfn=clock_gettime@@GLIBC_2.17\n0 0 5\nob=/tmp/counters.so\nfn=memmove\n0 1000\n";
        let expected = Counts {
            instructions: 130.0,
            system_calls: 2.0,
            allocations: 3.0,
            grpc_messages: 4.0,
            ..Counts::default()
        };
        assert_eq!(counts(profile).ok(), Some(expected));
        assert!(counts("events: Ir\n").is_err());
    }
}
