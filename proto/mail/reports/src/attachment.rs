//! Finds the parts of a message that may hold a report, and unpacks them.
use crate::{
    Limit, ReadError,
    entity::{Entity, Header},
};
use flate2::bufread::GzDecoder;
use std::{borrow::Cow, io::Read};

/// Maximum bytes of a message: enough for the largest report in any transfer encoding.
const MAX_MESSAGE_BYTES: usize = 16 << 20;
/// Maximum parts of one message that are examined. A normal report has two.
pub(crate) const MAX_PARTS: usize = 100;
/// Maximum nesting depth of parts. Each level costs one more pass over its content.
pub(crate) const MAX_DEPTH: usize = 10;
/// Maximum levels of forwarding as `message/rfc822`.
pub(crate) const MAX_FORWARDS: usize = 2;
/// Maximum levels of gzip inside gzip. Some reporters compress twice.
const MAX_GZIP_LAYERS: usize = 3;
/// The first bytes of a gzip file (RFC 1952 section 2.3.1).
pub(crate) const GZIP_MAGIC: &[u8] = b"\x1f\x8b";

/// Returns the decoded content of a part, if it may be a report of the kind that is sought.
type Select = fn(&Entity<'_>) -> Option<Vec<u8>>;

/// A part that may be a report.
pub(crate) struct Attachment {
    /// The header of the innermost message that contains it.
    pub(crate) message: Header,
    pub(crate) part: Header,
    /// The part's content, with its transfer encoding undone.
    pub(crate) content: Vec<u8>,
}

/// The result of searching a message for reports.
pub(crate) struct Search {
    /// The parts that may be a report.
    pub(crate) candidates: Vec<Attachment>,
    /// The first limit that kept something from being searched.
    pub(crate) exceeded: Option<Limit>,
    parts: usize,
    select: Select,
}

/// Where an entity stands in the message.
#[derive(Clone, Copy, Default)]
struct Position<'a> {
    /// The header of the message that it is a part of; `None` if it is a message itself.
    message: Option<&'a Header>,
    depth: usize,
    forwards: usize,
    /// Whether the parent is a digest, whose parts are messages by default (RFC 2046 section
    /// 5.1.5).
    in_digest: bool,
}

impl Search {
    pub(crate) fn of(message: &[u8], select: Select) -> Self {
        let mut search = Self { candidates: Vec::new(), exceeded: None, parts: 0, select };
        match message.len() {
            ..=MAX_MESSAGE_BYTES => search.visit(message, Position::default()),
            _ => search.exceed(Limit::Size),
        }
        search
    }

    fn visit(&mut self, raw: &[u8], position: Position<'_>) {
        if position.depth > MAX_DEPTH {
            return self.exceed(Limit::Depth);
        }
        if position.forwards > MAX_FORWARDS {
            return self.exceed(Limit::Forwards);
        }
        let entity = Entity::parse(raw);
        self.exceeded = self.exceeded.or(entity.exceeded);
        let header = &entity.header;
        let message = position.message.unwrap_or(header);
        let is_message = match &*header.media_type {
            "message" => matches!(&*header.subtype, "rfc822" | "global"),
            other => other.is_empty() && position.in_digest,
        };
        if is_message {
            let inside = Position { depth: position.depth + 1, forwards: position.forwards + 1, ..Position::default() };
            self.visit(&entity.decoded(), inside);
        } else if header.media_type == "multipart" && !header.boundary.is_empty() {
            let inside = Position {
                message: Some(message),
                depth: position.depth + 1,
                in_digest: header.subtype == "digest",
                ..position
            };
            for part in entity.parts() {
                if self.parts == MAX_PARTS {
                    return self.exceed(Limit::Parts);
                }
                self.parts += 1;
                self.visit(part, inside);
            }
        } else if let Some(content) = (self.select)(&entity) {
            self.candidates.push(Attachment { message: message.clone(), part: header.clone(), content });
        }
    }

    fn exceed(&mut self, limit: Limit) {
        self.exceeded.get_or_insert(limit);
    }
}

/// Returns `content`, decompressed if it is gzip. The content decides that, and not its media type.
pub(crate) fn gunzip(content: &[u8], max_bytes: usize) -> Result<Cow<'_, [u8]>, ReadError> {
    let mut content = Cow::Borrowed(content);
    for _ in 0..MAX_GZIP_LAYERS {
        if content.starts_with(GZIP_MAGIC) {
            content = gunzip_members(&content, max_bytes)?.into();
        }
    }
    within(content, max_bytes)
}

/// Joins the members of a gzip file (RFC 1952 section 2.2). Other bytes after them, such as a line end, are ignored.
fn gunzip_members(mut rest: &[u8], max_bytes: usize) -> Result<Vec<u8>, ReadError> {
    let mut joined = Vec::new();
    for _ in 0..MAX_PARTS {
        joined.append(&mut unpack(GzDecoder::new(&mut rest), max_bytes)?);
        joined = within(joined, max_bytes)?;
        if !rest.starts_with(GZIP_MAGIC) {
            return Ok(joined);
        }
    }
    Err(Limit::Parts.into())
}

/// Reads what a decompressor yields, and stops just beyond `max_bytes`.
pub(crate) fn unpack(decoder: impl Read, max_bytes: usize) -> Result<Vec<u8>, ReadError> {
    let mut unpacked = Vec::new();
    let read = decoder.take(max_bytes as u64 + 1).read_to_end(&mut unpacked);
    read.map_err(|e| ReadError::Decompression(e.to_string()))?;
    within(unpacked, max_bytes)
}

fn within<T: AsRef<[u8]>>(bytes: T, max_bytes: usize) -> Result<T, ReadError> {
    if bytes.as_ref().len() <= max_bytes { Ok(bytes) } else { Err(Limit::Unpacked(max_bytes.div_ceil(1 << 20)).into()) }
}
