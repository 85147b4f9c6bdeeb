//! Divides the parts of a message into the blocks of its body and its files (RFC 2046, RFC 2183).
use crate::{
    Omission, Omissions,
    part::{Part, Scope},
};
use sealane_message::multipart;
use std::{borrow::Cow, cell::OnceCell};

pub(crate) const MAX_FILES: usize = 200;
const MAX_PARTS: usize = 1000;
/// The maximum nesting depth of parts. Each level costs one more pass over the parts in it.
const MAX_DEPTH: usize = 50;
/// The maximum size of the MIME fields of all parts, in bytes.
const MAX_PARSED_BYTES: usize = 256 << 10;
/// The number of bytes by which all [`Layers`] together may exceed the message.
const EXTRA_LAYER_BYTES: usize = 1 << 20;

/// Storage for the entities that had to be decoded, such as the content of an opaque signature.
pub(crate) type Layers = [OnceCell<Vec<u8>>; 16];

/// A piece of the body.
pub(crate) enum Block<'a> {
    Plain(Part<'a>),
    Html(Part<'a>),
    /// Plain text for which the sender also gave HTML.
    Alternative(Part<'a>),
    /// The header of a forwarded message, whose blocks follow.
    Forwarded(Part<'a>),
    EndOfForwarded,
    /// An inline image, by its index among the files.
    Image(usize),
}

/// The blocks and files of a message, each in its order.
pub(crate) struct Outline<'a> {
    pub(crate) blocks: Vec<Block<'a>>,
    pub(crate) files: Vec<Part<'a>>,
    pub(crate) omissions: Omissions,
    layers: &'a Layers,
    layer_bytes_left: usize,
    parts: usize,
    parsed_bytes: usize,
}

/// Where an entity is in the message.
#[derive(Clone, Copy, Default)]
struct Position {
    depth: usize,
    scope: Scope,
    is_in_digest: bool,
    is_forwarded: bool,
}

impl<'a> Outline<'a> {
    pub(crate) fn of(message: &'a [u8], layers: &'a Layers) -> Self {
        let mut outline = Self {
            blocks: Vec::new(),
            files: Vec::new(),
            omissions: Omissions::new(),
            layers,
            layer_bytes_left: message.len() + EXTRA_LAYER_BYTES,
            parts: 0,
            parsed_bytes: 0,
        };
        outline.visit(message, Position::default());
        outline
    }

    fn omit(&mut self, omission: Omission) {
        self.omissions.insert(omission);
    }

    fn visit(&mut self, raw: &'a [u8], position: Position) {
        self.parts += 1;
        let is_allowed =
            self.parts <= MAX_PARTS && self.parsed_bytes <= MAX_PARSED_BYTES && position.depth <= MAX_DEPTH;
        let Some(mut part) = is_allowed.then(|| Part::parse(raw)).flatten() else {
            return self.omit(Omission::Limit);
        };
        self.parsed_bytes += part.parsed_bytes;
        part.scope = position.scope;
        if part.is_ambiguous {
            self.omit(Omission::Damaged);
        }
        if part.media_type.is_empty() {
            part.media_type.push_str(if position.is_in_digest { "message/rfc822" } else { "text/plain" });
        }
        if position.is_forwarded {
            self.blocks.push(Block::Forwarded(part.clone()));
        }
        let mut inside = Position { depth: position.depth + 1, scope: position.scope, ..Position::default() };
        match part.media_type.as_str() {
            multipart if multipart.starts_with("multipart/") => self.multipart(part, inside),
            "message/rfc822" | "message/global" | "message/news" => {
                let content = part.content(&mut self.omissions);
                self.list(part);
                inside.is_forwarded = true;
                inside.scope.message = self.parts;
                self.visit_layer(content, inside);
                self.blocks.push(Block::EndOfForwarded);
            }
            _ if is_smime(&part) => self.smime(part, inside),
            _ => self.leaf(part),
        }
    }

    fn visit_layer(&mut self, entity: Cow<'a, [u8]>, position: Position) {
        let free = self.layers.iter().find(|layer| layer.get().is_none());
        match (entity, free) {
            (Cow::Borrowed(raw), _) => self.visit(raw, position),
            (Cow::Owned(raw), Some(layer)) if raw.len() <= self.layer_bytes_left => {
                self.layer_bytes_left -= raw.len();
                self.visit(layer.get_or_init(|| raw), position);
            }
            _ => self.omit(Omission::Limit),
        }
    }

    fn multipart(&mut self, part: Part<'a>, mut inside: Position) {
        match part.media_type.as_str() {
            "multipart/digest" => inside.is_in_digest = true,
            "multipart/related" => inside.scope.related = self.parts,
            "multipart/encrypted" => self.omit(Omission::Encrypted),
            _ => {}
        }
        let before = std::mem::take(&mut self.blocks);
        let mut children = Vec::new();
        let mut last_end = None;
        for (raw, end) in multipart::parts(part.body, part.parameter("boundary")).take(MAX_PARTS) {
            self.visit(raw, inside);
            children.push(std::mem::take(&mut self.blocks));
            last_end = end;
        }
        self.blocks = before;
        if last_end.is_none() {
            self.omit(Omission::Damaged);
        }
        if children.is_empty() {
            return self.blocks.push(Block::Plain(part));
        }
        // Senders do not keep to the order of alternatives, and some put different content into them.
        // So none is dropped: plain text only gives way to HTML.
        let has_html = |blocks: &Vec<Block<'_>>| blocks.iter().any(|b| matches!(b, Block::Html(_)));
        let prefers_html = part.media_type == "multipart/alternative" && children.iter().any(has_html);
        for child in children {
            let gives_way = prefers_html && !has_html(&child);
            self.blocks.extend(child.into_iter().map(|block| match block {
                Block::Plain(text) if gives_way => Block::Alternative(text),
                other => other,
            }));
        }
    }

    fn smime(&mut self, part: Part<'a>, inside: Position) {
        let content = sealane_content::signed_content(&part.content(&mut self.omissions));
        let is_entity = |raw: &Vec<u8>| {
            Part::parse(raw).is_some_and(|inner| !inner.media_type.is_empty() || str::from_utf8(raw).is_ok())
        };
        if let Some(entity) = content.filter(is_entity) {
            // The signed original stays available, as a detached signature does.
            self.list(part);
            return self.visit_layer(entity.into(), inside);
        }
        let smime_type = part.parameter("smime-type").to_ascii_lowercase();
        self.omit(if smime_type.ends_with("enveloped-data") { Omission::Encrypted } else { Omission::Format });
        self.list(part);
    }

    fn leaf(&mut self, part: Part<'a>) {
        let is_named = !part.given_name.is_empty();
        let is_attached = part.disposition == "attachment";
        let is_body = !is_attached && (!is_named || part.disposition == "inline");
        let text = match part.media_type.as_str() {
            "text/html" if is_body => Block::Html(part.clone()),
            "text/plain"
            | "text/rfc822-headers"
            | "message/delivery-status"
            | "message/disposition-notification"
            | "message/feedback-report"
                if is_body =>
            {
                Block::Plain(part.clone())
            }
            other => {
                let is_tnef = other.ends_with("ms-tnef") || part.given_name.eq_ignore_ascii_case("winmail.dat");
                if other.starts_with("image/") && !is_attached {
                    self.blocks.push(Block::Image(self.files.len()));
                } else if is_tnef || (is_body && !is_named && !other.ends_with("-signature")) {
                    self.omit(Omission::Format);
                }
                return self.list(part);
            }
        };
        self.blocks.push(text);
        if is_named {
            self.list(part);
        }
    }

    fn list(&mut self, file: Part<'a>) {
        match self.files.len() {
            MAX_FILES => self.omit(Omission::Limit),
            _ => self.files.push(file),
        }
    }
}

/// Whether a part wraps a MIME entity in CMS (RFC 8551 section 3.10). A signed document, such as
/// `contract.pdf.p7m`, has the same media type but is a file.
fn is_smime(part: &Part<'_>) -> bool {
    let is_document = part.given_name.matches('.').count() > 1;
    part.given_name.eq_ignore_ascii_case("smime.p7m") || (part.media_type.ends_with("pkcs7-mime") && !is_document)
}
