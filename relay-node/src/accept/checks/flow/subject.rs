//! Puts prefixes in front of a subject without changing a byte of it.
use super::text;

/// The longest line with an encoded-word (RFC 2047 section 2).
const MAX_ENCODED_LINE: usize = 76;
/// The longest line of any kind (RFC 5322 section 2.1.1).
const MAX_LINE: usize = 998;
/// A prefix counts as present only if it begins within this many bytes, where a reader sees it.
const MAX_LEAD_BYTES: usize = 100;
/// The most bytes in a mark of a reply or a forward, such as "Re", "Antw" or "Re^2".
const MAX_MARK_BYTES: usize = 6;

/// Returns a Subject field that has `value` behind those `prefixes` that it lacks, or `None` if it
/// lacks none. A later prefix goes in front of an earlier one.
pub(super) fn prefixed(value: &[u8], prefixes: &[&str]) -> Option<Vec<u8>> {
    let prefix = missing_prefixes(&text::decode(value), prefixes);
    (!prefix.is_empty()).then(|| field(prefix.trim_start(), value.trim_ascii_start()))
}

/// Joins those `prefixes` that a decoded subject lacks.
pub(super) fn missing_prefixes(subject: &str, prefixes: &[&str]) -> String {
    let mut prefix = String::new();
    let mut present: Vec<&str> = Vec::new();
    for one in prefixes {
        if !present.contains(&one.trim()) && !has_prefix(subject, one.trim(), prefixes) {
            prefix.insert_str(0, one);
        }
        present.push(one.trim());
    }
    prefix
}

/// Whether `subject` begins with `prefix`, apart from marks, tags and the `others`.
fn has_prefix(subject: &str, prefix: &str, others: &[&str]) -> bool {
    let subject = subject.trim_start();
    let mut rest = subject;
    while subject.len() - rest.len() <= MAX_LEAD_BYTES {
        if rest.starts_with(prefix) {
            return true;
        }
        let other = others.iter().find_map(|p| rest.strip_prefix(p.trim()));
        match other.or_else(|| behind_tag(rest)).or_else(|| behind_mark(rest)) {
            Some(shorter) => rest = shorter.trim_start(),
            None => break,
        }
    }
    false
}

fn behind_tag(subject: &str) -> Option<&str> {
    Some(subject.strip_prefix('[')?.split_once(']')?.1)
}

fn behind_mark(subject: &str) -> Option<&str> {
    let (mark, rest) = subject.split_once(':')?;
    (mark.trim_end().len() <= MAX_MARK_BYTES).then_some(rest)
}

fn field(prefix: &str, value: &[u8]) -> Vec<u8> {
    let words = prefix.trim_end_matches(' ');
    let ends_encoded = words.rsplit(' ').next().is_some_and(text::needs_encoding);
    let begins_encoded = value.starts_with(b"=?");
    let mut field = "Subject: ".to_owned();
    field += &if ends_encoded && begins_encoded {
        // White space between encoded-words is dropped, so the prefix's own must be encoded too.
        text::encode_all(prefix)
    } else {
        text::encode(words)
    };
    let is_encoded = ends_encoded || begins_encoded;
    let max = if is_encoded { MAX_ENCODED_LINE } else { MAX_LINE };
    let last_line = field.rsplit('\n').next().map_or(0, str::len);
    let first_line = memchr::memchr(b'\r', value).unwrap_or(value.len());
    field += match value {
        [] => "",
        _ if last_line + 1 + first_line > max => "\r\n ",
        // An encoded-word is recognised only if white space sets it apart (RFC 2047 section 5).
        _ if is_encoded || words != prefix => " ",
        _ => "",
    };
    [field.as_bytes(), value, b"\r\n"].concat()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn the_reader_sees_the_prefix_and_then_the_unchanged_subject() {
        let long = format!("=?utf-8?q?{}?=", "x".repeat(55));
        let longest = "x".repeat(989);
        for prefix in ["[EXTERN] ", "[\u{c4}USSERE] ", "\u{26a0} extern: "] {
            for value in ["Hi", "f\u{fc}r", "=?utf-8?q?f=C3=BCr?=", "a\r\n b", &long, &longest] {
                let field = prefixed(format!("\r\n {value}").as_bytes(), &[prefix]).unwrap();
                let field = String::from_utf8(field).unwrap();
                assert!(field.ends_with(&format!(" {value}\r\n")), "{field}");
                let max = if value == longest { MAX_LINE } else { MAX_ENCODED_LINE };
                assert!(field.lines().all(|line| line.len() <= max), "{field}");
                let new = field.strip_prefix("Subject: ").unwrap().as_bytes();
                let old = text::decode(value.as_bytes());
                assert_eq!(text::decode(new), format!("{prefix}{old}"));
                assert_eq!(prefixed(new, &[prefix]), None, "{field}");
            }
        }
    }

    #[test]
    fn a_prefix_is_added_unless_it_is_visible_at_the_start() {
        let hidden = format!("[{}] [EXT] x", "a".repeat(200));
        for (value, prefixes, expected) in [
            ("", &["[EXT] "][..], Some("[EXT]".to_owned())),
            ("x", &["EXT:"], Some("EXT:x".to_owned())),
            ("x", &["a ", "b ", "a "], Some("b a x".to_owned())),
            ("Re: b a x", &["a ", "b "], None),
            ("AW: Fwd: [list] [EXT] x", &["[EXT] "], None),
            ("=?utf-8?q?Re:_=5BEXT=5D_x?=", &["[EXT] "], None),
            ("pay [EXT]", &["[EXT] "], Some("[EXT] pay [EXT]".to_owned())),
            (&hidden, &["[EXT] "], Some(format!("[EXT] {hidden}"))),
        ] {
            let expected = expected.map(|text| format!("Subject: {text}\r\n").into_bytes());
            assert_eq!(prefixed(value.as_bytes(), prefixes), expected, "{value}");
        }
    }
}
