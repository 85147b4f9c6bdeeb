//! The encodings of MAIL and RCPT parameter values: xtext (RFC 3461 section 4), and its counterpart
//! for non-ASCII addresses (RFC 6533).
use std::fmt::Write;

/// Returns whether `text` is valid xtext: printable ASCII other than `+` and `=`, or `+` followed
/// by two upper-case hexadecimal digits.
pub(crate) fn is_encoded(text: &str) -> bool {
    bytes(text).is_some()
}

/// Decodes xtext. Returns `None` if it is invalid, or decodes to a byte that is not printable ASCII
/// and so cannot appear in a DSN field.
pub fn decode(text: &str) -> Option<String> {
    let bytes = bytes(text)?;
    let printable = bytes.iter().all(|b| matches!(b, b' '..=b'~'));
    printable.then(|| String::from_utf8(bytes).ok()).flatten()
}

/// Encodes printable ASCII as xtext. Other characters are dropped.
pub fn encode(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for b in text.bytes().filter(|b| matches!(b, b' '..=b'~')) {
        if matches!(b, b' ' | b'+' | b'=') {
            // Writing to a String cannot fail.
            let _ = write!(out, "+{b:02X}");
        } else {
            out.push(char::from(b));
        }
    }
    out
}

/// Replaces each non-ASCII character with an escape such as `\x{FC}` (RFC 6533 section 3).
pub fn in_ascii(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_ascii() {
            out.push(c);
        } else {
            let _ = write!(out, "\\x{{{:02X}}}", u32::from(c));
        }
    }
    out
}

/// Builds the ORCPT value, address type and address, for a recipient that was received without one
/// (RFC 3461 section 5.2.1).
pub fn original_recipient(address: &str) -> String {
    if address.is_ascii() {
        return format!("rfc822;{}", encode(address));
    }
    // These characters are special in the `utf-8` address type or in xtext, and must be escaped.
    let special = |c: char| matches!(c, ' ' | '\\' | '+' | '=');
    let mut out = String::from("utf-8;");
    for c in address.chars() {
        if c.is_ascii_graphic() && !special(c) {
            out.push(c);
        } else {
            let _ = write!(out, "\\x{{{:02X}}}", u32::from(c));
        }
    }
    out
}

/// Returns the decoded address of an ORCPT value, or `None` if the value is invalid or its type is
/// not `rfc822`.
pub fn original_address(orcpt: &str) -> Option<String> {
    let (kind, address) = orcpt.split_once(';')?;
    decode(address).filter(|_| kind.eq_ignore_ascii_case("rfc822"))
}

fn bytes(text: &str) -> Option<Vec<u8>> {
    let digit = |b: u8| match b {
        b'0'..=b'9' => Some(b - b'0'),
        b'A'..=b'F' => Some(b - b'A' + 10),
        _ => None,
    };
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(b) = rest.next() {
        out.push(match b {
            b'+' => digit(rest.next()?)? << 4 | digit(rest.next()?)?,
            b'=' => return None,
            0x21..=0x7e => b,
            _ => return None,
        });
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn xtext_cannot_inject_a_line_break_into_a_dsn() {
        for (encoded, text) in [
            ("QQ314159", Some("QQ314159")),
            ("a+2Bb+3Dc+20d", Some("a+b=c d")),
            ("x+0D+0AEvil:+201", None),
            ("x+00", None),
            ("x+C3+BC", None),
            ("a=b", None),
            ("a+2b", None),
            ("a+2", None),
            ("a b", None),
        ] {
            assert_eq!(decode(encoded).as_deref(), text, "{encoded}");
            if let Some(text) = text {
                assert_eq!(encode(text), encoded);
            }
        }
    }

    #[test]
    fn the_original_recipient_has_the_address_that_was_encoded() {
        for (orcpt, address) in [
            ("rfc822;ann+2Bx@x.example", Some("ann+x@x.example")),
            ("RFC822;ann@x.example", Some("ann@x.example")),
            (r"utf-8;j\x{FC}@x.example", None),
            ("", None),
        ] {
            assert_eq!(original_address(orcpt).as_deref(), address, "{orcpt}");
        }
    }

    #[test]
    fn a_generated_orcpt_is_valid_xtext() {
        for (address, orcpt) in [
            (r#""a b+c=d"@x.example"#, r#"rfc822;"a+20b+2Bc+3Dd"@x.example"#),
            ("j\u{fc}+x@x.example", r"utf-8;j\x{FC}\x{2B}x@x.example"),
        ] {
            assert_eq!(original_recipient(address), orcpt);
            let (_, encoded) = orcpt.split_once(';').expect("a type");
            assert!(decode(encoded).is_some());
        }
    }
}
