//! An in-memory cache of the bodies that this relay has just accepted, so that it can deliver them
//! without fetching them from the queue.
use crate::memory::budget::{BodyBudget, Reservation};
use bytes::Bytes;
use prometheus_client::metrics::gauge::Gauge;
use sealane_types::MessageId;
use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// How long a body stays cached. One that is not needed by then is deferred, or is being delivered
/// by another relay.
const TTL: Duration = Duration::from_secs(30);

/// The most recently accepted bodies, up to a memory budget. A miss is harmless, because the queue
/// has every body.
#[derive(Debug, Clone)]
pub(crate) struct BodyCache {
    budget: BodyBudget,
    bodies: Arc<Mutex<Bodies>>,
}

/// A body that is collected for the cache, piece by piece, as it is sent to the queue. Collection
/// is abandoned if the whole body does not fit.
#[derive(Debug)]
pub(crate) struct Collected {
    kept: BodyCache,
    /// The pieces so far, or `None` if collection was abandoned.
    pieces: Option<Vec<Bytes>>,
    reservation: Option<Reservation>,
}

impl Collected {
    /// Adds the next piece. An empty one is ignored.
    pub(crate) fn push(&mut self, piece: &Bytes) {
        let Some(pieces) = self.pieces.as_mut().filter(|_| !piece.is_empty()) else {
            return;
        };
        let bytes = piece.len() + pieces.iter().map(Bytes::len).sum::<usize>();
        let reserve = (bytes <= self.kept.max_body_bytes()).then(|| self.kept.reserve(piece.len()));
        let Some(more) = reserve.flatten() else {
            self.pieces = None;
            self.reservation = None;
            return;
        };
        pieces.push(piece.clone());
        match &mut self.reservation {
            Some(reservation) => reservation.merge(more),
            None => self.reservation = Some(more),
        }
    }

    /// Returns the pieces so far, unless collection was abandoned.
    pub(crate) fn pieces(&self) -> Option<&[Bytes]> {
        self.pieces.as_deref()
    }

    /// Returns whether every piece so far has been kept.
    pub(crate) fn is_whole(&self) -> bool {
        self.pieces.is_some()
    }
}

#[derive(Debug)]
struct CachedBody {
    pieces: Arc<[Bytes]>,
    reservation: Arc<Reservation>,
}

#[derive(Debug, Default)]
struct Bodies {
    by_id: HashMap<MessageId, CachedBody>,
    /// The ids in insertion order, for eviction. Some may already have been removed from `by_id`.
    order: VecDeque<(Instant, MessageId)>,
}

impl BodyCache {
    pub(crate) fn new(bytes: u64) -> Self {
        Self { budget: BodyBudget::new(bytes, Gauge::default()), bodies: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Bodies> {
        self.bodies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the maximum size of one cached body in bytes, so that a single one cannot evict all
    /// others.
    fn max_body_bytes(&self) -> usize {
        self.budget.size() / 4
    }

    /// Reserves memory from the cache's budget, for a body or for rewritten content, evicting the
    /// oldest bodies as needed. Returns `None` if the memory is still in use elsewhere.
    pub(crate) fn reserve(&self, bytes: usize) -> Option<Reservation> {
        let mut bodies = self.lock();
        loop {
            if let Some(reservation) = self.budget.try_reserve(bytes) {
                return Some(reservation);
            }
            let (_, oldest) = bodies.order.pop_front()?;
            bodies.by_id.remove(&oldest);
        }
    }

    /// Resizes the reservation `reservation` for content that now has `bytes` bytes. Returns `None`
    /// if it has to grow and no memory is available.
    pub(crate) fn resize(&self, mut reservation: Reservation, bytes: usize) -> Option<Reservation> {
        let has = reservation.size();
        let needs = bytes.min(self.budget.size());
        if needs > has {
            reservation.merge(self.reserve(needs - has)?);
        } else {
            reservation.shrink_to(needs);
        }
        Some(reservation)
    }

    /// Begins collecting a body that is being sent to the queue.
    pub(crate) fn collect(&self) -> Collected {
        Collected { kept: self.clone(), pieces: Some(Vec::new()), reservation: None }
    }

    /// Caches a collected body under `id`, unless its collection was abandoned.
    pub(crate) fn keep(&self, id: MessageId, body: &mut Collected) {
        let (Some(pieces), Some(reservation)) = (body.pieces.take(), body.reservation.take()) else {
            return;
        };
        let mut bodies = self.lock();
        bodies.order.push_back((Instant::now(), id));
        let cached = CachedBody { pieces: pieces.into(), reservation: Arc::new(reservation) };
        bodies.by_id.insert(id, cached);
    }

    /// Returns a cached body with its memory reservation. The memory stays reserved until the
    /// result is dropped.
    pub(crate) fn get(&self, id: MessageId) -> Option<(Arc<[Bytes]>, Arc<Reservation>)> {
        let bodies = self.lock();
        let body = bodies.by_id.get(&id)?;
        Some((body.pieces.clone(), body.reservation.clone()))
    }

    /// Removes a body that is no longer needed.
    pub(crate) fn forget(&self, id: MessageId) {
        let mut bodies = self.lock();
        bodies.by_id.remove(&id);
        // Messages are delivered roughly in arrival order, so trimming the front removes most stale
        // ids.
        while let Some((_, first)) = bodies.order.front() {
            if bodies.by_id.contains_key(first) {
                break;
            }
            bodies.order.pop_front();
        }
    }

    /// Evicts the bodies that have been cached for too long.
    pub(crate) fn sweep(&self) {
        self.drop_older(TTL);
    }

    fn drop_older(&self, age: Duration) {
        let mut bodies = self.lock();
        while let Some((since, id)) = bodies.order.front().copied() {
            if since.elapsed() < age && bodies.by_id.contains_key(&id) {
                break;
            }
            bodies.order.pop_front();
            bodies.by_id.remove(&id);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_types::ShardId;

    fn id(n: u64) -> MessageId {
        MessageId::new(ShardId::new(1).unwrap(), n, [0; 9])
    }

    fn keep(kept: &BodyCache, id: MessageId, pieces: &[&Bytes]) {
        let mut body = kept.collect();
        for piece in pieces {
            body.push(piece);
        }
        kept.keep(id, &mut body);
    }

    #[test]
    fn the_newest_stay_while_there_is_room_and_time() {
        let kept = BodyCache::new(32 << 10);
        let body = Bytes::from(vec![7; 8 << 10]);
        for n in 0..6 {
            keep(&kept, id(n), &[&body]);
        }
        assert!(kept.get(id(1)).is_none());
        assert_eq!(*kept.get(id(2)).unwrap().0, [body]);
        kept.forget(id(2));
        assert!(kept.get(id(2)).is_none());
        assert!(kept.get(id(3)).is_some());
        kept.sweep();
        assert!(kept.get(id(3)).is_some());
        kept.drop_older(Duration::ZERO);
        assert!(kept.get(id(3)).is_none());
        assert_eq!(kept.lock().order.len(), 0);
        // The whole budget is free again.
        assert!(kept.reserve(32 << 10).is_some());
    }

    #[test]
    fn a_body_that_is_on_its_way_out_keeps_its_memory() {
        let kept = BodyCache::new(8 << 10);
        let body = Bytes::from(vec![7; 2 << 10]);
        keep(&kept, id(1), &[&body]);
        let sent = kept.get(id(1));
        kept.forget(id(1));
        assert!(kept.reserve(8 << 10).is_none());
        drop(sent);
        assert!(kept.reserve(8 << 10).is_some());
    }

    #[test]
    fn a_body_that_changes_has_as_much_memory_as_it_needs() {
        let kept = BodyCache::new(8 << 10);
        let reservation = kept.reserve(6 << 10).unwrap();
        let reservation = kept.resize(reservation, (2 << 10) - 9).unwrap();
        let others = kept.reserve(6 << 10).unwrap();
        assert!(kept.resize(reservation, 3 << 10).is_none(), "others have it");
        drop(others);
        // A body that exceeds the budget reserves the whole budget.
        let reservation = kept.reserve(9 << 10).unwrap();
        let reservation = kept.resize(reservation, 20 << 10).unwrap();
        assert!(kept.reserve(1).is_none());
        drop(reservation);
        assert!(kept.reserve(8 << 10).is_some());
    }

    #[test]
    fn a_long_body_is_here_in_its_pieces_or_not_at_all() {
        let kept = BodyCache::new(32 << 10);
        let piece = Bytes::from(vec![7; 4 << 10]);
        keep(&kept, id(1), &[&piece, &piece]);
        assert_eq!(*kept.get(id(1)).unwrap().0, [piece.clone(), piece.clone()]);
        keep(&kept, id(2), &[&piece, &piece, &piece]);
        assert!(kept.get(id(2)).is_none());
        assert!(kept.get(id(1)).is_some());
    }
}
