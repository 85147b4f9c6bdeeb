//! Normalises messages and key files as programs save them.
use memchr::memchr_iter;
use std::borrow::Cow;

/// Restores a saved message to the bytes that were sent: converts LF to CRLF, and removes a byte
/// order mark and an mbox separator line. Signatures are made over CRLF (RFC 8551 section 3.1.1).
pub fn as_sent(file: &[u8]) -> Cow<'_, [u8]> {
    match text(file) {
        Cow::Borrowed(file) => with_crlf(file),
        Cow::Owned(file) => Cow::Owned(with_crlf(&file).into_owned()),
    }
}

/// Returns a text in UTF-8 without a byte order mark. PowerShell saves the output of programs as
/// UTF-16.
pub(crate) fn text(file: &[u8]) -> Cow<'_, [u8]> {
    let units = |bytes: &[u8], read: fn([u8; 2]) -> u16| {
        let units = bytes.chunks_exact(2).map(|two| read([two[0], two[1]]));
        let text: String = char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect();
        Cow::Owned(text.into_bytes())
    };
    match file {
        [0xef, 0xbb, 0xbf, rest @ ..] => Cow::Borrowed(rest),
        [0xff, 0xfe, rest @ ..] => units(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => units(rest, u16::from_be_bytes),
        _ => Cow::Borrowed(file),
    }
}

/// Returns a file of certificates or CRLs with each BEGIN marker at the start of a line.
///
/// The PEM parser silently skips any other block, and a CRL that is skipped revokes nothing. Such
/// blocks are indented, or come from joining files that lack the last line end, begin with a byte
/// order mark or are in UTF-16. A block that is commented out stays so.
pub(crate) fn pem(file: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(&text(file)).replace('\0', "");
    let is_margin = |c: char| c.is_whitespace() || matches!(c, '\u{feff}' | char::REPLACEMENT_CHARACTER);
    let mut out = String::with_capacity(text.len());
    for line in text.split(['\r', '\n']).map(|line| line.trim_matches(is_margin)) {
        if line.starts_with("-----END ") {
            out.push_str(&line.replace("-----BEGIN ", "\n-----BEGIN "));
        } else {
            out.push_str(line);
        }
        out.push('\n');
    }
    out.into_bytes()
}

/// Whether the result of [`pem`] has DER in it, which always has the tag of an object identifier.
pub(crate) fn has_der(pem: &[u8]) -> bool {
    pem.contains(&crate::ber::OBJECT_ID)
}

/// Whether a line without its LF begins a message in an mbox file. `From : a@b` is a header field
/// (RFC 5322 section 4.5.2), and some mail programs begin one at a bare CR.
fn is_mbox_separator(line: &[u8]) -> bool {
    let text = line.strip_suffix(b"\r").unwrap_or(line);
    let rest = text.strip_prefix(b"From ").map(<[u8]>::trim_ascii);
    rest.is_some_and(|rest| !matches!(rest, [] | [b':', ..])) && !text.contains(&b'\r')
}

fn with_crlf(file: &[u8]) -> Cow<'_, [u8]> {
    let file = match memchr::memchr(b'\n', file) {
        Some(end) if is_mbox_separator(&file[..end]) => &file[end + 1..],
        _ => file,
    };
    let is_bare = |at: usize| at == 0 || file[at - 1] != b'\r';
    let bare = memchr_iter(b'\n', file).filter(|at| is_bare(*at)).count();
    if bare == 0 {
        return Cow::Borrowed(file);
    }
    let mut out = Vec::with_capacity(file.len() + bare);
    let mut from = 0;
    for at in memchr_iter(b'\n', file).filter(|at| is_bare(*at)) {
        out.extend_from_slice(&file[from..at]);
        out.extend_from_slice(b"\r\n");
        from = at + 1;
    }
    out.extend_from_slice(&file[from..]);
    Cow::Owned(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_that_is_commented_out_stays_so() {
        let file = "# -----BEGIN CERTIFICATE-----\n#AAAA\n# -----END CERTIFICATE-----";
        assert_eq!(pem(file.as_bytes()), format!("{file}\n").as_bytes());
    }

    #[test]
    fn a_file_gives_the_bytes_that_were_sent() {
        for (file, sent) in [
            (&b"A: b\r\n\r\nc\r\n"[..], &b"A: b\r\n\r\nc\r\n"[..]),
            (b"A: b\n\nc\n", b"A: b\r\n\r\nc\r\n"),
            (b"\xef\xbb\xbfA: b\n\r\nc", b"A: b\r\n\r\nc"),
            (b"\xff\xfeA\0:\0\n\0", b"A:\r\n"),
            (b"\xfe\xff\0A\0:\0\n", b"A:\r\n"),
            (b"From x Mon Nov 23\nA: b\n\n\n", b"A: b\r\n\r\n\r\n"),
            (b"From : a@b\nA: b\n", b"From : a@b\r\nA: b\r\n"),
            (b"From x\rTo: a@b\n", b"From x\rTo: a@b\r\n"),
        ] {
            assert_eq!(as_sent(file), sent, "{}", file.escape_ascii());
        }
    }
}
