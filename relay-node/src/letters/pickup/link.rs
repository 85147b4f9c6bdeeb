//! The link that a recipient gets, and the code that is mailed for it.
use bytes::Bytes;
use data_encoding::BASE32_NOPAD;
use sealane_types::MessageId;
use sealane_wire::v1::{self, PickupKind, pickup_op::Step};
use std::fmt;

/// The path on the HTTPS port below which all pages are.
const PREFIX: &str = "/pickup/";
const CODE_DIGITS: usize = 8;

/// What a link is about. It is no secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Subject {
    pub(crate) id: MessageId,
    /// The index of the recipient in the envelope.
    pub(crate) recipient: u32,
    pub(crate) kind: PickupKind,
}

impl Subject {
    pub(super) fn op(self, step: Step) -> v1::PickupOp {
        v1::PickupOp {
            message: self.id.as_bytes().to_vec().into(),
            recipient: self.recipient,
            kind: self.kind.into(),
            step: Some(step),
        }
    }
}

/// A link. Its token is the Base32 of the message id, the recipient's index (u16 BE), the kind (u8)
/// and 16 secret bytes.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) subject: Subject,
    pub(super) secret: Bytes,
}

impl fmt::Debug for Link {
    /// Omits the secret, to keep it out of logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Link");
        out.field("subject", &self.subject).finish_non_exhaustive()
    }
}

impl Link {
    /// Parses the last segment of a link's path, in any letter case.
    pub(crate) fn parse(token: &str) -> Option<Self> {
        let bytes = BASE32_NOPAD.decode(token.to_ascii_uppercase().as_bytes()).ok()?;
        let (id, rest) = bytes.split_first_chunk::<16>()?;
        let (&[high, low, kind], secret) = rest.split_first_chunk::<3>()?;
        let subject = Subject {
            id: MessageId::from_slice(id).ok()?,
            recipient: u16::from_be_bytes([high, low]).into(),
            kind: PickupKind::try_from(i32::from(kind)).ok()?,
        };
        (secret.len() == 16 && subject.kind != PickupKind::Unspecified)
            .then(|| Self { subject, secret: Bytes::copy_from_slice(secret) })
    }

    /// Returns the path of the link's page.
    pub(crate) fn path(&self) -> String {
        let Subject { id, recipient, kind } = self.subject;
        let [_, _, high, low] = recipient.to_be_bytes();
        let [.., kind] = i32::from(kind).to_be_bytes();
        let bytes = [&id.as_bytes()[..], &[high, low, kind][..], &self.secret[..]].concat();
        format!("{PREFIX}{}", BASE32_NOPAD.encode(&bytes).to_ascii_lowercase())
    }
}

/// Removes the tokens of links from a server's reply. A spam filter may quote the link that it dislikes,
/// and replies are logged and shown to viewers.
pub(crate) fn hide_links(reply: &str) -> String {
    let mut parts = reply.split(PREFIX);
    let mut hidden = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_alphanumeric());
        hidden.extend([PREFIX, "...", rest]);
    }
    hidden
}

/// Returns 16 random bytes, for the secret of a link or the token of a session.
pub(super) fn new_secret() -> Bytes {
    Bytes::copy_from_slice(&rand::random::<[u8; 16]>())
}

pub(super) fn new_code() -> String {
    let digit = |_| rand::random_range('0'..='9');
    (0..CODE_DIGITS).map(digit).collect()
}

/// Reads a code as people type or paste it, with white space or hyphens. Returns `None` if it cannot
/// be a code, so that a slip costs no try.
pub(crate) fn parse_code(typed: &str) -> Option<String> {
    let code = typed.replace(|c: char| c.is_whitespace() || c == '-', "");
    (code.len() == CODE_DIGITS && code.bytes().all(|b| b.is_ascii_digit())).then_some(code)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_link_survives_a_change_of_case_and_hides_its_secret_from_logs() {
        let link = Link {
            subject: Subject {
                id: MessageId::from_slice(&[1; 16]).unwrap(),
                recipient: 258,
                kind: PickupKind::Message,
            },
            secret: Bytes::from_static(b"sixteen-secret-b"),
        };
        let path = link.path();
        let token = path.strip_prefix(PREFIX).unwrap();
        assert_eq!(token.len(), 56);
        assert_eq!(Link::parse(token).unwrap(), link);
        assert_eq!(Link::parse(&token.to_ascii_uppercase()).unwrap(), link);
        for bad in ["", &token[..48], &format!("{token}aaaaaaaa"), "é"] {
            assert_eq!(Link::parse(bad), None, "{bad}");
        }
        assert!(!format!("{link:?}").contains("sixteen"));
        let reply = format!("URL https://a.example{path} is listed");
        assert_eq!(hide_links(&reply), "URL https://a.example/pickup/... is listed");
    }

    #[test]
    fn a_code_is_eight_digits_however_it_is_spaced() {
        let code = new_code();
        assert_eq!(parse_code(&code), Some(code));
        assert_eq!(parse_code(" 0123\u{a0}45-67\r\n").unwrap(), "01234567");
        for bad in ["", "1234567", "123456789", "1234567a"] {
            assert_eq!(parse_code(bad), None, "{bad}");
        }
    }
}
