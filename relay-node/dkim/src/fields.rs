//! The fields of a header, which of them are signed, and their relaxed form.

/// Signed even where they are absent, so that nobody can add one that readers would see (RFC 6376
/// section 8.15).
const ALWAYS: [&str; 6] = ["from", "to", "cc", "subject", "date", "reply-to"];
/// Signed where they are, and no second one can be added. Servers on the way add the first one
/// where it is missing.
const ONCE: [&str; 6] = [
    "message-id",
    "mime-version",
    "content-type",
    "content-transfer-encoding",
    "sender",
    "list-unsubscribe-post",
];
/// Signed where they are (RFC 6376 section 5.4.1).
const PRESENT: [&str; 16] = [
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

/// A field as it stands, folded lines included, without the last line end.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Field<'a> {
    pub(crate) name: &'a [u8],
    pub(crate) value: &'a [u8],
}

/// The fields of a header in their order. What has no colon is none.
pub(crate) fn fields(header: &[u8]) -> Vec<Field<'_>> {
    let mut out = Vec::new();
    let mut rest = header;
    while !rest.is_empty() {
        let mut end = 0;
        // To the first line end that no white space follows.
        loop {
            match memchr::memchr(b'\n', &rest[end..]) {
                Some(n) => end += n + 1,
                None => end = rest.len(),
            }
            if !matches!(rest.get(end), Some(b' ' | b'\t')) {
                break;
            }
        }
        let (field, more) = rest.split_at(end);
        rest = more;
        let field = field.strip_suffix(b"\r\n").unwrap_or(field);
        if let Some(colon) = memchr::memchr(b':', field) {
            let (name, value) = (&field[..colon], &field[colon + 1..]);
            out.push(Field {
                name: name.trim_ascii_end(),
                value,
            });
        }
    }
    out
}

/// The relaxed form (RFC 6376 section 3.4.2), without a line end.
pub(crate) fn relaxed(name: &[u8], value: &[u8], out: &mut Vec<u8>) {
    out.extend(name.iter().map(u8::to_ascii_lowercase));
    out.push(b':');
    let begin = out.len();
    let mut space = false;
    for &octet in value {
        match octet {
            b' ' | b'\t' => space = true,
            b'\r' | b'\n' => {}
            _ => {
                if std::mem::take(&mut space) && out.len() > begin {
                    out.push(b' ');
                }
                out.push(octet);
            }
        }
    }
}

/// The names for `h=`, and what is signed for them. Of several fields with a name the last one
/// comes first (RFC 6376 section 5.4.2).
pub(crate) fn signed(header: &[u8]) -> (Vec<&'static str>, Vec<u8>) {
    let all = fields(header);
    let (mut names, mut text) = (Vec::new(), Vec::new());
    for name in ALWAYS.into_iter().chain(ONCE).chain(PRESENT) {
        let before = names.len();
        let of_name = |f: &&Field<'_>| f.name.eq_ignore_ascii_case(name.as_bytes());
        for field in all.iter().rev().filter(of_name) {
            names.push(name);
            relaxed(field.name, field.value, &mut text);
            text.extend_from_slice(b"\r\n");
        }
        let is_there = names.len() > before;
        // One name more than there are fields: another field would break the signature.
        if ALWAYS.contains(&name) || is_there && ONCE.contains(&name) {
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
        for field in fields(header) {
            relaxed(field.name, field.value, &mut out);
            out.push(b'|');
        }
        assert_eq!(out, b"a:X|b:Y Z|");
    }

    #[test]
    fn what_readers_see_is_signed_once_more_than_it_is_there() {
        let header = b"Received: x\r\nTo: a\r\nFrom: b\r\nReferences: 1\r\nReferences: 2\r\nMessage-ID: 3\r\n";
        let (names, text) = signed(header);
        let names = names.join(":");
        assert_eq!(
            names,
            "from:from:to:to:cc:subject:date:reply-to:message-id:message-id:references:references"
        );
        assert_eq!(
            text,
            b"from:b\r\nto:a\r\nmessage-id:3\r\nreferences:2\r\nreferences:1\r\n"
        );
    }
}
