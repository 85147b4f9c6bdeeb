//! Measures elapsed time, excluding the periods in which this process was suspended.
//!
//! A debugger, a frozen cgroup or a paused virtual machine suspends the harness together with the
//! processes under test. Timeouts are meant for those processes, so suspended time does not count
//! against them. Each suspension pauses all processes at once, and is counted as a fault.

use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

/// The interval of the heartbeat that detects suspensions.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// A heartbeat that is later than this means that the process was suspended, not just that the
/// machine was busy.
const SUSPENSION_THRESHOLD: Duration = Duration::from_millis(2500);

#[derive(Debug)]
struct Watch {
    last: Instant,
    /// The start and end of each suspension, in order.
    frozen: Vec<(Instant, Instant)>,
}

impl Watch {
    fn new(now: Instant) -> Self {
        Self { last: now, frozen: Vec::new() }
    }

    fn beat(&mut self, now: Instant) {
        if now.duration_since(self.last) > SUSPENSION_THRESHOLD {
            self.frozen.push((self.last, now));
        }
        self.last = self.last.max(now);
    }

    fn frozen(&self, from: Instant, to: Instant) -> Duration {
        let overlap = |&(began, ended): &(Instant, Instant)| ended.min(to).saturating_duration_since(began.max(from));
        self.frozen.iter().map(overlap).sum()
    }
}

fn watch() -> MutexGuard<'static, Watch> {
    static WATCH: OnceLock<Mutex<Watch>> = OnceLock::new();
    let watch = WATCH.get_or_init(|| {
        std::thread::spawn(|| {
            loop {
                std::thread::sleep(HEARTBEAT_INTERVAL);
                watch().beat(Instant::now());
            }
        });
        Mutex::new(Watch::new(Instant::now()))
    });
    watch.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns how long the process was suspended between `from` and `to`.
#[must_use]
pub fn frozen(from: Instant, to: Instant) -> Duration {
    let mut watch = watch();
    // Right after a suspension, the caller may run before the heartbeat has noticed it.
    watch.beat(Instant::now());
    watch.frozen(from, to)
}

/// Returns the time between `from` and `to`, excluding suspensions.
#[must_use]
pub fn between(from: Instant, to: Instant) -> Duration {
    to.saturating_duration_since(from).saturating_sub(frozen(from, to))
}

/// Returns the time since `from`, excluding suspensions.
#[must_use]
pub fn since(from: Instant) -> Duration {
    between(from, Instant::now())
}

/// Returns how many suspensions have ended after `since`.
#[must_use]
pub fn stops(since: Instant) -> usize {
    let mut watch = watch();
    watch.beat(Instant::now());
    let later = watch.frozen.iter().filter(|(_, ended)| *ended > since);
    later.count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_overlap_with_a_late_heartbeat_counts_as_suspended() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut watch = Watch::new(start);
        for ms in [100, 200, 2000, 12_000, 12_100] {
            watch.beat(at(ms));
        }
        assert_eq!(watch.frozen, [(at(2000), at(12_000))]);
        assert_eq!(watch.frozen(start, at(20_000)), Duration::from_secs(10));
        assert_eq!(watch.frozen(at(7000), at(9000)), Duration::from_secs(2));
        assert_eq!(watch.frozen(at(12_000), at(20_000)), Duration::ZERO);
        // A heartbeat older than the latest one, which another caller recorded, is ignored.
        watch.beat(at(12_050));
        assert_eq!(watch.last, at(12_100));
    }
}
