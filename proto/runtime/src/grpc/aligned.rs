//! Splits a request body at the boundaries of its gRPC messages, to avoid copies in tonic.
//!
//! tonic appends all input to one buffer, and then reserves the message's length on top of that
//! (`decode_chunk` in its `codec/decode.rs`). This reallocates the buffer, to up to twice the size
//! of the message. If the length prefix arrives alone, the buffer is allocated and filled once.
use bytes::Bytes;
use hyper::body::{Body, Frame};
use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

/// Bytes of a message prefix: a flag and a 4-byte length (`Length-Prefixed-Message` in gRPC's
/// `PROTOCOL-HTTP2.md`).
const PREFIX: usize = 5;

/// The current position in a stream of length-prefixed messages.
#[derive(Debug, Default)]
struct Position {
    prefix: [u8; PREFIX],
    /// Bytes of the next prefix that have been read.
    prefix_read: usize,
    /// Bytes of the current message that remain to be read.
    left: usize,
}

impl Position {
    /// Splits off the leading input, up to the end of the current prefix or message.
    fn take(&mut self, bytes: &mut Bytes) -> Bytes {
        if self.left > 0 {
            let piece = bytes.split_to(self.left.min(bytes.len()));
            self.left -= piece.len();
            return piece;
        }
        let piece = bytes.split_to((PREFIX - self.prefix_read).min(bytes.len()));
        self.prefix[self.prefix_read..][..piece.len()].copy_from_slice(&piece);
        self.prefix_read = (self.prefix_read + piece.len()) % PREFIX;
        if self.prefix_read == 0 {
            let [_flag, length @ ..] = self.prefix;
            self.left = u32::from_be_bytes(length) as usize;
        }
        piece
    }
}

/// A body that yields the bytes of `body`, with each prefix and each message starting a new frame.
#[derive(Debug)]
pub(super) struct MessageAligned<B> {
    body: B,
    rest: Bytes,
    position: Position,
}

impl<B> MessageAligned<B> {
    pub(super) fn new(body: B) -> Self {
        Self { body, rest: Bytes::new(), position: Position::default() }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for MessageAligned<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let Self { body, rest, position } = self.get_mut();
        while rest.is_empty() {
            match ready!(Pin::new(&mut *body).poll_frame(cx)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(bytes) => *rest = bytes,
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                end => return Poll::Ready(end),
            }
        }
        Poll::Ready(Some(Ok(Frame::data(position.take(rest)))))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use futures_util::{StreamExt, stream};
    use http_body_util::{BodyExt, StreamBody};
    use std::{collections::BTreeSet, convert::Infallible};

    #[tokio::test]
    async fn pieces_end_at_each_prefix_and_message_wherever_the_frames_end() {
        let sent = b"\0\0\0\0\x03one\0\0\0\0\0\0\0\0\0\x05three";
        let borders = [5, 8, 13, 18, 23];
        for frame in 1..=sent.len() {
            let frames = sent.chunks(frame).flat_map(|bytes| [bytes, b""]);
            let frames = frames.map(|bytes| Ok::<_, Infallible>(Frame::data(Bytes::from(bytes))));
            let body = MessageAligned::new(StreamBody::new(stream::iter(frames)));
            let pieces: Vec<_> = body.into_data_stream().collect().await;
            let mut came = Vec::new();
            let mut ends = BTreeSet::new();
            for piece in pieces {
                came.extend(piece.unwrap());
                ends.insert(came.len());
            }
            assert_eq!(came, sent);
            let expected = (frame..sent.len()).step_by(frame).chain(borders);
            assert_eq!(ends, expected.collect(), "frames of {frame}");
        }
    }
}
