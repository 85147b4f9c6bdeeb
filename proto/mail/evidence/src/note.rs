//! Signed notes (C2SP signed-note): a text, an empty line, and a line for each signature.
use crate::{Keys, PublicKey, SigningKey};
use data_encoding::BASE64;

/// Signs `text`, which must end with a newline, and returns the signed note.
pub fn sign(text: &str, key: &SigningKey) -> String {
    format!("{text}\n{}\n", signature_line(text, key))
}

/// Signs `text`, and returns the line that a note has for that signature.
pub fn signature_line(text: &str, key: &SigningKey) -> String {
    line(key.public(), &key.sign(text.as_bytes()))
}

/// Formats a signature line of a note.
pub(crate) fn line(key: &PublicKey, signature: &[u8]) -> String {
    let signature = BASE64.encode(&[&key.hash()[..], signature].concat());
    format!("\u{2014} {} {signature}", key.name())
}

/// Parses a signature line into the key name, the key hash and the signature.
pub(crate) fn split_line(line: &str) -> Option<(&str, [u8; 4], Vec<u8>)> {
    let (name, signature) = line.strip_prefix("\u{2014} ")?.split_once(' ')?;
    let signature = BASE64.decode(signature.as_bytes()).ok()?;
    let (hash, signature) = signature.split_first_chunk::<4>()?;
    Some((name, *hash, signature.to_vec()))
}

/// Splits a note into its text and its signature lines.
pub(crate) fn split(note: &str) -> Option<(&str, &str)> {
    let (text, signatures) = note.rsplit_once("\n\n")?;
    Some((note.get(..text.len() + 1)?, signatures))
}

/// Verifies a note, and returns its text and the first of `keys` that signed it. Returns `None` if
/// none of them did, or if a signature that names one of them is invalid.
pub fn open<'n, 'k>(note: &'n str, keys: &'k Keys) -> Option<(&'n str, &'k PublicKey)> {
    let (text, signatures) = split(note)?;
    let mut signer = None;
    for line in signatures.lines() {
        let (name, hash, signature) = split_line(line)?;
        let known = |key: &&PublicKey| key.name() == name && key.hash() == hash;
        let Some(key) = keys.of_texts().find(known) else {
            continue;
        };
        if !key.verify(text.as_bytes(), &signature) {
            return None;
        }
        signer = signer.or(Some(key));
    }
    signer.map(|key| (text, key))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// The example of golang.org/x/mod/sumdb/note.
    const SECRET: &str = "AYEKFALVFGyNhPJEMzD1QIDr+Y7hfZx09iUvxdXHKDFz";
    const KEY: &str = "PeterNeumann+c74f20a3+ARpc2QcUPDhMQegwxbzhKqiBfsVkmqq/LDE4izWy10TW";
    const TEXT: &str = "If you think cryptography is the answer to your problem,\n\
                        then you don't know what your problem is.\n";
    const SIGNATURE: &str = "\n\u{2014} PeterNeumann \
                             x08go/ZJkuBS9UG/SffcvIAQxVBtiFupLLr8pAcElZInNIuGUgYN1FFYC2pZSNXgKvqfqdngotpRZb6KE6RyyBwJnAM=\n";

    #[test]
    fn notes_are_those_of_the_reference_implementation() {
        let secret = BASE64.decode(SECRET.as_bytes()).unwrap();
        let key = SigningKey::new("PeterNeumann", &secret[1..]).unwrap();
        assert_eq!(key.public().line(), KEY);
        let note = sign(TEXT, &key);
        assert_eq!(note, format!("{TEXT}{SIGNATURE}"));
        let keys = Keys::parse(KEY).unwrap();
        assert_eq!(open(&note, &keys), Some((TEXT, key.public())));
    }

    #[test]
    fn a_modified_or_untrusted_note_is_rejected() {
        let key = SigningKey::new("a", &[1; 32]);
        let other = SigningKey::new("a", &[2; 32]);
        let note = sign("one\n\ntwo\n", &key.unwrap());
        let keys = Keys::from(other.unwrap().public().clone());
        assert_eq!(open(&note, &keys), None, "nobody whom we trust");
        let keys = Keys::from(SigningKey::new("a", &[1; 32]).unwrap().public().clone());
        assert!(open(&note, &keys).is_some());
        for (n, _) in note.char_indices() {
            let mut changed = note.clone().into_bytes();
            changed[n] ^= 1;
            let Ok(changed) = String::from_utf8(changed) else {
                continue;
            };
            assert_eq!(open(&changed, &keys), None, "{changed}");
        }
    }
}
