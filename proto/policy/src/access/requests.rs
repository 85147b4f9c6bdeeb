//! The ways in which people ask for protection: a tag in the subject, and a sensitivity label of Microsoft 365.
//!
//! All texts are as conditions see them: in lower case, and with single spaces.
use sealane_types::is_hidden;
use std::collections::HashSet;
use unicode_normalization::UnicodeNormalization;

/// The header field in which Outlook writes a message's labels.
pub(crate) const LABELS_FIELD: &str = "msip_labels";
/// The number of characters from which a tag in square brackets may have a typing error.
const MIN_MISTYPED_CHARS: usize = 5;
/// The punctuation that occurs beside a word in a sentence, and so does not set it apart.
const OF_SENTENCES: &str = ",?'\"&%‘’‚“”„«»‹›";
/// The characters that join a word to the next one, as in a compound, a host name or a path.
const JOINERS: &str = "-‐./@";
/// What people put between a tag and its colon.
const NOUNS: [&str; 4] = [" mail", " email", " e-mail", " message"];

/// Returns a text without invisible characters, and with the plain forms of full-width letters and brackets.
fn plain(text: &str) -> String {
    let bracket = |c| match c {
        '【' | '〔' | '〖' | '{' => '[',
        '】' | '〕' | '〗' | '}' => ']',
        other => other,
    };
    text.nfkc().filter(|c| !is_hidden(*c)).flat_map(char::to_lowercase).map(bracket).collect()
}

/// Returns the word of a tag, which its author may have written with its brackets.
pub(super) fn tag_word(tag: &str) -> String {
    plain(tag).trim_matches(|c: char| !c.is_alphanumeric()).to_owned()
}

/// Whether `subject` has the [`tag_word`] `word` as a tag, and not only as a word of a sentence.
pub(crate) fn has_tag(subject: &str, word: &str) -> bool {
    let subject = plain(subject);
    let parentheses = (subject.find('('), subject.rfind(')'));
    let is_tag = |(at, _): (usize, &str)| {
        let (before, behind) = (&subject[..at], &subject[at + word.len()..]);
        let behind = NOUNS
            .iter()
            .find_map(|noun| behind.strip_prefix(noun).filter(|rest| rest.starts_with(':')))
            .unwrap_or(behind);
        let (left, right) = (Neighbour::of(before.chars().rev()), Neighbour::of(behind.chars()));
        match (left, right) {
            (Neighbour::SameWord, _) | (_, Neighbour::SameWord) => false,
            (Neighbour::Mark('[' | '#'), _) | (_, Neighbour::Mark(']')) => true,
            // Parentheses are a part of many sentences, unless one of the pair is missing.
            (Neighbour::Mark('('), Neighbour::Sentence) => parentheses.1.is_none_or(|closing| closing < at),
            (Neighbour::Sentence, Neighbour::Mark(')')) => parentheses.0.is_none_or(|opening| opening > at),
            (Neighbour::Sentence | Neighbour::Mark('.'), _) | (_, Neighbour::Sentence) => false,
            _ => true,
        }
    };
    subject.match_indices(word).any(is_tag) || has_mistyped_tag(&subject, word)
}

/// What stands on one side of a word.
#[derive(Clone, Copy)]
enum Neighbour {
    /// The start or the end of the subject.
    Edge,
    /// More of the same word.
    SameWord,
    /// Another word, or the punctuation of a sentence.
    Sentence,
    Mark(char),
}

impl Neighbour {
    /// `outwards` has the characters on that side, the nearest first.
    fn of(mut outwards: impl Iterator<Item = char>) -> Self {
        let nearest = match outwards.next() {
            Some(c) if c.is_alphanumeric() => return Self::SameWord,
            Some(c) if JOINERS.contains(c) && outwards.next().is_some_and(char::is_alphanumeric) => {
                return Self::Sentence;
            }
            Some(' ') => outwards.find(|c| *c != ' '),
            other => other,
        };
        match nearest {
            None => Self::Edge,
            Some(c) if c.is_alphanumeric() || OF_SENTENCES.contains(c) => Self::Sentence,
            Some(c) => Self::Mark(c),
        }
    }
}

/// Whether a pair of square brackets holds `word` with spaces in it, or with one typing error.
fn has_mistyped_tag(subject: &str, word: &str) -> bool {
    let letters = |text: &str| text.chars().filter(|c| c.is_alphanumeric()).collect::<String>();
    let word = letters(word);
    let max_errors = usize::from(word.chars().count() >= MIN_MISTYPED_CHARS && !word.contains(char::is_numeric));
    let mut enclosed = subject.split('[').skip(1).filter_map(|rest| Some(letters(rest.split_once(']')?.0)));
    enclosed.any(|text| text.len() <= 2 * word.len() && strsim::osa_distance(&text, &word) <= max_errors)
}

/// Whether a label is nearly a GUID, and so is neither an id nor a name.
pub(super) fn is_mistyped_id(label: &str) -> bool {
    let groups = label.trim_matches(['{', '}']).split('-');
    let is_id = groups
        .map(|group| group.chars().all(|c| c.is_ascii_hexdigit()).then_some(group.len()))
        .eq([8, 4, 4, 4, 12].map(Some));
    !is_id && label.chars().filter(char::is_ascii_hexdigit).count() >= 28 && !label.contains(' ')
}

/// Whether the value of [`LABELS_FIELD`] has an enabled label with this id or name. It is a list such as
/// `MSIP_Label_ID_Enabled=True; MSIP_Label_ID_Name=General` (Microsoft Learn, "Microsoft Information Protection SDK -
/// Metadata").
pub(super) fn has_label(labels: &str, wanted: &str) -> bool {
    let attributes = labels.split(';').filter_map(|pair| {
        let (key, value) = pair.split_once('=')?;
        let (id, attribute) = key.trim().strip_prefix("msip_label_")?.split_once('_')?;
        Some((id, attribute, value.trim()))
    });
    let enabled: HashSet<_> =
        attributes.clone().filter(|(_, name, value)| (*name, *value) == ("enabled", "true")).map(|a| a.0).collect();
    let mut named = attributes.filter(|(_, name, value)| (*name, *value) == ("name", wanted));
    enabled.contains(wanted.trim_matches(['{', '}'])) || named.any(|(id, ..)| enabled.contains(id))
}

#[cfg(test)]
mod tests {
    use super::{super::comparable, *};

    fn is_tagged(subject: &str) -> bool {
        has_tag(&comparable(subject), &tag_word("[Secure]"))
    }

    #[test]
    fn a_tag_is_recognised_as_people_write_it_also_in_a_reply() {
        let tags = [
            "[secure]",
            "[SECURE]",
            "[ secure ]",
            "(secure)",
            "( Secure )",
            "{secure}",
            "<secure>",
            "*secure*",
            "**SECURE**",
            "[secure",
            "secure]",
            "(secure",
            "secure)",
            "{secure",
            "[secure}",
            "Secure:",
            "secure :",
            "Secure Email:",
            "Secure -",
            "SECURE!",
            "secure |",
            "#secure",
            "[secure mail]",
            "[send secure]",
            "[secured]",
            "[secuer]",
            "[secur]",
            "[sec ure]",
            "［ｓｅｃｕｒｅ］",
            "【secure】",
            "[se\u{200b}cure]",
            "[\u{a0}secure]",
            "_secure_",
        ];
        for tag in tags {
            for start in ["", "RE: ", "AW: Fwd:", "Undeliverable: [EXTERNAL] "] {
                assert!(is_tagged(&format!("{start}{tag} Your results")), "{start}{tag}");
            }
        }
        for subject in ["secure", "Results [secure]", "Results(secure)", "Results - secure", "a [secure b (c)"] {
            assert!(is_tagged(subject), "{subject}");
        }
    }

    #[test]
    fn the_word_inside_a_sentence_is_no_tag() {
        for subject in [
            "",
            "Is the portal secure?",
            "Keep it secure",
            "Keep it secure: new locks",
            "Secure parking for staff",
            "RE: Secure your place",
            "[EXTERNAL] Secure parking",
            "Fast, secure, cheap",
            "Our \"secure\" portal",
            "Lunch (secure parking available)",
            "Parking (not very secure)",
            "Secure-Mail rollout",
            "[insecure] (non-secure) Security: securely",
            "See secure.clinic.example/secure/a or secure@clinic.example",
        ] {
            assert!(!is_tagged(subject), "{subject}");
        }
        assert!(!has_tag("[case 12346] [phy]", "case 12345") && !has_tag("[phy]", "phi"));
    }

    #[test]
    fn only_an_enabled_label_counts_by_its_id_or_its_whole_name() {
        let labels = comparable(
            "MSIP_Label_AA-1_Name=Highly\r\n Confidential;\r\n MSIP_Label_AA-1_SiteId=cc-3;MSIP_Label_AA-1_Enabled=True; \
             MSIP_Label_bb-2_Enabled=false; MSIP_Label_bb-2_Name=Confidential;",
        );
        let ids = ["{2096f6a2-d2f7-48be-b329-b73aaa526e5d}", "2096f6a-d2f7-48be-b329-b73aaa526e5d", "confidential"];
        assert_eq!(ids.map(is_mistyped_id), [false, true, false]);
        let found = ["aa-1", "{aa-1}", "highly confidential", "confidential", "bb-2", "cc-3", "true"];
        assert_eq!(found.map(|label| has_label(&labels, label)), [true, true, true, false, false, false, false]);
    }
}
