//! Command lines.
use crate::{DeliverBy, Hold, xtext};
use sealane_types::{DomainName, Mailbox, Notify, Reply, Returned, ReversePath};

/// ESMTP parameters of MAIL that this version knows.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MailParameters {
    /// SIZE (RFC 1870).
    pub size: Option<u64>,
    /// SMTPUTF8 (RFC 6531): addresses and header fields need not be ASCII.
    pub smtputf8: bool,
    /// BODY=BINARYMIME (RFC 3030): the content need not be text.
    pub binary: bool,
    /// REQUIRETLS (RFC 8689): every hop has to be verified.
    pub require_tls: bool,
    /// ENVID (RFC 3461), decoded; empty: none was given.
    pub envid: String,
    /// RET (RFC 3461).
    pub returned: Option<Returned>,
    /// BY (RFC 2852).
    pub by: Option<DeliverBy>,
    /// HOLDFOR or HOLDUNTIL (RFC 4865). Submissions only.
    pub hold: Option<Hold>,
    /// MT-PRIORITY (RFC 6710), -9 to 9. Submissions only.
    pub priority: Option<i8>,
}

/// ESMTP parameters of RCPT, all of RFC 3461.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RcptParameters {
    /// NOTIFY.
    pub notify: Notify,
    /// ORCPT, in ASCII; empty: none was given.
    pub orcpt: String,
}

impl Default for RcptParameters {
    fn default() -> Self {
        Self {
            notify: Notify::UNSAID,
            orcpt: String::new(),
        }
    }
}

/// Whether an address may come without `<` and `>`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Brackets {
    /// RFC 5321 section 4.1.1.2.
    Needed,
    /// As many devices and scripts write it.
    Optional,
}

/// `<path>` and the parameters behind it; or what is wrong.
fn split_path(rest: &str, brackets: Brackets) -> Result<(&str, &str), &'static str> {
    let rest = rest.trim_start();
    let Some(inner) = rest.strip_prefix('<') else {
        return if brackets == Brackets::Needed || rest.is_empty() {
            Err("<> is missing: write <address>")
        } else {
            let end = find_unquoted(rest, ' ').unwrap_or(rest.len());
            Ok(rest.split_at(end))
        };
    };
    find_unquoted(inner, '>')
        .map(|end| (&inner[..end], &inner[end + 1..]))
        .filter(|(_, parameters)| parameters.is_empty() || parameters.starts_with(' '))
        .ok_or("Bad address syntax")
}

/// Where `wanted`, which is ASCII, first stands outside of a quoted string.
fn find_unquoted(text: &str, wanted: char) -> Option<usize> {
    let mut quoted = false;
    let mut escaped = false;
    for (i, c) in text.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' if quoted => escaped = true,
            '"' => quoted = !quoted,
            _ if c == wanted && !quoted => return Some(i),
            _ => {}
        }
    }
    None
}

/// Without a source route, `@a,@b:`, which is recognised and ignored (RFC 5321 section 4.1.1.3 and
/// appendix C). One that leads to no mailbox stays, and is refused with the path: what is left
/// would be the null reverse-path.
fn without_route(path: &str) -> &str {
    let Some((route, rest)) = path.split_once(':').filter(|_| path.starts_with('@')) else {
        return path;
    };
    let hops = route.split(',').all(|hop| {
        hop.strip_prefix('@')
            .is_some_and(|domain| DomainName::parse(domain).is_ok())
    });
    if hops && !rest.is_empty() { rest } else { path }
}

fn after_keyword<'a>(argument: &'a str, keyword: &str) -> Option<&'a str> {
    let (head, rest) = argument.split_at_checked(keyword.len())?;
    head.eq_ignore_ascii_case(keyword).then_some(rest)
}

/// `FROM:<reverse-path> [parameters]`.
pub(crate) fn mail(
    argument: &str,
    brackets: Brackets,
) -> Result<(ReversePath, MailParameters), Reply> {
    let rest = after_keyword(argument, "FROM:")
        .ok_or_else(|| Reply::new(501, (5, 5, 4), "Syntax: MAIL FROM:<address>"))?;
    let (path, parameters) =
        split_path(rest, brackets).map_err(|e| Reply::new(501, (5, 1, 7), e))?;
    let path = ReversePath::parse(without_route(path))
        .map_err(|e| Reply::new(501, (5, 1, 7), e.to_string()))?;
    Ok((path, mail_parameters(parameters)?))
}

/// Calls `take` for every parameter; it says whether it knows the key, and the value is good.
/// `command` is whose they are.
fn parameters(
    text: &str,
    command: &str,
    mut take: impl FnMut(&str, Option<&str>) -> Taken,
) -> Result<(), Reply> {
    let mut seen: Vec<String> = Vec::new();
    for p in text.split_ascii_whitespace() {
        let (key, value) = p.split_once('=').map_or((p, None), |(k, v)| (k, Some(v)));
        let key = key.to_ascii_uppercase();
        if seen.contains(&key) {
            return Err(Reply::new(501, (5, 5, 4), "Parameter given twice"));
        }
        match take(&key, value) {
            Taken::Good => seen.push(key),
            Taken::Bad => return Err(Reply::new(501, (5, 5, 4), format!("Bad value of {key}"))),
            Taken::Unknown => {
                let text = format!("Unknown {command} parameter");
                return Err(Reply::new(555, (5, 5, 4), text));
            }
        }
    }
    Ok(())
}

/// What became of a parameter.
enum Taken {
    Good,
    Bad,
    Unknown,
}

impl Taken {
    /// Keeps a value that could be read.
    fn set<T>(place: &mut T, value: Option<T>) -> Self {
        match value {
            Some(value) => {
                *place = value;
                Taken::Good
            }
            None => Taken::Bad,
        }
    }
}

fn mail_parameters(text: &str) -> Result<MailParameters, Reply> {
    let mut out = MailParameters::default();
    parameters(text, "MAIL", |key, value| match (key, value) {
        ("SIZE", v) => Taken::set(&mut out.size, v.and_then(size).map(Some)),
        ("BODY", Some(v)) if v.eq_ignore_ascii_case("BINARYMIME") => {
            Taken::set(&mut out.binary, Some(true))
        }
        // RFC 6152: a promise of what may come. What came is seen in the content.
        ("BODY", Some(v))
            if v.eq_ignore_ascii_case("8BITMIME") || v.eq_ignore_ascii_case("7BIT") =>
        {
            Taken::Good
        }
        // RFC 4954 section 5: parsed, not trusted: as AUTH=<>.
        ("AUTH", Some(v)) if !v.is_empty() && xtext::is_encoded(v) => Taken::Good,
        ("SMTPUTF8", None) => Taken::set(&mut out.smtputf8, Some(true)),
        ("REQUIRETLS", None) => Taken::set(&mut out.require_tls, Some(true)),
        ("ENVID", v) => Taken::set(&mut out.envid, v.and_then(envid)),
        ("RET", v) => {
            let returned = v.and_then(Returned::parse);
            Taken::set(&mut out.returned, returned.map(Some))
        }
        ("BY", v) => Taken::set(&mut out.by, v.and_then(DeliverBy::parse).map(Some)),
        // One of them (RFC 4865 section 4.2).
        ("HOLDFOR" | "HOLDUNTIL", _) if out.hold.is_some() => Taken::Bad,
        ("HOLDFOR", v) => Taken::set(&mut out.hold, v.and_then(Hold::seconds).map(Some)),
        ("HOLDUNTIL", v) => Taken::set(&mut out.hold, v.and_then(Hold::date).map(Some)),
        ("MT-PRIORITY", v) => Taken::set(&mut out.priority, v.and_then(priority).map(Some)),
        ("BODY" | "AUTH" | "SMTPUTF8" | "REQUIRETLS", _) => Taken::Bad,
        _ => Taken::Unknown,
    })?;
    Ok(out)
}

/// One digit, and a sign for those that are below the rest (RFC 6710 section 7).
fn priority(v: &str) -> Option<i8> {
    let digit = v.strip_prefix('-').filter(|d| *d != "0").unwrap_or(v);
    let good = digit.len() == 1 && digit.bytes().all(|b| b.is_ascii_digit());
    v.parse().ok().filter(|_| good)
}

fn size(v: &str) -> Option<u64> {
    let good = !v.is_empty() && v.len() <= 20 && v.bytes().all(|b| b.is_ascii_digit());
    good.then(|| v.parse().unwrap_or(u64::MAX))
}

/// Everybody takes one of 100 characters (RFC 3461 section 5.4). A report has it in a line of its
/// own.
fn envid(v: &str) -> Option<String> {
    (!v.is_empty() && v.len() <= 100)
        .then(|| xtext::decode(v))
        .flatten()
}

fn rcpt_parameters(text: &str) -> Result<RcptParameters, Reply> {
    let mut out = RcptParameters::default();
    parameters(text, "RCPT", |key, value| match key {
        "NOTIFY" => Taken::set(&mut out.notify, value.and_then(Notify::parse)),
        "ORCPT" => Taken::set(&mut out.orcpt, value.and_then(orcpt)),
        _ => Taken::Unknown,
    })?;
    Ok(out)
}

/// A type of addresses and an address: `rfc822;ann@example.org`. It stays as it was given (RFC 3461
/// section 5.2.1). Only characters of other scripts get a form that every host takes (RFC 6533
/// section 3).
fn orcpt(v: &str) -> Option<String> {
    let (kind, address) = v.split_once(';')?;
    let is_kind = |b: u8| b.is_ascii_alphanumeric() || b"-_./".contains(&b);
    if v.len() > 500 || address.is_empty() || kind.is_empty() || !kind.bytes().all(is_kind) {
        return None;
    }
    if address.is_ascii() {
        return xtext::decode(address).map(|_| v.to_owned());
    }
    let ascii = xtext::in_ascii(address);
    let good = kind.eq_ignore_ascii_case("utf-8") && xtext::decode(&ascii).is_some();
    good.then(|| format!("{kind};{ascii}"))
}

/// `TO:<forward-path> [parameters]`.
pub(crate) fn rcpt(argument: &str, brackets: Brackets) -> Result<(Mailbox, RcptParameters), Reply> {
    let rest = after_keyword(argument, "TO:")
        .ok_or_else(|| Reply::new(501, (5, 5, 4), "Syntax: RCPT TO:<address>"))?;
    let (path, parameters) =
        split_path(rest, brackets).map_err(|e| Reply::new(501, (5, 1, 3), e))?;
    let mailbox = Mailbox::parse(without_route(path))
        .map_err(|e| Reply::new(501, (5, 1, 3), e.to_string()))?;
    Ok((mailbox, rcpt_parameters(parameters)?))
}
