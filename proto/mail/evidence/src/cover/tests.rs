use super::*;

/// A reference implementation of docs/evidence.md that returns the hash inputs of `hh` and `bh`.
/// Existing signatures depend on this behaviour, for malformed headers too.
fn reference(message: &[u8]) -> (Vec<u8>, &[u8]) {
    let end = [b"\r\n", message].concat();
    let end = memchr::memmem::find(&end, b"\r\n\r\n");
    let header = &message[..end.unwrap_or(message.len())];
    let mut body = end.map_or(&[][..], |end| &message[end + 2..]);
    while let [text @ .., b'\r' | b'\n'] = body {
        body = text;
    }
    let mut fields: Vec<Vec<u8>> = Vec::new();
    for line in header.split_inclusive(|b| *b == b'\n') {
        match fields.last_mut() {
            Some(field) if matches!(line[0], b' ' | b'\t') => field.extend(line),
            _ => fields.push(line.to_vec()),
        }
    }
    let mut text = Vec::new();
    for field in fields {
        let Some(colon) = memchr::memchr(b':', &field) else {
            continue;
        };
        let name = field[..colon].trim_ascii().to_ascii_lowercase();
        if name == b"from" || name == b"to" {
            let words = field[colon + 1..].split(|b| b" \t\r\n".contains(b));
            let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
            text.extend([&name[..], b":", &words.join(&b' '), b"\n"].concat());
        }
    }
    (text, body)
}

#[test]
fn the_canonical_form_is_the_same_for_any_header_in_any_pieces() {
    let long = "word ".repeat(1000);
    let tokens = ["From", "tO", "\r\nTo:", ":", " ", "\t", "\x0c", "\r\n", "\r\n", "\n", "\r", "x", "ü", &long];
    let mut seed = 1u64;
    let mut random = |below: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(seed >> 33).unwrap_or(0) % below
    };
    for _ in 0..3000 {
        let count = random(14);
        let message: String = (0..count).map(|_| tokens[random(tokens.len())]).collect();
        let whole = Covered::new(message.as_bytes(), true);
        let (content, body) = reference(message.as_bytes());
        assert_eq!(whole.content, sha256(&content), "{message:?}");
        assert_eq!(whole.body, sha256(body), "{message:?}");
        let mut hasher = Hasher::default();
        for piece in message.as_bytes().chunks(1 + random(5)) {
            hasher.push(piece);
        }
        assert_eq!(hasher.finish(), whole, "{message:?}");
    }
}

#[test]
fn xh_covers_the_rarer_fields_and_everything_from_a_malformed_line_on() {
    let extra = |header: &str| Covered::new(format!("{header}\r\nbody").as_bytes(), true).extra;
    assert_eq!(extra("From: a\r\nX-A: b\r\n c\r\n"), None);
    assert_eq!(extra("BCC:  a\r\n b\r\n"), Some(sha256(b"bcc:a b\n")));
    for (header, rest) in [
        ("A: b\r\nno field\r\nC: d\r\n", "no field\r\nC: d\r\n\r\n"),
        ("A : b\r\n", "A : b\r\n\r\n"),
        ("A: b\rC: d\r\n", "\rC: d\r\n\r\n"),
        ("A: b\n\nc\r\n", "\n\nc\r\n\r\n"),
    ] {
        assert_eq!(extra(header), Some(sha256(&sha256(rest.as_bytes()))));
    }
}

#[test]
fn xh_covers_the_white_space_in_a_boundary() {
    let extra = |parameters: &str| {
        let message = format!("Content-Type: multipart/mixed; {parameters}\r\n\r\nbody");
        Covered::new(message.as_bytes(), true).extra
    };
    for regular in [
        "boundary=\"a b\"  ",
        "boundary=\"a\r\n b\"",
        "name=\"a  b\";\r\n\tboundary=\r\n\t\"my-boundary\";\r\n\ttype=\"a  b\"",
    ] {
        assert_eq!(extra(regular), None, "{regular}");
    }
    for (irregular, gaps) in [
        ("boundary=\"a  b c\"", "  \n \n"),
        ("Boundary=\"a b  c\"", " \n  \n"),
        ("boundary=a\tb", "\t\n"),
        ("boundary*0=\"a\"; boundary*1=\"  b\"", "  \n"),
        ("boundary=\"a\\\";  b\"", "  \n"),
        ("x=\"boundary\";boundary=\"a;  b\"", "  \n"),
    ] {
        let expected = sha256(&sha256(gaps.as_bytes()));
        assert_eq!(extra(irregular), Some(expected), "{irregular}");
    }
}
