//! The packets that a milter sends (`SMFIR_`).
use super::{macros::Macros, step::Options};
use crate::hook::{HookError, MAX_TEXT_BYTES, changes::Unsupported, deferral, rejection, reply};
use sealane_types::{Reply, sanitize};

/// A parsed packet.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Response {
    Negotiated(Options, Box<Macros>),
    /// The milter needs more time.
    Progress,
    Continue,
    /// The milter needs no further steps of this kind.
    Skip,
    /// The milter accepts the message, and needs no further steps at all.
    Accept,
    /// The milter rejects or defers the message, or the recipient of this step.
    Refuse(Reply),
    Discard,
    Quarantine(String),
    /// A change of the header, with the field's name and value.
    Header(Position, String, Vec<u8>),
    /// The next part of a new body.
    Body(Vec<u8>),
    Unsupported(Unsupported),
}

/// The field that a change of the header refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    /// A new one at the end (`smfi_addheader`).
    End,
    /// A new one at this index (`smfi_insheader`).
    Index(usize),
    /// The nth one of its name (`smfi_chgheader`).
    Existing(usize),
}

impl Response {
    pub(super) fn parse(command: u8, data: &[u8]) -> Result<Self, HookError> {
        Self::read(command, Reader(data)).ok_or_else(|| invalid(command))
    }

    /// Returns the meaning of a packet whose data is not kept.
    pub(super) fn skipped(command: u8) -> Result<Self, HookError> {
        match command {
            b'b' => Ok(Self::Unsupported(Unsupported::Body)),
            b'h' | b'i' | b'm' => Ok(Self::Unsupported(Unsupported::TooMany)),
            _ => Err(invalid(command)),
        }
    }

    fn read(command: u8, mut data: Reader<'_>) -> Option<Self> {
        Some(match command {
            b'O' => negotiated(data)?,
            b'p' => Self::Progress,
            b'c' => Self::Continue,
            b's' => Self::Skip,
            b'a' => Self::Accept,
            b'r' => Self::Refuse(rejection("")),
            // The last two ask for the SMTP connection to be closed.
            b't' | b'f' | b'4' => Self::Refuse(deferral("")),
            // The milter refuses even if its reply is invalid, and unknown means temporary.
            b'y' => Self::Refuse(data.string().and_then(own_reply).unwrap_or(deferral(""))),
            b'd' => Self::Discard,
            b'q' => Self::Quarantine(sanitize(data.string().unwrap_or_default(), MAX_TEXT_BYTES)),
            b'h' => header(Position::End, data)?,
            b'i' => header(Position::Index(data.index()?), data)?,
            b'm' => header(Position::Existing(data.index()?), data)?,
            b'b' => Self::Body(data.0.to_vec()),
            b'e' => Self::Unsupported(Unsupported::Sender),
            b'+' | b'2' | b'-' => Self::Unsupported(Unsupported::Recipients),
            _ => return None,
        })
    }
}

fn invalid(command: u8) -> HookError {
    let command = command.escape_ascii();
    HookError::Answer(format!("unknown or malformed milter packet '{command}'"))
}

fn negotiated(mut data: Reader<'_>) -> Option<Response> {
    let version = data.number()?;
    let _actions = data.number()?;
    let flags = data.number()?;
    let mut macros = Box::<Macros>::default();
    while let Some(stage) = data.index() {
        macros.request(stage, &String::from_utf8_lossy(data.string()?));
    }
    Some(Response::Negotiated(Options { version, flags }, macros))
}

fn header(position: Position, mut data: Reader<'_>) -> Option<Response> {
    let name = String::from_utf8_lossy(data.string()?).into_owned();
    Some(Response::Header(position, name, data.string()?.to_vec()))
}

fn own_reply(text: &[u8]) -> Option<Reply> {
    let mut reply = reply::parse(text)?;
    // Sendmail uses the text as a format string, so milters double each percent sign.
    reply.text = reply.text.replace("%%", "%");
    Some(reply)
}

/// The unread data of a packet.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn number(&mut self) -> Option<u32> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u32::from_be_bytes(*bytes))
    }

    fn index(&mut self) -> Option<usize> {
        self.number()?.try_into().ok()
    }

    fn string(&mut self) -> Option<&'a [u8]> {
        let (text, rest) = self.0.split_at(memchr::memchr(0, self.0)?);
        self.0 = rest.get(1..)?;
        Some(text)
    }
}
