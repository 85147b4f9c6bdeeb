//! Protected messages whose media types a gateway has replaced.
use crate::{
    armor::{self, MESSAGE},
    check::ends_with_block,
    cms::{self, Cms},
    mime::{ContentType, Entity},
    protect::push_base64,
    readable::has_only_parts,
};
use memchr::memmem;
use std::borrow::Cow;

/// Bytes at the start of a `multipart/mixed` body in which the PGP/MIME control part must begin.
/// Only an empty text stands before it.
pub(crate) const CONTROL_PART_WINDOW: usize = 8 << 10;

/// All that an empty HTML text may consist of, apart from white space: bare tags, and the markup
/// that Exchange puts around converted text. Other tags and attributes can show text or images.
const EMPTY_HTML: &[&str] = &[
    "&nbsp;",
    "<html>",
    "</html>",
    "<head>",
    "</head>",
    "<body>",
    "</body>",
    "<div>",
    "</div>",
    "<p>",
    "</p>",
    "<br>",
    r#"<meta http-equiv="Content-Type" content="text/html; charset=us-ascii">"#,
    r#"<meta http-equiv="Content-Type" content="text/html; charset=utf-8">"#,
    r#"<meta http-equiv="Content-Type" content="text/html; charset=iso-8859-1">"#,
    r#"<meta http-equiv="Content-Type" content="text/html; charset=Windows-1252">"#,
    r#"<meta name="Generator" content="Microsoft Exchange Server">"#,
    "<!-- converted from text -->",
    "<style><!-- .EmailQuote { margin-left: 1pt; padding-left: 4pt; border-left: #800000 2px solid; } --></style>",
    r#"<font size="2">"#,
    "</font>",
    r#"<span style="font-size:10pt;">"#,
    r#"<span style="font-size:11pt;">"#,
    "</span>",
    r#"<div class="PlainText">"#,
];

/// Whether an entity is `application/byte-stream` with this file name and no other. That identifies
/// S/MIME as well (RFC 8551 section 3.10).
///
/// The RFC looks at the suffix only, but `invoice.pdf.p7m` is a document and holds no MIME entity.
pub(crate) fn is_file(entity: &Entity<'_>, content_type: &ContentType, name: &str) -> bool {
    content_type.kind == "application/octet-stream"
        && entity.file_name(content_type).is_some_and(|own| own.eq_ignore_ascii_case(name))
}

/// Whether an entity has one of the file names of an S/MIME object.
pub(crate) fn has_smime_name(entity: &Entity<'_>, content_type: &ContentType) -> bool {
    is_file(entity, content_type, "smime.p7m") || is_file(entity, content_type, "smime.p7s")
}

/// Whether an entity is a file that holds signed or encrypted S/MIME content. The name alone is not
/// enough: any other file stays an ordinary attachment.
pub(crate) fn is_smime(entity: &Entity<'_>, content_type: &ContentType) -> bool {
    let has_content = |object: Cow<'_, [u8]>| match cms::parse(&object) {
        Ok(Cms::Encrypted(_)) => true,
        Ok(Cms::Signed(data)) => data.content.is_some(),
        Ok(Cms::Compressed) | Err(_) => false,
    };
    has_smime_name(entity, content_type) && entity.decoded().is_some_and(has_content)
}

/// Whether the start of a multipart body mentions the type of the PGP/MIME control part.
pub(crate) fn has_control_part(body: &[u8]) -> bool {
    let window = body.get(..CONTROL_PART_WINDOW).unwrap_or(body);
    memmem::find(&window.to_ascii_lowercase(), b"application/pgp-encrypted").is_some()
}

/// Returns the armored OpenPGP message of PGP/MIME that Microsoft Exchange has turned into
/// `multipart/mixed`: an empty text, followed by the two parts of RFC 3156 section 4.
///
/// Thunderbird ignores the text whatever it says. Here it must be empty, because otherwise a
/// message with readable text would count as encrypted.
pub(crate) fn openpgp<'a>(entity: &Entity<'a>, content_type: &ContentType) -> Option<Cow<'a, [u8]>> {
    if content_type.kind != "multipart/mixed" || !has_control_part(entity.body) {
        return None;
    }
    let (control, data) = match entity.unencoded_parts(content_type)?[..] {
        [control, data] => (control, data),
        [text, control, data] if is_empty_text(text) => (control, data),
        _ => return None,
    };
    let decoded = |part: &'a [u8], kind: &str| {
        let part = Entity::parse(part);
        (part.content_type().ok()?.kind == kind).then(|| part.decoded())?
    };
    let version = decoded(control, "application/pgp-encrypted")?;
    version.trim_ascii().eq_ignore_ascii_case(b"Version: 1").then_some(())?;
    let data = decoded(data, "application/octet-stream")?;
    // The first byte of an OpenPGP packet has its high bit set (RFC 9580 section 4.2).
    if data.first()? & 0x80 == 0 {
        let first = armor::lines(data.trim_ascii()).next()?;
        let is_whole = armor::is_mark(first, "BEGIN", MESSAGE) && ends_with_block(data.trim_ascii(), MESSAGE);
        return is_whole.then_some(data);
    }
    let mut armored = format!("-----BEGIN {MESSAGE}-----\r\n\r\n").into_bytes();
    push_base64(&mut armored, &data);
    armored.extend_from_slice(format!("-----END {MESSAGE}-----\r\n").as_bytes());
    Some(Cow::Owned(armored))
}

/// Whether a part is plain text, HTML, or a choice of both, with nothing to read.
fn is_empty_text(part: &[u8]) -> bool {
    let is_empty = |part: &[u8]| {
        let entity = Entity::parse(part);
        let Ok(content_type) = entity.content_type() else {
            return false;
        };
        let text = entity.decoded();
        match content_type.kind.as_str() {
            "text/plain" => text.is_some_and(|text| text.trim_ascii().is_empty()),
            "text/html" => text.is_some_and(|text| is_empty_html(&text)),
            _ => false,
        }
    };
    let entity = Entity::parse(part);
    match entity.content_type() {
        _ if part.len() > CONTROL_PART_WINDOW => false,
        Ok(content_type) if content_type.kind == "multipart/alternative" => {
            entity.unencoded_parts(&content_type).is_some_and(|parts| parts.into_iter().all(is_empty))
                && has_only_parts(&entity, &content_type)
        }
        _ => is_empty(part),
    }
}

fn is_empty_html(html: &[u8]) -> bool {
    let mut rest = html.trim_ascii();
    while let Some(after) = EMPTY_HTML.iter().find_map(|markup| rest.strip_prefix(markup.as_bytes())) {
        rest = after.trim_ascii();
    }
    rest.is_empty()
}
