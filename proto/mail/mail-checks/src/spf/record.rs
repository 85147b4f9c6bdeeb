//! The syntax of a record (RFC 7208 sections 4.5, 4.6.1, 5 and 6).
//!
//! A record is read in one pass. DNS limits it to 64 KiB.
use super::{
    SpfResult, SyntaxError,
    macros::{DomainSpec, check_macro_string},
};
use std::net::IpAddr;

const VERSION: &[u8] = b"v=spf1";

/// A record that is well formed from start to end (section 4.6).
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Record<'a> {
    pub(super) directives: Vec<Directive<'a>>,
    pub(super) redirect: Option<DomainSpec<'a>>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Directive<'a> {
    /// The result if the mechanism matches.
    pub(super) qualifier: SpfResult,
    pub(super) mechanism: Mechanism<'a>,
}

/// An SPF mechanism. An omitted domain-spec defaults to the domain of the record.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Mechanism<'a> {
    All,
    Include(DomainSpec<'a>),
    A(Option<DomainSpec<'a>>, PrefixLengths),
    Mx(Option<DomainSpec<'a>>, PrefixLengths),
    Ptr(Option<DomainSpec<'a>>),
    /// `ip4` or `ip6`.
    Network(IpAddr, PrefixLengths),
    Exists(DomainSpec<'a>),
}

/// How many leading bits of two addresses are compared, for each address family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PrefixLengths {
    v4: u32,
    v6: u32,
}

impl PrefixLengths {
    /// The prefix lengths that match a single address.
    pub(super) const HOST: Self = Self { v4: 32, v6: 128 };

    /// Whether the addresses are of one family and have the same prefix.
    pub(super) fn same_network(self, a: IpAddr, b: IpAddr) -> bool {
        match (a, b) {
            (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= self.v4,
            (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= self.v6,
            _ => false,
        }
    }
}

/// Returns what follows the version, or `None` if the TXT record is not an SPF record.
pub(super) fn terms(txt: &[u8]) -> Option<&[u8]> {
    let (version, terms) = txt.split_at_checked(VERSION.len())?;
    let is_spf = version.eq_ignore_ascii_case(VERSION) && matches!(terms, [] | [b' ', ..]);
    is_spf.then_some(terms)
}

impl<'a> Record<'a> {
    /// Parses what [`terms`] returned.
    pub(super) fn parse(terms: &'a [u8]) -> Result<Self, SyntaxError> {
        if !terms.iter().all(|b| matches!(b, b' '..=b'~')) {
            return Err(SyntaxError);
        }
        let terms = str::from_utf8(terms).map_err(|_| SyntaxError)?;
        let mut record = Self::default();
        let mut explanation = None;
        for term in terms.split_ascii_whitespace() {
            let Some((name, value)) = modifier(term) else {
                record.directives.push(Directive::parse(term)?);
                continue;
            };
            let slot = if name.eq_ignore_ascii_case("redirect") {
                &mut record.redirect
            } else if name.eq_ignore_ascii_case("exp") {
                &mut explanation
            } else {
                check_macro_string(value)?;
                continue;
            };
            // Section 6: `redirect` and `exp` may each appear only once.
            if slot.replace(DomainSpec::parse(value)?).is_some() {
                return Err(SyntaxError);
            }
        }
        Ok(record)
    }
}

/// Splits a term into name and value, if it is a modifier.
fn modifier(term: &str) -> Option<(&str, &str)> {
    term.split_once('=').filter(|(name, _)| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        name.starts_with(|c: char| c.is_ascii_alphabetic()) && name.chars().all(is_allowed)
    })
}

impl<'a> Directive<'a> {
    fn parse(term: &'a str) -> Result<Self, SyntaxError> {
        let (qualifier, mechanism) = match term.split_at_checked(1) {
            Some(("+", rest)) => (SpfResult::Pass, rest),
            Some(("-", rest)) => (SpfResult::Fail, rest),
            Some(("~", rest)) => (SpfResult::SoftFail, rest),
            Some(("?", rest)) => (SpfResult::Neutral, rest),
            _ => (SpfResult::Pass, term),
        };
        Ok(Self { qualifier, mechanism: Mechanism::parse(mechanism)? })
    }
}

impl<'a> Mechanism<'a> {
    fn parse(text: &'a str) -> Result<Self, SyntaxError> {
        let end = text.find([':', '/']).unwrap_or(text.len());
        let (name, rest) = text.split_at_checked(end).ok_or(SyntaxError)?;
        Ok(match name.to_ascii_lowercase().as_str() {
            "all" if rest.is_empty() => Self::All,
            "include" => Self::Include(DomainSpec::parse(argument(rest)?)?),
            "exists" => Self::Exists(DomainSpec::parse(argument(rest)?)?),
            "ptr" => Self::Ptr(optional_domain(rest)?),
            "a" => {
                let (rest, lengths) = dual_prefix_lengths(rest)?;
                Self::A(optional_domain(rest)?, lengths)
            }
            "mx" => {
                let (rest, lengths) = dual_prefix_lengths(rest)?;
                Self::Mx(optional_domain(rest)?, lengths)
            }
            "ip4" => {
                let mut lengths = PrefixLengths::HOST;
                let address = strip_prefix_length(argument(rest)?, "/", &mut lengths.v4)?;
                let address = address.parse().map_err(|_| SyntaxError)?;
                Self::Network(IpAddr::V4(address), lengths)
            }
            "ip6" => {
                let mut lengths = PrefixLengths::HOST;
                let address = strip_prefix_length(argument(rest)?, "/", &mut lengths.v6)?;
                let address = address.parse().map_err(|_| SyntaxError)?;
                Self::Network(IpAddr::V6(address), lengths)
            }
            _ => return Err(SyntaxError),
        })
    }
}

fn argument(text: &str) -> Result<&str, SyntaxError> {
    text.strip_prefix(':').ok_or(SyntaxError)
}

fn optional_domain(text: &str) -> Result<Option<DomainSpec<'_>>, SyntaxError> {
    if text.is_empty() {
        return Ok(None);
    }
    DomainSpec::parse(argument(text)?).map(Some)
}

/// Splits off `/24`, `//64` or `/24//64`. It reads from the right, because a domain-spec may
/// contain slashes.
fn dual_prefix_lengths(text: &str) -> Result<(&str, PrefixLengths), SyntaxError> {
    let mut lengths = PrefixLengths::HOST;
    let text = strip_prefix_length(text, "//", &mut lengths.v6)?;
    let text = strip_prefix_length(text, "/", &mut lengths.v4)?;
    Ok((text, lengths))
}

/// If `text` ends in `separator` and a number, lowers `length` to that number and returns what
/// precedes them. A greater number, or one with a leading zero, is an error (section 5.6).
fn strip_prefix_length<'a>(text: &'a str, separator: &str, length: &mut u32) -> Result<&'a str, SyntaxError> {
    let is_number = |digits: &str| digits.bytes().all(|b| b.is_ascii_digit());
    match text.rsplit_once(separator) {
        Some((rest, digits)) if is_number(digits) => {
            let number: u32 = digits.parse().map_err(|_| SyntaxError)?;
            if number > *length || (digits.len() > 1 && digits.starts_with('0')) {
                return Err(SyntaxError);
            }
            *length = number;
            Ok(rest)
        }
        _ => Ok(text),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::spf::{Sender, macros::Variables};

    const GOOD: &[&str] = &[
        "",
        "  +a   ~MX  ?Ptr  -ALL  ",
        "a/0 a//0 mx/32//128 a:h.example/24 mx:h.example.//64",
        "a:0/25.h.example a:k=v.example/24 a:h.xn--p1ai a:h.1-1",
        "ip4:192.0.2.0/24 ip4:0.0.0.0/0 ip6:2001:DB8::/32 ip6:::ffff:192.0.2.1",
        "include:%{ir}.%{v}.%{d}.spf.example exists:%{L1r+/}.%{h}",
        "REDIRECT=a.example exp=why.%{d}",
        "ra=postmaster ra=again x.y-z_1= note=%{t}:/=",
    ];

    #[test]
    fn only_the_exact_version_makes_an_spf_record() {
        for txt in ["v=spf1", "v=spf1 ", "V=SPF1 -all"] {
            assert!(terms(txt.as_bytes()).is_some(), "{txt}");
        }
        for txt in ["", "v=spf", "v=spf11", " v=spf1", "v=spf1\t-all", "spf2.0/pra"] {
            assert_eq!(terms(txt.as_bytes()), None, "{txt}");
        }
    }

    #[test]
    fn well_formed_terms_are_read() {
        for terms in GOOD {
            assert!(Record::parse(terms.as_bytes()).is_ok(), "{terms}");
        }
    }

    #[test]
    fn one_malformed_term_spoils_the_record() {
        let single_terms = "- +-all all: all/0 alll include include: include=a.example% \
            include:a.example/8 exists ptr: ptr/8 a: a/ a// a/33 a/08 a/+8 a//129 a/8/8 a//8/8 \
            mx:192.0.2.1 mx/99999999999 ip4 ip4: ip4:192.0.2 ip4:192.0.2.01 ip4:192.0.2.256 \
            ip4:192.0.2.1/33 ip4:192.0.2.1//8 ip4:2001:db8::1 ip6:192.0.2.1 ip6:::1/129 ip6:::1//8 \
            ip:192.0.2.1 192.0.2.1 redirect= redirect:a.example -redirect=a.example exp= =x 9x=y";
        let others = [
            "redirect=a.example Redirect=a.example",
            "exp=a.example exp=b.example",
            "a\tmx",
            "a\r\n mx",
            "a\u{a0}mx",
            "note=\0",
        ];
        for bad in single_terms.split(' ').chain(others) {
            let terms = format!("+all {bad}");
            assert_eq!(Record::parse(terms.as_bytes()), Err(SyntaxError), "{bad}");
        }
    }

    #[test]
    fn damaged_records_are_parsed_and_expanded_without_a_panic() {
        let variables = Variables {
            sender: Sender {
                ip: "2001:db8::1".parse().unwrap(),
                local_part: "\"j\u{f6}..+/\"",
                domain: "a.example",
                helo: "",
            },
            domain: "a.example",
            client_name: None,
        };
        for good in GOOD {
            for at in 0..good.len() {
                for byte in 0..=u8::MAX {
                    let mut damaged = good.as_bytes().to_vec();
                    damaged[at] = byte;
                    let records = [&damaged[..], &damaged[..=at]].map(Record::parse);
                    for directive in records.into_iter().flatten().flat_map(|r| r.directives) {
                        if let Mechanism::Include(spec) | Mechanism::Exists(spec) = directive.mechanism {
                            assert!(spec.expand(&variables).len() <= 253);
                        }
                    }
                }
            }
        }
    }

    /// The debug form counts every directive and every piece of a macro string that is kept.
    #[test]
    fn a_parsed_record_is_linear_in_its_text() {
        for shape in ["a ", "ip4:192.0.2.1 ", "exists:%{ir}.%{d} ", "x=%{s}%{d} ", "%%", " "] {
            let [small, large] = [400, 4000].map(|n| {
                let terms = format!("-all x=y{} ", shape.repeat(n));
                format!("{:?}", Record::parse(terms.as_bytes()).unwrap()).len()
            });
            assert!(large <= 11 * small, "{shape}: {small} and {large}");
        }
        for n in [600, 6000] {
            let terms = format!("exists:{}", "%{d}".repeat(n));
            assert!(Record::parse(terms.as_bytes()).is_err(), "{n} macros");
        }
    }
}
