//! Converts decrypted content to a form that SMTP can carry: text in lines that end with CRLF (RFC
//! 5321 section 2.3.8), and everything else in base64. Senders may encrypt binary parts (RFC 8551
//! section 3.1.2), and few hosts offer BINARYMIME.
use super::{push_base64, push_field};
use crate::mime::{Entity, MAX_DEPTH, MAX_PARTS};
use sealane_message::{
    Fields, Header,
    multipart::{Delimiter, delimiters},
};

/// Converts an entity with any line ends. `is_signed` means that a signature covers all of it.
///
/// Returns `None` if the conversion is impossible or would break a signature, or if there are more
/// than [`MAX_PARTS`] parts. Parts nested deeper than [`MAX_DEPTH`] are treated as text.
pub(super) fn for_smtp(entity: &[u8], is_signed: bool) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(entity.len() + entity.len() / 32);
    push(entity, is_signed, MAX_DEPTH, &mut 0, &mut out)?;
    Some(out)
}

/// Appends one converted entity. `parts` counts the entities of the whole message.
fn push(entity: &[u8], is_signed: bool, depth: usize, parts: &mut usize, out: &mut Vec<u8>) -> Option<()> {
    if *parts > MAX_PARTS {
        return None;
    }
    *parts += 1;
    let (header, body) = entity.split_at(Header::parse(entity).body_offset());
    let mut head = Vec::with_capacity(header.len() + 64);
    push_text(header, &mut head)?;
    let parsed = Entity::parse(&head);
    let content_type = parsed.content_type().unwrap_or_default();
    let kind = content_type.kind.as_str();
    let encoding = parsed.encoding().unwrap_or_default();
    let is_encoded = !matches!(encoding.as_str(), "" | "7bit" | "8bit" | "binary");
    let boundary = content_type.parameter("boundary");
    let boundary = boundary.filter(|_| content_type.is_multipart());
    if !is_encoded && depth > 0 && (boundary.is_some() || kind == "message/rfc822") {
        if encoding == "binary" && !is_signed {
            relabel(&head, "8bit", out);
        } else {
            out.extend_from_slice(&head);
        }
        return match boundary {
            Some(boundary) => {
                let is_signed = is_signed || kind == "multipart/signed";
                let end: &[u8] = if header.ends_with(b"\r\n") { b"\r\n" } else { b"\n" };
                push_parts(body, boundary, end, is_signed, depth - 1, parts, out)
            }
            None => push(body, is_signed, depth - 1, parts, out),
        };
    }
    let is_text = ["text/", "message/", "multipart/"].iter().any(|start| kind.starts_with(start));
    let is_binary = match encoding.as_str() {
        "binary" => true,
        _ if is_encoded => false,
        // Content can be binary although its label says otherwise.
        _ => !is_clean(body) && (body.contains(&0) || has_bare_cr(body) || !is_text && !body.is_ascii()),
    };
    if !is_binary {
        out.extend_from_slice(&head);
        return push_text(body, out);
    }
    if is_signed {
        out.extend_from_slice(&head);
        out.extend_from_slice(body);
        return is_clean(body).then_some(());
    }
    relabel(&head, "base64", out);
    push_base64(out, body);
    Some(())
}

/// Appends the converted parts of a multipart body. `end` is the line end before a delimiter, which
/// does not belong to the part.
fn push_parts(
    body: &[u8],
    boundary: &str,
    end: &[u8],
    is_signed: bool,
    depth: usize,
    parts: &mut usize,
    out: &mut Vec<u8>,
) -> Option<()> {
    // The preamble and the epilogue are treated as text.
    let mut from = 0;
    let mut in_part = false;
    for (line, kind) in delimiters(body, boundary) {
        let before = &body[from..line.start];
        let stripped = before.strip_suffix(end).or(before.strip_suffix(b"\n"));
        let content = stripped.unwrap_or(before);
        if in_part {
            push(content, is_signed, depth, parts, out)?;
        } else {
            push_text(content, out)?;
        }
        if stripped.is_some() {
            out.extend_from_slice(b"\r\n");
        }
        from = line.end;
        in_part = kind == Delimiter::Opening;
        // Keep the delimiter's padding and add no line end, because it may be within a signed part.
        push_text(&body[line], out)?;
    }
    if in_part { push(&body[from..], is_signed, depth, parts, out) } else { push_text(&body[from..], out) }
}

/// Appends text with CRLF line ends. Returns `None` if it has a bare CR.
pub(crate) fn push_text(text: &[u8], out: &mut Vec<u8>) -> Option<()> {
    if is_clean(text) {
        out.extend_from_slice(text);
        return Some(());
    }
    if has_bare_cr(text) {
        return None;
    }
    for line in text.split_inclusive(|b| *b == b'\n') {
        match line.strip_suffix(b"\n") {
            Some(line) => {
                out.extend_from_slice(line.strip_suffix(b"\r").unwrap_or(line));
                out.extend_from_slice(b"\r\n");
            }
            None => out.extend_from_slice(line),
        }
    }
    Some(())
}

/// Whether the bytes have no bare CR, no bare LF and no NUL.
fn is_clean(bytes: &[u8]) -> bool {
    let mut ends = memchr::memchr3_iter(b'\r', b'\n', 0, bytes);
    while let Some(at) = ends.next() {
        if bytes[at] != b'\r' || ends.next() != Some(at + 1) || bytes[at + 1] != b'\n' {
            return false;
        }
    }
    true
}

fn has_bare_cr(bytes: &[u8]) -> bool {
    memchr::memchr_iter(b'\r', bytes).any(|at| bytes.get(at + 1) != Some(&b'\n'))
}

/// Appends a header that names this transfer encoding.
fn relabel(head: &[u8], encoding: &str, out: &mut Vec<u8>) {
    for field in Fields::new(head).filter(|field| !field.is("Content-Transfer-Encoding")) {
        push_field(out, field);
    }
    out.extend_from_slice(format!("Content-Transfer-Encoding: {encoding}\r\n\r\n").as_bytes());
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn text(entity: &[u8]) -> String {
        String::from_utf8(for_smtp(entity, false).unwrap()).unwrap()
    }

    #[test]
    fn text_gets_crlf_and_binary_parts_keep_their_bytes() {
        let message = b"Content-Type: multipart/mixed; boundary=b\n\nfront\n--b\nContent-Type: text/plain\n\na\r\nb\n\
                        --b\nContent-Type: image/png\nContent-Transfer-Encoding: binary\n\n\x89\n\r\n\0\r\n\
                        --b\nContent-Type: message/rfc822\ncontent-transfer-encoding: Binary\n\nSubject: x\n\n\xfcber\n\
                        --b\nContent-Type: application/x-gzip\n\n\x1f\x8b\n\n\
                        --b\n--b--\nbehind\n";
        let message = for_smtp(message, false).unwrap();
        let expected = b"Content-Type: multipart/mixed; boundary=b\r\n\r\nfront\r\n--b\r\n\
                         Content-Type: text/plain\r\n\r\na\r\nb\r\n--b\r\nContent-Type: image/png\r\n\
                         Content-Transfer-Encoding: base64\r\n\r\niQoNCgAN\r\n\r\n--b\r\n\
                         Content-Type: message/rfc822\r\nContent-Transfer-Encoding: 8bit\r\n\r\nSubject: x\r\n\r\n\
                         \xfcber\r\n--b\r\nContent-Type: application/x-gzip\r\n\
                         Content-Transfer-Encoding: base64\r\n\r\nH4sK\r\n\r\n--b\r\n--b--\r\nbehind\r\n";
        assert_eq!(message.escape_ascii().to_string(), expected.escape_ascii().to_string());
        assert_eq!(for_smtp(&message, false).unwrap(), message, "again");
    }

    #[test]
    fn binary_content_is_encoded_whatever_its_label() {
        assert_eq!(
            text(b"Content-Type: text/plain; charset=utf-16\n\n\0a\0\n"),
            "Content-Type: text/plain; charset=utf-16\r\nContent-Transfer-Encoding: base64\r\n\r\nAGEACg==\r\n"
        );
        assert_eq!(text(b"A: b\n\na\rb"), "A: b\r\nContent-Transfer-Encoding: base64\r\n\r\nYQ1i\r\n");
        let json = "Content-Type: application/json\r\n\r\n\"\u{fc}\"\r\n";
        assert_eq!(text(json.as_bytes()), json);
        assert_eq!(text(b"Content-Type: a/b\n\n{\n}\n"), "Content-Type: a/b\r\n\r\n{\r\n}\r\n");
        assert_eq!(for_smtp(b"A: \r b\n\nx", false), None);
    }

    #[test]
    fn signed_content_is_never_encoded_again() {
        let signed = |body: &str| {
            format!(
                "Content-Type: multipart/signed; boundary=b\r\n\r\n--b\r\nContent-Transfer-Encoding: binary\r\n\r\n\
                 {body}\r\n--b--\r\n"
            )
        };
        let clean = signed("a\r\nb");
        assert_eq!(text(clean.as_bytes()), clean);
        assert_eq!(for_smtp(signed("a\nb").as_bytes(), false), None);
        let nested = "Content-Type: multipart/signed; boundary=o\r\n\r\n--o\r\n\
                      Content-Type: multipart/mixed; boundary=i\r\n\r\n--i \r\n\r\na\r\n--i--\r\n--o\r\n\r\n\
                      signature\r\n--o--";
        assert_eq!(text(nested.as_bytes()), nested);
        assert_eq!(for_smtp(b"Content-Transfer-Encoding: binary\r\n\r\na\n", true), None);
        assert_eq!(for_smtp(b"A: b\n\na\n", true).unwrap(), b"A: b\r\n\r\na\r\n");
    }
}
