//! Tests of queries on tables that change during the read.
use super::{Log, enqueue, id, lease, results};
use crate::{MemoryTables, ReadTables, Table, TableError, WriteTables, queries};
use bytes::Bytes;
use sealane_records::v1::Outcome;

/// Tables that answer scans from the earlier state, and point reads from the later one.
struct Moving {
    before: MemoryTables,
    after: MemoryTables,
}

impl ReadTables for Moving {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, TableError> {
        self.after.get(table, key)
    }

    fn scan(&self, table: Table, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, TableError> {
        let tables = if table == Table::Message { &self.before } else { &self.after };
        tables.scan(table, start, end, limit)
    }
}

#[test]
fn what_is_finished_while_it_is_listed_is_passed_over() {
    let mut log = Log::default();
    for (n, recipients) in [(1, 1), (2, 20), (3, 1)] {
        log.commit(enqueue(n, recipients, 5, 0), 5);
    }
    let before = log.tables.clone();
    for (n, recipients) in [(1, 1), (2, 20)] {
        log.commit(lease(n, (0..recipients).collect()), 0);
        let epoch = log.index;
        let outcomes: Vec<_> = (0..recipients).map(|r| (r, Outcome::Delivered)).collect();
        log.commit(results(n, epoch, &outcomes, None), 0);
    }
    let mut tables = Moving { before, after: log.tables };
    let listed = queries::list(&tables, None, 10, None).unwrap();
    assert_eq!(listed.iter().map(|m| m.id).collect::<Vec<_>>(), [id(3)]);

    // A recipient that is missing while its message exists is corruption.
    let recipients = tables.after.scan(Table::Recipient, b"", b"", 10).unwrap();
    tables.after.delete(Table::Recipient, &recipients[0].0);
    assert!(queries::list(&tables, None, 10, None).is_err());
}
