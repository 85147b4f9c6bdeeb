//! Writes the text between a header, or a delimiter, and the next delimiter.
use crate::{
    MAX_LINE_BYTES,
    base64::{self, Base64},
    plan::Body,
    quoted_printable::{self, Quoted},
};

#[derive(Debug)]
pub(crate) enum Writer {
    Plain,
    Quoted(Quoted),
    RepairQuoted(quoted_printable::Repairer),
    Base64(Base64),
    RepairBase64(base64::Repairer),
}

impl Writer {
    pub(crate) fn new(body: Body) -> Self {
        match body {
            Body::Keep | Body::Parts => Self::Plain,
            Body::Quoted => Self::Quoted(Quoted::new()),
            Body::Base64 => Self::Base64(Base64::default()),
            Body::RepairQuoted => Self::RepairQuoted(quoted_printable::Repairer::new()),
            Body::RepairBase64 { until } => Self::RepairBase64(base64::Repairer::new(until)),
        }
    }

    /// Returns the writer for a preamble or an epilogue. No encoding can be declared for these, but
    /// mail clients do not display them, and quoted-printable keeps the source readable.
    pub(crate) fn between_parts() -> Self {
        Self::RepairQuoted(quoted_printable::Repairer::with_width(MAX_LINE_BYTES))
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        match self {
            Self::Plain => out.extend_from_slice(bytes),
            Self::Quoted(quoted) => quoted.bytes(bytes, out),
            Self::RepairQuoted(repairer) => repairer.bytes(bytes, out),
            Self::Base64(base64) => base64.bytes(bytes, out),
            Self::RepairBase64(repairer) => repairer.bytes(bytes, out),
        }
    }

    pub(crate) fn line_end(&mut self, out: &mut Vec<u8>) {
        match self {
            Self::Plain => out.extend_from_slice(b"\r\n"),
            Self::Quoted(quoted) => quoted.line_end(out),
            Self::RepairQuoted(repairer) => repairer.line_end(out),
            Self::Base64(base64) => base64.bytes(b"\r\n", out),
            Self::RepairBase64(repairer) => repairer.line_end(out),
        }
    }

    /// Flushes the encoder at the end of the text.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) {
        match self {
            Self::Plain => {}
            Self::Quoted(quoted) => quoted.finish(out),
            Self::RepairQuoted(repairer) => repairer.finish(out),
            Self::Base64(base64) => base64.finish(out),
            Self::RepairBase64(repairer) => repairer.finish(out),
        }
    }
}
