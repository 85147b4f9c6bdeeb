//! Reads what people type, or paste from a mail program. The console, `sealane` and gRPC clients all
//! send their text as it is, so this is its only parser.
use crate::spelling::is_quote;

/// What mail programs write before a colon: in a reply or a forward, and as the label of a field.
const MARKS: [&str; 28] = [
    "re", "fw", "fwd", "aw", "wg", "antw", "antwort", "sv", "vs", "vb", "tr", "r", "i", "rv", "res", "enc", "odp",
    "pd", "回复", "答复", "转发", "from", "to", "cc", "subject", "von", "an", "betreff",
];
/// Maximum number of marks and tags that are taken from the front of a subject.
const MAX_LEADS: usize = 8;
const MAILTO: &str = "mailto:";

/// One condition on an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pattern<'a> {
    /// An address in brackets or behind `mailto:`. It is empty for the null reverse-path.
    Whole(&'a str),
    /// What follows the asterisk in `*@example.org` or `*.example.org`.
    Ending(&'a str),
    /// A part of an address or of a name.
    Part(&'a str),
}

/// Returns the conditions that a sender or a recipient must all meet. A name beside a whole address is
/// ignored, because it may come from the caller's address book.
pub(crate) fn patterns(text: &str) -> Vec<Pattern<'_>> {
    if let Some(address) = whole_address(text) {
        return vec![Pattern::Whole(address)];
    }
    let mut all = Vec::new();
    if !has_quoted_local_part(text) {
        for word in text.split_whitespace().filter(|word| !is_mark(word)) {
            let word = bare(word);
            let is_domain = |end: &str| end.contains('.') && end.starts_with(['@', '.']);
            let (parts, ending) = match word.rsplit_once('*') {
                Some((parts, end)) if is_domain(end) => (parts, Some(Pattern::Ending(end))),
                _ => (word, None),
            };
            all.extend(parts.split('*').filter(|part| !part.is_empty()).map(Pattern::Part));
            all.extend(ending);
        }
    }
    if all.is_empty() {
        all.push(Pattern::Part(text));
    }
    all
}

fn has_quoted_local_part(text: &str) -> bool {
    text.starts_with('"') && text.contains("\"@")
}

/// Returns the address in `Name <address>`, `Name (address)`, `Name [mailto:address]` or a link.
fn whole_address(text: &str) -> Option<&str> {
    if let Some(at) = text.to_ascii_lowercase().rfind(MAILTO) {
        let address = text[at + MAILTO.len()..].split(['?', '>', ']', ' ']).next();
        return address.map(bare).filter(|address| !address.is_empty());
    }
    let between = |open, close| Some(text.rsplit_once(open)?.1.split_once(close)?.0.trim());
    let address = between('<', '>').or_else(|| between('(', ')').filter(|a| a.contains('@')));
    address.filter(|address| !address.starts_with("*@"))
}

/// Returns a word or a phrase without the punctuation around it, including the ellipsis with which a
/// mail program ends a subject that does not fit.
pub(crate) fn bare(text: &str) -> &str {
    let is_around = |c: char| is_quote(c) || c.is_whitespace() || ",;()<>…".contains(c);
    let text = text.trim_matches(is_around);
    text.strip_suffix("...").map_or(text, str::trim_end)
}

/// A word of free text.
#[derive(Debug)]
pub(crate) struct Word<'a> {
    pub(crate) text: &'a str,
    /// The words that stand in the same quotes, including this one.
    pub(crate) phrase: Option<String>,
}

/// Splits free text into the words that must match. It leaves out marks such as "Re:", punctuation,
/// and the name before a whole address, unless nothing else is left.
pub(crate) fn words(text: &str) -> Vec<Word<'_>> {
    let plain = |text| Word { text, phrase: None };
    let mut words: Vec<Word<'_>> = Vec::new();
    // The indexes in `words` at which an open quotation and a possible display name begin.
    let mut quotation = None;
    let mut name = None;
    for word in text.split_whitespace() {
        if whole_address(word).is_some_and(|address| address.contains('@')) {
            words.truncate(name.take().unwrap_or(words.len()));
            quotation = None;
            words.push(plain(word));
            continue;
        }
        let opens = quotation.is_none() && word.starts_with(is_quote);
        if opens {
            quotation = Some(words.len());
            name = Some(words.len());
        } else if quotation.is_none() && word.contains('@') {
            name = None;
        } else if word.contains(|c: char| c.is_alphabetic() && !c.is_lowercase()) {
            // In `invoice <ann@example.org>`, the first word is a condition.
            name = name.or(Some(words.len()));
        }
        words.push(plain(word));
        let is_only_opening = opens && bare(word).is_empty();
        let closes = !is_only_opening && word.trim_end_matches([',', ';', '.']).ends_with(is_quote);
        if let Some(first) = quotation.take_if(|_| closes) {
            let quoted = &mut words[first..];
            let phrase = quoted.iter().map(|w| w.text).collect::<Vec<_>>().join(" ");
            for word in quoted {
                word.phrase = Some(phrase.clone());
            }
        }
    }
    let counts = |w: &Word<'_>| w.text == "<>" || !(bare(w.text).is_empty() || is_mark(w.text));
    if words.iter().any(counts) {
        words.retain(counts);
    }
    words
}

fn is_mark(word: &str) -> bool {
    behind_mark(bare(word)) == Some("")
}

/// Returns what follows a mark such as `Re:`, `RE :` or `Re[2]:`.
fn behind_mark(text: &str) -> Option<&str> {
    let (mark, rest) = text.split_once([':', '：'])?;
    let mark = mark.split(['[', '^']).next()?.trim_end();
    let is_known = MARKS.iter().any(|known| known.eq_ignore_ascii_case(mark));
    is_known.then(|| rest.trim_start())
}

/// Returns what follows a tag such as `[EXTERN]` or `*** SPAM ***`.
fn behind_tag(text: &str) -> Option<&str> {
    let rest = match text.strip_prefix('[') {
        Some(tag) => tag.split_once(']')?.1,
        None => text.strip_prefix("**")?.trim_start_matches('*').split_once('*')?.1,
    };
    Some(rest.trim_start_matches(['*', ':', ' ']))
}

/// One way in which a typed subject may appear in a recorded one.
#[derive(Debug)]
pub(crate) enum SubjectReading {
    Part(String),
    /// The text behind a tag that may have been added after the subject was recorded. The subject
    /// must begin with it, so that `[#12] Outage` does not find `[#13] Outage`.
    Beginning(String),
}

/// Returns the subject as it was typed, and then without each of the marks and tags in front of it.
pub(crate) fn subject_readings(text: &str) -> Vec<SubjectReading> {
    let mut rest = Some(bare(text)).filter(|rest| !rest.is_empty()).unwrap_or(text);
    let mut readings = vec![SubjectReading::Part(rest.to_owned())];
    let mut tags = String::new();
    for _ in 0..MAX_LEADS {
        if let Some(behind) = behind_mark(rest).filter(|behind| !behind.is_empty()) {
            rest = behind;
            readings.push(SubjectReading::Part(format!("{tags}{rest}")));
        } else if let Some(behind) = behind_tag(rest).filter(|behind| !behind.is_empty()) {
            tags.push_str(&rest[..rest.len() - behind.len()]);
            rest = behind;
        } else {
            break;
        }
        if !tags.is_empty() {
            readings.push(SubjectReading::Beginning(rest.to_owned()));
        }
    }
    readings
}
