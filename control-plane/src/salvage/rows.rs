//! Scans a table of which some parts cannot be read.
use bytes::Bytes;
use sealane_state_machine::{ReadTables, Table};

/// Number of rows that are read at once while no damage is near.
const PAGE_ROWS: usize = 256;

/// An iterator over the readable rows of a table, in key order.
#[derive(Debug)]
pub(super) struct IntactRows<'a, T> {
    tables: &'a T,
    table: Table,
    /// The key at which the next page begins, or `None` after the last page.
    start: Option<Vec<u8>>,
    page_rows: usize,
    page: std::vec::IntoIter<(Bytes, Bytes)>,
    /// Whether an unreadable part of the table has been skipped.
    pub(super) skipped: bool,
}

impl<'a, T: ReadTables> IntactRows<'a, T> {
    pub(super) fn new(tables: &'a T, table: Table) -> Self {
        Self {
            tables,
            table,
            start: Some(Vec::new()),
            page_rows: PAGE_ROWS,
            page: Vec::new().into_iter(),
            skipped: false,
        }
    }

    /// Returns the first key after `failed` from which a scan succeeds.
    ///
    /// The keys in a damaged block are unknown, so this searches the space of 16-byte keys, which is
    /// that of message ids: first with doubling steps, then by bisection.
    fn resume_after(&self, failed: &[u8]) -> Option<Vec<u8>> {
        let reads = |key: u128| self.tables.scan(self.table, &key.to_be_bytes(), b"", 1).is_ok();
        let padded = std::array::from_fn(|at| failed.get(at).copied().unwrap_or(0));
        let mut bad = u128::from_be_bytes(padded);
        let mut step = 1u128;
        let mut good = loop {
            let next = bad.saturating_add(step);
            if next == bad {
                return None;
            }
            if reads(next) {
                break next;
            }
            bad = next;
            step = step.saturating_mul(2);
        };
        while good - bad > 1 {
            let middle = bad.midpoint(good);
            *(if reads(middle) { &mut good } else { &mut bad }) = middle;
        }
        Some(good.to_be_bytes().to_vec())
    }
}

impl<T: ReadTables> Iterator for IntactRows<'_, T> {
    type Item = (Bytes, Bytes);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(row) = self.page.next() {
                return Some(row);
            }
            let start = self.start.as_deref()?;
            match self.tables.scan(self.table, start, b"", self.page_rows) {
                Ok(page) => {
                    self.start = page.last().map(|(key, _)| [key.as_ref(), &[0]].concat());
                    self.page = page.into_iter();
                }
                // A failed page returns none of its rows, so approach the damage row by row.
                Err(_) if self.page_rows > 1 => self.page_rows = 1,
                Err(_) => {
                    self.start = self.resume_after(start);
                    self.page_rows = PAGE_ROWS;
                    self.skipped = true;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_state_machine::{MemoryTables, TableError, WriteTables};

    /// Tables in which a scan fails if it reaches a row whose value is `damaged`.
    struct Damaged(MemoryTables);

    impl ReadTables for Damaged {
        fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, TableError> {
            self.0.get(table, key)
        }
        fn scan(
            &self,
            table: Table,
            start: &[u8],
            end: &[u8],
            limit: usize,
        ) -> Result<Vec<(Bytes, Bytes)>, TableError> {
            let rows = self.0.scan(table, start, end, limit)?;
            if rows.iter().any(|(_, value)| value == "damaged") {
                let reason = "damaged".into();
                return Err(TableError { table, reason });
            }
            Ok(rows)
        }
    }

    #[test]
    fn every_row_around_damaged_blocks_is_found() {
        let key = |n: u128| (n << 70 | 7).to_be_bytes();
        for damaged in [[0..0, 0..0], [0..3, 590..600], [255..300, 500..501]] {
            let is_damaged = |n: &u128| damaged.iter().any(|block| block.contains(n));
            let mut tables = MemoryTables::default();
            for n in 0..600 {
                let value = if is_damaged(&n) { "damaged" } else { "intact" };
                tables.put(Table::Message, &key(n), value.as_bytes());
            }
            let tables = Damaged(tables);
            let mut rows = IntactRows::new(&tables, Table::Message);
            let found: Vec<Bytes> = rows.by_ref().map(|(key, _)| key).collect();
            let intact = (0..600).filter(|n| !is_damaged(n));
            let intact: Vec<_> = intact.map(|n| key(n).to_vec()).collect();
            assert!(found == intact, "{damaged:?}: {} rows", found.len());
            assert_eq!(rows.skipped, intact.len() < 600);
        }
    }
}
