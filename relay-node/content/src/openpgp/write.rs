//! Writes packets and armor (RFC 9580 sections 4.2 and 6).
use crate::protect::push_base64;

/// What goes before the body of a packet.
pub(super) fn head(tag: u8, length: usize) -> Vec<u8> {
    let mut out = vec![0xc0 | tag];
    match u8::try_from(length) {
        Ok(short @ 0..=191) => out.push(short),
        _ => {
            out.push(255);
            out.extend(u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
        }
    }
    out
}

pub(super) fn packet(tag: u8, body: &[u8]) -> Vec<u8> {
    let mut out = head(tag, body.len());
    out.extend_from_slice(body);
    out
}

/// A number with its length in bits before it.
pub(super) fn push_mpi(out: &mut Vec<u8>, number: &[u8]) {
    let zeros = number.iter().take_while(|b| **b == 0).count();
    let number = &number[zeros..];
    let unused = number.first().map_or(0, |first| first.leading_zeros());
    let bits = number.len() * 8 - unused as usize;
    out.extend(u16::try_from(bits).unwrap_or(u16::MAX).to_be_bytes());
    out.extend_from_slice(number);
}

/// Octets as text that mail carries. GnuPG 2.2 does not find the end of a text without the
/// checksum.
pub(crate) fn armored(label: &str, octets: &[u8]) -> Vec<u8> {
    let mut out = format!("-----BEGIN {label}-----\r\n\r\n").into_bytes();
    push_base64(&mut out, octets);
    out.push(b'=');
    push_base64(&mut out, &checksum(octets).to_be_bytes()[1..]);
    out.extend_from_slice(format!("-----END {label}-----\r\n").as_bytes());
    out
}

/// CRC-24 (RFC 9580 section 6.1.1).
fn checksum(octets: &[u8]) -> u32 {
    const TABLE: [u32; 256] = table();
    octets.iter().fold(0x00b7_04ce, |sum, octet| {
        let at = (sum >> 16) as u8 ^ octet;
        ((sum << 8) & 0x00ff_ffff) ^ TABLE[usize::from(at)]
    })
}

/// What each octet does to the sum.
const fn table() -> [u32; 256] {
    let mut table = [0; 256];
    let mut octet = 0;
    while octet < 256 {
        let mut sum = (octet as u32) << 16;
        let mut bit = 0;
        while bit < 8 {
            sum <<= 1;
            if sum & 0x0100_0000 != 0 {
                sum ^= 0x0186_4cfb;
            }
            bit += 1;
        }
        table[octet] = sum;
        octet += 1;
    }
    table
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::{super::packet::Reader, *};

    #[test]
    fn packets_of_every_length_are_read_again() {
        for length in [0, 191, 192, 255, 256, 70_000] {
            let body = vec![7; length];
            let octets = packet(11, &body);
            let mut reader = Reader(&octets);
            let read = reader.next().unwrap();
            assert_eq!((read.tag, &*read.body), (11, &*body));
            assert!(reader.0.is_empty());
        }
    }

    #[test]
    fn the_checksum_is_the_one_that_everybody_writes() {
        assert_eq!(checksum(b""), 0x00b7_04ce);
        assert_eq!(checksum(b"123456789"), 0x0021_cf02);
    }

    #[test]
    fn numbers_are_written_without_zeros_in_front() {
        for (number, written) in [
            (&b"\x00\x01"[..], &b"\x00\x01\x01"[..]),
            (b"\x40\xff", b"\x00\x0f\x40\xff"),
            (b"\x00", b"\x00\x00"),
        ] {
            let mut out = Vec::new();
            push_mpi(&mut out, number);
            assert_eq!(out, written);
        }
    }
}
