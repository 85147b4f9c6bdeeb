//! Reads of the erasable layout, of the old one, and of a volume that has both.
use super::{
    ErasableEngine, body_key,
    concealer::{PersonalRow, reveal},
    ordered_scan::OrderedScan,
};
use crate::{
    engine::{Encoding, Family, Payload, Range, Reads, Row},
    error::StoreError,
    layout::{BODY, CONCEALED_TABLE, Key, SM, corrupt, frame, sm_key, unframe},
};
use sealane_types::GroupId;

/// The current state of an [`ErasableEngine`], or a pinned snapshot of it.
pub(super) struct View<'a> {
    engine: &'a ErasableEngine,
    /// Whether personal rows may still be stored under their real keys.
    has_old_rows: bool,
    pinned: Option<Box<dyn Reads + 'a>>,
}

impl<'a> View<'a> {
    pub(super) fn live(engine: &'a ErasableEngine) -> Self {
        Self { engine, has_old_rows: !engine.is_complete(), pinned: None }
    }

    pub(super) fn pinned(engine: &'a ErasableEngine) -> Self {
        let mut view = Self::live(engine);
        view.pinned = Some(engine.inner.pin());
        view
    }

    fn stored(&self) -> &dyn Reads {
        match &self.pinned {
            Some(pinned) => pinned.as_ref(),
            None => self.engine.inner.as_ref(),
        }
    }

    /// Opens a stored body. Returns `None` if it has been deleted since it was read.
    fn open_body(&self, key: &[u8], stored: Payload) -> Result<Option<Payload>, StoreError> {
        if stored.encoding != Encoding::OwnKey {
            return Ok(Some(stored));
        }
        let key_row = body_key::row_key(key);
        let opened = match self.stored().get(SM, &key_row)? {
            Some(record) => body_key::open(key, stored.bytes, &unframe(SM, &key_row, record)?),
            None => None,
        };
        match opened {
            Some(body) => Ok(Some(Payload::plain(body))),
            // A write may have come between the two reads.
            None if self.pinned.is_none() => Self::pinned(self.engine).body(key),
            None => Err(corrupt(BODY, key, "its key is missing or does not open it")),
        }
    }

    /// Returns the stored record of a body as a plain frame.
    fn open_record(&self, key: &[u8], record: Vec<u8>) -> Result<Option<Vec<u8>>, StoreError> {
        if !Encoding::OwnKey.is_of(&record) {
            return Ok(Some(record));
        }
        let opened = self.open_body(key, Payload::of(BODY, key, record)?)?;
        Ok(opened.as_ref().map(Payload::frame))
    }

    fn personal_row(&self, key: &[u8], row: PersonalRow<'_>) -> Result<Option<Vec<u8>>, StoreError> {
        // Look in this order, because a row moves only from the old layout to the new one.
        if self.has_old_rows
            && let Some(record) = self.stored().get(SM, key)?
        {
            return Ok(Some(record));
        }
        let Some(concealer) = self.engine.concealer.get() else {
            return Ok(None);
        };
        let stored_key = concealer.stored_key(row);
        let value = |record| Ok(frame(&[&reveal(&stored_key, record)?.1]));
        self.stored().get(SM, &stored_key)?.map(value).transpose()
    }

    /// Scans rows that are stored under their real keys. Returns `false` if `row` stopped the scan.
    fn scan_stored(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<bool, StoreError> {
        let mut more = true;
        if range.from < range.to {
            self.stored().scan(range, &mut |key, value| {
                more = row(key, value)?;
                Ok(more)
            })?;
        }
        Ok(more)
    }

    /// Scans a range within one table with personal keys, which begins at `start`.
    fn scan_personal(&self, range: Range<'_>, start: PersonalRow<'_>, row: &mut Row<'_>) -> Result<bool, StoreError> {
        if self.has_old_rows && self.pinned.is_none() {
            return Self::pinned(self.engine).scan_personal(range, start, row);
        }
        let table = sm_key(start.group, start.table as u8, b"");
        let concealed = OrderedScan {
            stored: self.stored(),
            last_large: self.pinned.is_none().then_some(&self.engine.large_bucket),
            start,
            end: range.to.strip_prefix(table.as_slice()),
            cache: range.cache,
        };
        if !self.has_old_rows {
            return concealed.run(row);
        }
        let mut from = Key::from_slice(range.from);
        let mut old_rows_before = |to: &[u8], row: &mut Row<'_>| {
            let from = &std::mem::replace(&mut from, Key::from_slice(to));
            self.scan_stored(Range { from, to, ..range }, row)
        };
        let mut both = |key: &[u8], value: &[u8]| Ok(old_rows_before(key, row)? && row(key, value)?);
        Ok(concealed.run(&mut both)? && old_rows_before(range.to, row)?)
    }

    /// Scans the tables of one group.
    fn scan_tables(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<(), StoreError> {
        let group = range.from.first_chunk().copied().unwrap_or_default();
        let group = GroupId(u32::from_be_bytes(group));
        let own_rows = sm_key(group, CONCEALED_TABLE, b"");
        let to = range.to.min(own_rows.as_slice());
        let mut from = Key::from_slice(range.from);
        for table in range.from.get(4).copied().unwrap_or(0)..CONCEALED_TABLE {
            let first = sm_key(group, table, b"");
            let end = sm_key(group, table + 1, b"");
            let first = range.from.max(first.as_slice());
            if first >= to {
                break;
            }
            if let Some(start) = PersonalRow::parse(first) {
                let part = |from, to| Range { from, to, ..range };
                if !self.scan_stored(part(&from, first), row)?
                    || !self.scan_personal(part(first, to.min(&end)), start, row)?
                {
                    return Ok(());
                }
                from = end;
            }
        }
        let from = &from;
        self.scan_stored(Range { from, to, ..range }, row).map(drop)
    }
}

impl Reads for View<'_> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        if family == SM
            && let Some(row) = PersonalRow::parse(key)
        {
            return self.personal_row(key, row);
        }
        match self.stored().get(family, key)? {
            Some(record) if family == BODY => self.open_record(key, record),
            record => Ok(record),
        }
    }
    fn has(&self, family: Family, key: &[u8]) -> Result<bool, StoreError> {
        match family {
            SM => Ok(self.get(SM, key)?.is_some()),
            _ => self.stored().has(family, key),
        }
    }
    fn scan(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<(), StoreError> {
        match range.family {
            SM => self.scan_tables(range, row),
            BODY => self.stored().scan(range, &mut |key, record| {
                let opened = self.open_record(key, record.to_vec())?;
                opened.map_or(Ok(true), |record| row(key, &record))
            }),
            _ => self.stored().scan(range, row),
        }
    }
    fn body(&self, key: &[u8]) -> Result<Option<Payload>, StoreError> {
        let stored = self.stored().body(key)?;
        stored.map_or(Ok(None), |stored| self.open_body(key, stored))
    }
}
