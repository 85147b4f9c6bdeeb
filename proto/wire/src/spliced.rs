//! gRPC request streams that pass large message bodies to HTTP/2 without copying them.
//!
//! tonic encodes each request into one buffer (`encode_item` in its `codec/encode.rs`), and so
//! copies a body once per receiving node. This module encodes only the fields around a large body.
//! The peer reads the same gRPC messages with the bodies as their last fields, which is valid: see
//! "Field Order" in Protobuf's guide to the encoding.
use crate::v1::{self, submit_request::Frame as Submit};
use bytes::{BufMut, Bytes, BytesMut};
use futures_util::{Stream, StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost::{
    Message,
    encoding::{self, WireType},
};
use std::{collections::VecDeque, mem, task::Poll};
use tonic::{Status, body::Body};
use tower::util::MapRequest;

/// The size in bytes from which a body gets its own HTTP/2 frame. A smaller one is cheaper to copy,
/// because h2 writes each such frame separately (`poll_ready` in its `codec/framed_write.rs`).
const MIN_SPLICED_BYTES: usize = 256 << 10;
/// Bytes of a message prefix: a flag and a 4-byte length (`Length-Prefixed-Message` in gRPC's
/// `PROTOCOL-HTTP2.md`).
const PREFIX: usize = 5;

/// Wraps `channel` so that its one call sends `requests`. Give the generated client an empty
/// stream: `RaftClient::new(carrying(channel, requests)).append(stream::empty())`.
pub fn carrying<C>(
    channel: C,
    requests: impl Stream<Item: Splice> + Send + 'static,
) -> MapRequest<C, impl FnMut(http::Request<Body>) -> http::Request<Body>> {
    let frames = segments(requests).map(|bytes| Ok::<_, Status>(Frame::data(bytes)));
    let mut body = Body::new(StreamBody::new(frames));
    MapRequest::new(channel, move |call: http::Request<Body>| call.map(|_| mem::take(&mut body)))
}

/// Encodes requests into segments of bytes. Small requests that are ready together share a segment.
fn segments(requests: impl Stream<Item: Splice>) -> impl Stream<Item = Bytes> {
    let mut requests = Box::pin(requests.fuse());
    let mut out = Segments::default();
    stream::poll_fn(move |cx| {
        while out.closed.is_empty() {
            match requests.poll_next_unpin(cx) {
                Poll::Ready(Some(request)) => out.request(request),
                nothing if out.open.is_empty() => return nothing.map(|_| None),
                _ => out.close(),
            }
        }
        Poll::Ready(out.closed.pop_front())
    })
}

/// A request that may contain message bodies.
pub trait Splice: Message {
    /// Whether a body is large enough to make [`Self::splice`] worthwhile.
    fn has_large_body(&self) -> bool;
    /// Encodes the request without copying large bodies, to the same length as [`Message::encode`].
    fn splice(self, out: &mut Segments);
}

impl Splice for v1::AppendRequest {
    fn has_large_body(&self) -> bool {
        self.entries.iter().any(|entry| entry.body.len() >= MIN_SPLICED_BYTES)
    }

    fn splice(mut self, out: &mut Segments) {
        let entries = mem::take(&mut self.entries);
        out.fields(&self);
        for mut entry in entries {
            let body = take(&mut entry.body);
            out.nested(4, &entry, 4, body.as_slice());
        }
    }
}

impl Splice for v1::SubmitRequest {
    fn has_large_body(&self) -> bool {
        match &self.frame {
            Some(Submit::Chunk(c)) => c.data.len() >= MIN_SPLICED_BYTES,
            Some(Submit::Enqueue(e)) => {
                e.last_chunks.iter().chain([&e.body]).any(|body| body.len() >= MIN_SPLICED_BYTES)
            }
            _ => false,
        }
    }

    fn splice(mut self, out: &mut Segments) {
        match &mut self.frame {
            Some(Submit::Chunk(c)) => {
                let data = take(&mut c.data);
                out.nested(2, c, 3, data.as_slice());
            }
            Some(Submit::Enqueue(e)) if e.last_chunks.is_empty() => {
                let body = take(&mut e.body);
                out.nested(3, e, 7, body.as_slice());
            }
            Some(Submit::Enqueue(e)) => {
                let pieces = mem::take(&mut e.last_chunks);
                out.nested(3, e, 10, &pieces);
            }
            _ => out.fields(&self),
        }
    }
}

/// Takes the field's bytes. Returns `None` if it is empty, because Protobuf omits such a field.
fn take(field: &mut Bytes) -> Option<Bytes> {
    Some(mem::take(field)).filter(|bytes| !bytes.is_empty())
}

/// The encoded bytes of a stream that are still to be sent.
#[derive(Debug, Default)]
pub struct Segments {
    closed: VecDeque<Bytes>,
    /// The segment under construction, which follows those in `closed`.
    open: BytesMut,
}

impl Segments {
    fn request(&mut self, request: impl Splice) {
        let length = request.encoded_len();
        let prefix = u32::try_from(length).expect("pieces and entries are far below 4 GiB");
        let long = request.has_large_body();
        let needed = PREFIX + if long { 0 } else { length };
        if self.open.capacity() - self.open.len() < needed {
            // Reserve a whole segment, because a buffer that doubles is copied each time.
            self.open.reserve(MIN_SPLICED_BYTES + needed);
        }
        self.open.put_u8(0);
        self.open.put_u32(prefix);
        if long {
            request.splice(self);
        } else {
            self.fields(&request);
        }
        if self.open.len() >= MIN_SPLICED_BYTES {
            self.close();
        }
    }

    fn fields(&mut self, message: &impl Message) {
        message.encode(&mut self.open).expect("a BytesMut grows");
    }

    /// Encodes `message` as field number `outer`, with `bodies` appended to it as field number
    /// `inner`.
    fn nested(&mut self, outer: u32, message: &impl Message, inner: u32, bodies: &[Bytes]) {
        let length = message.encoded_len() + encoding::bytes::encoded_len_repeated(inner, bodies);
        self.key(outer, length);
        self.fields(message);
        for body in bodies {
            self.key(inner, body.len());
            if body.len() < MIN_SPLICED_BYTES {
                self.open.put_slice(body);
            } else {
                self.close();
                self.closed.push_back(body.clone());
            }
        }
    }

    /// Writes the tag and length prefix of a field of `length` bytes.
    fn key(&mut self, field: u32, length: usize) {
        encoding::encode_key(field, WireType::LengthDelimited, &mut self.open);
        encoding::encode_varint(length as u64, &mut self.open);
    }

    fn close(&mut self) {
        self.closed.push_back(self.open.split().freeze());
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use bytes::Buf;
    use futures_util::FutureExt;
    use std::fmt::Debug;

    /// Checks that `requests` survive encoding, and counts the segments that share memory with
    /// `long`.
    fn uncopied<T>(requests: &[T], long: &Bytes) -> usize
    where
        T: Splice + Clone + Debug + Default + PartialEq,
    {
        let sent = segments(stream::iter(requests.to_vec())).collect::<Vec<_>>();
        let sent = sent.now_or_never().unwrap();
        let mut came = Bytes::from(sent.concat());
        for request in requests {
            assert_eq!(came.get_u8(), 0);
            let length = came.get_u32() as usize;
            assert!(T::decode(came.split_to(length)).unwrap() == *request);
        }
        assert!(came.is_empty());
        sent.iter().filter(|s| s.as_ptr() == long.as_ptr()).count()
    }

    #[test]
    fn entries_arrive_in_order_and_their_long_bodies_are_not_copied() {
        let long = Bytes::from(vec![7; MIN_SPLICED_BYTES]);
        let request = |bodies: &[&Bytes]| v1::AppendRequest {
            entries: bodies
                .iter()
                .zip(0u8..)
                .map(|(body, n)| v1::LogEntry {
                    header: vec![n; 3].into(),
                    body: (*body).clone(),
                    ..Default::default()
                })
                .collect(),
            leader_commit: Some(v1::LogId::default()),
            ..Default::default()
        };
        let none = Bytes::new();
        let short = Bytes::from(vec![8; MIN_SPLICED_BYTES - 1]);
        let requests = [
            request(&[]),
            request(&[&none, &long, &short, &long, &none]),
            request(&[&short, &short]),
            request(&[&long]),
        ];
        assert_eq!(uncopied(&requests, &long), 3);
    }

    #[test]
    fn pieces_and_messages_arrive_and_their_long_bodies_are_not_copied() {
        let long = Bytes::from(vec![7; MIN_SPLICED_BYTES]);
        let enqueue = |body: &Bytes, last_chunks: &[Bytes]| {
            Submit::Enqueue(v1::Enqueue {
                body: body.clone(),
                last_chunks: last_chunks.to_vec(),
                lease: true,
                ..Default::default()
            })
        };
        let frames = [
            Submit::Hello(v1::SubmitHello::default()),
            Submit::Chunk(v1::Chunk { seq: 5, data: long.clone(), ..Default::default() }),
            enqueue(&long, &[]),
            enqueue(&Bytes::new(), &[long.clone(), "short".into()]),
            enqueue(&"short".into(), &[]),
        ];
        let requests = frames.map(|frame| v1::SubmitRequest { frame: Some(frame) });
        assert_eq!(uncopied(&requests, &long), 3);
    }

    #[test]
    fn short_requests_leave_together_as_soon_as_no_more_are_ready() {
        let ready = stream::repeat(v1::SubmitRequest::default()).take(3);
        let mut sent = segments(ready.chain(stream::pending()));
        assert_eq!(sent.next().now_or_never(), Some(Some(vec![0; 15].into())));
        assert_eq!(sent.next().now_or_never(), None);
    }
}
