//! Records when connections and messages began at the sink, so that tests can check connection and
//! rate limits.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// A record in memory, of everything since the sink started.
#[derive(Debug, Default)]
pub struct Traffic {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    connections: Vec<Connection>,
    /// The times of the accepted MAIL commands.
    messages: Vec<Instant>,
    open: usize,
    peak: usize,
}

#[derive(Debug)]
struct Connection {
    opened: Instant,
    open: bool,
}

impl Traffic {
    /// Records a new connection and returns its index.
    pub(super) fn opened(&self) -> usize {
        let mut state = self.lock();
        state.connections.push(Connection { opened: Instant::now(), open: true });
        state.open += 1;
        state.peak = state.peak.max(state.open);
        state.connections.len() - 1
    }

    /// Records the end of a connection, at QUIT or when it breaks. A second call is ignored.
    pub(super) fn closed(&self, number: usize) {
        let mut state = self.lock();
        if let Some(connection) = state.connections.get_mut(number)
            && std::mem::replace(&mut connection.open, false)
        {
            state.open -= 1;
        }
    }

    pub(super) fn message(&self) {
        self.lock().messages.push(Instant::now());
    }

    /// Returns the peak number of concurrent connections.
    #[must_use]
    pub fn peak(&self) -> usize {
        self.lock().peak
    }

    /// Returns the number of open connections.
    #[must_use]
    pub fn open(&self) -> usize {
        self.lock().open
    }

    /// When each connection was accepted.
    #[must_use]
    pub fn connections(&self) -> Vec<Instant> {
        self.lock().connections.iter().map(|one| one.opened).collect()
    }

    /// When each message began.
    #[must_use]
    pub fn messages(&self) -> Vec<Instant> {
        self.lock().messages.clone()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

/// Returns the largest number of `moments` within any window of `length`. They must be sorted.
#[must_use]
pub fn max_in_window(moments: &[Instant], length: Duration) -> usize {
    let mut first = 0;
    let mut most = 0;
    for (last, moment) in moments.iter().enumerate() {
        while moment.duration_since(moments[first]) > length {
            first += 1;
        }
        most = most.max(last + 1 - first);
    }
    most
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_window_is_found_at_any_offset() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let moments = [at(0), at(900), at(1000), at(1100), at(5000)];
        assert_eq!(max_in_window(&moments, Duration::from_millis(200)), 3);
        assert_eq!(max_in_window(&moments, Duration::from_millis(1100)), 4);
        assert_eq!(max_in_window(&moments, Duration::from_secs(60)), 5);
        assert_eq!(max_in_window(&[], Duration::from_secs(60)), 0);
    }
}
