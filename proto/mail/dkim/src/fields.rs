//! Which fields of a header are signed, and their relaxed form.
use sealane_message::{Field, Header};

/// Fields that are signed even when absent, so that none can be added unnoticed (RFC 6376 section
/// 8.15).
const ALWAYS_OVERSIGNED: [&str; 6] = ["from", "to", "cc", "subject", "date", "reply-to"];
/// Fields that are oversigned only when present, because later servers may add a missing one.
const OVERSIGNED_IF_PRESENT: [&str; 6] =
    ["message-id", "mime-version", "content-type", "content-transfer-encoding", "sender", "list-unsubscribe-post"];
/// Fields that are signed when present, without oversigning (RFC 6376 section 5.4.1).
const SIGNED_IF_PRESENT: [&str; 16] = [
    "in-reply-to",
    "references",
    "resent-date",
    "resent-from",
    "resent-to",
    "resent-cc",
    "list-id",
    "list-help",
    "list-unsubscribe",
    "list-subscribe",
    "list-post",
    "list-owner",
    "list-archive",
    "auto-submitted",
    "tls-report-domain",
    "tls-report-submitter",
];

/// Appends a field in relaxed canonical form (RFC 6376 section 3.4.2), without a line end.
pub(crate) fn relaxed(name: &[u8], value: &[u8], out: &mut Vec<u8>) {
    out.extend(name.iter().map(u8::to_ascii_lowercase));
    out.push(b':');
    let begin = out.len();
    let mut space = false;
    for &byte in value {
        match byte {
            b' ' | b'\t' => space = true,
            b'\r' | b'\n' => {}
            _ => {
                if std::mem::take(&mut space) && out.len() > begin {
                    out.push(b' ');
                }
                out.push(byte);
            }
        }
    }
}

/// Returns the names for `h=` and the canonical text of those fields. Repeated fields are taken
/// from the bottom up (RFC 6376 section 5.4.2).
pub(crate) fn signed(header: Header<'_>) -> (Vec<&'static str>, Vec<u8>) {
    let all: Vec<Field<'_>> = header.fields().collect();
    let mut names = Vec::new();
    let mut text = Vec::new();
    for name in ALWAYS_OVERSIGNED.into_iter().chain(OVERSIGNED_IF_PRESENT).chain(SIGNED_IF_PRESENT) {
        let before = names.len();
        for field in all.iter().rev().filter(|field| field.is(name)) {
            names.push(name);
            relaxed(field.name(), field.value(), &mut text);
            text.extend_from_slice(b"\r\n");
        }
        let is_present = names.len() > before;
        // Oversign: list the name once more than it occurs, so that an added field breaks the
        // signature.
        if ALWAYS_OVERSIGNED.contains(&name) || is_present && OVERSIGNED_IF_PRESENT.contains(&name) {
            names.push(name);
        }
    }
    (names, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_in_its_relaxed_form_is_one_line() {
        // The example of RFC 6376 section 3.4.5.
        let header = b"A: X\r\nB : Y\t\r\n\tZ  \r\n";
        let mut out = Vec::new();
        for field in Header::parse(header).fields() {
            relaxed(field.name(), field.value(), &mut out);
            out.push(b'|');
        }
        assert_eq!(out, b"a:X|b:Y Z|");
    }

    #[test]
    fn displayed_fields_are_oversigned() {
        let header = b"Received: x\r\nTo: a\r\nFrom: b\r\nReferences: 1\r\nReferences: 2\r\nMessage-ID: 3\r\n";
        let (names, text) = signed(Header::parse(header));
        let names = names.join(":");
        assert_eq!(names, "from:from:to:to:cc:subject:date:reply-to:message-id:message-id:references:references");
        assert_eq!(text, b"from:b\r\nto:a\r\nmessage-id:3\r\nreferences:2\r\nreferences:1\r\n");
    }
}
