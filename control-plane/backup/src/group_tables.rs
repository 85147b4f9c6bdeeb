//! One group of a backup, as tables that the state machine's queries can read.
use crate::{Archive, BackupError};
use bytes::Bytes;
use sealane_state_machine::{ReadTables, Table, TableError};
use std::{
    cell::RefCell,
    io::{Read, Seek},
};

/// The tables of one group in an archive.
#[derive(Debug)]
pub struct GroupTables<'a, F> {
    archive: RefCell<&'a mut Archive<F>>,
    group: u32,
}

impl<'a, F> GroupTables<'a, F> {
    /// Borrows the group with this number.
    pub fn new(archive: &'a mut Archive<F>, group: u32) -> Self {
        let archive = RefCell::new(archive);
        Self { archive, group }
    }
}

impl<F: Read + Seek> ReadTables for GroupTables<'_, F> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, TableError> {
        let end = [key, &[0]].concat();
        Ok(self.scan(table, key, &end, 1)?.pop().map(|(_, value)| value))
    }

    fn scan(&self, table: Table, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, TableError> {
        let failed = |e: BackupError| TableError { table, reason: e.to_string() };
        let mut archive = self.archive.borrow_mut();
        let mut scan = archive.scan(self.group, Some(table), start).map_err(failed)?;
        let mut rows = Vec::new();
        while rows.len() < limit
            && let Some(row) = scan.next(&mut archive).map_err(failed)?
            && (end.is_empty() || row.key.as_ref() < end)
        {
            rows.push((row.key, row.value));
        }
        Ok(rows)
    }
}
