//! Writes in the erasable layout.
use super::{ErasableEngine, body_key, concealer::PersonalRow, overwritten};
use crate::{
    engine::{Batch, Family, Payload, WhenStalled, Written},
    error::StoreError,
    layout::{BODY, Key, SM, erased, unverified},
};
use sealane_state_machine::Erased;
use std::sync::{RwLockReadGuard, atomic::Ordering};

/// A change to a concealed row.
struct ConcealedChange {
    stored_key: Key,
    key: Key,
    is_deletion: bool,
}

pub(super) struct ErasableBatch<'a> {
    inner: Box<dyn Batch + 'a>,
    engine: &'a ErasableEngine,
    concealed: Vec<ConcealedChange>,
    /// Keeps the layout from beginning, and rows from being converted, until this is written.
    _shared: Option<RwLockReadGuard<'a, ()>>,
}

impl<'a> ErasableBatch<'a> {
    pub(super) fn new(engine: &'a ErasableEngine, shared: Option<RwLockReadGuard<'a, ()>>) -> Self {
        Self { inner: engine.inner.batch(), engine, concealed: Vec::new(), _shared: shared }
    }

    /// Returns whether a body or a personal row is written in the erasable layout.
    fn is_erasable(&self) -> bool {
        let has_begun = self.engine.has_begun();
        if !has_begun {
            self.engine.has_used_old_layout.store(true, Ordering::Relaxed);
        }
        has_begun
    }

    /// Returns the stored key of a row that must be concealed, and deletes its form in the old layout.
    fn conceal<'k>(&mut self, key: &'k [u8], is_deletion: bool) -> Option<(Key, PersonalRow<'k>)> {
        let row = PersonalRow::parse(key).filter(|_| self.is_erasable())?;
        let stored_key = self.engine.concealer.get()?.stored_key(row);
        // A needless tombstone would write the real key to the files.
        if !self.engine.is_complete() && self.engine.inner.has(SM, key).unwrap_or(true) {
            self.inner.delete(SM, key);
        }
        self.concealed.push(ConcealedChange {
            stored_key: stored_key.clone(),
            key: Key::from_slice(row.key),
            is_deletion,
        });
        Some((stored_key, row))
    }

    /// Writes a row of a state machine, and lists it if its old value `must_be_erased`.
    fn put_row(&mut self, key: &[u8], value: &[u8], must_be_erased: bool) {
        let concealed = self.conceal(key, false);
        match &concealed {
            Some((stored_key, row)) => self.inner.put(SM, stored_key, &row.stored_value(value)),
            None => self.inner.put(SM, key, value),
        }
        if must_be_erased && self.engine.has_begun() {
            let stored_key = concealed.as_ref().map_or(key, |(stored_key, _)| stored_key);
            overwritten::add(self.inner.as_mut(), stored_key);
        }
    }

    fn delete_row(&mut self, key: &[u8]) {
        let concealed = self.conceal(key, true);
        let stored_key = concealed.as_ref().map_or(key, |(stored_key, _)| stored_key);
        self.inner.delete(SM, stored_key);
        // This bounds the list on a volume that never erases.
        if erased(key) == Erased::WhenChanged && self.engine.has_begun() {
            overwritten::remove(self.inner.as_mut(), stored_key);
        }
    }
}

impl Batch for ErasableBatch<'_> {
    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        match family {
            SM => self.put_row(key, value, false),
            BODY if self.is_erasable() => {
                let (sealed, body_key) =
                    body_key::seal(key, unverified(value).unwrap_or_default(), &self.engine.buffers);
                self.inner.put(BODY, key, &sealed.frame());
                self.inner.put(SM, &body_key::row_key(key), &body_key);
            }
            _ => self.inner.put(family, key, value),
        }
    }
    fn put_transient(&mut self, family: Family, key: &[u8], value: &[u8]) {
        if family == BODY || (family == SM && PersonalRow::parse(key).is_some()) {
            self.put(family, key, value);
        } else {
            self.inner.put_transient(family, key, value);
        }
    }
    fn redact(&mut self, key: &[u8], value: &[u8]) {
        self.put_row(key, value, true);
    }
    fn put_body(&mut self, key: &[u8], payload: Payload) {
        if !self.is_erasable() {
            return self.inner.put_body(key, payload);
        }
        let (sealed, body_key) = body_key::seal(key, &payload.bytes, &self.engine.buffers);
        self.inner.put_body(key, sealed);
        self.inner.put_transient(SM, &body_key::row_key(key), &body_key);
    }
    fn delete(&mut self, family: Family, key: &[u8]) {
        if family == SM {
            return self.delete_row(key);
        }
        self.inner.delete(family, key);
        if family == BODY && self.engine.has_begun() {
            self.inner.delete(SM, &body_key::row_key(key));
        }
    }
    /// In the family `sm`, the range must be a whole group. In `body`, it must lie within one.
    fn delete_range(&mut self, family: Family, from: &[u8], to: &[u8]) {
        self.inner.delete_range(family, from, to);
        if family == BODY && self.engine.has_begun() {
            self.inner.delete_range(SM, &body_key::row_key(from), &body_key::row_key(to));
        }
    }
    fn write(self: Box<Self>, when_stalled: WhenStalled) -> Result<Written, StoreError> {
        let written = self.inner.write(when_stalled)?;
        let large_bucket = &self.engine.large_bucket;
        for change in self.concealed.iter().filter(|_| written == Written::Done) {
            if change.is_deletion {
                large_bucket.remove(&change.stored_key, &change.key);
            } else {
                large_bucket.insert(&change.stored_key, &change.key);
            }
        }
        Ok(written)
    }
}
