//! Converting the rows that a volume already has, while it is in use.
use crate::{
    core::Core,
    encryption::SealedEngine,
    engine::{Encoding, Erasure, ErasureScope, Family, Range, Written},
    error::StoreError,
    layout::{BODY, FAMILIES, Key, SM, sm_key},
};
use sealane_state_machine::Table;
use sealane_types::GroupId;
use std::{collections::VecDeque, sync::Arc};

/// Approximate number of bytes that one step of a conversion reads. Other writes wait while they
/// are replaced.
const STEP_BYTES: usize = 256 << 10;
/// Maximum number of rows that one step replaces.
const STEP_ROWS: usize = 1000;

/// The form into which rows are converted.
#[derive(Debug)]
enum Target {
    Sealed(Arc<SealedEngine>),
    Erasable,
}

/// The keys `from..to` of a column family.
#[derive(Debug)]
struct KeyRange {
    family: Family,
    from: Key,
    to: Key,
}

impl KeyRange {
    fn whole(family: Family) -> Self {
        let from = Key::new();
        let to = Key::from_slice(&[u8::MAX; 32]);
        Self { family, from, to }
    }
}

/// One incremental pass that seals all plain values, or gives all rows the erasable layout. After a
/// restart it begins again, and skips what is converted.
#[derive(Debug)]
pub struct Conversion {
    core: Arc<Core>,
    target: Target,
    /// The keys that no step has read yet.
    remaining: VecDeque<KeyRange>,
}

impl Conversion {
    pub(crate) fn to_sealed(core: Arc<Core>, sealed: Arc<SealedEngine>) -> Self {
        Self { core, target: Target::Sealed(sealed), remaining: FAMILIES.map(KeyRange::whole).into() }
    }

    /// Begins a pass over the personal rows and the bodies of the groups up to number `shards`.
    pub(crate) fn to_erasable(core: Arc<Core>, shards: u32) -> Self {
        let mut remaining = VecDeque::new();
        for group in (0..=shards).map(GroupId) {
            let personal = Table::ALL.into_iter().filter(|t| t.public_key_bytes().is_some());
            remaining.extend(personal.map(|table| KeyRange {
                family: SM,
                from: sm_key(group, table as u8, b""),
                to: sm_key(group, table as u8 + 1, b""),
            }));
        }
        remaining.push_back(KeyRange::whole(BODY));
        Self { core, target: Target::Erasable, remaining }
    }

    /// Converts the next part of the database and returns its size in bytes, or `None` when the
    /// pass is complete. If the database is busy, the next step repeats this part.
    pub fn next_step(&mut self) -> Result<Option<u64>, StoreError> {
        let Some(KeyRange { family, from, to }) = self.remaining.front_mut() else {
            return Ok(None);
        };
        let core = &self.core;
        let family = *family;
        core.syncer.check()?;
        let range = Range { family, from, to, cache: false };
        let mut old = Vec::new();
        let mut bytes = 0;
        let mut next = None;
        let mut note = |key: &[u8], value: &[u8], is_old: bool| {
            bytes += key.len() + value.len();
            old.extend(is_old.then(|| key.to_vec()));
            if bytes >= STEP_BYTES || old.len() >= STEP_ROWS {
                next = Some(Key::from_vec([key, &[0]].concat()));
            }
            next.is_none()
        };
        core.check_read(match &self.target {
            Target::Sealed(sealed) => {
                sealed.scan_stored(range, |key, payload, encoding| note(key, payload, encoding == Encoding::Plain))
            }
            Target::Erasable => core
                .erasable
                .inner()
                .scan(range, &mut |key, record| Ok(note(key, record, Encoding::Plain.is_of(record)))),
        })?;
        if !old.is_empty() {
            let written = core.check_read(match &self.target {
                Target::Sealed(sealed) => sealed.seal_rows(family, &old),
                Target::Erasable => core.erasable.convert_rows(family, &old),
            })?;
            if matches!(written, Ok(Written::Stalled)) {
                return Ok(Some(bytes as u64));
            }
            core.or_poison(written.map(drop))?;
            core.sync()?;
        }
        match next {
            Some(next) => *from = next,
            None => drop(self.remaining.pop_front()),
        }
        Ok(Some(bytes as u64))
    }

    /// Runs the remaining steps, and erases the old forms from the files with about `bytes` bytes of
    /// temporary space. If that is done, marks the volume as completely converted.
    pub fn finish(&mut self, bytes: u64) -> Result<Erasure, StoreError> {
        while self.next_step()?.is_some() {}
        let scope = match self.target {
            Target::Sealed(_) => ErasureScope::AllValues,
            Target::Erasable => ErasureScope::AllValuesAndKeys,
        };
        let erasure = self.core.engine.erase(scope, bytes)?;
        if erasure == Erasure::Done {
            self.core.sync()?;
            match &self.target {
                Target::Sealed(sealed) => sealed.keyring.complete()?,
                Target::Erasable => self.core.or_poison(self.core.erasable.complete())?,
            }
        }
        Ok(erasure)
    }
}
