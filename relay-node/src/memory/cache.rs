//! Bounded caches.
use moka::{policy::EvictionPolicy, sync::Cache};
use std::hash::Hash;

/// Returns a cache that drops its least recently used entries beyond `capacity`. moka's default
/// policy may refuse a new entry instead, which the next message is likely to need.
///
/// moka does not follow tokio's clock, so entries that expire carry their own time.
pub(crate) fn lru<K, V>(capacity: u64) -> Cache<K, V>
where
    K: Eq + Hash + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
{
    let builder = Cache::builder().max_capacity(capacity);
    builder.eviction_policy(EvictionPolicy::lru()).build()
}
