//! The scan over the state machine's tables in an export.
use crate::{
    engine::{Range, Reads, Row},
    error::StoreError,
    layout::{SM, sm_key},
};
use sealane_state_machine::Table;
use sealane_types::GroupId;

/// Calls `row` for each record of a group in key order, except for those of the tables in
/// `left_out`.
///
/// The scan seeks past these tables. They can hold millions of rows, and the receiver would time
/// out if it got nothing while they are read.
pub(super) fn scan_without(
    reads: &dyn Reads,
    group: GroupId,
    left_out: &[Table],
    row: &mut Row<'_>,
) -> Result<(), StoreError> {
    let mut gaps: Vec<u8> = left_out.iter().map(|table| *table as u8).collect();
    gaps.sort_unstable();
    let mut first = 0;
    let mut more = true;
    for gap in gaps.into_iter().chain([u8::MAX]) {
        if more && first < gap {
            let range =
                Range { family: SM, from: &sm_key(group, first, b""), to: &sm_key(group, gap, b""), cache: false };
            reads.scan(range, &mut |key, value| {
                more = row(key, value)?;
                Ok(more)
            })?;
        }
        first = gap.saturating_add(1);
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{engine::Family, layout::Key};
    use std::cell::Cell;

    const GROUP: GroupId = GroupId(1);
    const ROW_KEYS: [&[u8]; 2] = [b"", b"\xff\xff"];

    /// A database with rows in every table of three groups, which counts the rows that are read.
    #[derive(Default)]
    struct CountingReads {
        rows_read: Cell<usize>,
    }

    fn keys(group: GroupId, tables: impl Iterator<Item = Table>) -> impl Iterator<Item = Key> {
        tables.flat_map(move |table| ROW_KEYS.map(|key| sm_key(group, table as u8, key)))
    }

    impl Reads for CountingReads {
        fn get(&self, _: Family, _: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
            Ok(None)
        }

        fn has(&self, _: Family, _: &[u8]) -> Result<bool, StoreError> {
            Ok(false)
        }

        fn scan(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<(), StoreError> {
            let all = (0..3).flat_map(|group| keys(GroupId(group), Table::ALL.into_iter()));
            for key in all.filter(|key| (range.from..range.to).contains(&key.as_slice())) {
                self.rows_read.set(self.rows_read.get() + 1);
                if !row(&key, b"")? {
                    break;
                }
            }
            Ok(())
        }
    }

    #[test]
    fn rows_of_tables_that_are_left_out_are_not_read() {
        let cases: [&[Table]; 4] = [
            &[],
            &[Table::Message, Table::CertifiedEnd],
            &[Table::Throttle, Table::History, Table::HistoryIndex],
            &Table::ALL,
        ];
        for left_out in cases {
            let reads = CountingReads::default();
            let mut found = Vec::new();
            scan_without(&reads, GROUP, left_out, &mut |key, _| {
                found.push(Key::from_slice(key));
                Ok(true)
            })
            .unwrap();
            let kept = Table::ALL.into_iter().filter(|t| !left_out.contains(t));
            assert_eq!(found, keys(GROUP, kept).collect::<Vec<_>>());
            assert_eq!(reads.rows_read.get(), found.len(), "{left_out:?}");
        }
    }

    #[test]
    fn a_stopped_scan_does_not_resume_after_a_table_that_is_left_out() {
        let reads = CountingReads::default();
        scan_without(&reads, GROUP, &[Table::Dedupe], &mut |_, _| Ok(false)).unwrap();
        assert_eq!(reads.rows_read.get(), 1);
    }
}
