//! A message as a web page shows it: a few header fields, plain text, and files.
mod html;

use crate::{
    mime::Entity,
    parts::{MAX_FIELD_CHARS, Part, Parts},
};
use mail_parser::decoders::charsets::map::charset_decoder;
use std::borrow::Cow;

/// The maximum number of files that are listed.
const MAX_FILES: usize = 200;
/// The maximum number of bytes of all text parts that are converted, HTML tags included.
const MAX_TEXT_BYTES: usize = 1 << 20;
/// The maximum length of a file name, in bytes. File systems allow 255.
const MAX_NAME_BYTES: usize = 200;

/// What a reader sees of a message. No string has characters that control a terminal, and only the
/// text may control the direction of writing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MessageView {
    /// The decoded header fields of these names. An absent one is empty.
    pub subject: String,
    pub from: String,
    pub to: String,
    pub cc: String,
    /// The text parts, with LF line ends. A part in HTML is reduced to its text.
    pub text: String,
    /// The name and the size in bytes of each other part, in the order of the message.
    pub files: Vec<(String, usize)>,
    /// Whether something is missing, because it cannot be read or exceeds a limit.
    pub is_partial: bool,
}

impl MessageView {
    /// Reads a whole message, whose lines end in CRLF.
    pub fn of(message: &[u8]) -> Self {
        let (header, parts) = (Entity::parse(message), Parts::of(message, MAX_FILES));
        let mut view = Self {
            subject: decoded_field(&header, "subject"),
            from: decoded_field(&header, "from"),
            to: decoded_field(&header, "to"),
            cc: decoded_field(&header, "cc"),
            is_partial: parts.is_partial,
            ..Self::default()
        };
        let mut room = MAX_TEXT_BYTES;
        for part in &parts.texts {
            let Some(bytes) = part.entity.decoded() else {
                view.is_partial = true;
                continue;
            };
            let shown = bytes.get(..room).unwrap_or(&bytes);
            view.is_partial |= shown.len() < bytes.len();
            room -= shown.len();
            view.text.push_str(part.text(shown).trim_end());
            view.text.push_str("\n\n");
        }
        view.text.truncate(view.text.trim_end().len());
        let files = parts.files.iter().enumerate();
        view.files = files
            .map(|(n, part)| (part.name(n), part.content().len()))
            .collect();
        view
    }

    /// Returns the name and the content of the file with this index in `files`.
    pub fn file(message: &[u8], index: usize) -> Option<(String, Vec<u8>)> {
        let parts = Parts::of(message, MAX_FILES);
        let part = parts.files.get(index)?;
        Some((part.name(index), part.content().into_owned()))
    }
}

impl<'a> Part<'a> {
    /// Converts the decoded content of a text part. Text without a known character set is taken for
    /// UTF-8, and so is text that claims to be ASCII.
    fn text(&self, bytes: &[u8]) -> String {
        let charset = self.content_type.parameter("charset");
        let charset = charset.filter(|name| !name.eq_ignore_ascii_case("us-ascii"));
        let mut text = match charset.and_then(|name| charset_decoder(name.as_bytes())) {
            Some(decode) => decode(bytes),
            None => String::from_utf8_lossy(bytes).into_owned(),
        };
        if self.content_type.kind == "text/html" {
            text = html::text(&text);
        }
        text.retain(|c| !c.is_control() || matches!(c, '\n' | '\t'));
        text
    }

    /// Returns the content of a file. It stays encoded if its transfer encoding is invalid.
    fn content(&self) -> Cow<'a, [u8]> {
        let decoded = self.entity.decoded();
        decoded.unwrap_or(Cow::Borrowed(self.entity.body))
    }

    /// Returns the name under which the file with this index is saved.
    fn name(&self, index: usize) -> String {
        let name = safe_name(&self.given_name().unwrap_or_default());
        if !name.is_empty() {
            return name;
        }
        let extension = match self.content_type.kind.as_str() {
            "application/pdf" => "pdf",
            "image/gif" => "gif",
            "image/jpeg" => "jpg",
            "image/png" => "png",
            "message/rfc822" => "eml",
            "text/calendar" => "ics",
            "text/plain" => "txt",
            _ => "bin",
        };
        format!("attachment-{}.{extension}", index + 1)
    }
}

/// Returns the beginning of a field, with its encoded-words decoded.
fn decoded_field(entity: &Entity<'_>, name: &str) -> String {
    let text = entity.field_text(name).replace(is_deceptive, " ");
    text.chars().take(MAX_FIELD_CHARS).collect()
}

/// Whether a character can break a line or reorder the text around it, and so disguise a name.
fn is_deceptive(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Makes a sender's file name safe to save (RFC 6266 section 4.3): it has no path, is not hidden,
/// and keeps its extension if it has to be shortened.
fn safe_name(given: &str) -> String {
    let name = given.rsplit(['/', '\\']).next().unwrap_or_default();
    let name = name.replace(|c: char| is_deceptive(c) || "<>:\"|?*".contains(c), "_");
    let name = &name[name.ceil_char_boundary(name.len().saturating_sub(MAX_NAME_BYTES))..];
    name.trim_matches(|c: char| c == '.' || c.is_whitespace())
        .to_owned()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// Returns a multipart entity. Its subtype also serves as its boundary.
    fn multipart(subtype: &str, parts: &[&str]) -> String {
        let parts = parts.join(&format!("\r\n--{subtype}\r\n"));
        format!(
            "Content-Type: multipart/{subtype}; boundary={subtype}\r\n\r\n\
             --{subtype}\r\n{parts}\r\n--{subtype}--\r\n"
        )
    }

    const HTML: &str = "Content-Type: text/html\r\n\r\n<p>In <b>HTML</b></p>";
    const PDF: &str = "Content-Type: application/pdf\r\nContent-Transfer-Encoding: base64\r\n\
        Content-Disposition: attachment; filename*=utf-8''Gr%C3%BC%C3%9Fe.pdf\r\n\r\nYWJj";

    #[test]
    fn plain_text_is_preferred_and_every_other_part_is_a_file() {
        let plain = "Content-Type: text/plain; charset=iso-8859-1\r\n\
                     Content-Transfer-Encoding: quoted-printable\r\n\r\nGr=FC=DFe\r\nAnn\r\n";
        let page = "Content-Type: text/html; name=a.html\r\n\r\n<p>";
        let text = multipart("alternative", &[plain, &multipart("related", &[HTML, PDF])]);
        let body = multipart(
            "mixed",
            &[&text, page, "Content-Type: image/png\r\n\r\nPNG"],
        );
        let message =
            format!("Subject: =?utf-8?q?B=C3=BCro?=\r\nFrom: Ann <ann@a.example>\r\n{body}");
        let view = MessageView::of(message.as_bytes());
        assert_eq!(
            (&*view.subject, &*view.from),
            ("Büro", "Ann <ann@a.example>")
        );
        assert_eq!((&*view.text, view.is_partial), ("Grüße\nAnn", false));
        let files = [("Grüße.pdf", 3), ("a.html", 3), ("attachment-3.png", 3)];
        assert_eq!(
            view.files,
            files.map(|(name, size)| (name.to_owned(), size))
        );
        let first = MessageView::file(message.as_bytes(), 0).unwrap();
        assert_eq!(first, ("Grüße.pdf".to_owned(), b"abc".to_vec()));
        assert_eq!(MessageView::file(message.as_bytes(), 3), None);
    }

    #[test]
    fn html_is_shown_as_text_if_there_is_nothing_else() {
        for message in [
            HTML.to_owned(),
            multipart("alternative", &["\r\n \r\n", HTML]),
        ] {
            assert_eq!(MessageView::of(message.as_bytes()).text, "In HTML");
        }
    }

    #[test]
    fn a_view_that_lacks_something_says_so() {
        let nested = (0..60).fold("\r\ntext".to_owned(), |inner, n| {
            multipart(&format!("level{n}x"), &[&inner])
        });
        for message in [
            nested,
            format!("\r\n{}", "a".repeat(MAX_TEXT_BYTES + 1)),
            multipart("mixed", &[PDF; MAX_FILES + 1]),
            "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\nno end".to_owned(),
        ] {
            let view = MessageView::of(message.as_bytes());
            assert!(view.is_partial, "{}", &message[..40]);
            assert!(view.text.len() <= MAX_TEXT_BYTES && view.files.len() <= MAX_FILES);
        }
    }

    #[test]
    fn a_file_name_has_no_path_and_cannot_hide_its_extension() {
        for (given, expected) in [
            ("../../.profile", "profile"),
            ("C:\\Users\\a\\b.txt. ", "b.txt"),
            ("a\u{202e}fdp.exe", "a_fdp.exe"),
            ("a\"\r\nb.txt", "a___b.txt"),
            ("..", ""),
        ] {
            assert_eq!(safe_name(given), expected);
        }
        let long = safe_name(&format!("{}x.pdf", "ü".repeat(300)));
        assert!(long.len() <= MAX_NAME_BYTES && long.ends_with("üx.pdf"));
    }
}
