//! External witnesses of the log: their configuration (C2SP tlog-policy), and the protocol for
//! requesting cosignatures (C2SP tlog-witness).
use crate::{Hash, KeyError, PublicKey, checkpoint};
use data_encoding::BASE64;

/// An external service that cosigns checkpoints after checking that the log is append-only.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Witness {
    /// The public key that verifies its cosignatures.
    pub key: PublicKey,
    /// The witness's submission prefix, without a trailing slash.
    pub url: String,
}

/// Parses the witnesses of a policy file, each of which must have a URL. The `log`, `group` and
/// `quorum` lines concern only verifiers, and are ignored.
pub fn parse(file: &str) -> Result<Vec<Witness>, KeyError> {
    let mut found: Vec<Witness> = Vec::new();
    for (n, line) in file.lines().enumerate() {
        let words = line.trim_start_matches('\u{feff}').split_ascii_whitespace();
        let words: Vec<&str> = words.collect();
        let wrong = |why| Err(KeyError::Line(n + 1, why));
        match words[..] {
            ["witness", _, key, url] => {
                let key = PublicKey::parse(key).map_err(|why| KeyError::Line(n + 1, why))?;
                if !key.is_cosigner() {
                    return wrong("is the key of a log, not of a witness");
                }
                if found.iter().any(|w| w.key == key) {
                    return wrong("names a witness for the second time");
                }
                let url = url.trim_end_matches('/').to_owned();
                found.push(Witness { key, url });
            }
            ["witness", _, _] => return wrong("has no URL, so nobody can ask this witness"),
            [] | ["log" | "group" | "quorum", ..] => {}
            [first, ..] if first.starts_with('#') => {}
            _ => return wrong("is not of the form: witness NAME KEY URL"),
        }
    }
    if found.is_empty() {
        return Err(KeyError::NoWitness);
    }
    Ok(found)
}

/// Builds the request body for `URL/add-checkpoint`: the tree size that the witness knows, the
/// consistency proof from that size, and the new signed checkpoint.
pub fn request(old: u64, path: &[Hash], signed: &str) -> String {
    let path: String = path.iter().map(|hash| BASE64.encode(hash) + "\n").collect();
    format!("old {old}\n{path}\n{signed}")
}

/// A witness's response to a request for a cosignature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The cosignature, as a signature line of the note.
    Signed(String),
    /// The witness's latest checkpoint has this size, which differs from the one in the request.
    SizeConflict(u64),
    /// The witness did not sign, for this reason.
    Refused(String),
}

/// Interprets the HTTP response to a request to cosign the checkpoint text `head`.
pub fn answer(status: u16, body: &str, head: &str, key: &PublicKey) -> Answer {
    let lines = body.lines();
    match status {
        200 => {
            // Ignore signatures by any key other than the configured one.
            let mut lines = lines.filter(|line| checkpoint::signed_at(head, line, key).is_some());
            let signed = lines.next().map(|line| Answer::Signed(line.to_owned()));
            signed.unwrap_or_else(|| Answer::Refused(format!("it did not sign as {}", key.id())))
        }
        // A conflict without a size means that the witness has another root hash for the same size.
        409 => match body.trim().parse() {
            Ok(size) => Answer::SizeConflict(size),
            Err(_) => Answer::Refused("it knows another log of this name and size".to_owned()),
        },
        403 => Answer::Refused("it does not trust the log's key".to_owned()),
        404 => Answer::Refused("it does not know the log".to_owned()),
        422 => Answer::Refused("it says that the log did more than grow".to_owned()),
        status => Answer::Refused(format!("HTTP status {status}")),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::SigningKey;

    #[test]
    fn a_policy_file_names_witnesses_and_says_what_is_wrong_with_it() {
        let key = SigningKey::cosigner("w.example/1", &[1; 32]).unwrap();
        let line = format!("witness w1 {} https://w.example/\r\n", key.public().line());
        let file = format!("\u{feff}# ours\r\nlog x\n\n \t{line}group g 1 w1\nquorum g\n");
        let expected = Witness { key: key.public().clone(), url: "https://w.example".into() };
        assert_eq!(parse(&file).unwrap(), [expected]);
        let log = SigningKey::new("a", &[1; 32]).unwrap().public().line();
        for (file, why) in [
            (String::new(), "has no line"),
            (format!("{line}{line}"), "line 2: names a witness for the second"),
            (format!("witness a {log} https://a"), "line 1: is the key of a log"),
            (format!("witness a {}", key.public().line()), "has no URL"),
            ("witness a b c".into(), "line 1: is no key"),
            ("https://w.example".into(), "line 1: is not of the form"),
        ] {
            let error = parse(&file).unwrap_err().to_string();
            assert!(error.contains(why), "{file}: {error}");
        }
    }

    #[test]
    fn an_answer_counts_if_the_right_key_signed_this_head() {
        let head = "a\n1\nAAAA\n";
        let sign = |head, seed| {
            let key = SigningKey::cosigner("w", &[seed; 32]).unwrap();
            checkpoint::cosign(head, &key, 5)
        };
        let key = SigningKey::cosigner("w", &[1; 32]).unwrap();
        let ask = |status, body: &str| answer(status, body, head, key.public());
        let both = format!("{}\n{}\n", sign(head, 2), sign(head, 1));
        assert_eq!(ask(200, &both), Answer::Signed(sign(head, 1)));
        assert!(matches!(ask(200, &sign("b\n", 1)), Answer::Refused(_)));
        assert_eq!(ask(409, "17\n"), Answer::SizeConflict(17));
        assert!(matches!(ask(409, ""), Answer::Refused(_)));
        assert_eq!(request(3, &[[0; 32]], "x"), format!("old 3\n{}=\n\nx", "A".repeat(43)));
    }
}
