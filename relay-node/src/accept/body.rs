//! The content of a message between the client and the queue, and the memory that it takes.
//!
//! ```text
//!  write ─▶ staging (only while a check needs the header or the body) ─▶ buffer ─▶ submit
//! ```
//!
//! A message of up to 2 MiB stays in memory and is sent to the queue with its envelope. A longer
//! one is uploaded in pieces of 1 MiB, whose memory is freed when the queue acknowledges them, so a
//! streaming message takes about 3 MiB at most. Memory is reserved before reading from the client.
//! A message that cannot get more within 100 ms uploads what it has as a shorter piece, so that
//! messages with half-filled buffers cannot deadlock. A slow message does the same.
mod budget;
mod replacement;
mod requests;
mod staging;

pub(super) use budget::{Budget, INITIAL_CAPACITY};
pub(super) use replacement::ReplacementMemory;
pub(crate) use requests::RequestMemory;
pub(super) use staging::Staged;

use super::{
    IdempotencyKey, Refused,
    checks::Needs,
    header::{Prefix, Summary},
    submit::{Enqueue, Submitted, WholeMessage},
};
use crate::memory::budget::Reservation;
use budget::{Buffer, Piece};
use bytes::{Buf, Bytes};
use sealane_types::{CHUNK_SIZE, MessageId};
use sealane_wire::v1;
use staging::{Pushed, Staging};
use std::{mem, sync::Arc, time::Duration};

/// The buffer grows when fewer bytes than this are free in it.
const MIN_ROOM: usize = 4 << 10;
/// A partial piece is sent when no more memory is available within this time.
const GROW_TIMEOUT: Duration = Duration::from_millis(100);
/// A partial piece is sent when its buffer has not grown for this long.
const SLOW_TIMEOUT: Duration = Duration::from_secs(5);

/// The content of one message, preceded by the header fields that we add.
#[derive(Debug)]
pub(super) struct Body {
    budget: Arc<Budget>,
    summary: Summary,
    prefix: Prefix,
    /// Content that checks have yet to see. `None` while the message streams.
    staging: Option<Staging>,
    /// The first piece, kept in memory while the second one fills. If the message ends in the
    /// second piece, both are sent with the envelope.
    first: Option<Buffer>,
    /// The piece that is being filled.
    buffer: Buffer,
    /// The size so far in bytes, including the prefix and excluding staged content.
    size: u64,
    enqueue: Enqueue,
}

impl Body {
    /// Reserves the initial buffer, and writes `prefix` into it. `needs` is the most that any check
    /// needs of the content.
    pub(super) async fn new(
        budget: Arc<Budget>,
        summary: Summary,
        enqueue: Enqueue,
        prefix: Prefix,
        needs: Needs,
    ) -> Result<Self, Refused> {
        let mut buffer = Buffer::initial(budget.reserve(INITIAL_CAPACITY).await?);
        buffer.bytes.extend_from_slice(prefix.text());
        Ok(Self {
            budget,
            summary,
            prefix,
            staging: Staging::new(needs),
            first: None,
            size: buffer.bytes.len() as u64,
            buffer,
            enqueue,
        })
    }

    pub(super) fn id(&self) -> MessageId {
        self.enqueue.id()
    }

    /// Returns the size so far in bytes, including the fields that we add and excluding staged
    /// content.
    pub(super) fn size(&self) -> u64 {
        self.size
    }

    pub(super) fn summary(&self) -> &Summary {
        &self.summary
    }

    pub(super) fn prefix(&self) -> &Prefix {
        &self.prefix
    }

    /// Returns the value of the Message-ID field, whether the client wrote it or we did.
    pub(super) fn message_id_field(&self) -> String {
        match self.prefix.added_message_id() {
            Some(added) => added.to_owned(),
            None => self.summary.fields.message_id(),
        }
    }

    /// Waits for memory, and returns how many bytes may be read from the client now.
    pub(super) async fn make_room(&mut self) -> Result<usize, Refused> {
        let capacity = self.buffer.capacity();
        if self.buffer.room() < MIN_ROOM && capacity < CHUNK_SIZE {
            let target = (capacity * 2).min(CHUNK_SIZE);
            let more = target - capacity;
            match self.budget.reserve_within(more, GROW_TIMEOUT).await {
                Ok(reservation) => self.buffer.grow(target, reservation),
                Err(_) => self.flush().await?,
            }
        }
        Ok(match self.buffer.room() {
            // A full piece is uploaded only when more bytes arrive, so allow a small read.
            0 => INITIAL_CAPACITY,
            room => room,
        })
    }

    /// Returns the time until [`Self::release`] should be called, or `None` if there is little
    /// memory to free. The latter ensures that every piece but the second has at least 12 KiB,
    /// however slowly the client sends.
    pub(super) fn release_timeout(&self) -> Option<Duration> {
        if let Some(staging) = &self.staging {
            return staging.yield_timeout();
        }
        let is_large = self.buffer.capacity() > INITIAL_CAPACITY || self.first.is_some();
        is_large.then(|| SLOW_TIMEOUT.saturating_sub(self.buffer.grown_at().elapsed()))
    }

    /// Frees the memory of a slow message by uploading its buffers. If this ends staging, returns
    /// the staged content as [`Self::write`] does.
    pub(super) async fn release(&mut self) -> Result<Option<Staged>, Refused> {
        let Some(staging) = &mut self.staging else {
            self.flush().await?;
            return Ok(None);
        };
        let must_yield = staging.must_yield(&self.budget)?;
        Ok(must_yield.then(|| self.take_staged()).flatten())
    }

    /// Updates the summary with the next bytes, and returns those that stay in the message.
    pub(super) fn scan(&mut self, bytes: Bytes) -> Bytes {
        self.summary.scan(bytes)
    }

    /// Takes the next bytes that [`Self::scan`] returned. If staging ends with them, returns the
    /// staged content, which the caller has to check and pass to [`Self::append_staged`].
    pub(super) async fn write(&mut self, bytes: Bytes) -> Result<Option<Staged>, Refused> {
        let Some(staging) = &mut self.staging else {
            self.append(bytes).await?;
            return Ok(None);
        };
        let has_header = self.summary.fields.is_over();
        let overflow = match staging.push(&bytes, has_header, &self.budget).await? {
            Pushed::Staged => return Ok(None),
            Pushed::Complete => Bytes::new(),
            Pushed::NoRoom => bytes,
        };
        Ok(self.staging.take().map(|staging| staging.end(overflow)))
    }

    /// Ends staging, and returns the content so far if it was staged.
    pub(super) fn take_staged(&mut self) -> Option<Staged> {
        self.staging.take().map(|staging| staging.end(Bytes::new()))
    }

    /// Appends staged content that has passed the checks. Returns the memory reservation that
    /// covered it.
    pub(super) async fn append_staged(&mut self, staged: Staged) -> Result<Option<Reservation>, Refused> {
        for bytes in staged.prepended {
            self.append(bytes).await?;
        }
        self.append(staged.bytes).await?;
        self.append(staged.overflow).await?;
        Ok(staged.reservation)
    }

    async fn append(&mut self, mut bytes: Bytes) -> Result<(), Refused> {
        self.size = self.size.saturating_add(bytes.len() as u64);
        while !bytes.is_empty() {
            if self.buffer.bytes.len() >= CHUNK_SIZE {
                self.next_piece().await?;
            }
            let length = bytes.len().min(CHUNK_SIZE - self.buffer.bytes.len());
            self.buffer.bytes.extend_from_slice(&bytes[..length]);
            bytes.advance(length);
        }
        Ok(())
    }

    /// Replaces the full buffer. The first piece stays here if there is memory for the second.
    async fn next_piece(&mut self) -> Result<(), Refused> {
        if !self.enqueue.has_begun()
            && self.first.is_none()
            && let Ok(reservation) = self.budget.reserve_within(INITIAL_CAPACITY, GROW_TIMEOUT).await
        {
            self.first = Some(mem::replace(&mut self.buffer, Buffer::initial(reservation)));
            return Ok(());
        }
        self.flush().await
    }

    /// Sends the buffered pieces to the queue, which frees their memory, and begins another piece.
    async fn flush(&mut self) -> Result<(), Refused> {
        let deadline = self.enqueue.deadline();
        self.settle_prefix(false);
        let last = mem::replace(&mut self.buffer, Buffer::empty());
        for buffer in self.first.take().into_iter().chain([last]) {
            let Piece { bytes, reservation } = buffer.into_piece();
            let prefix = &mut self.prefix;
            self.enqueue.send_piece(bytes, reservation, prefix, deadline).await?;
        }
        self.buffer = Buffer::initial(self.budget.reserve(INITIAL_CAPACITY).await?);
        Ok(())
    }

    /// Lets the prefix finalize our added header fields from the buffered pieces. Those pieces must
    /// be sent before the next call.
    fn settle_prefix(&mut self, is_complete: bool) {
        let (piece, rest) = match &mut self.first {
            Some(first) => (&mut first.bytes, &self.buffer.bytes[..]),
            None => (&mut self.buffer.bytes, &[][..]),
        };
        let fields = &self.summary.fields;
        let id = self.enqueue.id();
        self.size -= self.prefix.settle(piece, rest, fields, id, is_complete) as u64;
    }

    /// Frees all memory of a message that was refused.
    pub(super) fn discard(&mut self) {
        self.staging = None;
        self.first = None;
        self.buffer = Buffer::empty();
        self.enqueue.abandon();
    }

    /// Submits the complete message. `staged` is what [`Self::take_staged`] returned.
    pub(super) async fn submit(
        &mut self,
        staged: Option<Staged>,
        envelope: v1::Envelope,
        mut entry: v1::EntryRecord,
        key: Option<IdempotencyKey>,
    ) -> Result<Submitted, Refused> {
        if let Some(staged) = staged
            && let Some(reservation) = self.append_staged(staged).await?
            && !self.enqueue.has_begun()
        {
            // All of the staged content is still in memory.
            self.buffer.add_reservation(reservation);
        }
        self.settle_prefix(true);
        entry.message_id = self.message_id_field();
        let message = WholeMessage {
            envelope,
            entry,
            size: self.size,
            first: self.first.as_mut().map(Buffer::take_compact),
            last: self.buffer.take_compact(),
            key,
        };
        self.enqueue.finish(message, &mut self.prefix).await
    }
}
