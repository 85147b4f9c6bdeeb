//! Tests of what the entries of a usual message read and write.
use super::*;
use crate::{TableError, WriteTables};
use std::cell::RefCell;

/// Tables that note the table of each access.
#[derive(Default)]
struct RecordingTables {
    inner: MemoryTables,
    reads: RefCell<Vec<Table>>,
    writes: Vec<Table>,
}

impl ReadTables for RecordingTables {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, TableError> {
        self.reads.borrow_mut().push(table);
        self.inner.get(table, key)
    }

    fn scan(&self, table: Table, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, TableError> {
        self.reads.borrow_mut().push(table);
        self.inner.scan(table, start, end, limit)
    }
}

impl WriteTables for RecordingTables {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) {
        self.writes.push(table);
        self.inner.put(table, key, value);
    }

    fn delete(&mut self, table: Table, key: &[u8]) {
        self.writes.push(table);
        self.inner.delete(table, key);
    }

    fn release_body(&mut self, log_index: u64) {
        self.inner.release_body(log_index);
    }
}

impl RecordingTables {
    /// Applies an entry, and keeps only the accesses of that one.
    fn commit(&mut self, index: u64, op: Op, body_len: usize) {
        self.reads.get_mut().clear();
        self.writes.clear();
        let command = v1::Command { now_ms: 1000 + index, settled: 0, op: Some(op) };
        let header = command.encode_to_vec();
        apply(self, SHARD, index, &header, body_len, &mut Vec::new()).unwrap();
    }

    /// Returns the numbers of reads and writes of the clock record, the events and the accounts.
    fn accesses(&self) -> [(usize, usize); 3] {
        let count = |all: &[Table], table: Table| all.iter().filter(|t| **t == table).count();
        let reads = self.reads.borrow();
        [Table::Clock, Table::Event, Table::Account].map(|table| (count(&reads, table), count(&self.writes, table)))
    }
}

#[test]
fn an_entry_for_mail_reads_and_writes_the_clock_record_once_and_appends_one_row_of_events() {
    let mut tables = RecordingTables::default();
    let version = v1::RecordClusterVersionOp { version: 8 };
    tables.commit(1, Op::RecordClusterVersion(version), 0);
    // The first message of a holder reads its account.
    tables.commit(2, enqueue(1, 1, 5, 0), 5);
    tables.commit(3, enqueue(2, 1, 5, 0), 5);
    assert_eq!(tables.accesses(), [(1, 1), (0, 1), (0, 0)]);
    tables.commit(4, lease(2, vec![0]), 0);
    tables.commit(5, results(2, 4, &[(0, Outcome::Delivered)], None), 0);
    assert_eq!(tables.accesses(), [(1, 1), (0, 1), (0, 0)]);
}
