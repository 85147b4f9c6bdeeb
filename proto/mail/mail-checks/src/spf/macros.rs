//! Macros (RFC 7208 section 7): how a record builds a domain name from the sender and the client.
use super::{Sender, SyntaxError, is_top_label};
use crate::domain::MAX_NAME_BYTES;
use std::{borrow::Cow, net::IpAddr};

/// The longest domain-spec, in bytes. RFC 7208 has no limit, but the expansion is cut to a quarter
/// of this anyway. Without one, a record could expand the sender thousands of times in each term.
const MAX_SPEC_BYTES: usize = 1024;

/// The macro letters of a domain-spec. "c", "r" and "t" are for explanations only (section 7.2).
const DOMAIN_LETTERS: &str = "slodipvh";
const ALL_LETTERS: &str = "slodipvhcrt";
const DELIMITERS: &str = ".-+,/_=";

/// A domain name that may contain macros.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DomainSpec<'a>(Vec<Piece<'a>>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Piece<'a> {
    Literal(&'a str),
    /// What `%%`, `%_` or `%-` stands for.
    Escape(&'static str),
    Macro(Macro<'a>),
}

/// The content of `%{...}`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Macro<'a> {
    /// The macro letter, in lower case.
    letter: char,
    /// Whether the letter was in upper case, which asks for URL escaping.
    is_url_escaped: bool,
    /// How many parts are kept, from the right.
    max_parts: usize,
    is_reversed: bool,
    delimiters: &'a str,
}

/// What the macro letters stand for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Variables<'a> {
    pub(super) sender: Sender<'a>,
    /// The domain whose record is being evaluated.
    pub(super) domain: &'a str,
    /// The client's validated name, if the domain-spec needs it and there is one.
    pub(super) client_name: Option<&'a str>,
}

impl<'a> DomainSpec<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, SyntaxError> {
        if text.len() > MAX_SPEC_BYTES {
            return Err(SyntaxError);
        }
        // Section 7.3: a trailing dot must be accepted.
        let pieces = pieces(text.strip_suffix('.').unwrap_or(text), DOMAIN_LETTERS)?;
        let has_domain_end = match pieces.last() {
            Some(Piece::Literal(end)) => end.rsplit_once('.').is_some_and(|(_, label)| is_top_label(label)),
            Some(Piece::Escape(_) | Piece::Macro(_)) => true,
            None => false,
        };
        has_domain_end.then_some(Self(pieces)).ok_or(SyntaxError)
    }

    /// Whether it contains `%{p}`, which costs DNS queries.
    pub(super) fn needs_client_name(&self) -> bool {
        let is_p = |piece: &Piece<'_>| matches!(piece, Piece::Macro(m) if m.letter == 'p');
        self.0.iter().any(is_p)
    }

    /// Returns the target name, without a trailing dot. It need not be a valid domain name.
    pub(super) fn expand(&self, variables: &Variables<'_>) -> String {
        let mut name = String::new();
        for piece in &self.0 {
            match piece {
                Piece::Literal(text) => name.push_str(text),
                Piece::Escape(text) => name.push_str(text),
                Piece::Macro(m) => name.push_str(&m.expand(variables)),
            }
        }
        // Section 7.3: a name that is too long loses labels on the left.
        let mut rest = name.strip_suffix('.').unwrap_or(&name);
        while rest.len() > MAX_NAME_BYTES {
            rest = rest.split_once('.').map_or("", |(_, parent)| parent);
        }
        rest.to_owned()
    }
}

/// Checks the value of an unknown modifier, which is ignored but must be well formed.
pub(super) fn check_macro_string(text: &str) -> Result<(), SyntaxError> {
    pieces(text, ALL_LETTERS).map(drop)
}

fn pieces<'a>(mut rest: &'a str, letters: &str) -> Result<Vec<Piece<'a>>, SyntaxError> {
    let mut pieces = Vec::new();
    while let Some((literal, after_percent)) = rest.split_once('%') {
        if !literal.is_empty() {
            pieces.push(Piece::Literal(literal));
        }
        let (piece, after_piece) = match after_percent.split_at_checked(1) {
            Some(("%", after)) => (Piece::Escape("%"), after),
            Some(("_", after)) => (Piece::Escape(" "), after),
            Some(("-", after)) => (Piece::Escape("%20"), after),
            Some(("{", after)) => {
                let (content, after) = after.split_once('}').ok_or(SyntaxError)?;
                (Piece::Macro(Macro::parse(content, letters)?), after)
            }
            _ => return Err(SyntaxError),
        };
        pieces.push(piece);
        rest = after_piece;
    }
    if !rest.is_empty() {
        pieces.push(Piece::Literal(rest));
    }
    Ok(pieces)
}

impl<'a> Macro<'a> {
    fn parse(content: &'a str, letters: &str) -> Result<Self, SyntaxError> {
        let mut chars = content.chars();
        let letter = chars.next().ok_or(SyntaxError)?;
        let transformers = chars.as_str();
        let digits = transformers.bytes().take_while(u8::is_ascii_digit).count();
        let (digits, rest) = transformers.split_at_checked(digits).ok_or(SyntaxError)?;
        // A missing or overflowing number keeps all parts.
        let max_parts = digits.parse().unwrap_or(usize::MAX);
        let after_r = rest.strip_prefix(['r', 'R']);
        let delimiters = after_r.unwrap_or(rest);
        if !letters.contains(letter.to_ascii_lowercase())
            || max_parts == 0
            || !delimiters.chars().all(|c| DELIMITERS.contains(c))
        {
            return Err(SyntaxError);
        }
        Ok(Self {
            letter: letter.to_ascii_lowercase(),
            is_url_escaped: letter.is_ascii_uppercase(),
            max_parts,
            is_reversed: after_r.is_some(),
            delimiters: if delimiters.is_empty() { "." } else { delimiters },
        })
    }

    fn expand(&self, variables: &Variables<'_>) -> String {
        let value = variables.get(self.letter);
        let mut parts: Vec<&str> = value.split(|c: char| self.delimiters.contains(c)).collect();
        if self.is_reversed {
            parts.reverse();
        }
        parts.drain(..parts.len().saturating_sub(self.max_parts));
        let text = parts.join(".");
        if self.is_url_escaped { url_escape(&text) } else { text }
    }
}

impl Variables<'_> {
    fn get(&self, letter: char) -> Cow<'_, str> {
        let sender = &self.sender;
        match letter {
            's' => format!("{}@{}", sender.local_part, sender.domain).into(),
            'l' => sender.local_part.into(),
            'o' => sender.domain.into(),
            'd' => self.domain.into(),
            'i' => dotted(sender.ip).into(),
            'v' if sender.ip.is_ipv4() => "in-addr".into(),
            'v' => "ip6".into(),
            'h' => sender.helo.into(),
            // "p" is the only other letter of a domain-spec.
            _ => self.client_name.unwrap_or("unknown").into(),
        }
    }
}

/// Writes an IPv4 address as usual, and an IPv6 address as 32 nibbles with dots between them.
fn dotted(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => ip.octets().map(|byte| format!("{:x}.{:x}", byte >> 4, byte & 0xf)).join("."),
    }
}

/// Escapes all but the unreserved characters of RFC 3986.
fn url_escape(text: &str) -> String {
    let mut escaped = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            escaped.push(char::from(byte));
        } else {
            escaped.push_str(&format!("%{byte:02X}"));
        }
    }
    escaped
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn expand(spec: &str, ip: &str) -> String {
        let variables = Variables {
            sender: Sender {
                ip: ip.parse().unwrap(),
                local_part: "news-7+ann=home",
                domain: "mail.shop.example",
                helo: "out.esp.example.",
            },
            domain: "_spf.esp.example",
            client_name: None,
        };
        DomainSpec::parse(spec).unwrap().expand(&variables)
    }

    #[test]
    fn letters_and_transformers_expand_as_section_7_says() {
        for (spec, expected) in [
            ("plain.example.", "plain.example"),
            ("%{s}", "news-7+ann=home@mail.shop.example"),
            ("%{o}.%{d}", "mail.shop.example._spf.esp.example"),
            ("%{h}", "out.esp.example"),
            ("%{p}.%{d2}.", "unknown.esp.example"),
            ("%{ir}.%{v}.x.example", "9.2.0.192.in-addr.x.example"),
            ("%{o2R}", "shop.mail"),
            ("%{o127}", "mail.shop.example"),
            ("%{o99999999999999999999999}", "mail.shop.example"),
            ("%{l-+=}", "news.7.ann.home"),
            ("%{l1r+}", "news-7"),
            ("%{o-}", "mail.shop.example"),
            ("%{L}", "news-7%2Bann%3Dhome"),
            ("a%%b%_c%-d.example", "a%b c%20d.example"),
        ] {
            assert_eq!(expand(spec, "192.0.2.9"), expected, "{spec}");
        }
        let zeros = "0.".repeat(22);
        assert_eq!(expand("%{ir}.%{v}", "2001:db8::a1"), format!("1.a.{zeros}8.b.d.0.1.0.0.2.ip6"));
    }

    #[test]
    fn a_name_that_is_too_long_loses_whole_labels_on_the_left() {
        let name = expand(&format!("{}x.example", "%{o}.".repeat(20)), "192.0.2.9");
        let kept = "mail.shop.example.".repeat(13);
        assert_eq!(name, format!("example.{kept}x.example"));
        assert_eq!(expand(&"%{l}".repeat(20), "192.0.2.9"), "");
    }

    #[test]
    fn malformed_domain_specs_are_syntax_errors() {
        let too_long = "%{s}".repeat(MAX_SPEC_BYTES / 4 + 1);
        for spec in [
            "",
            ".",
            "localhost",
            "localhost.",
            "a.example..",
            "192.0.2.1",
            "a.-example",
            "a.example-",
            "a.example:25",
            "%{d}example",
            "50%.example",
            "a.example%",
            "%{d",
            "%{}",
            "%{z}",
            "%{t}.example",
            "%{d0}",
            "%{dr2}",
            "%{d;}",
            too_long.as_str(),
        ] {
            assert_eq!(DomainSpec::parse(spec), Err(SyntaxError), "{spec}");
        }
    }
}
