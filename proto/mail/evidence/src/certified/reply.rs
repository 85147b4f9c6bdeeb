//! Reads what a person wrote in reply to an offer.
//!
//! The bare keyword ACCEPT or REFUSE in the plain text counts whatever surrounds it, unless the
//! author plainly contradicts it. Any other reply answers an offer only if it is unambiguous:
//!
//! 1. Quoted text is set aside.
//! 2. One line is a whole statement, such as "ACCEPT", "I accept." or "Ich lehne ab".
//! 3. Nothing before that line or in its paragraph asks, negates or sets a condition.
//! 4. Nothing after it takes it back. Less is demanded there, because that is where mail servers put
//!    their disclaimers. After one of the [`KEYWORDS`], only the opposite statement matters.
//!
//! Receipts are verified with these rules for years, so a reply that counts must always count.
mod html;

use super::{has_offer_id, verb, word};
use crate::Hash;

/// The statements without their [`FILLERS`], and whether each accepts.
const STATEMENTS: [(&str, bool); 19] = [
    ("accept", true),
    ("i accept", true),
    ("annehmen", true),
    ("akzeptieren", true),
    ("ich nehme an", true),
    ("nehme ich an", true),
    ("ich akzeptiere", true),
    ("akzeptiere ich", true),
    ("refuse", false),
    ("decline", false),
    ("reject", false),
    ("i refuse", false),
    ("i decline", false),
    ("i reject", false),
    ("ablehnen", false),
    ("ich lehne ab", false),
    ("lehne ich ab", false),
    ("ich verweigere annahme", false),
    ("annahme verweigert", false),
];
/// The words that offers tell their recipients to write.
const KEYWORDS: &str = "accept refuse annehmen ablehnen";
/// The endings of a line that negate a keyword which wrapping has moved to the next line.
const NEGATIONS: [&str; 5] = [" not", " cannot", " never", "n't", "n’t"];
/// Words that do not change the meaning of a statement.
const FILLERS: &str = "yes hereby thanks it this the your certified message letter offer \
                       ja hiermit danke die diese ihre nachricht";
/// The punctuation that a statement may have. A question mark is not among it.
const PUNCTUATION: &str = ".,!*\"'„“”";
/// Words that negate or set a condition.
const DOUBTS: &str = "no not never nothing cannot cant dont wont if unless but only provided \
                      whether would should maybe nein nicht nichts nie kein keine falls wenn ob \
                      sofern aber nur vielleicht vorbehalt";
/// Words with which a new paragraph restricts the one before it.
const RESERVATIONS: &str = "but only unless provided not aber nur sofern nicht";
/// The beginnings of words about accepting or refusing.
const STEMS: &str = "accept refus declin reject annehm annahm nehme akzept ablehn lehne verweiger";
/// The beginnings of lines from which on programs quote without `>`, in lower case.
const QUOTE_STARTS: [&str; 4] = ["-----", "_____", "from:", "von:"];
/// The length in bytes from which a line without final punctuation counts as wrapped.
const WRAPPED_LINE_BYTES: usize = 40;

/// The text of a person's reply.
#[derive(Debug, Clone)]
pub struct ReplyText {
    plain: String,
    /// The text of the HTML part, if that is the body of the reply.
    from_html: Option<String>,
}

impl ReplyText {
    /// Takes the first plain text part, and the HTML part if no plain text precedes it. If the reply
    /// is signed, both must come from the signed content.
    pub fn new(plain: Option<String>, html: Option<String>) -> Self {
        Self { plain: plain.unwrap_or_default(), from_html: html.as_deref().map(html::to_text) }
    }

    fn body(&self) -> &str {
        self.from_html.as_deref().unwrap_or(&self.plain)
    }

    /// Returns whether the reply accepts (`true`) or refuses (`false`), if that is unambiguous.
    pub fn intent(&self) -> Option<bool> {
        // A verifier looks for the bare keyword first, and must not find another answer.
        match verb(&self.plain) {
            Some(accepts) => (!contradicts(&self.plain, accepts)).then_some(accepts),
            None => intent(self.body()),
        }
    }

    /// Whether a line of the plain text is the bare keyword ACCEPT or REFUSE.
    pub fn has_keyword(&self) -> bool {
        verb(&self.plain).is_some()
    }

    /// Whether the reply contains the id of the offer.
    pub fn names(&self, offer: &Hash) -> bool {
        let mut texts = self.from_html.iter().chain([&self.plain]);
        texts.any(|text| has_offer_id(text, offer))
    }

    /// Returns the answer that a receipt with this reply proves. Earlier versions recorded any reply
    /// with the bare keyword, so that keyword decides if there is one.
    pub fn answer(&self, offer: &Hash) -> Option<bool> {
        word(&self.plain, offer).or_else(|| self.intent().filter(|_| self.names(offer)))
    }
}

/// Whether the author negates the bare keyword, or also gives the opposite answer.
fn contradicts(text: &str, accepts: bool) -> bool {
    let lines = own_lines(text);
    let is_negation = |line: &str| NEGATIONS.iter().any(|end| line.ends_with(*end));
    let mut pairs = lines.iter().zip(lines.iter().skip(1));
    pairs.any(|(line, next)| is_negation(line) && verb(next).is_some())
        || lines.iter().any(|line| statement(line) == Some(!accepts))
}

fn intent(text: &str) -> Option<bool> {
    let lines = own_lines(text);
    let mut numbered = lines.iter().enumerate();
    let (at, accepts) = numbered.find_map(|(at, line)| Some((at, statement(line)?)))?;
    let before = lines.get(..at)?;
    let after = lines.get(at + 1..)?;
    let is_wrapped = |line: &String| line.len() >= WRAPPED_LINE_BYTES && !line.ends_with(['.', ',', '!', ':']);
    if before.last().is_some_and(is_wrapped) || before.iter().any(|line| raises_doubt(line)) {
        return None;
    }
    // Whoever writes what the offer asks for must get past any signature and disclaimer.
    let is_taken_back = if words(lines.get(at)?).all(|word| is_among(word, KEYWORDS)) {
        after.iter().any(|line| statement(line) == Some(!accepts))
    } else {
        is_restricted(after) || after.iter().any(|line| takes_back(line, accepts))
    };
    (!is_taken_back).then_some(accepts)
}

/// Whether the lines after a statement restrict it. A signature, which begins with "--", does not.
fn is_restricted(after: &[String]) -> bool {
    let text = || after.iter().take_while(|line| line.as_str() != "--");
    let mut paragraph = text().take_while(|line| !line.is_empty());
    let next = text().find_map(|line| words(line).next());
    paragraph.any(|line| statement(line).is_none() && raises_doubt(line))
        || next.is_some_and(|first| is_among(first, RESERVATIONS))
}

/// Returns the lines that the author wrote, trimmed and in lower case. A quoted line becomes empty.
fn own_lines(text: &str) -> Vec<String> {
    let lines = text.lines().map(|line| line.trim_start_matches('\u{feff}').trim().to_lowercase());
    let begins_quote = |line: &str| QUOTE_STARTS.iter().any(|start| line.starts_with(start));
    // With inline OpenPGP, the text still has its armor.
    let lines = lines.skip_while(|line| line.is_empty() || line == "-----begin pgp signed message-----");
    let own = lines.take_while(|line| !begins_quote(line));
    own.map(|line| if line.starts_with('>') { String::new() } else { line }).collect()
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    let pieces = line.split(|c: char| !c.is_alphanumeric());
    pieces.filter(|piece| !piece.is_empty())
}

fn is_among(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

fn is_about_answering(word: &str) -> bool {
    STEMS.split(' ').any(|stem| word.starts_with(stem))
}

/// Returns whether the line accepts, if the whole of it is one of the [`STATEMENTS`].
fn statement(line: &str) -> Option<bool> {
    let is_expected = |c: char| c.is_alphabetic() || c.is_whitespace() || PUNCTUATION.contains(c);
    if !line.chars().all(is_expected) {
        return None;
    }
    let line = line.replace("thank you", "thanks");
    let kept: Vec<&str> = words(&line).filter(|word| !is_among(word, FILLERS)).collect();
    let kept = kept.join(" ");
    let found = STATEMENTS.iter().find(|(text, _)| *text == kept);
    found.map(|(_, accepts)| *accepts)
}

fn raises_doubt(line: &str) -> bool {
    ["?", "n't", "n’t"].iter().any(|mark| line.contains(*mark))
        || words(line).any(|word| is_among(word, DOUBTS) || is_about_answering(word))
}

/// Whether a later line contradicts the answer, or speaks about it again in the first person.
fn takes_back(line: &str, accepts: bool) -> bool {
    match statement(line) {
        Some(other) => other != accepts,
        None => words(line).any(|word| word == "i" || word == "ich") && words(line).any(is_about_answering),
    }
}

#[cfg(test)]
mod tests;
