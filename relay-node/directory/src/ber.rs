//! Reads one BER element within limits, before the library's recursive parser sees it.
use crate::failure::Failure;
use ldap3::asn1::{StructureTag, parse_tag};
use sealane_runtime::blocking;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Maximum nesting. The values of an entry are at level 6.
const MAX_DEPTH: usize = 8;
/// Maximum number of elements in a message. The parser allocates for each.
const MAX_ELEMENTS: usize = 1 << 16;
/// Maximum number of bytes in the long form of a length.
const MAX_LENGTH_BYTES: usize = 4;

const SEQUENCE: u8 = 0x30;
const CONSTRUCTED: u8 = 0x20;
const LONG_FORM: u8 = 0x80;

/// Reads one LDAPMessage, and not a byte more. Its size is deducted from `budget`, in bytes.
///
/// # Cancel safety
/// Cancelling loses a part of the message.
pub(crate) async fn read(stream: &mut (impl AsyncRead + Unpin), budget: &mut usize) -> Result<StructureTag, Failure> {
    let mut message = vec![0; 2];
    stream.read_exact(&mut message).await?;
    let (SEQUENCE, Some(more)) = (message[0], length_bytes(message[1])) else {
        return Err(Failure::Malformed);
    };
    message.resize(2 + more, 0);
    stream.read_exact(&mut message[2..]).await?;
    let (_, length, _) = header(&message).ok_or(Failure::Malformed)?;
    let size = length.saturating_add(message.len());
    *budget = budget.checked_sub(size).ok_or(Failure::TooLarge)?;
    message.resize(size, 0);
    stream.read_exact(&mut message[2 + more..]).await?;
    blocking::if_large(size, || parse(&message))
}

/// Parses the element with which `bytes` begin.
pub(crate) fn parse(bytes: &[u8]) -> Result<StructureTag, Failure> {
    check(bytes, 1, &mut 0)?;
    let (_, element) = parse_tag(bytes).map_err(|_| Failure::Malformed)?;
    Ok(element)
}

/// Returns how many bytes of a length follow its `first`. LDAP forbids the indefinite form (RFC
/// 4511 section 5.1).
fn length_bytes(first: u8) -> Option<usize> {
    match first.checked_sub(LONG_FORM).map(usize::from) {
        None => Some(0),
        Some(count) => (1..=MAX_LENGTH_BYTES).contains(&count).then_some(count),
    }
}

/// Returns the tag and the length of the element with which `bytes` begin, and what follows them.
fn header(bytes: &[u8]) -> Option<(u8, usize, &[u8])> {
    let ([tag, first], rest) = bytes.split_first_chunk()?;
    let (long, rest) = rest.split_at_checked(length_bytes(*first)?)?;
    let length = match long {
        [] => usize::from(*first),
        _ => long.iter().fold(0, |n, byte| n << 8 | usize::from(*byte)),
    };
    Some((*tag, length, rest))
}

/// Checks that `bytes` are whole elements at level `depth`, and adds their number to `count`.
fn check(mut bytes: &[u8], depth: usize, count: &mut usize) -> Result<(), Failure> {
    while !bytes.is_empty() {
        let (tag, length, rest) = header(bytes).ok_or(Failure::Malformed)?;
        let (content, rest) = rest.split_at_checked(length).ok_or(Failure::Malformed)?;
        *count += 1;
        if depth > MAX_DEPTH {
            return Err(Failure::Malformed);
        }
        if *count > MAX_ELEMENTS {
            return Err(Failure::TooLarge);
        }
        if tag & CONSTRUCTED != 0 {
            check(content, depth + 1, count)?;
        }
        bytes = rest;
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// Returns the header of a sequence with a length of four bytes, as Active Directory writes it.
    fn sequence(length: usize) -> Vec<u8> {
        [[SEQUENCE, 0x84].as_slice(), &u32::try_from(length).unwrap().to_be_bytes()].concat()
    }

    fn nested(depth: usize) -> Vec<u8> {
        (0..depth).rev().flat_map(|n| sequence(6 * n)).collect()
    }

    #[tokio::test]
    async fn a_message_is_read_exactly_and_only_within_the_limits() {
        let two = [nested(MAX_DEPTH), vec![SEQUENCE, 0]].concat();
        let mut stream = two.as_slice();
        let mut budget = 100;
        read(&mut stream, &mut budget).await.unwrap();
        assert_eq!((stream.len(), budget), (2, 100 - 6 * MAX_DEPTH));

        let many = [sequence(2 * MAX_ELEMENTS), [4, 0].repeat(MAX_ELEMENTS)].concat();
        for (bytes, expected) in [
            (nested(MAX_DEPTH + 1), "Malformed"),
            (nested(100_000), "Malformed"),
            (vec![SEQUENCE, 0x80, 0, 0], "Malformed"),
            (vec![SEQUENCE, 0x89, 1], "Malformed"),
            (vec![SEQUENCE, 2, 4, 9], "Malformed"),
            (b"220 smtp.example ESMTP\r\n".to_vec(), "Malformed"),
            (sequence(0xffff_ffff), "TooLarge"),
            (many, "TooLarge"),
            (vec![SEQUENCE, 9, 2], "Lost"),
        ] {
            let failure = read(&mut bytes.as_slice(), &mut (1 << 20)).await;
            let failure = format!("{:?}", failure.unwrap_err());
            assert!(failure.starts_with(expected), "{expected}: {failure}");
        }
    }
}
