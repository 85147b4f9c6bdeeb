//! Reads the content of a message from the queue for sending, and checks the lease and the line
//! endings as it goes.
use super::{
    converse::{Content, Ending, fetch, malformed, missing, unavailable},
    line_ends::LineEnds,
};
use crate::queue::lease::{Body, ControlPlane, Lease};
use bytes::Bytes;
use futures_util::StreamExt;
use tokio::time::timeout;

/// A reader of a message's content that holds one piece in memory at a time.
pub(crate) struct Pieces<'a, C> {
    lease: &'a Lease,
    content: &'a Content<'a, C>,
    body: Body,
    bytes: u64,
    /// The remainder of the first piece after a replaced trace field, which is returned next.
    behind_trace: Option<Bytes>,
    ends: LineEnds,
}

impl<'a, C: ControlPlane> Pieces<'a, C> {
    pub(crate) async fn open(lease: &'a Lease, content: &'a Content<'a, C>) -> Result<Self, Ending> {
        let within = content.options.block_timeout.0;
        let body = match timeout(within, fetch(lease, content.control)).await {
            Ok(Ok(body)) => body,
            Ok(Err(error)) => return Err(missing(lease, &error)),
            Err(_) => return Err(unavailable(lease, "no answer within the deadline")),
        };
        Ok(Self { lease, content, body, bytes: 0, behind_trace: None, ends: LineEnds::default() })
    }

    /// Returns the next piece, and whether it is the last one.
    pub(crate) async fn next(&mut self) -> Result<(Bytes, bool), Ending> {
        let lease = self.lease;
        let options = self.content.options;
        if let Some(rest) = self.behind_trace.take() {
            return Ok((rest, self.bytes >= lease.content.size));
        }
        let is_first = self.bytes == 0;
        let mut piece = match timeout(options.block_timeout.0, self.body.next()).await {
            Ok(Some(Ok(piece))) => piece,
            Ok(Some(Err(error))) => return Err(missing(lease, &error)),
            Ok(None) => return Ok((Bytes::new(), true)),
            Err(_) => return Err(unavailable(lease, "no piece within the deadline")),
        };
        self.bytes += piece.len() as u64;
        if !lease.content.binary && !self.ends.clean(&piece) {
            return Err(self.malformed().await);
        }
        if !self.content.clock.holds(options.lease_margin.0) {
            return Err(Ending::LeaseOver);
        }
        if is_first && let Some(trace) = self.content.trace {
            self.behind_trace = trace.apply(&mut piece);
        }
        let is_last = self.behind_trace.is_none() && self.bytes >= lease.content.size;
        Ok((piece, is_last))
    }

    /// Ends the attempt after a bare CR or LF. A flipped bit can cause one, and must not bounce the
    /// message, so the rest is read first, for its checksum.
    pub(crate) async fn malformed(&mut self) -> Ending {
        loop {
            match timeout(self.content.options.block_timeout.0, self.body.next()).await {
                Ok(Some(Ok(_))) => {}
                Ok(Some(Err(error))) => return missing(self.lease, &error),
                Ok(None) => return malformed(self.lease),
                Err(_) => return unavailable(self.lease, "no piece within the deadline"),
            }
        }
    }

    /// Verifies that the content was complete and well-formed, and commits the lease. Call this
    /// just before sending the bytes that complete the message.
    pub(crate) async fn commit(mut self) -> Result<(), Ending> {
        let lease = self.lease;
        let options = self.content.options;
        let over = timeout(options.block_timeout.0, self.body.next()).await;
        if self.bytes != lease.content.size || !matches!(over, Ok(None)) {
            return Err(unavailable(lease, "the stream ended early or late"));
        }
        if !lease.content.binary && !self.ends.complete() {
            return Err(malformed(lease));
        }
        if !self.content.clock.commit(options.lease_margin.0) {
            return Err(Ending::LeaseOver);
        }
        Ok(())
    }
}
