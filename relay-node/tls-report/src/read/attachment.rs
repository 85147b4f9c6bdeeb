//! The part of a message that holds a report, and what its header and file name tell about the
//! report (RFC 8460 sections 5.1 and 5.3).
use super::{
    Limit, ReadError,
    entity::{Entity, Header},
    fields::{domain_name, printable},
};
use flate2::read::GzDecoder;
use serde_json::Value;
use std::{borrow::Cow, io::Read};

/// Maximum bytes of a decompressed report. The largest real ones have a few hundred KiB.
const MAX_REPORT_BYTES: u64 = 4 << 20;
/// Maximum JSON objects and values in a report. They bound the parsed document, which can take a
/// hundred times the memory of its text.
const MAX_OBJECTS: usize = 32 << 10;
const MAX_VALUES: usize = 256 << 10;
/// Maximum parts of one message that are tried as a report.
const MAX_CANDIDATES: usize = 4;
/// Maximum parts of one message that are examined. A normal report has two.
pub(super) const MAX_PARTS: usize = 100;
/// Maximum nesting depth of parts. Each level costs one more pass over its content.
pub(super) const MAX_DEPTH: usize = 10;
/// Maximum levels of forwarding as `message/rfc822`.
pub(super) const MAX_FORWARDS: usize = 2;
/// The first bytes of a gzip file (RFC 1952 section 2.3.1).
const GZIP_MAGIC: &[u8] = b"\x1f\x8b";

/// A part that may be a report.
pub(super) struct Attachment {
    /// The header of the innermost message that contains it.
    message: Header,
    part: Header,
    /// The part's content, with its transfer encoding undone.
    content: Vec<u8>,
}

/// The result of searching a message for reports.
#[derive(Default)]
pub(super) struct Search {
    /// The parts that may be a report, those with a media type of RFC 8460 first.
    pub(super) candidates: Vec<Attachment>,
    /// The first limit that kept something from being searched.
    pub(super) exceeded: Option<Limit>,
    parts: usize,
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
    pub(super) fn of(message: &[u8]) -> Self {
        let mut search = Self::default();
        search.visit(message, Position::default());
        let candidates = &mut search.candidates;
        candidates.sort_by_key(|attachment| !attachment.part.subtype.starts_with("tlsrpt"));
        candidates.truncate(MAX_CANDIDATES);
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
            let inside = Position {
                depth: position.depth + 1,
                forwards: position.forwards + 1,
                ..Position::default()
            };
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
        } else if may_be_report(header) {
            self.candidates.push(Attachment {
                message: message.clone(),
                part: header.clone(),
                content: entity.decoded().into_owned(),
            });
        }
    }

    fn exceed(&mut self, limit: Limit) {
        self.exceeded.get_or_insert(limit);
    }
}

fn may_be_report(part: &Header) -> bool {
    let name = part.file_name.to_ascii_lowercase();
    part.subtype.starts_with("tlsrpt")
        || matches!(&*part.subtype, "json" | "gzip" | "x-gzip" | "octet-stream")
        || name.ends_with(".json")
        || name.ends_with(".json.gz")
}

impl Attachment {
    /// Decompresses and parses the JSON. Compression is detected from the content, not the media
    /// type.
    pub(super) fn document(&self) -> Result<Value, ReadError> {
        let mut bytes = Cow::Borrowed(self.content.as_slice());
        if bytes.starts_with(GZIP_MAGIC) {
            let mut unpacked = Vec::new();
            let mut decoder = GzDecoder::new(&*bytes).take(MAX_REPORT_BYTES + 1);
            let read = decoder.read_to_end(&mut unpacked);
            read.map_err(|e| ReadError::Decompression(e.to_string()))?;
            bytes = unpacked.into();
        }
        if bytes.len() as u64 > MAX_REPORT_BYTES {
            return Err(ReadError::Decompression("it is above 4 MiB".to_owned()));
        }
        let occurrences = |of: &[u8]| bytes.iter().filter(|b| of.contains(b)).count();
        if occurrences(b"{") > MAX_OBJECTS || occurrences(b"[,") > MAX_VALUES {
            return Err(ReadError::Json("it has too many values".to_owned()));
        }
        let text = String::from_utf8_lossy(&bytes);
        // Ignore a byte order mark (RFC 8259 section 8.1), and anything after the document.
        let parser = serde_json::Deserializer::from_str(text.trim_start_matches('\u{feff}'));
        let document = parser.into_iter().next();
        let document = document.ok_or_else(|| ReadError::Json("it is empty".to_owned()))?;
        document.map_err(|e| ReadError::Json(e.to_string()))
    }

    /// Returns a field of the file name `sender!policy-domain!begin!end[!id].json.gz`.
    fn name_field(&self, index: usize) -> Option<&str> {
        let fields: Vec<&str> = self.part.file_name.splitn(4, '!').collect();
        fields.get(index).copied().filter(|_| fields.len() == 4)
    }

    /// Returns the domain that the report was sent for.
    pub(super) fn domain(&self) -> Option<String> {
        let subject = self.message.subject.split_once("Report Domain:");
        let in_subject = subject.and_then(|(_, rest)| rest.split_whitespace().next());
        let sources = [
            Some(&*self.message.report_domain),
            self.name_field(1),
            in_subject,
        ];
        sources.into_iter().flatten().find_map(domain_name)
    }

    /// Returns the name of the report's sender.
    pub(super) fn submitter(&self) -> Option<String> {
        let sources = [Some(&*self.message.report_submitter), self.name_field(0)];
        sources.into_iter().flatten().find_map(printable)
    }

    /// Returns the start of the reported period, in seconds since the epoch.
    pub(super) fn begin(&self) -> Option<i64> {
        self.name_field(2)?.parse().ok()
    }
}
