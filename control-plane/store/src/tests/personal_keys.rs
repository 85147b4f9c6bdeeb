//! Tests that tables with concealed keys behave like any other.
use super::*;
use proptest::prelude::*;
use sealane_state_machine::MemoryTables;

const TABLES: [Table; 5] = [Table::Policy, Table::PolicyHistory, Table::History, Table::ClosedDay, Table::Suppression];

#[derive(Debug, Clone)]
enum Step {
    Put(Table, Vec<u8>, u8),
    Delete(Table, Vec<u8>),
    Scan(Table, Vec<u8>, Vec<u8>, usize),
    Convert,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let table = || proptest::sample::select(TABLES.to_vec());
    let key = || proptest::collection::vec(proptest::sample::select(vec![0, 1, 255]), 0..11);
    let short_key = || proptest::collection::vec(0..2u8, 0..4);
    let any_key = move || prop_oneof![key(), short_key()];
    let step = prop_oneof![
        5 => (table(), any_key(), any::<u8>()).prop_map(|(t, k, v)| Step::Put(t, k, v)),
        2 => (table(), short_key()).prop_map(|(t, k)| Step::Delete(t, k)),
        3 => (table(), any_key(), any_key(), 1..9usize).prop_map(|(t, a, b, n)| Step::Scan(t, a, b, n)),
        1 => Just(Step::Convert),
    ];
    proptest::collection::vec(step, 100..200)
}

fn exported(g: &GroupStore) -> Vec<(u8, Bytes, Bytes)> {
    let mut rows = Vec::new();
    let collect = |part| {
        if let Export::Batch(records, _) = part {
            rows.extend(records.into_iter().map(|r| (r.table, r.key, r.value)));
        }
        Ok::<_, StoreError>(())
    };
    g.export(0, collect).unwrap();
    rows
}

/// Stores a key of the suppression lists as the state machine would, with the end of its bucket.
fn stored(table: Table, mut key: Vec<u8>) -> Vec<u8> {
    if table == Table::Suppression && !key.contains(&0) {
        key.push(0);
    }
    key
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn reads_agree_with_a_model_before_during_and_after_the_conversion(steps in steps()) {
        let dir = tempfile::tempdir().unwrap();
        let s = open(dir.path());
        let g = s.group(GroupId::META);
        let mut model = MemoryTables::default();
        let mut conversion = None;
        let third = steps.len() / 3;
        for (number, step) in steps.into_iter().enumerate() {
            if number == third {
                s.begin_erasable_layout().unwrap();
                conversion = s.layout_conversion().unwrap();
            }
            if let Some(mut conversion) = conversion.take_if(|_| number == 2 * third) {
                while conversion.next_step().unwrap().is_some() {}
                s.core.erasable.complete().unwrap();
            }
            let mut t = g.transaction();
            match step {
                Step::Put(table, key, value) => {
                    let key = stored(table, key);
                    t.put(table, &key, &[value]);
                    model.put(table, &key, &[value]);
                }
                Step::Delete(table, key) => {
                    t.delete(table, &key);
                    model.delete(table, &key);
                }
                Step::Scan(table, start, end, limit) => {
                    prop_assert_eq!(t.get(table, &start).unwrap(), model.get(table, &start).unwrap());
                    let expected = model.scan(table, &start, &end, limit).unwrap();
                    prop_assert_eq!(t.scan(table, &start, &end, limit).unwrap(), expected);
                }
                Step::Convert => drop(conversion.as_mut().map(|c| c.next_step().unwrap())),
            }
            t.commit().unwrap();
            let mut all = Vec::new();
            for table in Table::ALL {
                let rows = model.scan(table, b"", b"", usize::MAX).unwrap().into_iter();
                all.extend(rows.map(|(key, value)| (table as u8, key, value)));
            }
            if number % 10 == 0 {
                prop_assert_eq!(exported(&g), all);
            }
        }
    }
}

#[test]
fn a_long_list_is_paged_in_order_while_it_changes() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    s.begin_erasable_layout().unwrap();
    let g = s.group(GroupId::META);
    let key = |number: u32| Bytes::from(format!("shop\0{number:05}@example.org"));
    let mut t = g.transaction();
    (0..5000).for_each(|number| t.put(Table::Suppression, &key(2 * number), b"entry"));
    t.commit().unwrap();
    let page = |first| {
        let rows = g.reader().scan(Table::Suppression, &key(first), b"shop\x01", 3);
        Vec::from_iter(rows.unwrap().into_iter().map(|(key, _)| key))
    };
    assert_eq!(page(101), [102, 104, 106].map(key));
    let mut t = g.transaction();
    t.put(Table::Suppression, &key(103), b"entry");
    t.delete(Table::Suppression, &key(104));
    t.commit().unwrap();
    assert_eq!(page(101), [102, 103, 106].map(key));
    assert_eq!(page(9997), [key(9998)]);
    let all = exported(&g);
    assert!(all.len() == 5000 && all.is_sorted());
}
