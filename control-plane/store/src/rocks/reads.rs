//! Reads, which merge the overlay with RocksDB.
//!
//! A change leaves the overlay only after RocksDB has it. A RocksDB iterator or snapshot that is
//! created while the overlay is locked is therefore consistent with that overlay.
use super::{
    change::family_index,
    database::Database,
    overlay::{Layer, Layers, Overlay, Value},
    tables::{Lookup, Rows, Snapshot, Tables},
};
use crate::{
    engine::{Family, OwnedRow, Payload, Range, Reads, Row},
    error::StoreError,
    layout::{BODY, Key},
};
use std::sync::Arc;

/// Access to the overlay and to RocksDB, either live or at a pinned snapshot.
pub(super) trait View {
    fn overlaid(&self, family: Family, key: &[u8]) -> Option<Value>;
    fn stored(&self) -> Lookup<'_>;
    fn both(&self, range: &Range<'_>) -> (Arc<Layer>, Rows<'_>);
}

impl View for Database {
    fn overlaid(&self, family: Family, key: &[u8]) -> Option<Value> {
        self.state().overlay.layer(family).get(key)
    }
    fn stored(&self) -> Lookup<'_> {
        self.tables.now()
    }
    fn both(&self, range: &Range<'_>) -> (Arc<Layer>, Rows<'_>) {
        let state = self.state();
        let layer = state.overlay.layer(range.family).clone();
        (layer, self.stored().rows(range))
    }
}

/// A snapshot of both the overlay and RocksDB.
pub(super) struct Pinned<'a> {
    layers: Layers,
    snapshot: Snapshot<'a>,
}

impl<'a> Pinned<'a> {
    pub(super) fn of(overlay: &Overlay, tables: &'a Tables) -> Self {
        Self { layers: overlay.layers().clone(), snapshot: tables.snapshot() }
    }
}

impl View for Pinned<'_> {
    fn overlaid(&self, family: Family, key: &[u8]) -> Option<Value> {
        self.layers[family_index(family)].get(key)
    }
    fn stored(&self) -> Lookup<'_> {
        self.snapshot.lookup()
    }
    fn both(&self, range: &Range<'_>) -> (Arc<Layer>, Rows<'_>) {
        let layer = self.layers[family_index(range.family)].clone();
        (layer, self.stored().rows(range))
    }
}

impl<V: View> Reads for V {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        match self.overlaid(family, key) {
            Some(value) => value.record(),
            None => self.stored().get(family, key),
        }
    }

    fn has(&self, family: Family, key: &[u8]) -> Result<bool, StoreError> {
        match self.overlaid(family, key) {
            Some(value) => Ok(value.exists()),
            None => self.stored().has(family, key),
        }
    }

    fn body(&self, key: &[u8]) -> Result<Option<Payload>, StoreError> {
        let record = match self.overlaid(BODY, key) {
            Some(Value::Body(payload) | Value::Logged(_, Some(payload))) => {
                return Ok(Some(payload));
            }
            Some(value) => value.record()?,
            None => self.stored().get(BODY, key)?,
        };
        record.map(|record| Payload::of(BODY, key, record)).transpose()
    }

    fn scan(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<(), StoreError> {
        let (layer, mut rows) = self.both(&range);
        let mut overlaid = layer.range(range.from, range.to).peekable();
        rows.seek(range.from);
        loop {
            let stored = rows.item();
            if stored.is_none() {
                rows.status()?;
            }
            let is_next = |(key, _): &(&Key, _)| stored.is_none_or(|(at, _)| ***key <= *at);
            if let Some((key, value)) = overlaid.next_if(is_next) {
                if let Some(record) = value.record()?
                    && !row(key, &record)?
                {
                    return Ok(());
                }
                if stored.is_some_and(|(hidden, _)| **key == *hidden) {
                    rows.next();
                }
                continue;
            }
            let Some((key, value)) = stored else {
                return Ok(());
            };
            match layer.deleted_until(key) {
                Some(end) => rows.seek(end),
                None if row(key, value)? => rows.next(),
                None => return Ok(()),
            }
        }
    }
}

/// Returns the last row of a range.
pub(super) fn last(view: &impl View, range: &Range<'_>) -> Result<Option<OwnedRow>, StoreError> {
    let (layer, mut rows) = view.both(range);
    rows.seek_to_last();
    while rows.key().is_some_and(|key| layer.get(key).is_some()) {
        rows.prev();
    }
    rows.status()?;
    let stored = rows.item();
    let overlaid = layer.range(range.from, range.to).rfind(|(_, v)| v.exists());
    match overlaid.filter(|(key, _)| stored.is_none_or(|(at, _)| ***key > *at)) {
        Some((key, value)) => Ok(value.record()?.map(|record| (key.to_vec(), record))),
        None => Ok(stored.map(|(key, value)| (key.to_vec(), value.to_vec()))),
    }
}
