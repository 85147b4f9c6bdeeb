//! What a message can be searched by, in a few octets: a Bloom filter of its texts.
//!
//! A search makes the signature of what it looks for. A message whose signature lacks one of those
//! bits is not wanted, and nobody has to read it.

const WORDS: usize = 3;
const BITS: u64 = WORDS as u64 * 64;
/// Bits for each three octets in a row, and for a text that is found as a whole only.
const OF_TRIGRAM: usize = 2;
const OF_WHOLE: usize = 8;

/// Bits of texts. The case of ASCII letters makes no difference.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Signature([u64; WORDS]);

impl Signature {
    /// With this sender, or a part of one.
    #[must_use]
    pub fn with_sender(self, text: &str) -> Self {
        self.with_parts(b'f', text)
    }

    /// With this recipient, or a part of one.
    #[must_use]
    pub fn with_recipient(self, text: &str) -> Self {
        self.with_parts(b't', text)
    }

    /// With this Message-ID, unless it is empty.
    #[must_use]
    pub fn with_message_id(self, text: &str) -> Self {
        match text {
            "" => self,
            text => self.with(hash(b'm', text.as_bytes()), OF_WHOLE),
        }
    }

    fn with_parts(self, field: u8, text: &str) -> Self {
        let trigrams = text.as_bytes().windows(3);
        trigrams.fold(self, |all, part| all.with(hash(field, part), OF_TRIGRAM))
    }

    fn with(mut self, mut hash: u64, bits: usize) -> Self {
        for _ in 0..bits {
            let bit = hash % BITS;
            self.0[(bit / 64) as usize] |= 1 << (bit % 64);
            hash /= BITS;
        }
        self
    }

    /// False if a text of `wanted` is certainly not among its own.
    pub(crate) fn may_have(&self, wanted: &Self) -> bool {
        let mut words = self.0.iter().zip(&wanted.0);
        words.all(|(own, wanted)| own & wanted == *wanted)
    }
}

/// Who makes texts collide gains nothing but a slower search.
fn hash(field: u8, octets: &[u8]) -> u64 {
    octets.iter().fold(u64::from(field) << 8, |hash, octet| {
        let mixed =
            (hash ^ u64::from(octet.to_ascii_lowercase())).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed ^ (mixed >> 29)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_part_of_an_address_is_missed(front in ".{0,9}", part in ".{0,9}", back in ".{0,9}") {
            let whole = format!("{front}{part}{back}");
            let own = Signature::default().with_sender(&whole).with_recipient(&whole).with_message_id(&whole);
            let part = part.to_ascii_uppercase();
            prop_assert!(own.may_have(&Signature::default().with_sender(&part).with_recipient(&part)));
            prop_assert!(own.may_have(&Signature::default().with_message_id(&whole)));
        }
    }

    #[test]
    fn few_other_messages_have_to_be_read() {
        let none = Signature::default();
        let of = |n: u32| {
            let own = none.with_sender("newsletter@shop.example");
            let own = own.with_recipient(&format!("customer{n}@d{}.example", n % 100));
            own.with_message_id(&format!("{n}@shop.example"))
        };
        for wanted in [
            none.with_recipient("4321@"),
            none.with_sender("ann@"),
            none.with_message_id("1@x"),
        ] {
            let read = (0..10_000).filter(|n| of(*n).may_have(&wanted)).count();
            assert!(read < 200, "{read} for {wanted:?}");
        }
    }
}
