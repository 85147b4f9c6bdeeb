//! The words of a reply, and the search for phrases in them.
//!
//! Servers repeat addresses and host names, which a sender can choose. Mail from `slow.down@…` must
//! not look like rate limiting, and a bounce for `john.block` not like a blocklist.

/// The text of a reply in lower case, with single spaces, and without addresses and URLs.
#[derive(Debug)]
pub(super) struct Prose(String);

impl Prose {
    pub(super) fn new(text: &str) -> Self {
        let text = text.to_ascii_lowercase();
        let text = without_enclosed(&text, ['<', '>'], |_, inside| inside.contains('@'));
        // Postfix quotes the local part: `unknown user: "john.block"`.
        let text =
            without_enclosed(&text, ['"', '"'], |before, inside| !inside.contains(' ') || before.ends_with("user: "));
        let mut prose = String::with_capacity(text.len());
        let is_prose = |word: &&str| !word.contains('@') && !word.contains("://");
        for word in text.split_whitespace().filter(is_prose) {
            if !prose.is_empty() {
                prose.push(' ');
            }
            // Joined labels are no words, yet `*notfound` finds `RESOLVER.ADR.RecipNotFound`.
            let is_joined = is_host_name(word);
            let is_kept = |c: &char| !is_joined || !matches!(c, '.' | '-' | '_');
            prose.extend(word.chars().filter(is_kept));
        }
        Self(prose)
    }

    /// Whether any of the [phrases](is_phrase) occurs.
    pub(super) fn has_any(&self, phrases: &[impl AsRef<str>]) -> bool {
        phrases.iter().any(|phrase| self.has(phrase.as_ref()))
    }

    /// Like [`Self::has_any`], but true for an empty list.
    pub(super) fn has_any_if_given(&self, phrases: &[impl AsRef<str>]) -> bool {
        phrases.is_empty() || self.has_any(phrases)
    }

    fn has(&self, phrase: &str) -> bool {
        let words = phrase.trim_matches('*');
        let is_in_word = |c: char| c.is_ascii_alphanumeric();
        // `contains` rules out most phrases much faster than `match_indices` can.
        self.0.contains(words)
            && self.0.match_indices(words).any(|(start, _)| {
                let before = &self.0[..start];
                let after = &self.0[start + words.len()..];
                (phrase.starts_with('*') || !before.ends_with(is_in_word))
                    && (phrase.ends_with('*') || !after.starts_with(is_in_word))
            })
    }
}

/// Whether a rule can find this phrase in a reply. A phrase is printable ASCII in lower case with
/// single spaces, and has no address, URL or host name. It matches whole words, unless a `*` at its
/// start or end allows further letters there.
pub fn is_phrase(phrase: &str) -> bool {
    let words = phrase.trim_matches('*');
    let is_allowed = |b: u8| (b' '..=b'~').contains(&b) && b != b'*';
    !words.is_empty() && words.bytes().all(is_allowed) && Prose::new(words).0 == words
}

/// Replaces each enclosed part of `text` with a space, if `is_name` holds for the text before it and
/// its inside.
fn without_enclosed(mut text: &str, [open, close]: [char; 2], is_name: impl Fn(&str, &str) -> bool) -> String {
    let mut kept = String::with_capacity(text.len());
    while let Some((before, rest)) = text.split_once(open)
        && let Some((inside, after)) = rest.split_once(close)
    {
        if is_name(before, inside) {
            kept.extend([before, " "]);
        } else {
            kept.push_str(&text[..text.len() - after.len()]);
        }
        text = after;
    }
    kept + text
}

/// Whether a word has a dot between a letter or digit and two letters, as in `[mx1.example]:`.
fn is_host_name(word: &str) -> bool {
    word.as_bytes().windows(4).any(|bytes| {
        matches!(bytes, [last, b'.', first, second]
            if last.is_ascii_alphanumeric() && first.is_ascii_alphabetic() && second.is_ascii_alphabetic())
    })
}
