//! Restoring the idempotency keys, so that a client's retry gets its original answer. They follow the
//! messages, because a key confirms that its message is durable.
use super::{RestoreJob, session::Session};
use crate::{commands::operate::backup::input_file::InputFile, connect::leaders::AttemptError};
use sealane_backup::{Archive, Row, Scan, Table, may_be_home};
use sealane_types::MessageId;
use sealane_wire::v1::{self, restore_frame::Frame};
use std::mem::take;

/// Maximum number of keys per frame.
const MAX_KEYS_PER_FRAME: usize = 2_000;

/// The messages of a shard that have an idempotency key.
pub(super) struct KeyedMessages {
    index: Scan,
    next: Option<Row>,
    /// Whether there are keys, but no index of them, as in an older salvage. Any message may then have one.
    lacks_index: bool,
}

impl KeyedMessages {
    pub(super) fn new(archive: &mut Archive<InputFile>, shard: u32) -> anyhow::Result<Self> {
        let mut keys = archive.scan(shard, Some(Table::Idempotency), b"")?;
        let has_keys = keys.next(archive)?.is_some();
        let mut index = archive.scan(shard, Some(Table::IdempotencyIndex), b"")?;
        let next = index.next(archive)?;
        let lacks_index = has_keys && next.is_none();
        Ok(Self { index, next, lacks_index })
    }

    /// Returns whether a message has a key. The ids must ascend from call to call.
    pub(super) fn contains(&mut self, archive: &mut Archive<InputFile>, id: MessageId) -> anyhow::Result<bool> {
        let id = id.as_bytes().as_slice();
        while self.next.as_ref().is_some_and(|row| row.key.as_ref() < id) {
            self.next = self.index.next(archive)?;
        }
        Ok(self.lacks_index || self.next.as_ref().is_some_and(|row| row.key == id))
    }
}

fn next_key(rows: &mut Scan, archive: &mut Archive<InputFile>) -> anyhow::Result<Option<v1::RestoredKey>> {
    let Some(row) = rows.next(archive)? else {
        return Ok(None);
    };
    Ok(Some(v1::RestoredKey { record: Some(row.decode()?), digest: row.key.to_vec().into() }))
}

/// Adds a key to the frame for `shard`, and returns whether that is full.
fn add(frame: &mut v1::RestoredFates, shard: u32, key: v1::RestoredKey) -> bool {
    let id = key.record.as_ref().map(|r| MessageId::from_slice(&r.id));
    match id {
        Some(Ok(id)) if id.shard().get() != shard => frame.moved_keys.push(key),
        _ => frame.keys.push(key),
    }
    frame.keys.len() + frame.moved_keys.len() >= MAX_KEYS_PER_FRAME
}

/// Sends a shard the keys that it had.
pub(super) async fn send(
    session: &mut Session,
    archive: &mut Archive<InputFile>,
    shard: u32,
) -> Result<(), AttemptError> {
    let rows = archive.scan(shard, Some(Table::Idempotency), b"");
    let mut rows = rows.map_err(anyhow::Error::from)?;
    let mut frame = v1::RestoredFates::default();
    while let Some(key) = next_key(&mut rows, archive)? {
        if add(&mut frame, shard, key) {
            session.send(Frame::Fates(take(&mut frame))).await?;
        }
    }
    if frame != v1::RestoredFates::default() {
        session.send(Frame::Fates(frame)).await?;
    }
    Ok(())
}

impl RestoreJob {
    /// Copies each key to where relays will look for it among `shards` shards, if those are more than before.
    pub(super) async fn move_keys(&self, shards: u32) -> anyhow::Result<()> {
        let before = self.catalog.header.shards;
        let mut archive = self.archive();
        if shards == before {
            return Ok(());
        }
        let mut frames: Vec<_> = (1..=shards).map(|to| (to, v1::RestoredFates::default())).collect();
        for from in 1..=before {
            let mut rows = archive.scan(from, Some(Table::Idempotency), b"")?;
            while let Some(key) = next_key(&mut rows, &mut archive)? {
                for (to, frame) in &mut frames {
                    let is_home = *to != from && may_be_home(&key, (from, before), (*to, shards));
                    if is_home && add(frame, *to, key.clone()) {
                        self.send_keys(*to, take(frame)).await?;
                    }
                }
            }
        }
        for (to, frame) in frames {
            if frame != v1::RestoredFates::default() {
                self.send_keys(to, frame).await?;
            }
        }
        Ok(())
    }

    async fn send_keys(&self, shard: u32, frame: v1::RestoredFates) -> anyhow::Result<()> {
        let attempt = async |channel| {
            let mut session = self.session(channel, shard).await?;
            session.send(Frame::Fates(frame.clone())).await?;
            session.wait_for_acknowledgements().await
        };
        self.nodes.at_leader(&format!("shard {shard}"), attempt).await
    }
}
