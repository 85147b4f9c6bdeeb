//! Reads BER (X.690). Mail programs write CMS objects in one pass, with lengths that are not known
//! in advance, so DER alone is not enough (RFC 5652 section 2).
use std::borrow::Cow;

/// Nesting levels of one object. Certificates and signatures have fewer than 20.
const MAX_DEPTH: usize = 40;
/// Levels of pieces in a string, as in OpenSSL; programs write one. Each level of indefinite length
/// is one more pass over the pieces in it.
const MAX_STRING_DEPTH: usize = 5;

pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OBJECT_ID: u8 = 0x06;
pub(crate) const UTF8_STRING: u8 = 0x0c;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
/// The whole encoding of NULL.
pub(crate) const NULL: &[u8] = &[5, 0];
/// The bit of a tag that marks a constructed encoding.
const CONSTRUCTED: u8 = 0x20;

/// Returns the tag of a constructed `[n]`.
pub(crate) const fn context(n: u8) -> u8 {
    0xa0 | n
}

/// The input is not BER, or does not have the expected structure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Malformed;

/// A BER value with its tag, length and content.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Value<'a> {
    pub(crate) tag: u8,
    /// The encoding with its tag and length.
    pub(crate) whole: &'a [u8],
    pub(crate) content: &'a [u8],
    is_definite: bool,
}

/// Reads consecutive values.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn next(&mut self) -> Result<Value<'a>, Malformed> {
        self.next_at(0)
    }

    fn next_at(&mut self, depth: usize) -> Result<Value<'a>, Malformed> {
        let all = self.0;
        let [tag, length, rest @ ..] = all else {
            return Err(Malformed);
        };
        // No structure that is read here has a tag of several bytes.
        if tag & 0x1f == 0x1f || depth > MAX_DEPTH {
            return Err(Malformed);
        }
        if *length == 0x80 {
            return self.indefinite(*tag, rest, depth);
        }
        let (length, rest) = if *length < 0x80 {
            (usize::from(*length), rest)
        } else {
            let bytes = usize::from(length & 0x7f);
            let (bytes, rest) = rest.split_at_checked(bytes).ok_or(Malformed)?;
            if bytes.len() > 8 {
                return Err(Malformed);
            }
            let length = bytes.iter().fold(0u64, |n, b| (n << 8) | u64::from(*b));
            (usize::try_from(length).map_err(|_| Malformed)?, rest)
        };
        let (content, rest) = rest.split_at_checked(length).ok_or(Malformed)?;
        self.0 = rest;
        Ok(Value { tag: *tag, whole: &all[..all.len() - rest.len()], content, is_definite: true })
    }

    /// Reads a value of indefinite length, which ends with two zero bytes.
    fn indefinite(&mut self, tag: u8, rest: &'a [u8], depth: usize) -> Result<Value<'a>, Malformed> {
        if tag & CONSTRUCTED == 0 {
            return Err(Malformed);
        }
        let all = self.0;
        let mut inside = Reader(rest);
        while !inside.0.starts_with(&[0, 0]) {
            inside.next_at(depth + 1)?;
        }
        let content = &rest[..rest.len() - inside.0.len()];
        self.0 = &inside.0[2..];
        Ok(Value { tag, whole: &all[..all.len() - self.0.len()], content, is_definite: false })
    }

    /// Reads the next value, which must have this tag.
    pub(crate) fn expect(&mut self, tag: u8) -> Result<Value<'a>, Malformed> {
        let value = self.next()?;
        if value.tag == tag { Ok(value) } else { Err(Malformed) }
    }

    /// Reads the next value if it has this tag.
    pub(crate) fn optional(&mut self, tag: u8) -> Result<Option<Value<'a>>, Malformed> {
        if self.0.first() == Some(&tag) { self.next().map(Some) } else { Ok(None) }
    }
}

impl<'a> Value<'a> {
    pub(crate) fn inside(&self) -> Reader<'a> {
        Reader(self.content)
    }

    /// Iterates over the elements of a SEQUENCE OF or SET OF. Stops after the first error.
    pub(crate) fn items(&self) -> impl Iterator<Item = Result<Value<'a>, Malformed>> + use<'a> {
        let mut rest = self.inside();
        std::iter::from_fn(move || (!rest.is_empty()).then(|| rest.next().inspect_err(|_| rest = Reader(&[]))))
    }

    /// Reads a BOOLEAN.
    pub(crate) fn is_true(&self) -> bool {
        self.content.iter().any(|b| *b != 0)
    }

    /// Reads an INTEGER that is not negative. One that does not fit becomes `usize::MAX`.
    pub(crate) fn unsigned(&self) -> Result<usize, Malformed> {
        let push = |n: usize, b: &u8| n.saturating_mul(256).saturating_add(usize::from(*b));
        match self.content {
            [0..0x80, ..] => Ok(self.content.iter().fold(0, push)),
            _ => Err(Malformed),
        }
    }

    /// Returns the content of an OCTET STRING, which may come in pieces.
    pub(crate) fn octet_string(&self) -> Result<Cow<'a, [u8]>, Malformed> {
        if self.tag & CONSTRUCTED == 0 {
            return Ok(Cow::Borrowed(self.content));
        }
        let mut out = Vec::new();
        self.collect(&mut out, 0)?;
        Ok(Cow::Owned(out))
    }

    fn collect(&self, out: &mut Vec<u8>, depth: usize) -> Result<(), Malformed> {
        if depth > MAX_STRING_DEPTH {
            return Err(Malformed);
        }
        let mut pieces = self.inside();
        while !pieces.is_empty() {
            let piece = pieces.next()?;
            match piece.tag {
                OCTET_STRING => out.extend_from_slice(piece.content),
                tag if tag == OCTET_STRING | CONSTRUCTED => piece.collect(out, depth + 1)?,
                _ => return Err(Malformed),
            }
        }
        Ok(())
    }

    /// Returns the encoding with another tag. The value must have a definite length.
    pub(crate) fn retagged(&self, tag: u8) -> Result<Vec<u8>, Malformed> {
        if !self.is_definite {
            return Err(Malformed);
        }
        let mut out = self.whole.to_vec();
        if let Some(first) = out.first_mut() {
            *first = tag;
        }
        Ok(out)
    }
}

/// Encodes one value in DER.
pub(crate) fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut out = encode_header(tag, content.len());
    out.extend_from_slice(content);
    out
}

/// Encodes the tag and the length of a value.
fn encode_header(tag: u8, length: usize) -> Vec<u8> {
    let mut out = vec![tag];
    if length < 0x80 {
        out.extend(u8::try_from(length));
    } else {
        let bytes = length.to_be_bytes();
        let zeros = bytes.iter().take_while(|b| **b == 0).count();
        let bytes = &bytes[zeros..];
        out.extend(u8::try_from(bytes.len()).map(|n| 0x80 | n));
        out.extend_from_slice(bytes);
    }
    out
}

/// Encodes the start of a value whose content is `front` followed by `more` bytes. That avoids
/// copying a long content for each value around it.
pub(crate) fn begin(tag: u8, front: &[u8], more: usize) -> Vec<u8> {
    let mut out = encode_header(tag, front.len() + more);
    out.extend_from_slice(front);
    out
}

/// Encodes seconds since 1970 as a time in DER. Years before 2050 have two digits (RFC 5652 section
/// 11.3).
pub(crate) fn encode_time(seconds: u64) -> Vec<u8> {
    const UTC_TIME: u8 = 0x17;
    const GENERALIZED_TIME: u8 = 0x18;
    let days = seconds / 86_400;
    let rest = seconds % 86_400;
    // Years begin in March here, so that a leap day is the last day of its year. An era has 400
    // years.
    let shifted = days + 719_468;
    let era = shifted / 146_097;
    let day = shifted % 146_097;
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let date = day - (153 * month + 2) / 5 + 1;
    let (month, next) = if month < 10 { (month + 3, 0) } else { (month - 9, 1) };
    let year = era * 400 + year + next;
    let hour = rest / 3600;
    let minute = rest / 60 % 60;
    let second = rest % 60;
    let text = format!("{month:02}{date:02}{hour:02}{minute:02}{second:02}Z");
    if year < 2050 {
        encode(UTC_TIME, format!("{:02}{text}", year % 100).as_bytes())
    } else {
        encode(GENERALIZED_TIME, format!("{year:04}{text}").as_bytes())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn constructed_strings_of_indefinite_length_are_read() {
        let text = b"\x24\x80\x04\x02ab\x24\x03\x04\x01c\x00\x00\x02\x01\x05";
        let mut reader = Reader(text);
        assert_eq!(reader.next().unwrap().octet_string().unwrap(), &b"abc"[..]);
        assert_eq!(reader.expect(INTEGER).unwrap().content, [5]);
        assert!(reader.is_empty());
    }

    #[test]
    fn truncated_or_too_deeply_nested_values_are_refused() {
        let deep = [0x30u8, 0x80].repeat(100_000);
        for bad in [&b"\x30"[..], b"\x30\x05\x02", b"\x30\x80\x02\x01\x05", b"\x04\x80\x00\x00", b"\x3f\x01\x00", &deep]
        {
            assert!(Reader(bad).next().is_err());
        }
    }

    #[test]
    fn lengths_are_encoded_in_der() {
        assert_eq!(encode(4, &[7; 200])[..3], [4, 0x81, 200]);
        assert_eq!(encode(4, &[7; 300])[..4], [4, 0x82, 1, 44]);
    }

    #[test]
    fn times_are_written_with_the_right_day() {
        for (seconds, text) in [
            (0, "700101000000Z"),
            (951_782_400, "000229000000Z"),
            (1_798_761_599, "261231235959Z"),
            (2_524_608_000, "20500101000000Z"),
        ] {
            assert_eq!(encode_time(seconds)[2..], *text.as_bytes(), "{seconds}");
        }
    }
}
