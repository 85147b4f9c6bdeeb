//! The subject and the attachments of a message, as a proof of delivery names them.
use crate::{
    mime::Entity,
    parts::{Part, Parts},
};
use aws_lc_rs::digest::{SHA256, digest};

/// The maximum number of attachments that are listed.
const MAX_ATTACHMENTS: usize = 50;
/// The maximum length of a subject or a file name, in bytes.
const MAX_TEXT_BYTES: usize = 255;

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
        Self {
            subject: one_line(&Entity::parse(header).field_text("subject")),
            attachments: Vec::new(),
            is_complete: false,
        }
    }

    /// Reads a whole message, whose lines end in CRLF.
    pub fn of(message: &[u8]) -> Self {
        let parts = Parts::of(message, MAX_ATTACHMENTS);
        let attachments: Vec<_> = parts.files.iter().filter_map(attachment).collect();
        Self {
            is_complete: !parts.is_partial && attachments.len() == parts.files.len(),
            attachments,
            ..Self::of_header(message)
        }
    }
}

/// Describes a file. Returns `None` if its transfer encoding is unknown or invalid.
fn attachment(part: &Part<'_>) -> Option<Attachment> {
    let file = part.entity.decoded()?;
    let name = part.given_name();
    let name = name.unwrap_or_else(|| format!("({})", part.content_type.kind));
    Some(Attachment {
        name: one_line(&name),
        size: file.len() as u64,
        sha256: digest(&SHA256, &file).as_ref().to_vec(),
    })
}

/// Returns a text with single spaces, and an ellipsis if it is too long. Characters that control a
/// terminal or override the direction of writing are replaced, because they can disguise a name.
fn one_line(text: &str) -> String {
    let is_unsafe = |c: char| c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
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
    use crate::mime::{MAX_DEPTH, MAX_PARTS};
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
            ("subject: =?utf-8?q?K=C3=BCn?=\r\n =?iso-8859-1?q?digung?=", "K\u{fc}ndigung"),
            ("Subject: =?utf-8?q?a=0D=0Ato:_b=1B?=", "a to: b\u{fffd}"),
            ("Subject: a\u{202e}b", "a\u{fffd}b"),
            ("Subject: one\r\nSubject: two", "one two"),
        ] {
            let manifest = Manifest::of(format!("{fields}\r\n\r\ntext\r\n").as_bytes());
            assert_eq!(manifest.subject, expected);
            assert!(manifest.is_complete && manifest.attachments.is_empty());
        }
        let latin1 = Manifest::of_header(b"Subject: f\xfcr\r\n\r\n");
        assert_eq!(latin1.subject, "f\u{fc}r");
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
