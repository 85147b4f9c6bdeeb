//! Opening of volumes for the tests of the parent module, with its `KEY` and `ERASABLE`.
use super::*;

pub(super) fn open_with(dir: &Path, mut options: Options) -> Result<Store, StoreError> {
    options.keys = KEY.map(|key| WrappingKeys::parse(key.as_bytes()).unwrap());
    let store = Store::open(dir, options)?;
    store.begin_encryption()?;
    if ERASABLE {
        store.begin_erasable_layout()?;
    }
    Ok(store)
}

pub(super) fn open(dir: &Path) -> Store {
    let options = Options { on_fatal: Arc::new(|_| ()), cache: 1 << 20, write_buffers: 16 << 20, ..Options::default() };
    open_with(dir, options).unwrap()
}

pub(super) fn open_again(dir: &Path) -> Result<Store, StoreError> {
    let options = Options { on_fatal: Arc::new(|_| ()), ..Options::default() };
    open_with(dir, options)
}

pub(super) fn filled(dir: &Path) -> (Store, Applied) {
    let s = open(dir);
    let g = s.group(GroupId(1));
    append(&g, (1..=20).map(|i| entry(i, b"a body of some length")).collect());
    let applied = Applied { last: Some(at(15)), membership_at: Some(at(1)), membership: Bytes::from_static(b"m") };
    let mut t = g.transaction();
    (0..50u8).for_each(|n| t.put(Table::Message, &[n], &[n; 9]));
    t.release_body(4);
    t.set_applied(applied.clone());
    t.commit().unwrap();
    (s, applied)
}
