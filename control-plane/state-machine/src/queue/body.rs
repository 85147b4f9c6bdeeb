//! Message bodies. A body is either inline in the enqueue's log entry, or uploaded in chunks before
//! it.
use crate::{
    backup::restore,
    queue::fates::{exists, fate},
    records::{insert, upload_key, uploads},
    step::{ApplyContext, HandlerResult, parse_id, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer, dedupe_record::Fate};
use sealane_types::{CHUNK_SIZE, MessageId};

/// Stores one chunk of a body ahead of its message's enqueue. This is idempotent.
pub(crate) fn chunk<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::BodyChunkOp) -> HandlerResult {
    let id = match parse_id(s, &o.id) {
        Ok(id) => id,
        Err(a) => return Ok((a, false)),
    };
    if u64::from(o.length) != s.body_len as u64 || s.body_len == 0 || s.body_len > CHUNK_SIZE {
        return Ok((refused("length", format!("says {}, the body has {}", o.length, s.body_len)), false));
    }
    let mut answer = Answer::Chunk(v1::ChunkStored {});
    match fate(s, id)?.map(|f| f.fate()) {
        // A message from a backup may overrule the abort. The sweep deletes chunks that none takes.
        Some(Fate::Aborted) if restore::is_unfinished(s.tables)? => answer = Answer::Aborted(v1::Aborted {}),
        Some(Fate::Aborted) => return Ok((Answer::Aborted(v1::Aborted {}), false)),
        // This is a late retry for a message that is already enqueued or finished.
        Some(_) => return Ok((Answer::Chunk(v1::ChunkStored {}), false)),
        None if exists(s, id)? => return Ok((Answer::Chunk(v1::ChunkStored {}), false)),
        None => {}
    }
    let key = upload_key(id, o.seq);
    if s.tables.get(Table::Upload, &key)?.is_some() {
        return Ok((answer, false));
    }
    let part = Some(v1::BodyPart { log_index: s.index, length: o.length });
    insert(s.tables, Table::Upload, &key, &v1::UploadRecord { part, at_ms: s.now });
    Ok((answer, true))
}

/// Returns the parts of a body of `size` bytes: this entry's inline body, or the `chunks` chunks
/// uploaded earlier. The flag says whether the entry's own body is now referenced.
pub(crate) fn take_body<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    size: u64,
    chunks: u32,
) -> Result<Result<(Vec<v1::BodyPart>, bool), Answer>, TableError> {
    if chunks > 0 {
        return Ok(assemble(s, id, size, chunks)?.map(|parts| (parts, false)));
    }
    let length = match inline_length(size, s.body_len) {
        Ok(length) => length,
        Err(a) => return Ok(Err(a)),
    };
    // If the relay uploaded chunks for this id and then sent the body inline, the sweep removes
    // them as an abandoned upload. Looking for them here would cost a scan per message.
    let part = v1::BodyPart { log_index: s.index, length };
    Ok(Ok((vec![part], length > 0)))
}

/// Validates an inline body against the declared `size` and the chunk size limit, and returns its
/// length in bytes.
pub(crate) fn inline_length(size: u64, body_len: usize) -> Result<u32, Answer> {
    match u32::try_from(body_len) {
        Ok(length) if body_len <= CHUNK_SIZE && size == u64::from(length) => Ok(length),
        _ if body_len <= CHUNK_SIZE => Err(refused("size", format!("says {size} bytes, the body has {body_len}"))),
        _ => Err(refused("size", format!("{body_len} bytes do not fit one entry"))),
    }
}

/// Turns the uploaded chunks into body parts, after checking that none is missing and that they add
/// up to `size`.
fn assemble<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    size: u64,
    chunks: u32,
) -> Result<Result<Vec<v1::BodyPart>, Answer>, TableError> {
    let pieces = uploads(s.tables, id)?;
    let mut parts = Vec::with_capacity(pieces.len());
    for (n, (key, piece)) in pieces.iter().enumerate() {
        let expected = upload_key(id, u32::try_from(n).unwrap_or(u32::MAX));
        match piece.part {
            Some(p) if key.as_ref() == expected => parts.push(p),
            _ => return Ok(Err(refused("chunks", format!("piece {n} is missing")))),
        }
    }
    let stored: u64 = parts.iter().map(|p| u64::from(p.length)).sum();
    if parts.len() as u64 != u64::from(chunks) {
        return Ok(Err(refused("chunks", format!("{chunks} announced, {} stored", parts.len()))));
    }
    if stored != size {
        return Ok(Err(refused("size", format!("says {size} bytes, the pieces have {stored}"))));
    }
    for (key, _) in pieces {
        s.tables.delete(Table::Upload, &key);
    }
    Ok(Ok(parts))
}

/// Deletes the uploaded chunks of a message id, and releases their bodies.
pub(crate) fn drop_uploads<T: WriteTables>(s: &mut ApplyContext<'_, T>, id: MessageId) -> Result<(), TableError> {
    for (key, piece) in uploads(s.tables, id)? {
        s.tables.delete(Table::Upload, &key);
        if let Some(p) = piece.part {
            s.tables.release_body(p.log_index);
        }
    }
    Ok(())
}
