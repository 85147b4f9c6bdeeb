//! The events of an SMTP transaction, and the packets that report them to a milter.
use crate::hook::Mail;
use bytes::Bytes;
use sealane_message::{Fields, Header, Limits};
use sealane_types::Reply;
use std::net::{IpAddr, Ipv4Addr};

/// The most data in a packet that libmilter accepts, in bytes (`MILTER_MAX_DATA_SIZE`).
pub(super) const MAX_DATA_BYTES: usize = 65_535;
/// `SMFIC_ABORT`, which ends the transaction wherever it stands, and `SMFIC_QUIT`.
pub(super) const ABORT_AND_QUIT: &[u8] = b"\0\0\0\x01A\0\0\0\x01Q";
/// The name under which a milter receives malformed lines with which a header begins.
const MALFORMED_NAME: &[u8] = b"X-Malformed-Lines";

/// What the milter and the relay have agreed on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) version: u32,
    /// The `SMFIP_` flags.
    pub(super) flags: u32,
}

impl Options {
    /// Whether values include the white space after the colon (`SMFIP_HDR_LEADSPC`).
    pub(super) fn keeps_leading_space(self) -> bool {
        self.flags & 0x10_0000 != 0
    }
}

/// One event of the transaction.
#[derive(Debug)]
pub(super) enum Step {
    Connect,
    Helo,
    Mail,
    Rcpt(String),
    Data,
    /// A field's name, and all bytes after its colon with LF as the line end.
    Field(Vec<u8>, Vec<u8>),
    EndOfHeader,
    Body(Bytes),
    EndOfMessage,
}

impl Step {
    /// Returns the steps from DATA on, or the reply for a message that no milter can be shown. A milter
    /// would drop the connection, and `onFailure: accept` would then let the message pass unchecked.
    pub(super) fn of_content(mail: &Mail) -> Result<Vec<Self>, Reply> {
        let too_large = |why: &dyn std::fmt::Display| {
            let text = format!("The message cannot be checked: {why}");
            Reply::new(552, (5, 3, 4), text)
        };
        let content = mail.content.clone().unwrap_or_default();
        let header = Header::parse_within(&content, Limits::DEFAULT).map_err(|e| too_large(&e))?;
        let mut steps = vec![Self::Data];
        let supplied = Fields::new(mail.supplied_fields.as_bytes());
        for (name, value) in fields(header.fields()).into_iter().chain(fields(supplied)) {
            if name.len() + value.len() + 2 > MAX_DATA_BYTES {
                return Err(too_large(&"a header field is longer than 64 KiB"));
            }
            steps.push(Self::Field(name.to_vec(), value));
        }
        steps.push(Self::EndOfHeader);
        let chunks = header.body().chunks(MAX_DATA_BYTES);
        steps.extend(chunks.map(|chunk| Self::Body(content.slice_ref(chunk))));
        steps.push(Self::EndOfMessage);
        Ok(steps)
    }

    /// Returns the `SMFIC_` command, the flag by which a milter omits this step, and the flag by
    /// which it omits its response.
    fn codes(&self) -> (u8, u32, u32) {
        match self {
            Self::Connect => (b'C', 0x1, 0x1000),
            Self::Helo => (b'H', 0x2, 0x2000),
            Self::Mail => (b'M', 0x4, 0x4000),
            Self::Rcpt(_) => (b'R', 0x8, 0x8000),
            Self::Data => (b'T', 0x200, 0x1_0000),
            Self::Field(..) => (b'L', 0x20, 0x80),
            Self::EndOfHeader => (b'N', 0x40, 0x4_0000),
            Self::Body(_) => (b'B', 0x10, 0x8_0000),
            Self::EndOfMessage => (b'E', 0, 0),
        }
    }

    pub(super) fn command(&self) -> u8 {
        self.codes().0
    }

    /// Whether the step exists in the milter's version of the protocol.
    pub(super) fn is_known(&self, options: Options) -> bool {
        !matches!(self, Self::Data) || options.version >= 4
    }

    pub(super) fn is_wanted(&self, options: Options) -> bool {
        options.flags & self.codes().1 == 0
    }

    pub(super) fn has_response(&self, options: Options) -> bool {
        options.flags & self.codes().2 == 0
    }

    /// Appends the step's packet to `out`.
    pub(super) fn write(&self, mail: &Mail, options: Options, out: &mut Vec<u8>) {
        let mut data = Vec::new();
        match self {
            Self::Connect => {
                // An unknown address is 0.0.0.0 and not the family "unknown", which OpenDKIM takes
                // for a local client whose mail it should sign.
                let ip = mail.client.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
                match mail.client_name.as_str() {
                    "" => push_string(format!("[{ip}]"), &mut data),
                    name => push_string(name, &mut data),
                }
                data.push(if ip.is_ipv4() { b'4' } else { b'6' });
                data.extend(mail.client_port.to_be_bytes());
                push_string(ip.to_string(), &mut data);
            }
            Self::Helo => push_string(&mail.helo, &mut data),
            Self::Mail => push_string(format!("<{}>", mail.from), &mut data),
            Self::Rcpt(to) => push_string(format!("<{to}>"), &mut data),
            Self::Field(name, value) => {
                let trimmed = value.strip_prefix(b" ");
                let trimmed = trimmed.filter(|_| !options.keeps_leading_space());
                push_string(name, &mut data);
                push_string(trimmed.unwrap_or(value), &mut data);
            }
            Self::Body(bytes) => return push_packet(self.command(), bytes, out),
            Self::Data | Self::EndOfHeader | Self::EndOfMessage => {}
        }
        push_packet(self.command(), &data, out);
    }
}

/// Returns the names and values of a header. The protocol has no way to send a malformed line, and a
/// scanner must not miss one, so it is sent as the end of the field before it. A milter that writes
/// the fields out again then has the header as it will be delivered.
fn fields(header: Fields<'_>) -> Vec<(&[u8], Vec<u8>)> {
    let mut all: Vec<(&[u8], Vec<u8>)> = Vec::new();
    for field in header {
        let lines = field.value().split(|byte| *byte == b'\n');
        let lines = lines.map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        let value = lines.collect::<Vec<_>>().join(&b'\n');
        match all.last_mut() {
            _ if !field.is_malformed() => all.push((field.name(), value)),
            Some((_, previous)) => previous.extend([b'\n'].into_iter().chain(value)),
            None => all.push((MALFORMED_NAME, [b"\n", &value[..]].concat())),
        }
    }
    all
}

/// Appends a string with its terminating NUL. It cannot end early and begin another.
pub(super) fn push_string(text: impl AsRef<[u8]>, out: &mut Vec<u8>) {
    out.extend(text.as_ref().iter().filter(|byte| **byte != 0));
    out.push(0);
}

pub(super) fn push_packet(command: u8, data: &[u8], out: &mut Vec<u8>) {
    let length = u32::try_from(data.len() + 1).unwrap_or(u32::MAX);
    out.extend(length.to_be_bytes());
    out.push(command);
    out.extend_from_slice(data);
}
