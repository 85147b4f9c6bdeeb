//! Deterministic mutation of sample inputs.

/// Tokens that are significant to at least one parser.
const WORDS: [&[u8]; 24] = [
    b"\r\n",
    b"\n",
    b"\r",
    b"\r\n.\r\n",
    b"\n.\n",
    b".",
    b"\0",
    b" ",
    b"\t",
    b",",
    b";",
    b":",
    b"=",
    b"\"",
    b"\\",
    b"<",
    b">",
    b"@",
    b"--",
    b"%",
    b"\xff",
    b"\xc3\xbc",
    b"-1",
    b"18446744073709551616",
];

/// A seeded mutator, based on Marsaglia's xorshift generator.
#[derive(Debug)]
pub struct Mutator(u64);

impl Mutator {
    /// Creates a mutator. The same seed always gives the same mutations.
    pub fn new(seed: u64) -> Self {
        Self(seed ^ 0x9e37_79b9_7f4a_7c15)
    }

    /// Returns a random number below `end`, or 0 if `end` is 0.
    pub fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 >> 33).unwrap_or_default() % end.max(1)
    }

    /// Returns one of the samples, with some bytes flipped, removed, inserted or duplicated.
    pub fn mutate(&mut self, samples: &[&[u8]]) -> Vec<u8> {
        let mut bytes = samples[self.below(samples.len())].to_vec();
        for _ in 0..self.below(6) {
            let at = self.below(bytes.len() + 1);
            let end = (at + self.below(40)).min(bytes.len());
            match self.below(8) {
                0 => drop(bytes.drain(at..end)),
                1 => {
                    let again = bytes[at..end].to_vec();
                    bytes.splice(at..at, again);
                }
                2 => bytes.truncate(end),
                3 => {
                    let other = samples[self.below(samples.len())];
                    let from = self.below(other.len());
                    bytes.splice(at..end, other[from..].iter().copied());
                }
                4 => {
                    let long = vec![b'x'; self.below(5000)];
                    bytes.splice(at..at, long);
                }
                5 if at < bytes.len() => bytes[at] ^= 1 << self.below(8),
                _ => {
                    let word = WORDS[self.below(WORDS.len())];
                    bytes.splice(at..at, word.iter().copied());
                }
            }
        }
        bytes
    }
}
