//! Checkpoints of the transparency log (C2SP tlog-checkpoint), and cosignatures, which attest that
//! the log is append-only (C2SP tlog-cosignature).
use crate::{
    Hash, Keys, PublicKey, SigningKey, hex,
    merkle::{Tree, is_consistent},
    note,
};
use data_encoding::BASE64;

/// A tree head: the size and root hash of a log at one time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Head {
    /// The log's name.
    pub origin: String,
    /// The number of entries.
    pub size: u64,
    /// The Merkle root hash over all entries.
    pub root: Hash,
}

impl Head {
    /// Returns the checkpoint text, which is what gets signed.
    pub fn text(&self) -> String {
        let root = BASE64.encode(&self.root);
        format!("{}\n{}\n{root}\n", self.origin, self.size)
    }

    /// Parses a checkpoint text. Extension lines after the third are ignored (section "Note text").
    pub fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        Some(Self {
            origin: lines.next().filter(|line| !line.is_empty())?.to_owned(),
            size: lines.next()?.parse().ok()?,
            root: BASE64.decode(lines.next()?.as_bytes()).ok()?.try_into().ok()?,
        })
    }
}

/// The last tree head that a cosigner verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerifiedHead {
    /// The number of entries.
    pub size: u64,
    /// The Merkle root hash over those entries.
    pub root: Hash,
}

/// Why a cosigner refuses to sign a tree head.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The cosigner has already signed a larger head, so this one must not get a newer timestamp.
    #[error("a later head is signed already")]
    Older,
    /// The log is not an extension of the earlier one: it was tampered with, or is corrupt.
    #[error("the log was changed: its entries are not those that were there before, with new ones behind them")]
    Forked,
}

/// Verifies that `head` matches `tree` and is consistent with `seen`, the previous head, if there
/// is one. The outer error is a failure to read the tree.
pub fn check<E>(
    head: &Head,
    seen: Option<VerifiedHead>,
    tree: &mut Tree<impl FnMut(u8, u64) -> Result<Hash, E>>,
) -> Result<Result<VerifiedHead, Refusal>, E> {
    let size = head.size;
    let root = tree.root(head.size)?;
    if root != head.root {
        return Ok(Err(Refusal::Forked));
    }
    if let Some(old) = seen {
        if size < old.size {
            return Ok(Err(Refusal::Older));
        }
        let path = tree.consistency(old.size, size)?;
        if !is_consistent((old.size, &old.root), (size, &root), &path) {
            return Ok(Err(Refusal::Forked));
        }
    }
    Ok(Ok(VerifiedHead { size, root }))
}

/// Returns the signing input of a cosignature (section "Ed25519 signed message").
fn message(text: &str, seconds: u64) -> Vec<u8> {
    format!("cosignature/v1\ntime {seconds}\n{text}").into_bytes()
}

/// Returns the cosignature line for a checkpoint text. The time is in `seconds` since 1970.
pub fn cosign(text: &str, key: &SigningKey, seconds: u64) -> String {
    let signature = key.sign(&message(text, seconds));
    note::line(key.public(), &[&seconds.to_be_bytes()[..], &signature].concat())
}

/// Returns the key id in a signature line, as "name+1a2b3c4d".
pub fn named(line: &str) -> Option<String> {
    let (name, hash, _) = note::split_line(line)?;
    Some(format!("{name}+{}", hex(&hash)))
}

/// Verifies a cosignature line and returns its time, in seconds since 1970. Returns `None` if it is
/// not a valid cosignature of `text` by `key`.
pub fn signed_at(text: &str, line: &str, key: &PublicKey) -> Option<u64> {
    let (name, hash, signature) = note::split_line(line)?;
    let (time, signature) = signature.split_first_chunk()?;
    let seconds = u64::from_be_bytes(*time);
    let is_right = key.name() == name
        && key.hash() == hash
        && i64::try_from(seconds).is_ok()
        && key.verify(&message(text, seconds), signature);
    is_right.then_some(seconds)
}

/// A verified cosignature: who signed the tree head, and when.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cosigned {
    /// The cosigner's key id, as "name+1a2b3c4d".
    pub by: String,
    /// The time of signing, in seconds since 1970.
    pub at: u64,
}

/// Returns one cosignature for each of `keys` that cosigned the note. Returns `None` if the note is
/// malformed, or a signature that names one of the keys is invalid.
pub fn cosigned(signed: &str, keys: &Keys) -> Option<Vec<Cosigned>> {
    let (text, lines) = note::split(signed)?;
    let mut found: Vec<Cosigned> = Vec::new();
    for line in lines.lines() {
        let by = named(line)?;
        let Some(key) = keys.cosigners().find(|key| key.id() == by) else {
            continue;
        };
        let at = signed_at(text, line, key)?;
        if found.iter().all(|known| known.by != by) {
            found.push(Cosigned { by, at });
        }
    }
    Some(found)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::merkle::{Batch, leaf};

    /// The example of C2SP tlog-cosignature.
    const EXAMPLE: &str = "example.com/behind-the-sofa\n20852163\nCsUYapGGPo4dkMgIAUqom/Xajj7h2fB2MPA3j2jxq2I=\n";
    const LINE: &str = "\u{2014} witness.example.com/w1 \
                        jWbPPwAAAABkGFDLEZMHwSRaJNiIDoe9DYn/zXcrtPHeolMI5OWXEhZCB9dlrDJsX3b2oyin1nPZqhf5nNo0xUe+mbIUBkBIfZ+qnA==";

    #[test]
    fn a_head_is_written_as_in_the_specification() {
        let head = Head::parse(EXAMPLE).unwrap();
        assert_eq!((head.size, head.text().as_str()), (20_852_163, EXAMPLE));
        assert_eq!(named(LINE).as_deref(), Some("witness.example.com/w1+8d66cf3f"));
        for none in ["", "a\n1\n", "a\n-1\nAAAA\n", "a\n1\nAAAA\n"] {
            assert_eq!(Head::parse(none), None, "{none}");
        }
    }

    #[test]
    fn a_cosignature_counts_for_its_head_and_key_only() {
        let key = |seed| SigningKey::cosigner("w.example/1", &[seed; 32]).unwrap();
        let log = SigningKey::new("example.com/behind-the-sofa", &[9; 32]).unwrap();
        let lines = [1, 2, 1].map(|seed| cosign(EXAMPLE, &key(seed), 1_679_315_147));
        let signed = format!("{}{}\n{LINE}\n", note::sign(EXAMPLE, &log), lines.join("\n"));
        let trusted = format!("{}\n{}", log.public().line(), key(1).public().line());
        let keys = Keys::parse(&trusted).unwrap();
        let found = cosigned(&signed, &keys).unwrap();
        assert_eq!(found.len(), 1, "one key of two, once");
        assert_eq!((found[0].at, &found[0].by), (1_679_315_147, &key(1).public().id()));
        assert!(note::open(&signed, &keys).is_some(), "the log's own signature counts beside them");

        let other = signed.replace("20852163", "20852164");
        assert_eq!(cosigned(&other, &keys), None);
        assert_eq!(signed_at(EXAMPLE, &lines[0], key(2).public()), None);
        // The signature also covers the timestamp.
        let (_, _, mut signature) = note::split_line(&lines[0]).unwrap();
        signature[7] ^= 1;
        let later = note::line(key(1).public(), &signature);
        assert_eq!(signed_at(EXAMPLE, &later, key(1).public()), None);
    }

    #[test]
    fn a_log_that_is_not_append_only_is_not_cosigned() {
        let tree = |entries: &str| Batch::new(entries.bytes().map(|b| leaf(&[b])).collect());
        let head = |entries: &str| Head { origin: "a".into(), size: entries.len() as u64, root: tree(entries).root() };
        let look = |seen, signed: &str, kept: &str| check(&head(signed), seen, &mut tree(kept).tree()).ok().unwrap();
        let seen = look(None, "abc", "abcde").unwrap();
        assert_eq!(seen.size, 3);
        assert_eq!(look(Some(seen), "abc", "abcde"), Ok(seen));
        assert_eq!(look(Some(seen), "abcde", "abcde").map(|s| s.size), Ok(5));
        assert_eq!(look(Some(seen), "ab", "abcde"), Err(Refusal::Older));
        for (signed, kept) in [("abx", "abx"), ("abxde", "abxde"), ("abcdx", "abcde")] {
            assert_eq!(look(Some(seen), signed, kept), Err(Refusal::Forked), "{signed}");
        }
    }
}
