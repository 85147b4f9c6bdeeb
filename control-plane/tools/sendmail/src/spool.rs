//! The spool: a file for each message, and an index in memory that says whose it is and when it is due.
//!
//! All methods block. The service calls them through [`SharedSpool`].
mod file;
mod folder;
mod shares;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use crate::{
    config::Limits,
    envelope::{Envelope, Message, Origin, SpoolId, Uid},
    failure::{Exit, Failure},
    protocol::{Listed, Others, Selection},
};
use folder::Folder;
use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

/// The wait after the first failed attempt. It doubles up to `limits.retryInterval`.
const FIRST_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Entry {
    /// The envelope, or `None` if the file could not be read when the spool was opened.
    envelope: Option<Envelope>,
    /// The size of the file in bytes.
    size: u64,
    /// When the next attempt is due, if any recipient is pending.
    due: Instant,
    /// How long the message has last been deferred for.
    wait: Duration,
    reason: Option<String>,
}

impl Entry {
    fn new(envelope: Option<Envelope>, size: u64, now: Instant) -> Self {
        Self { envelope, size, due: now, wait: Duration::ZERO, reason: None }
    }

    fn owner(&self) -> Option<Uid> {
        self.envelope.as_ref().map(|envelope| envelope.owner.uid)
    }

    fn is_visible_to(&self, caller: Uid) -> bool {
        caller == Uid::ROOT || self.owner() == Some(caller)
    }

    fn is_pending(&self) -> bool {
        self.envelope.as_ref().is_some_and(|envelope| !envelope.pending.is_empty())
    }
}

#[derive(Debug)]
pub(crate) struct Spool {
    folder: Folder,
    limits: Limits,
    entries: BTreeMap<SpoolId, Entry>,
}

impl Spool {
    /// Opens and locks the folder. A file that cannot be read stays there, and root sees it in the listing.
    pub(crate) fn open(path: &Path, limits: Limits, now: Instant) -> io::Result<Self> {
        let folder = Folder::open(path)?;
        let mut entries = BTreeMap::new();
        for (id, size) in folder.scan()? {
            let mut entry = Entry::new(None, size, now);
            match folder.read(id) {
                Ok(message) => entry.envelope = Some(message.envelope),
                Err(error) => {
                    tracing::error!(%id, %error, "a file in the spool cannot be read");
                    entry.reason = Some(error.to_string());
                }
            }
            entries.insert(id, entry);
        }
        Ok(Self { folder, limits, entries })
    }

    /// Returns what was last given to [`Self::save_notices`], or nothing.
    pub(crate) fn saved_notices(&self) -> Vec<u8> {
        self.folder.read_notices().unwrap_or_default()
    }

    pub(crate) fn save_notices(&self, state: &[u8]) -> io::Result<()> {
        self.folder.write_notices(state)
    }

    /// Adds a message if its owner's share has room. When this returns, the message survives a power loss. It replaces an
    /// uncomposed message with this id.
    pub(crate) fn add(&mut self, id: SpoolId, message: &Message, now: Instant) -> Result<(), Failure> {
        let bytes = file::encode(message);
        let size = bytes.len() as u64;
        let owner = message.envelope.owner.uid;
        let own = self.entries.iter().filter(|(other, entry)| **other != id && entry.owner() == Some(owner));
        let own = own.filter_map(|(_, entry)| Some((entry.envelope.as_ref()?, entry.size)));
        shares::admit(&self.limits, own, (&message.envelope, size))?;
        if let Err(error) = self.folder.write(id, &bytes) {
            // If only the last sync has failed, the file is there, and would be sent after a restart.
            if !self.entries.contains_key(&id) {
                let _ = self.folder.remove(id);
            }
            return Err(unusable(&error));
        }
        let entry = Entry::new(Some(message.envelope.clone()), size, now);
        self.entries.insert(id, entry);
        Ok(())
    }

    /// Returns the envelopes of the messages whose files could be read.
    pub(crate) fn envelopes(&self) -> impl Iterator<Item = (SpoolId, &Envelope)> {
        self.entries.iter().filter_map(|(id, entry)| Some((*id, entry.envelope.as_ref()?)))
    }

    /// Whether the message `id` is there, and nobody has composed it yet.
    pub(crate) fn is_uncomposed(&self, id: SpoolId) -> bool {
        self.entries.get(&id).and_then(|entry| entry.envelope.as_ref()).is_some_and(|e| e.uncomposed.is_some())
    }

    /// Returns the messages of this `origin` that are due: the oldest of each account, then the second of each, and so on. So the
    /// backlog of one account does not delay the others.
    pub(crate) fn due(&self, origin: Origin, now: Instant) -> Vec<SpoolId> {
        let mut due: Vec<_> = self
            .entries
            .iter()
            .filter(|(_, entry)| entry.is_pending() && entry.due <= now)
            .filter_map(|(id, e)| {
                e.envelope.as_ref().filter(|e| e.origin == origin).map(|e| (e.arrived_s, e.owner.uid.0, *id))
            })
            .collect();
        due.sort_unstable();
        let mut turns = BTreeMap::<u32, usize>::new();
        let mut turn = |owner| *turns.entry(owner).and_modify(|n| *n += 1).or_default();
        let mut due: Vec<_> = due.into_iter().map(|(_, owner, id)| (turn(owner), id)).collect();
        due.sort_by_key(|(turn, _)| *turn);
        due.into_iter().map(|(_, id)| id).collect()
    }

    pub(crate) fn next_due(&self) -> Option<Instant> {
        let pending = self.entries.values().filter(|entry| entry.is_pending());
        pending.map(|entry| entry.due).min()
    }

    /// Reads a message with its present envelope. Returns `None` if it has been deleted.
    pub(crate) fn read(&self, id: SpoolId) -> io::Result<Option<Message>> {
        let Some(entry) = self.entries.get(&id) else {
            return Ok(None);
        };
        let mut message = self.folder.read(id)?;
        if let Some(envelope) = &entry.envelope {
            message.envelope = envelope.clone();
        }
        Ok(Some(message))
    }

    /// Changes the envelope of a message, and removes the message if no recipient is left. Returns `None` if it has
    /// been deleted.
    ///
    /// The index changes even if the file cannot, so that a full disk does not make us send a message again and again.
    pub(crate) fn change<T>(&mut self, id: SpoolId, change: impl FnOnce(&mut Envelope) -> T) -> Option<T> {
        let envelope = self.entries.get_mut(&id)?.envelope.as_mut()?;
        let before = envelope.clone();
        let result = change(envelope);
        let stored = if envelope.pending.is_empty() && envelope.refused.is_empty() {
            self.entries.remove(&id);
            self.folder.remove(id)
        } else if *envelope != before {
            self.rewrite(id)
        } else {
            Ok(())
        };
        if let Err(error) = stored {
            tracing::error!(%id, %error, "a file in the spool cannot be updated");
        }
        Some(result)
    }

    fn rewrite(&mut self, id: SpoolId) -> io::Result<()> {
        let (Some(message), Some(entry)) = (self.read(id)?, self.entries.get_mut(&id)) else {
            return Ok(());
        };
        let bytes = file::encode(&message);
        entry.size = bytes.len() as u64;
        self.folder.write(id, &bytes)
    }

    /// Schedules the next attempt for a message. Returns whether the reason is new.
    pub(crate) fn defer(&mut self, id: SpoolId, reason: &str, now: Instant) -> bool {
        let Some(entry) = self.entries.get_mut(&id) else {
            return false;
        };
        entry.wait = (entry.wait * 2).max(FIRST_WAIT).min(self.limits.retry_interval.0);
        entry.due = now + entry.wait;
        entry.reason.replace(reason.to_owned()).as_deref() != Some(reason)
    }

    /// Returns the messages that `caller` may see, oldest first.
    pub(crate) fn list(&self, caller: Uid) -> Vec<Listed> {
        let visible = self.entries.iter().filter(|(_, e)| e.is_visible_to(caller));
        let mut listed: Vec<Listed> = visible
            .map(|(id, entry)| Listed {
                id: *id,
                size: entry.size,
                envelope: entry.envelope.clone().map(|envelope| Envelope { uncomposed: None, ..envelope }),
                reason: entry.reason.clone(),
            })
            .collect();
        listed.sort_by_key(|listed| listed.envelope.as_ref().map(|e| e.arrived_s));
        listed
    }

    pub(crate) fn others(&self, caller: Uid) -> Others {
        let hidden = || self.entries.values().filter(|entry| !entry.is_visible_to(caller));
        Others {
            messages: hidden().count(),
            bytes: hidden().map(|entry| entry.size).sum(),
            refused: hidden().filter(|entry| entry.envelope.as_ref().is_none_or(|e| !e.refused.is_empty())).count(),
            oldest_s: hidden().filter_map(|entry| Some(entry.envelope.as_ref()?.arrived_s)).min(),
        }
    }

    /// Returns the selected messages. Another account's message gets the same error as one that does not exist.
    pub(crate) fn select(&self, caller: Uid, selection: Selection) -> Result<Vec<SpoolId>, Failure> {
        let visible = self.entries.iter().filter(|(_, e)| e.is_visible_to(caller));
        let selected = visible.filter(|(id, entry)| match selection {
            Selection::One(wanted) => **id == wanted,
            Selection::Refused => entry.envelope.as_ref().is_some_and(|e| !e.refused.is_empty()),
        });
        let ids: Vec<SpoolId> = selected.map(|(id, _)| *id).collect();
        match selection {
            Selection::One(id) if ids.is_empty() => {
                Err(Exit::NoInput.because(format!("you have no message {id} in the spool")))
            }
            _ => Ok(ids),
        }
    }

    pub(crate) fn show(&self, caller: Uid, id: SpoolId) -> Result<Vec<u8>, Failure> {
        self.select(caller, Selection::One(id))?;
        let message = self.folder.read(id).map_err(|error| unusable(&error))?;
        Ok(message.content)
    }

    pub(crate) fn flush(&mut self, caller: Uid, now: Instant) {
        let visible = self.entries.values_mut().filter(|e| e.is_visible_to(caller));
        visible.for_each(|entry| entry.due = now);
    }

    /// Makes a composed message due, for its refused recipients too. Returns whether any of them remains refused.
    pub(crate) fn retry(&mut self, id: SpoolId, origin: Origin, now: Instant) -> bool {
        self.entries.entry(id).and_modify(|entry| entry.due = now);
        let retried = self.change(id, |envelope| {
            envelope.origin = origin;
            envelope.retry();
            !envelope.refused.is_empty()
        });
        retried.unwrap_or(false)
    }

    pub(crate) fn delete(&mut self, caller: Uid, selection: Selection) -> Result<(), Failure> {
        let mut faults = Vec::new();
        for id in self.select(caller, selection)? {
            match self.folder.remove(id) {
                Ok(()) => {
                    self.entries.remove(&id);
                    tracing::info!(%id, by_uid = caller.0, "message deleted");
                }
                Err(error) => faults.push((id, unusable(&error))),
            }
        }
        Failure::of_several(&faults)
    }
}

pub(crate) fn unusable(error: &io::Error) -> Failure {
    Exit::TempFail.because(format!("the spool: {error}"))
}

/// A handle through which tasks use the spool, one at a time and off the async workers.
#[derive(Debug, Clone)]
pub(crate) struct SharedSpool(Arc<Mutex<Spool>>);

impl SharedSpool {
    pub(crate) fn new(spool: Spool) -> Self {
        Self(Arc::new(Mutex::new(spool)))
    }

    /// # Cancel safety
    /// `work` runs to its end even if this is cancelled.
    pub(crate) async fn with<T: Send + 'static>(&self, work: impl FnOnce(&mut Spool) -> T + Send + 'static) -> T {
        let spool = self.0.clone();
        blocking(move || work(&mut spool.lock().unwrap_or_else(PoisonError::into_inner))).await
    }
}

/// Runs `work` on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let finished = tokio::task::spawn_blocking(work).await;
    finished.expect("a panic aborts the process, and the runtime outlives its tasks")
}
