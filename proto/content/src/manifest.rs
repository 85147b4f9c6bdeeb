//! The subject and the attachments of a message, as a proof of delivery names them.
//!
//! The parts are found by [`crate::mime`], within its limits. mail-parser only decodes a few
//! shortened fields (RFC 2047, RFC 2231), because it has no limits of its own.
use crate::mime::{ContentType, Entity, MAX_DEPTH, MAX_PARTS};
use aws_lc_rs::digest::{SHA256, digest};
use mail_parser::{MessageParser, MimeHeaders};

/// The maximum number of attachments that are listed.
const MAX_ATTACHMENTS: usize = 50;
/// The maximum length of a subject or a file name, in bytes.
const MAX_TEXT_BYTES: usize = 255;
/// The number of characters of a field that are decoded.
const MAX_FIELD_CHARS: usize = 2048;

/// The subject and the attachments of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// The decoded subject, on one line. Empty if there is none.
    pub subject: String,
    /// Every part except the plain or HTML text, in the order of the message.
    pub attachments: Vec<Attachment>,
    /// Whether `attachments` lists all of them. It does not if a part cannot be read, or if a limit
    /// was reached.
    pub is_complete: bool,
}

/// An attached file, without its transfer encoding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attachment {
    /// The file name, or else the media type in parentheses.
    pub name: String,
    /// The size in bytes.
    pub size: u64,
    /// The SHA-256 hash.
    pub sha256: Vec<u8>,
}

impl Manifest {
    /// Reads the subject from the start of a message whose body is not available.
    pub fn of_header(header: &[u8]) -> Self {
        // Mail programs differ in which of several Subject fields they show, so all are named.
        let subjects = Entity::parse(header).all("subject").join(" ");
        let field = format!("Subject: {}\r\n\r\n", shortened(&subjects));
        let parsed = MessageParser::default().parse_headers(field.as_bytes());
        let subject = parsed.as_ref().and_then(|parsed| parsed.subject());
        Self {
            subject: one_line(subject.unwrap_or_default()),
            attachments: Vec::new(),
            is_complete: false,
        }
    }

    /// Reads a whole message, whose lines end in CRLF.
    pub fn of(message: &[u8]) -> Self {
        let mut manifest = Self {
            is_complete: true,
            ..Self::of_header(message)
        };
        let mut pending = vec![(message, 0)];
        for _ in 0..MAX_PARTS {
            let Some((raw, depth)) = pending.pop() else {
                break;
            };
            match manifest.visit(raw, depth) {
                Some(parts) => pending.extend(parts.into_iter().rev().map(|p| (p, depth + 1))),
                None => manifest.is_complete = false,
            }
        }
        manifest.is_complete &= pending.is_empty();
        manifest
    }

    /// Lists an entity if it is an attachment, and returns its parts if it has any. Returns `None`
    /// if it cannot be read or exceeds a limit.
    fn visit<'a>(&mut self, raw: &'a [u8], depth: usize) -> Option<Vec<&'a [u8]>> {
        let entity = Entity::parse(raw);
        let content_type = entity.content_type().ok()?;
        if content_type.is_multipart() {
            if depth == MAX_DEPTH {
                return None;
            }
            return entity.unencoded_parts(&content_type);
        }
        if !is_text(&entity, &content_type) {
            if self.attachments.len() == MAX_ATTACHMENTS {
                return None;
            }
            let file = entity.decoded()?;
            let name = file_name(&entity).unwrap_or_else(|| format!("({})", content_type.kind));
            self.attachments.push(Attachment {
                name: one_line(&name),
                size: file.len() as u64,
                sha256: digest(&SHA256, &file).as_ref().to_vec(),
            });
        }
        Some(Vec::new())
    }
}

/// Returns the first field with this name, or an empty text.
fn first(entity: &Entity<'_>, name: &str) -> String {
    shortened(entity.all(name).first().map_or("", String::as_str))
}

fn shortened(value: &str) -> String {
    value.chars().take(MAX_FIELD_CHARS).collect()
}

/// Whether a part is the text of the message, and not a text file.
fn is_text(entity: &Entity<'_>, content_type: &ContentType) -> bool {
    let disposition = first(entity, "content-disposition").to_ascii_lowercase();
    let parameters = first(entity, "content-type").to_ascii_lowercase();
    matches!(content_type.kind.as_str(), "text/plain" | "text/html")
        && !disposition.starts_with("attachment")
        && !disposition.contains("filename")
        && !parameters.contains("name")
}

fn file_name(entity: &Entity<'_>) -> Option<String> {
    let fields = format!(
        "Content-Type: {}\r\nContent-Disposition: {}\r\n\r\n",
        first(entity, "content-type"),
        first(entity, "content-disposition")
    );
    let parsed = MessageParser::default().parse_headers(fields.as_bytes())?;
    let name = parsed.attachment_name()?.trim();
    (!name.is_empty()).then(|| name.to_owned())
}

/// Returns a text with single spaces, and an ellipsis if it is too long. Characters that control a
/// terminal or override the direction of writing are replaced, because they can disguise a name.
fn one_line(text: &str) -> String {
    let is_unsafe =
        |c: char| c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let words: Vec<&str> = text.split_whitespace().collect();
    let mut line = words.join(" ").replace(is_unsafe, "\u{fffd}");
    if line.len() > MAX_TEXT_BYTES {
        line.truncate(line.floor_char_boundary(MAX_TEXT_BYTES - '\u{2026}'.len_utf8()));
        line.push('\u{2026}');
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use data_encoding::HEXLOWER;

    /// The SHA-256 of "abc" (FIPS 180-2 appendix B.1).
    const ABC: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

    fn multipart(parts: &[&str]) -> Manifest {
        let parts: Vec<String> = parts.iter().map(|p| format!("--b\r\n{p}\r\n")).collect();
        let header = "Content-Type: multipart/mixed; boundary=b\r\n";
        Manifest::of(format!("{header}\r\n{}--b--\r\n", parts.concat()).as_bytes())
    }

    #[test]
    fn a_subject_is_decoded_and_made_harmless() {
        for (fields, expected) in [
            ("To: a@b.example", ""),
            (
                "subject: =?utf-8?q?K=C3=BCn?=\r\n =?iso-8859-1?q?digung?=",
                "K\u{fc}ndigung",
            ),
            ("Subject: =?utf-8?q?a=0D=0Ato:_b=1B?=", "a to: b\u{fffd}"),
            ("Subject: a\u{202e}b", "a\u{fffd}b"),
            ("Subject: one\r\nSubject: two", "one two"),
        ] {
            let manifest = Manifest::of(format!("{fields}\r\n\r\ntext\r\n").as_bytes());
            assert_eq!(manifest.subject, expected);
            assert!(manifest.is_complete && manifest.attachments.is_empty());
        }
        let long = format!("Subject: {}\r\n\r\n", "\u{fc}".repeat(100_000));
        let subject = Manifest::of_header(long.as_bytes()).subject;
        assert!(subject.len() <= MAX_TEXT_BYTES && subject.ends_with("\u{fc}\u{2026}"));
    }

    #[test]
    fn every_part_but_the_text_is_listed_with_the_hash_of_its_file() {
        let manifest = multipart(&[
            "Content-Type: multipart/alternative; boundary=c\r\n\r\n--c\r\n\r\ntext\r\n\
             --c\r\nContent-Type: text/html\r\n\r\n<p>text\r\n--c--",
            "Content-Type: application/pdf\r\nContent-Transfer-Encoding: base64\r\n\
             Content-Disposition: attachment;\r\n filename*=utf-8''K%C3%BCndigung.pdf\r\n\r\nYW\r\nJj",
            "Content-Type: text/plain; name=\"=?utf-8?q?a_b.txt?=\"\r\n\
             Content-Transfer-Encoding: quoted-printable\r\n\r\n=61b=\r\nc",
            "Content-Type: image/png\r\n\r\nabc",
        ]);
        assert!(manifest.is_complete);
        let names: Vec<&str> = manifest.attachments.iter().map(|a| &*a.name).collect();
        assert_eq!(names, ["K\u{fc}ndigung.pdf", "a b.txt", "(image/png)"]);
        for attachment in &manifest.attachments {
            assert_eq!(attachment.size, 3);
            assert_eq!(HEXLOWER.encode(&attachment.sha256), ABC);
        }
    }

    #[test]
    fn a_list_that_may_lack_an_attachment_is_not_complete() {
        let file = "Content-Type: image/png\r\n\r\nabc";
        let nested = (0..MAX_DEPTH).fold(file.to_owned(), |inner, n| {
            let header = format!("Content-Type: multipart/mixed; boundary=x{n}x");
            format!("{header}\r\n\r\n--x{n}x\r\n{inner}\r\n--x{n}x--")
        });
        for unreadable in [
            "Content-Type: image/png\r\nContent-Transfer-Encoding: base64\r\n\r\n!",
            "Content-Type: text/plain\r\nContent-Type: image/png\r\n\r\nabc",
            "Content-Type: multipart/mixed; boundary=c\r\n\r\n--c\r\n\r\nnot closed",
            nested.as_str(),
        ] {
            let manifest = multipart(&[unreadable, file]);
            assert!(!manifest.is_complete, "{unreadable}");
            assert_eq!(manifest.attachments.len(), 1, "{unreadable}");
        }
        let many = multipart(&[file; MAX_ATTACHMENTS + 1]);
        assert!(!many.is_complete && many.attachments.len() == MAX_ATTACHMENTS);
        assert!(!multipart(&vec!["\r\ntext"; MAX_PARTS]).is_complete);
    }
}
