//! The state machine's tables in the store.
use crate::{
    engine::{Batch, Range},
    error::StoreError,
    group::GroupStore,
    layout::{BODY, BODY_GC, Key, MetaField, SM, frame, index_key, sm_key, unframe},
    log::Applied,
};
use bytes::Bytes;
use sealane_mutants::mutant;
use sealane_state_machine::{Erased, ReadTables, Table, TableError, WriteTables};
use std::collections::BTreeMap;

impl GroupStore {
    /// Begins a transaction on the state machine's tables.
    pub fn transaction(&self) -> ApplyTxn {
        ApplyTxn::new(self.clone())
    }

    /// Returns a reader for the state machine's tables.
    pub fn reader(&self) -> Reader {
        Reader { group: self.clone() }
    }
}

/// A reader for the current state of a group's state machine. It is not a snapshot.
#[derive(Debug, Clone)]
pub struct Reader {
    group: GroupStore,
}

fn table_error(table: Table, e: StoreError) -> TableError {
    TableError { table, reason: e.to_string() }
}

impl Reader {
    fn rows(&self, table: Table, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        let core = &self.group.core;
        core.check_read(self.rows_unchecked(table, start, end, limit))
    }

    fn rows_unchecked(
        &self,
        table: Table,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        let core = &self.group.core;
        let from = sm_key(self.group.id(), table as u8, start);
        let upper = if end.is_empty() {
            sm_key(self.group.id(), table as u8 + 1, b"")
        } else {
            sm_key(self.group.id(), table as u8, end)
        };
        let range = Range { family: SM, from: &from, to: &upper, cache: true };
        let mut out = Vec::new();
        if limit == 0 {
            return Ok(out);
        }
        core.engine.scan(range, &mut |key, value| {
            let value = unframe(SM, key, value.to_vec())?;
            out.push((Bytes::copy_from_slice(key).slice(5..), value));
            Ok(out.len() < limit)
        })?;
        Ok(out)
    }
}

impl ReadTables for Reader {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, TableError> {
        let key = sm_key(self.group.id(), table as u8, key);
        self.group.core.get(SM, &key).map_err(|e| table_error(table, e))
    }

    fn scan(&self, table: Table, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, TableError> {
        self.rows(table, start, end, limit).map_err(|e| table_error(table, e))
    }
}

/// A transaction's pending change to one key. A `value` of `None` is a deletion.
#[derive(Debug)]
struct Row {
    value: Option<Bytes>,
    /// Whether the key's first change was [`WriteTables::insert`], which means that the database
    /// has no record under it.
    new: bool,
    /// Whether a change has replaced a value that must be erased.
    needs_erasure: bool,
}

/// A transaction that collects the changes of a run of applied entries and commits them in one
/// batch. Its reads see its own writes.
#[derive(Debug)]
pub struct ApplyTxn {
    reader: Reader,
    overlay: BTreeMap<(Table, Key), Row>,
    released: Vec<u64>,
    applied: Option<Applied>,
}

impl ApplyTxn {
    fn new(group: GroupStore) -> Self {
        Self { reader: group.reader(), overlay: BTreeMap::new(), released: Vec::new(), applied: None }
    }

    /// Sets the applied position that is committed together with the changes.
    pub fn set_applied(&mut self, applied: Applied) {
        self.applied = Some(applied);
    }

    /// Writes everything in one batch, unsynced.
    pub fn commit(self) -> Result<(), StoreError> {
        self.commit_with(|_| ())
    }

    /// Like [`Self::commit`], with the changes that `more` adds to the same batch.
    pub(crate) fn commit_with(self, more: impl Fn(&mut dyn Batch)) -> Result<(), StoreError> {
        let group = &self.reader.group;
        let core = &group.core;
        let _guard = group.shared.bodies.lock().expect("no panic while held");
        core.write(|batch| {
            for ((table, key), row) in &self.overlay {
                let key = sm_key(group.id(), *table as u8, key);
                match (&row.value, row.new) {
                    (Some(v), true) => batch.put_transient(SM, &key, &frame(&[v])),
                    (Some(v), false) if row.needs_erasure => batch.redact(&key, &frame(&[v])),
                    (Some(v), false) => batch.put(SM, &key, &frame(&[v])),
                    (None, true) => {}
                    (None, false) => batch.delete(SM, &key),
                }
            }
            if let Some(applied) = &self.applied {
                group.put_meta(batch, MetaField::Applied, &applied.encode());
            }
            let purged = if self.released.is_empty() { None } else { group.purged()? };
            for index in &self.released {
                let key = index_key(group.id(), *index);
                if mutant!(DropsBodyBeforePurge) || purged.is_some_and(|p| *index <= p.index) {
                    batch.delete(BODY, &key);
                } else {
                    batch.put_transient(BODY_GC, &key, b"");
                }
            }
            more(batch);
            Ok(())
        })?;
        if !self.released.is_empty() || self.overlay.values().any(|row| row.needs_erasure) {
            core.note_erasure_work();
        }
        if let Some(Row { value, .. }) = self.overlay.get(&(Table::Clock, Key::new())) {
            group.shared.clock.lock().expect("no panic while held").clone_from(value);
        }
        Ok(())
    }

    /// Returns the pending change for a key, creating it if necessary. `new` is used only on
    /// creation.
    fn row(&mut self, table: Table, key: &[u8], new: bool) -> &mut Row {
        let row = self.overlay.entry((table, Key::from_slice(key)));
        row.or_insert(Row { value: None, new, needs_erasure: false })
    }

    /// Returns the clock record, which is read from the database once and then cached.
    fn clock(&self) -> Result<Option<Bytes>, TableError> {
        let mut cached = self.reader.group.shared.clock.lock().expect("no panic while held");
        if cached.is_none() {
            *cached = self.reader.get(Table::Clock, b"")?;
        }
        Ok(cached.clone())
    }
}

impl ReadTables for ApplyTxn {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, TableError> {
        match self.overlay.get(&(table, Key::from_slice(key))) {
            Some(row) => Ok(row.value.clone()),
            None if table == Table::Clock && key.is_empty() => self.clock(),
            None => self.reader.get(table, key),
        }
    }

    fn scan(&self, table: Table, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, TableError> {
        let ours: Vec<(&Key, &Option<Bytes>)> = self
            .overlay
            .range((table, Key::from_slice(start))..)
            .take_while(|((t, k), _)| *t == table && (end.is_empty() || k.as_slice() < end))
            .map(|((_, k), row)| (k, &row.value))
            .collect();
        // Fetch extra rows, because each pending change can hide at most one stored row.
        let stored = self.reader.scan(table, start, end, limit.saturating_add(ours.len()))?;
        let mut rows: BTreeMap<Bytes, Bytes> = stored.into_iter().collect();
        for (k, v) in ours {
            match v {
                Some(v) => drop(rows.insert(Bytes::copy_from_slice(k), v.clone())),
                None => drop(rows.remove(k.as_slice())),
            }
        }
        Ok(rows.into_iter().take(limit).collect())
    }
}

impl WriteTables for ApplyTxn {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) {
        let row = self.row(table, key, false);
        row.value = Some(Bytes::copy_from_slice(value));
        row.needs_erasure |= table.handling().erased == Erased::WhenChanged;
    }
    fn redact(&mut self, table: Table, key: &[u8], value: &[u8]) {
        self.put(table, key, value);
        self.row(table, key, false).needs_erasure = true;
    }
    fn insert(&mut self, table: Table, key: &[u8], value: &[u8]) {
        self.row(table, key, true).value = Some(Bytes::copy_from_slice(value));
    }
    fn delete(&mut self, table: Table, key: &[u8]) {
        let row = self.row(table, key, false);
        row.value = None;
        row.needs_erasure |= table.handling().erased != Erased::Eventually;
    }
    fn release_body(&mut self, log_index: u64) {
        self.released.push(log_index);
    }
}
