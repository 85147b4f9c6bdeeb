//! Restoring the queued mail of the shards.
use super::{
    RestoreJob,
    keys::{self, KeyedMessages},
    session::Session,
};
use crate::{
    commands::operate::backup::{input_file::InputFile, summary::Progress},
    connect::leaders::AttemptError,
};
use bytes::Bytes;
use futures_util::{StreamExt, stream::FuturesUnordered};
use sealane_backup::{Archive, Message, Table};
use sealane_types::MessageId;
use sealane_wire::v1::{self, dedupe_record::Fate, restore_frame::Frame, restore_record::State};
use std::time::Duration;

/// Maximum number of finished message ids per frame.
const MAX_FINISHED_IDS_PER_FRAME: usize = 5_000;
/// Age in milliseconds beyond which a finished id is not restored, because no relay will retry it
/// (see sealane-state-machine).
const DEDUPE_WINDOW_MS: u64 = 2 * 3_600_000;

impl RestoreJob {
    /// Restores the messages of all shards concurrently, showing progress.
    pub(super) async fn restore_shards(&self, shards: u32, messages: u64) -> anyhow::Result<()> {
        let mut progress = Progress::new();
        let mut ticks = tokio::time::interval(Duration::from_millis(200));
        let mut parts: FuturesUnordered<_> = (1..=shards).map(|shard| self.shard(shard)).collect();
        loop {
            tokio::select! {
                part = parts.next() => match part {
                    Some(done) => done?,
                    None => return Ok(()),
                },
                _ = ticks.tick() => {
                    progress.show(|| format!("restoring: {} of {messages} messages", self.done.get()));
                }
            }
        }
    }

    async fn shard(&self, shard: u32) -> anyhow::Result<()> {
        // How many of this shard's messages are already included in `done`.
        let mut counted = 0;
        let at = format!("shard {shard}");
        let attempt = async |channel| {
            let mut session = self.session(channel, shard).await?;
            let before = session.record.last.clone();
            let ended = self.send(&mut session, shard).await;
            self.done.set(self.done.get() - counted + session.record.messages);
            counted = session.record.messages;
            ended.map_err(|stop| if session.record.last == before { stop } else { stop.progressed() })
        };
        self.nodes.at_leader(&at, attempt).await
    }

    /// Sends the shard's remaining messages, starting after the last one that it already has.
    async fn send(&self, session: &mut Session, shard: u32) -> Result<(), AttemptError> {
        if session.record.state() == State::Restored {
            return Ok(());
        }
        let mut after = Bytes::new();
        if shard <= self.catalog.header.shards {
            let mut archive = self.archive();
            let last = session.record.last.clone();
            if last.is_empty() {
                send_dedupe_records(session, &mut archive, shard).await?;
            }
            let mut messages = archive.messages(shard).map_err(anyhow::Error::from)?;
            let mut keyed = KeyedMessages::new(&mut archive, shard)?;
            while let Some(mut m) = messages.next(&mut archive).map_err(anyhow::Error::from)? {
                // The backup has no code. If it has books and events, the shard takes the mail out of them.
                if m.record.has_pickup_code() && !self.catalog.header.all_records {
                    continue;
                }
                let id = Bytes::copy_from_slice(m.id.as_bytes());
                if id > last {
                    // After the backup, a retry may have been acknowledged with this id.
                    m.record.kept |= keyed.contains(&mut archive, m.id)?;
                    message(session, &mut archive, m, after).await?;
                }
                after = id;
            }
            keys::send(session, &mut archive, shard).await?;
        }
        session.send(Frame::Close(v1::RestoreClose { after })).await?;
        session.wait_for_acknowledgements().await
    }
}

/// Restores the deduplication records of recently finished messages, so that a repeated enqueue
/// gets its original answer.
async fn send_dedupe_records(
    session: &mut Session,
    archive: &mut Archive<InputFile>,
    shard: u32,
) -> Result<(), AttemptError> {
    let oldest = crate::output::now_ms().saturating_sub(DEDUPE_WINDOW_MS);
    let mut rows = archive.scan(shard, Some(Table::Dedupe), b"").map_err(anyhow::Error::from)?;
    let mut batch = v1::RestoredFates::default();
    while let Some(row) = rows.next(archive).map_err(anyhow::Error::from)? {
        let id = MessageId::from_slice(&row.key).map_err(anyhow::Error::from)?;
        if id.time_ms() < oldest {
            continue;
        }
        let fate: v1::DedupeRecord = row.decode().map_err(anyhow::Error::from)?;
        let list = match fate.fate() {
            Fate::Aborted => &mut batch.aborted,
            _ => &mut batch.finished,
        };
        list.push(Bytes::copy_from_slice(&row.key));
        if batch.aborted.len() + batch.finished.len() >= MAX_FINISHED_IDS_PER_FRAME {
            session.send(Frame::Fates(std::mem::take(&mut batch))).await?;
        }
    }
    if batch != v1::RestoredFates::default() {
        session.send(Frame::Fates(batch)).await?;
    }
    Ok(())
}

/// Sends one message. A single-chunk body travels in the same frame, and a larger one goes ahead in
/// its original chunks.
async fn message(
    session: &mut Session,
    archive: &mut Archive<InputFile>,
    mut m: Message,
    after: Bytes,
) -> Result<(), AttemptError> {
    if !session.record.hold.is_empty() {
        m.record.mark_held_by_recovery(&mut m.recipients);
    }
    let parts = m.parts();
    let id = Bytes::copy_from_slice(m.id.as_bytes());
    let mut read_chunk = |part| archive.read_chunk(m.id, part).map_err(anyhow::Error::from);
    let mut chunks = 0;
    let mut body = Bytes::new();
    if let [only] = parts.as_slice() {
        body = read_chunk(only)?;
    } else {
        for (part, seq) in parts.iter().zip(0..) {
            chunks = seq + 1;
            let chunk = v1::RestoreChunk { id: id.clone(), seq, data: read_chunk(part)? };
            session.send(Frame::Chunk(chunk)).await?;
        }
    }
    let message = v1::RestoredMessage {
        id,
        after,
        record: Some(v1::MessageRecord { body: Vec::new(), ..m.record }),
        recipients: m.recipients,
        chunks,
    };
    let frame = v1::RestoreMessage { message: Some(message), body };
    session.send(Frame::Message(frame)).await
}
