//! A small Bloom filter of a message's sender, recipients and Message-ID, which speeds up queue
//! searches.
//!
//! A search builds a filter from its search terms. A message whose filter lacks any of those bits
//! cannot match, and need not be read from storage.

const WORDS: usize = 3;
const BITS: u64 = WORDS as u64 * 64;
/// Number of bits set per trigram (three consecutive bytes) of an address. `OF_WHOLE` is the number
/// for a Message-ID, which only matches as a whole.
const OF_TRIGRAM: usize = 2;
const OF_WHOLE: usize = 8;

/// A 192-bit Bloom filter of searchable strings. It ignores ASCII case.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BloomFilter([u64; WORDS]);

impl BloomFilter {
    /// Adds a sender address, or a substring to search for in one.
    #[must_use]
    pub fn with_sender(self, text: &str) -> Self {
        self.with_parts(b'f', text)
    }

    /// Adds a recipient address, or a substring to search for in one.
    #[must_use]
    pub fn with_recipient(self, text: &str) -> Self {
        self.with_parts(b't', text)
    }

    /// Adds a Message-ID, unless it is empty.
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

    /// Whether this filter may contain everything in `wanted`. False positives are possible, but
    /// false negatives are not.
    pub(crate) fn may_have(&self, wanted: &Self) -> bool {
        let mut words = self.0.iter().zip(&wanted.0);
        words.all(|(own, wanted)| own & wanted == *wanted)
    }
}

/// A non-cryptographic, case-insensitive hash. Deliberate collisions can only make a search slower.
fn hash(field: u8, bytes: &[u8]) -> u64 {
    bytes.iter().fold(u64::from(field) << 8, |hash, byte| {
        let mixed = (hash ^ u64::from(byte.to_ascii_lowercase())).wrapping_mul(0x9e37_79b9_7f4a_7c15);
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
            let own = BloomFilter::default().with_sender(&whole).with_recipient(&whole).with_message_id(&whole);
            let part = part.to_ascii_uppercase();
            prop_assert!(own.may_have(&BloomFilter::default().with_sender(&part).with_recipient(&part)));
            prop_assert!(own.may_have(&BloomFilter::default().with_message_id(&whole)));
        }
    }

    #[test]
    fn few_other_messages_have_to_be_read() {
        let none = BloomFilter::default();
        let of = |n: u32| {
            let own = none.with_sender("newsletter@shop.example");
            let own = own.with_recipient(&format!("customer{n}@d{}.example", n % 100));
            own.with_message_id(&format!("{n}@shop.example"))
        };
        for wanted in [none.with_recipient("4321@"), none.with_sender("ann@"), none.with_message_id("1@x")] {
            let read = (0..10_000).filter(|n| of(*n).may_have(&wanted)).count();
            assert!(read < 200, "{read} for {wanted:?}");
        }
    }
}
