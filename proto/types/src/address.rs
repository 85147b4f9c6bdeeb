//! Addresses of RFC 5321 section 4.1.2, parsed once and kept exact.
use std::{
    fmt,
    hash::{Hash, Hasher},
};

/// An invalid address or domain name. The text is safe to send to the peer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct AddressError(pub &'static str);

/// A domain name without a trailing dot, or an address literal in brackets, in lower case.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct DomainName(String);

impl DomainName {
    /// Parses a name of at most 253 bytes. Labels have 1 to 63 letters, digits, inner hyphens and,
    /// since real hosts use them, underscores. Also accepts `[IPv4 address]` and `[IPv6:address]`.
    pub fn parse(s: &str) -> Result<Self, AddressError> {
        if let Some(inner) = s.strip_prefix('[').and_then(|s| s.strip_suffix(']')) {
            let ok = match inner.get(..5) {
                Some(p) if p.eq_ignore_ascii_case("ipv6:") => inner[5..].parse::<std::net::Ipv6Addr>().is_ok(),
                _ => inner.parse::<std::net::Ipv4Addr>().is_ok(),
            };
            return if ok { Ok(Self(s.to_ascii_lowercase())) } else { Err(AddressError("bad address literal")) };
        }
        let s = s.strip_suffix('.').unwrap_or(s);
        if s.is_empty() || s.len() > 253 {
            return Err(AddressError("bad domain length"));
        }
        for label in s.split('.') {
            let b = label.as_bytes();
            if b.is_empty() || b.len() > 63 {
                return Err(AddressError("bad domain label length"));
            }
            if !b.iter().all(|c| c.is_ascii_alphanumeric() || *c == b'-' || *c == b'_')
                || b[0] == b'-'
                || b[b.len() - 1] == b'-'
            {
                return Err(AddressError("bad character in domain"));
            }
        }
        Ok(Self(s.to_ascii_lowercase()))
    }
    /// Returns the name in lower case.
    pub fn as_str(&self) -> &str {
        &self.0
    }
    /// The address of a literal such as `[192.0.2.1]` or `[IPv6:2001:db8::1]`.
    pub fn literal(&self) -> Option<std::net::IpAddr> {
        let inner = self.0.strip_prefix('[')?.strip_suffix(']')?;
        match inner.strip_prefix("ipv6:") {
            Some(v6) => v6.parse().ok().map(std::net::IpAddr::V6),
            None => inner.parse().ok().map(std::net::IpAddr::V4),
        }
    }
    /// Whether the name has at least two labels, or is an address literal (RFC 6409 section 4.2).
    pub fn is_fully_qualified(&self) -> bool {
        self.0.contains('.') || self.0.starts_with('[')
    }
}

/// Returns the text before a final `@host` whose host has no dot, such as the name of a container.
pub fn without_bare_host(address: &str) -> Option<&str> {
    let (local_part, host) = address.rsplit_once('@')?;
    let is_label = !host.is_empty() && host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
    is_label.then_some(local_part)
}

impl fmt::Display for DomainName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// `local-part@domain`, or bare `postmaster`. The local part is kept exactly as given, quotes
/// included. Addresses are equal if they differ in the letter case of the domain only.
#[derive(Debug, Clone)]
pub struct Mailbox {
    local: String,
    domain: Option<DomainName>,
    given: String,
}

impl PartialEq for Mailbox {
    fn eq(&self, other: &Self) -> bool {
        (&self.local, &self.domain) == (&other.local, &other.domain)
    }
}

impl Eq for Mailbox {}

impl Hash for Mailbox {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.local, &self.domain).hash(state);
    }
}

impl Mailbox {
    /// Maximum length of an address in bytes. The local part has no limit of its own: the 64 bytes
    /// of RFC 5321 section 4.5.3.1.1 are a minimum, and forwarders and lists embed whole addresses
    /// in it.
    pub const MAX_BYTES: usize = 320;

    /// Parses the inside of `<...>`. Source routes (`@a:b@c`) are refused; `%` and `!` are ordinary
    /// characters.
    ///
    /// Non-ASCII characters are accepted (RFC 6531 section 3.3); the caller decides whether the
    /// session may use them. An internationalised domain is converted to A-labels.
    pub fn parse(s: &str) -> Result<Self, AddressError> {
        if s.len() > Self::MAX_BYTES {
            return Err(AddressError("address too long"));
        }
        if s.chars().any(is_hidden) {
            return Err(AddressError("bad character in address"));
        }
        if s.eq_ignore_ascii_case("postmaster") {
            return Ok(Self { local: s.to_owned(), domain: None, given: s.to_owned() });
        }
        if s.starts_with('@') {
            return Err(AddressError("source routes are not accepted"));
        }
        let at = if s.starts_with('"') { quoted_end(s)? } else { s.find('@').ok_or(AddressError("no domain"))? };
        let (local, rest) = s.split_at(at);
        let domain = rest.strip_prefix('@').ok_or(AddressError("no domain"))?;
        if local.is_empty() {
            return Err(AddressError("empty local part"));
        }
        if !local.starts_with('"') && !local.bytes().all(is_unquoted) {
            return Err(AddressError("bad character in local part"));
        }
        let given = if domain.is_ascii() {
            s.strip_suffix('.').unwrap_or(s).to_owned()
        } else {
            let ascii = idna::domain_to_ascii(domain).map_err(|_| AddressError("bad domain name"))?;
            format!("{local}@{}", ascii.strip_suffix('.').unwrap_or(&ascii))
        };
        // A-labels can be longer, and the queue parses this form again.
        if given.len() > Self::MAX_BYTES {
            return Err(AddressError("address too long"));
        }
        Ok(Self { local: local.to_owned(), domain: Some(DomainName::parse(&given[at + 1..])?), given })
    }
    /// Whether the local part is not ASCII, so that the address requires SMTPUTF8.
    pub fn is_international(&self) -> bool {
        !self.local.is_ascii()
    }
    /// Returns the address in its original letter case, with A-labels and without a trailing dot.
    pub fn as_given(&self) -> &str {
        &self.given
    }
    /// Returns the local part as it was given, including any quotes.
    pub fn local_part(&self) -> &str {
        &self.local
    }
    /// The local part with quotes and backslashes undone, for comparison.
    pub fn local_part_unquoted(&self) -> String {
        match self.local.strip_prefix('"').and_then(|s| s.strip_suffix('"')) {
            None => self.local.clone(),
            Some(inner) => {
                let mut out = String::new();
                let mut chars = inner.chars();
                while let Some(c) = chars.next() {
                    out.push(if c == '\\' { chars.next().unwrap_or('\\') } else { c });
                }
                out
            }
        }
    }
    /// Whether the local part is quoted, or has only atom characters and dots. Other characters,
    /// such as a comma or parenthesis, could be misread in a list or a header field.
    pub fn is_plain(&self) -> bool {
        let is_plain = |b: u8| !b.is_ascii() || is_atext(b) || b == b'.';
        self.local.starts_with('"') || self.local.bytes().all(is_plain)
    }
    /// Returns the domain, which is `None` only for a bare `postmaster`.
    pub fn domain(&self) -> Option<&DomainName> {
        self.domain.as_ref()
    }
}

/// Whether a byte may appear in an unquoted local part. This is laxer than the grammar, because
/// only the destination interprets a local part (RFC 5321 section 2.3.11) and real ones deviate.
/// Bytes that could end the path or escape its end are refused.
fn is_unquoted(b: u8) -> bool {
    !b.is_ascii() || b.is_ascii_graphic() && !br#"<>@"\"#.contains(&b)
}

/// Whether a non-ASCII character is invisible or changes the display, and so could disguise an
/// address in a log or DSN. The joiners U+200C and U+200D are allowed, as some languages need them.
pub fn is_hidden(c: char) -> bool {
    let odd = matches!(
        c,
        '\u{ad}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
            | '\u{fff0}'..='\u{ffff}'
    );
    !c.is_ascii() && (odd || c.is_control() || c.is_whitespace())
}

/// Returns a person's name, or other free text, as one line that is safe to display. All white
/// space becomes a blank, and control and invisible characters become U+FFFD.
pub fn displayable(text: &str) -> String {
    let replace = |c: char| match c {
        _ if c.is_whitespace() => ' ',
        _ if c.is_control() || is_hidden(c) => char::REPLACEMENT_CHARACTER,
        _ => c,
    };
    text.chars().map(replace).collect()
}

/// Index just behind the closing quote of a quoted local part.
fn quoted_end(s: &str) -> Result<usize, AddressError> {
    let b = s.as_bytes();
    let mut i = 1;
    while i < b.len() {
        match b[i] {
            b'"' if i == 1 => return Err(AddressError("empty quoted local part")),
            b'"' => return Ok(i + 1),
            b'\\' if matches!(b.get(i + 1), Some(0x20..=0x7e)) => i += 2,
            0x20..=0x7e | 0x80.. if b[i] != b'\\' => i += 1,
            _ => return Err(AddressError("bad character in quoted local part")),
        }
    }
    Err(AddressError("unterminated quoted local part"))
}

fn is_atext(b: u8) -> bool {
    b.is_ascii_alphanumeric() || b"!#$%&'*+-/=?^_`{|}~".contains(&b)
}

impl fmt::Display for Mailbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.domain {
            Some(d) => write!(f, "{}@{d}", self.local),
            None => f.write_str(&self.local),
        }
    }
}

/// The envelope sender, to which bounces go. It may be the null reverse-path `<>`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ReversePath(Option<Mailbox>);

impl ReversePath {
    /// The null reverse-path.
    pub const NULL: Self = Self(None);

    /// Parses the text between `<` and `>`. An empty text is the null reverse-path.
    pub fn parse(s: &str) -> Result<Self, AddressError> {
        if s.is_empty() {
            Ok(Self(None))
        } else {
            let mailbox = Mailbox::parse(s)?;
            // Only recipients may be a bare `postmaster` (RFC 5321 section 4.1.1.3).
            match mailbox.domain {
                Some(_) => Ok(Self(Some(mailbox))),
                None => Err(AddressError("domain is missing")),
            }
        }
    }
    /// Returns the mailbox, or `None` for the null reverse-path.
    pub fn mailbox(&self) -> Option<&Mailbox> {
        self.0.as_ref()
    }
    /// Whether this is the null reverse-path `<>`.
    pub fn is_null(&self) -> bool {
        self.0.is_none()
    }
}

impl fmt::Display for ReversePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.as_ref().map_or(Ok(()), |m| m.fmt(f))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn good_mailboxes_print_as_given() {
        for (text, local, domain) in [
            ("a@b.example", "a", "b.example"),
            ("A.b+c%d!e@B.Example", "A.b+c%d!e", "b.example"),
            (r#""a b\"@c"@d.example"#, r#""a b\"@c""#, "d.example"),
            ("taro..yamada.@mobile.example", "taro..yamada.", "mobile.example"),
            (".a@b.example", ".a", "b.example"),
            ("a,b;c:(d)[e]@f.example", "a,b;c:(d)[e]", "f.example"),
            ("u@[192.0.2.1]", "u", "[192.0.2.1]"),
            ("u@[IPv6:2001:db8::1]", "u", "[ipv6:2001:db8::1]"),
        ] {
            let m = Mailbox::parse(text).expect(text);
            assert_eq!(m.local_part(), local);
            assert_eq!(m.domain().map(DomainName::as_str), Some(domain));
            assert_eq!(m.to_string(), format!("{local}@{domain}"));
            assert_eq!(m.is_plain(), !local.contains(','), "{text}");
        }
        assert!(Mailbox::parse("Postmaster").expect("RFC 5321 section 4.5.1").domain().is_none());
    }

    #[test]
    fn bad_mailboxes_are_refused() {
        for text in [
            "",
            "a",
            "@b",
            "a@",
            "a b@c.example",
            "a<b@c.example",
            "a>b@c.example",
            "a\"b@c.example",
            "a\\b@c.example",
            "a\tb@c.example",
            "a\x7fb@c.example",
            "@x:a@b.example",
            "a@b@c.example",
            "\"\"@d.example",
            "\"a@d.example",
            "\"a\"b@d.example",
            "a@-b.example",
            "a@b..example",
            "a@[1.2.3]",
            "a\r@b.example",
            "a@b.exa mple",
            "a\u{a0}b@c.example",
            "a\u{202e}b@c.example",
            "\"a\u{85}b\"@c.example",
            "ü@ü..example",
            "a@b.example\0",
        ] {
            assert!(Mailbox::parse(text).is_err(), "{text:?}");
        }
        assert!(Mailbox::parse(&format!("{}@b.example", "a".repeat(311))).is_err());
        assert!(DomainName::parse(&"a.".repeat(130)).is_err());
    }

    #[test]
    fn a_mailbox_in_another_script_has_the_domain_of_dns() {
        for (text, given, international) in [
            ("jürgen@far.example", "jürgen@far.example", true),
            ("ann@Bücher.example.", "ann@xn--bcher-kva.example", false),
            ("用户@例子.example", "用户@xn--fsqu00a.example", true),
            ("\"jürgen b\"@far.example", "\"jürgen b\"@far.example", true),
        ] {
            let m = Mailbox::parse(text).expect(text);
            assert_eq!((m.as_given(), m.to_string().as_str()), (given, given));
            assert_eq!(m.is_international(), international, "{text}");
            assert_eq!(Mailbox::parse(given).as_ref(), Ok(&m));
        }
    }

    #[test]
    fn a_local_part_is_as_long_as_the_address_lets_it_be() {
        for local in ["a".repeat(310), format!("SRS0=HHH=TT=forwarder.example=list-bounces+{}", "b".repeat(40))] {
            let m = Mailbox::parse(&format!("{local}@b.example")).expect(&local);
            assert_eq!(m.local_part(), local);
        }
    }

    #[test]
    fn null_reverse_path_is_empty() {
        assert!(ReversePath::parse("").expect("null").is_null());
        assert_eq!(ReversePath::parse("").expect("null").to_string(), "");
    }

    #[test]
    fn letter_case_of_the_domain_is_kept_and_makes_no_difference() {
        let hash = |m: &Mailbox| {
            let mut state = std::hash::DefaultHasher::new();
            m.hash(&mut state);
            state.finish()
        };
        let parse = |s: &str| Mailbox::parse(s).expect(s);
        let lower = parse("Bob@far.example");
        for (text, given) in [("Bob@Far.Example", "Bob@Far.Example"), ("Bob@FAR.example.", "Bob@FAR.example")] {
            let m = parse(text);
            assert_eq!(m.as_given(), given);
            assert_eq!((&m, hash(&m)), (&lower, hash(&lower)));
            assert_eq!(m.to_string(), "Bob@far.example");
        }
        assert_ne!(parse("bob@far.example"), lower);
        assert_eq!(parse("Postmaster").as_given(), "Postmaster");
    }
}
