//! The pool of idle outbound connections.
use super::connection::Connection;
use crate::{delivery::limits::slots::SlotTable, resolve::Hop};
use sealane_types::DomainName;
use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tokio::{sync::Notify, time::Instant};

/// The key under which a connection may be reused: the same hop (address and host name), with TLS
/// verified under the same requirement.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct PoolKey {
    pub(crate) hop: Hop,
    /// The `key` of the `connect::Requirement` that the connection met. A Unix socket has none.
    pub(crate) requirement: Option<[u8; 32]>,
}

/// The idle connections. Their number is bounded by the leases that ran within the last `hold`, and
/// so by the credits.
#[derive(Debug)]
pub(crate) struct Pool {
    hold: Duration,
    idle: Mutex<HashMap<PoolKey, Vec<(Instant, Connection)>>>,
    /// Connections that only await their QUIT. Another task sends it, so that it does not delay a
    /// delivery result.
    retired: Mutex<Vec<Connection>>,
    /// Notified when there are connections to close.
    over: Notify,
}

impl Pool {
    /// Creates a pool that keeps idle connections for `hold`.
    pub(crate) fn new(hold: Duration) -> Self {
        Self { hold, idle: Mutex::default(), retired: Mutex::default(), over: Notify::new() }
    }

    /// Takes an idle connection to the first of `hops` that has one, and returns it with the index
    /// of that hop. `destination` is the name under which mail for `domain` takes its slots.
    pub(crate) fn take_any(
        &self,
        hops: &[Hop],
        key: impl Fn(&Hop) -> PoolKey,
        destination: &str,
        domain: &DomainName,
    ) -> Option<(usize, Connection)> {
        hops.iter().enumerate().find_map(|(n, hop)| {
            let connection = self.take(&key(hop), destination, domain)?;
            Some((n, connection))
        })
    }

    /// Takes the most recently used connection for `key`, so that surplus ones expire. It prefers
    /// one whose slot already belongs to `destination`.
    fn take(&self, key: &PoolKey, destination: &str, domain: &DomainName) -> Option<Connection> {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let waiting = idle.get_mut(key)?;
        let own = waiting.iter().rposition(|(_, c)| c.is_at(destination) && c.may_carry(domain));
        let any = || waiting.iter().rposition(|(_, c)| c.may_carry(domain));
        let found = own.or_else(any).map(|n| waiting.remove(n));
        if waiting.is_empty() {
            idle.remove(key);
        }
        drop(idle);
        let (until, connection) = found?;
        if until > Instant::now() {
            return Some(connection);
        }
        self.retire(connection);
        None
    }

    /// Removes a connection that occupies a slot of `destination`: a retired one if possible, or
    /// else the one that has been idle longest.
    pub(crate) fn evict(&self, destination: &str) -> Option<Connection> {
        {
            let mut retired = self.retired.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(n) = retired.iter().position(|c| c.is_at(destination)) {
                return Some(retired.swap_remove(n));
            }
        }
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let oldest = |waiting: &[(Instant, Connection)]| {
            let own = waiting.iter().enumerate().filter(|(_, (_, c))| c.is_at(destination));
            own.map(|(n, (until, _))| (*until, n)).min()
        };
        let found = idle.iter_mut().filter_map(|(_, waiting)| Some((oldest(waiting)?, waiting)));
        let ((_, n), waiting) = found.min_by_key(|(at, _)| *at)?;
        // If this empties the list, the next call of `over` removes it from the map.
        Some(waiting.remove(n).1)
    }

    /// Waits until [`Self::over`] may have connections to close.
    pub(crate) async fn woken(&self) {
        self.over.notified().await;
    }

    pub(crate) fn wake(&self) {
        self.over.notify_one();
    }

    pub(crate) fn put(&self, key: PoolKey, connection: Connection) {
        let until = Instant::now() + self.hold;
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).entry(key).or_default().push((until, connection));
    }

    /// Schedules a connection to be closed instead of reused.
    pub(crate) fn retire(&self, connection: Connection) {
        self.retired.lock().unwrap_or_else(PoisonError::into_inner).push(connection);
        self.wake();
    }

    /// Removes the connections that are retired, have been idle too long, or exceed the connection
    /// quota. The caller closes them with QUIT.
    pub(crate) fn over(&self, slots: &SlotTable) -> Vec<Connection> {
        let now = Instant::now();
        let mut out = std::mem::take(&mut *self.retired.lock().unwrap_or_else(PoisonError::into_inner));
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.retain(|_, waiting| {
            out.extend(waiting.extract_if(.., |(until, _)| *until <= now).map(|(_, connection)| connection));
            !waiting.is_empty()
        });
        drop(idle);
        for (destination, excess) in slots.excess() {
            let gone = (0..excess).map_while(|_| self.evict(&destination));
            out.extend(gone);
        }
        out
    }

    /// Removes all connections. The caller closes them with QUIT.
    pub(crate) fn drain(&self) -> Vec<Connection> {
        let mut out = std::mem::take(&mut *self.retired.lock().unwrap_or_else(PoisonError::into_inner));
        let idle = std::mem::take(&mut *self.idle.lock().unwrap_or_else(PoisonError::into_inner));
        out.extend(idle.into_values().flatten().map(|(_, connection)| connection));
        out
    }
}
