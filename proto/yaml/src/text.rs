//! Normalises a file's encoding to UTF-8 without byte order marks, with LF line ends.
use crate::YamlError;

/// An unpaired surrogate, which stands in for an odd trailing byte so that UTF-16 decoding fails.
const UNPAIRED_SURROGATE: u16 = 0xd800;

fn wrong(line: usize, reason: String) -> YamlError {
    YamlError { line: Some(line as u64), field: None, reason }
}

/// Decodes a file, detecting its encoding from the first bytes (YAML 1.2.2 section 5.2).
pub fn text(bytes: &[u8]) -> Result<String, YamlError> {
    let text = match bytes {
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0, 1..=0xff, ..] => utf16(bytes, u16::from_be_bytes)?,
        [1..=0xff, 0, ..] => utf16(bytes, u16::from_le_bytes)?,
        _ => utf8(bytes)?,
    };
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    // Concatenated files may have a byte order mark at the start of a later line.
    let text = text.trim_start_matches('\u{feff}').replace("\n\u{feff}", "\n");
    match text.lines().position(is_oddly_indented) {
        Some(n) => Err(wrong(
            n + 1,
            "begins with a no-break space, a byte order mark or the like, which YAML takes for text: remove it, \
             and indent with plain spaces"
                .to_owned(),
        )),
        None => Ok(text),
    }
}

fn utf8(bytes: &[u8]) -> Result<String, YamlError> {
    let text = std::str::from_utf8(bytes).map_err(|e| {
        let (good, bad) = bytes.split_at(e.valid_up_to());
        let line = String::from_utf8_lossy(good).replace("\r\n", "\n").matches(['\r', '\n']).count();
        let byte = bad.first().copied().unwrap_or_default();
        wrong(line + 1, format!("has the byte {byte:#04x}, which is not UTF-8: save the file as UTF-8"))
    })?;
    Ok(text.to_owned())
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, YamlError> {
    let units = bytes.chunks(2).map(|c| c.try_into().map_or(UNPAIRED_SURROGATE, unit));
    char::decode_utf16(units)
        .collect::<Result<String, _>>()
        .map_err(|_| wrong(1, "is damaged UTF-16: save the file as UTF-8".to_owned()))
}

/// Whether `c` looks like white space, but is not to YAML, which knows only space and tab (YAML
/// 1.2.2 section 5.5).
pub fn is_odd_space(c: char) -> bool {
    let unseen = matches!(c, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}');
    unseen || (c.is_whitespace() && !matches!(c, ' ' | '\t' | '\n'))
}

fn is_oddly_indented(line: &str) -> bool {
    line.trim_start_matches([' ', '\t']).starts_with(is_odd_space)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_file_reads_the_same_however_it_was_saved() {
        let plain = "name: zürich\nlist:\n  - 🦀\n";
        let with = |mark: &[u8], units: fn(u16) -> [u8; 2]| -> Vec<u8> {
            let body = plain.encode_utf16().flat_map(units);
            mark.iter().copied().chain(body).collect()
        };
        for saved in [
            plain.as_bytes().to_vec(),
            format!("\u{feff}{plain}").into_bytes(),
            plain.replace('\n', "\r\n").into_bytes(),
            plain.replace('\n', "\r").into_bytes(),
            with(&[0xff, 0xfe], u16::to_le_bytes),
            with(&[0xfe, 0xff], u16::to_be_bytes),
            with(&[], u16::to_le_bytes),
            with(&[], u16::to_be_bytes),
        ] {
            assert_eq!(text(&saved).unwrap(), plain, "{saved:x?}");
        }
        let joined = format!("\u{feff}{plain}\u{feff}{plain}");
        assert_eq!(text(joined.as_bytes()).unwrap(), plain.repeat(2));
        assert_eq!(text(b"").unwrap(), "");
    }

    #[test]
    fn what_cannot_be_read_is_named_with_its_line() {
        for (saved, line, word) in [
            (&b"a: 1\r\nname: z\xfcrich\r\n"[..], 2, "0xfc"),
            (b"a: 1\rname: z\xfcrich\r", 2, "0xfc"),
            ("a:\n  b: 1\n\u{a0}\u{a0}c: 1\n".as_bytes(), 3, "plain spaces"),
            ("a:\n  \u{3000}b: 1\n".as_bytes(), 2, "plain spaces"),
            (b"\xff\xfea\0\0\xd8b\0", 1, "UTF-16"),
            (b"\xff\xfea\0:", 1, "UTF-16"),
        ] {
            let e = text(saved).unwrap_err();
            assert_eq!(e.line, Some(line), "{e}");
            assert!(e.reason.contains(word), "{e}");
        }
    }
}
