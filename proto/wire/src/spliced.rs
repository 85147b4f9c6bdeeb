//! Streams of requests whose long bodies go to HTTP/2 as they are.
//!
//! tonic encodes each request into one buffer (`encode_item` in its `codec/encode.rs`), and so
//! copies a body for each node that gets it. Here only what stands around a long body is encoded.
//! The peer reads the same gRPC messages, with the bodies as their last fields. Parsers take fields
//! in any order: see "Field Order" in Protobuf's guide to the encoding.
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

/// Octets that are worth a frame, and so a system call, of their own.
const LONG: usize = 64 << 10;
/// A flag, then the length in four octets: `Length-Prefixed-Message` in gRPC's `PROTOCOL-HTTP2.md`.
const PREFIX: usize = 5;

/// `channel`, for one call whose requests are `requests`. Give the generated client an empty stream:
/// `RaftClient::new(carrying(channel, requests)).append(stream::empty())`.
pub fn carrying<C>(
    channel: C,
    requests: impl Stream<Item: CarriesMail> + Send + 'static,
) -> MapRequest<C, impl FnMut(http::Request<Body>) -> http::Request<Body>> {
    let frames = segments(requests).map(|octets| Ok::<_, Status>(Frame::data(octets)));
    let mut body = Body::new(StreamBody::new(frames));
    MapRequest::new(channel, move |call: http::Request<Body>| {
        call.map(|_| mem::take(&mut body))
    })
}

/// Short requests that are ready at once share a segment.
fn segments(requests: impl Stream<Item: CarriesMail>) -> impl Stream<Item = Bytes> {
    let (mut requests, mut out) = (Box::pin(requests.fuse()), Segments::default());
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

/// A request that may have bodies in it.
pub trait CarriesMail: Message {
    /// Whether one of them is worth [`Self::splice`].
    fn has_long_body(&self) -> bool;
    /// Writes as many octets as [`Message::encode`] would.
    fn splice(self, out: &mut Segments);
}

impl CarriesMail for v1::AppendRequest {
    fn has_long_body(&self) -> bool {
        self.entries.iter().any(|entry| entry.body.len() >= LONG)
    }

    fn splice(mut self, out: &mut Segments) {
        let entries = mem::take(&mut self.entries);
        out.fields(&self);
        for mut entry in entries {
            let body = mem::take(&mut entry.body);
            out.nested((4, &entry), (4, body));
        }
    }
}

impl CarriesMail for v1::SubmitRequest {
    fn has_long_body(&self) -> bool {
        match &self.frame {
            Some(Submit::Chunk(c)) => c.data.len() >= LONG,
            Some(Submit::Enqueue(e)) => e.body.len().max(e.last_chunk.len()) >= LONG,
            _ => false,
        }
    }

    fn splice(mut self, out: &mut Segments) {
        match &mut self.frame {
            Some(Submit::Chunk(c)) => {
                let data = (3, mem::take(&mut c.data));
                out.nested((2, c), data);
            }
            Some(Submit::Enqueue(e)) => {
                let body = match e.chunks {
                    0 => (7, mem::take(&mut e.body)),
                    _ => (10, mem::take(&mut e.last_chunk)),
                };
                out.nested((3, e), body);
            }
            _ => out.fields(&self),
        }
    }
}

/// The octets of a stream that are still to be sent.
#[derive(Debug, Default)]
pub struct Segments {
    closed: VecDeque<Bytes>,
    /// Follows those.
    open: BytesMut,
}

impl Segments {
    fn request(&mut self, request: impl CarriesMail) {
        let length = request.encoded_len();
        let prefix = u32::try_from(length).expect("pieces and entries are far below 4 GiB");
        let long = request.has_long_body();
        self.open.reserve(PREFIX + if long { 0 } else { length });
        self.open.put_u8(0);
        self.open.put_u32(prefix);
        if long {
            request.splice(self);
        } else {
            self.fields(&request);
        }
        if self.open.len() >= LONG {
            self.close();
        }
    }

    fn fields(&mut self, message: &impl Message) {
        message.encode(&mut self.open).expect("a BytesMut grows");
    }

    /// A field that has `message`, and `body` as a field of that. Each comes with its number.
    fn nested(&mut self, (outer, message): (u32, &impl Message), (inner, body): (u32, Bytes)) {
        if body.is_empty() {
            return encoding::message::encode(outer, message, &mut self.open);
        }
        let length = message.encoded_len() + encoding::bytes::encoded_len(inner, &body);
        self.key(outer, length);
        self.fields(message);
        self.key(inner, body.len());
        if body.len() < LONG {
            return self.open.put(body);
        }
        self.close();
        self.closed.push_back(body);
    }

    /// What stands before a field of `length` octets.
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

    /// Sends and reads `requests`, and counts the segments that are `long` itself.
    fn uncopied<T>(requests: &[T], long: &Bytes) -> usize
    where
        T: CarriesMail + Clone + Debug + Default + PartialEq,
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
        let long = Bytes::from(vec![7; LONG]);
        let request = |bodies: &[&Bytes]| v1::AppendRequest {
            entries: (bodies.iter().zip(0u8..))
                .map(|(body, n)| v1::LogEntry {
                    header: vec![n; 3].into(),
                    body: (*body).clone(),
                    ..Default::default()
                })
                .collect(),
            leader_commit: Some(v1::LogId::default()),
            ..Default::default()
        };
        let (none, short) = (Bytes::new(), Bytes::from(vec![8; LONG - 1]));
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
        let long = Bytes::from(vec![7; LONG]);
        let enqueue = |body: &Bytes, chunks, last_chunk: &Bytes| {
            Submit::Enqueue(v1::Enqueue {
                body: body.clone(),
                chunks,
                last_chunk: last_chunk.clone(),
                lease: true,
                ..Default::default()
            })
        };
        let frames = [
            Submit::Hello(v1::SubmitHello::default()),
            Submit::Chunk(v1::Chunk {
                seq: 5,
                data: long.clone(),
                ..Default::default()
            }),
            enqueue(&long, 0, &Bytes::new()),
            enqueue(&Bytes::new(), 2, &long),
            enqueue(&"short".into(), 0, &Bytes::new()),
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
