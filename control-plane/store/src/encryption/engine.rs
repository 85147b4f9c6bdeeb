//! An engine that seals the values written to another engine, and opens those read from it. The
//! layers above see no sealed frame. A body that has a key of its own passes unchanged.
use super::{Keyring, cipher::Cipher};
use crate::{
    engine::{
        Batch, Encoding, Engine, Erasure, ErasureScope, Family, OwnedRow, Payload, Range, Reads, Row, WhenStalled,
        Written,
    },
    error::StoreError,
    layout::{BODY, META, corrupt, extent_key, frame, unverified, verify},
};
use std::{
    borrow::Cow,
    ops::Deref,
    sync::{Arc, RwLock},
};

/// An engine, or a pinned snapshot of one, whose values may be sealed.
#[derive(Debug)]
pub(crate) struct Sealed<T> {
    inner: T,
    pub(crate) keyring: Arc<Keyring>,
    /// Shared by writers, and held exclusively while plain rows are replaced with sealed ones.
    writes: RwLock<()>,
}

pub(crate) type SealedEngine = Sealed<Arc<dyn Engine>>;

/// Returns whether a row stays plain on an encrypted volume: it has no value, or the inner engine
/// reads and writes it by itself.
fn is_exempt(family: Family, key: &[u8], record: &[u8]) -> bool {
    record.is_empty() || (family == META && key == extent_key())
}

impl<T> Sealed<T> {
    pub(crate) fn new(inner: T, keyring: Arc<Keyring>) -> Self {
        Self { inner, keyring, writes: RwLock::default() }
    }

    /// Returns the cipher that opens a payload, or `None` if it is to be passed on as it is.
    fn cipher_for(&self, family: Family, key: &[u8], encoding: Encoding) -> Result<Option<&Cipher>, StoreError> {
        match encoding {
            Encoding::Sealed => Ok(self.keyring.cipher()),
            Encoding::Plain if self.keyring.refuses_plain => {
                Err(corrupt(family, key, "the volume is encrypted, and it is not"))
            }
            Encoding::Plain | Encoding::OwnKey => Ok(None),
        }
    }

    /// Returns a stored record as a plain frame.
    fn open<'a>(&self, family: Family, key: &[u8], record: Cow<'a, [u8]>) -> Result<Cow<'a, [u8]>, StoreError> {
        if is_exempt(family, key, &record) {
            return Ok(record);
        }
        let (encoding, payload) = verify(family, key, &record)?;
        Ok(match self.cipher_for(family, key, encoding)? {
            Some(cipher) => frame(&[&cipher.open(family, key, payload)?]).into(),
            None => record,
        })
    }
}

impl<T: Deref<Target: Reads>> Reads for Sealed<T> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let open = |record: Vec<u8>| Ok(self.open(family, key, record.into())?.into_owned());
        self.inner.get(family, key)?.map(open).transpose()
    }
    fn has(&self, family: Family, key: &[u8]) -> Result<bool, StoreError> {
        self.inner.has(family, key)
    }
    fn scan(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<(), StoreError> {
        let family = range.family;
        self.inner.scan(range, &mut |key, record| row(key, &self.open(family, key, record.into())?))
    }
    fn body(&self, key: &[u8]) -> Result<Option<Payload>, StoreError> {
        let open = |stored: Payload| match self.cipher_for(BODY, key, stored.encoding)? {
            Some(cipher) => Ok(Payload::plain(cipher.open(BODY, key, &stored.bytes)?.into())),
            None => Ok(stored),
        };
        self.inner.body(key)?.map(open).transpose()
    }
}

impl Engine for SealedEngine {
    fn last(&self, range: Range<'_>) -> Result<Option<OwnedRow>, StoreError> {
        let family = range.family;
        let open = |(key, record): OwnedRow| {
            let record = self.open(family, &key, record.into())?.into_owned();
            Ok((key, record))
        };
        self.inner.last(range)?.map(open).transpose()
    }
    fn batch(&self) -> Box<dyn Batch + '_> {
        let inner = self.inner.batch();
        match self.keyring.cipher() {
            Some(cipher) => Box::new(SealedBatch { inner, cipher, writes: &self.writes }),
            None => inner,
        }
    }
    fn flush(&self) -> Result<(), StoreError> {
        self.inner.flush()
    }
    fn pin(&self) -> Box<dyn Reads + '_> {
        Box::new(Sealed::new(self.inner.pin(), self.keyring.clone()))
    }
    fn allow_garbage_collection(&self, bytes: u64) -> Result<(), StoreError> {
        self.inner.allow_garbage_collection(bytes)
    }
    fn unflushed_bytes(&self) -> Result<u64, StoreError> {
        self.inner.unflushed_bytes()
    }
    fn reclaim(&self, bytes: u64) -> Result<(), StoreError> {
        self.inner.reclaim(bytes)
    }
    fn erase(&self, scope: ErasureScope<'_>, bytes: u64) -> Result<Erasure, StoreError> {
        self.inner.erase(scope, bytes)
    }
    fn stop_background_work(&self) {
        self.inner.stop_background_work();
    }
}

impl SealedEngine {
    #[cfg(test)]
    pub(crate) fn inner(&self) -> &Arc<dyn Engine> {
        &self.inner
    }

    /// Calls `row` with the key, the stored payload and the encoding of each row that is or will be
    /// sealed, until it returns `false`.
    pub(crate) fn scan_stored(
        &self,
        range: Range<'_>,
        mut row: impl FnMut(&[u8], &[u8], Encoding) -> bool,
    ) -> Result<(), StoreError> {
        let family = range.family;
        self.inner.scan(range, &mut |key, record| {
            if is_exempt(family, key, record) {
                return Ok(true);
            }
            let (encoding, payload) = verify(family, key, record)?;
            Ok(row(key, payload, encoding))
        })
    }

    /// Seals the rows under `keys` that are still plain. No other write can come between reading a
    /// row and replacing it, so a deleted or overwritten value never comes back. The outer error is
    /// that of a read, and the inner one that of the write.
    pub(crate) fn seal_rows(
        &self,
        family: Family,
        keys: &[Vec<u8>],
    ) -> Result<Result<Written, StoreError>, StoreError> {
        let cipher = self.keyring.cipher().expect("encryption has begun");
        let _exclusive = self.writes.write().expect("no panic while held");
        let mut batch = self.inner.batch();
        for key in keys {
            if let Some(record) = self.inner.get(family, key)?
                && let (Encoding::Plain, value) = verify(family, key, &record)?
            {
                let sealed = cipher.seal(family, key, value);
                batch.put(family, key, &Encoding::Sealed.frame(&[&sealed]));
            }
        }
        Ok(batch.write(WhenStalled::Wait))
    }
}

struct SealedBatch<'a> {
    inner: Box<dyn Batch + 'a>,
    cipher: &'a Cipher,
    writes: &'a RwLock<()>,
}

impl SealedBatch<'_> {
    /// Turns a plain frame into a sealed one. A row without a value stays empty.
    fn seal(&self, family: Family, key: &[u8], record: &[u8]) -> Vec<u8> {
        let seal = |value| Encoding::Sealed.frame(&[&self.cipher.seal(family, key, value)]);
        unverified(record).map(seal).unwrap_or_default()
    }
}

impl Batch for SealedBatch<'_> {
    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        if Encoding::OwnKey.is_of(value) {
            return self.inner.put(family, key, value);
        }
        let sealed = self.seal(family, key, value);
        self.inner.put(family, key, &sealed);
    }
    fn put_transient(&mut self, family: Family, key: &[u8], value: &[u8]) {
        let sealed = self.seal(family, key, value);
        self.inner.put_transient(family, key, &sealed);
    }
    fn put_body(&mut self, key: &[u8], payload: Payload) {
        if payload.encoding == Encoding::OwnKey {
            return self.inner.put_body(key, payload);
        }
        let sealed = Payload { encoding: Encoding::Sealed, bytes: self.cipher.seal(BODY, key, &payload.bytes).into() };
        self.inner.put_body(key, sealed);
    }
    fn delete(&mut self, family: Family, key: &[u8]) {
        self.inner.delete(family, key);
    }
    fn delete_range(&mut self, family: Family, from: &[u8], to: &[u8]) {
        self.inner.delete_range(family, from, to);
    }
    fn write(self: Box<Self>, when_stalled: WhenStalled) -> Result<Written, StoreError> {
        let _shared = match (self.writes.try_read(), when_stalled) {
            (Ok(shared), _) => shared,
            (Err(_), WhenStalled::Return) => return Ok(Written::Stalled),
            (Err(_), WhenStalled::Wait) => self.writes.read().expect("no panic while held"),
        };
        self.inner.write(when_stalled)
    }
}
