//! The BDAT command (RFC 3030), which sends content in chunks of a declared length.
use super::{DriverRequest, ServerSession, State};
use crate::server::{Action, chunk::Chunk};
use bytes::Bytes;
use sealane_types::Reply;

impl ServerSession {
    pub(super) fn begin_chunk(&mut self, argument: &str) {
        let Some(chunk) = Chunk::parse(argument) else {
            // The length of the data that follows is unknown, and the data must not be parsed as
            // commands, so close the connection.
            self.send_reply(501, (5, 5, 4), "Syntax: BDAT length [LAST], closing");
            return self.close();
        };
        if self.unauthenticated() {
            let r = Reply::new(530, (5, 7, 0), "Authentication required");
            return self.refuse_chunk(chunk, &r);
        }
        if let Some(r) = self.lacks_recipients() {
            return self.refuse_chunk(chunk, &r);
        }
        if self.size.saturating_add(chunk.length) > self.config.max_size {
            let r = Reply::new(552, (5, 3, 4), "Message size exceeds the limit");
            return self.refuse_chunk(chunk, &r);
        }
        if self.chunks.is_some() {
            self.state = State::Chunk(chunk);
        } else {
            self.push(Action::BeginData);
            self.state = State::Waiting(DriverRequest::Chunk(chunk));
        }
    }

    /// Rejects a chunk, skips its bytes and aborts the transaction. Chunks that are pipelined after
    /// it then fail too, since the message is incomplete without it.
    pub(super) fn refuse_chunk(&mut self, chunk: Chunk, r: &Reply) {
        self.state = State::Skip(chunk.left);
        if self.chunks.is_some() {
            self.abort_content(Some(r.clone()));
        }
        self.reset();
        self.refuse(r);
    }

    /// Processes the next bytes of a chunk. The chunk is complete when `chunk.left` is 0.
    pub(super) fn chunk_data(&mut self, chunk: Chunk, mut bytes: Bytes) {
        while let (false, Some(scanner)) = (bytes.is_empty(), &mut self.chunks) {
            let piece = scanner.scan(&mut bytes);
            let fault = scanner.fault;
            self.content(piece, fault);
        }
        let (0, Some(scanner)) = (chunk.left, &mut self.chunks) else {
            return;
        };
        let missing_line_end = if chunk.last { scanner.end() } else { b"" };
        let fault = scanner.fault;
        self.has_repaired_cr = scanner.has_repaired_cr();
        let refusal = self.content(Bytes::from_static(missing_line_end).into(), fault);
        if chunk.last || refusal.is_some() {
            return self.end_content(refusal.as_ref());
        }
        self.state = State::Command;
        let text = format!("{} bytes received", chunk.length);
        self.send_reply(250, (2, 0, 0), &text);
    }
}
