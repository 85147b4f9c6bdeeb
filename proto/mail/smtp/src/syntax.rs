//! Parsers for the arguments of MAIL and RCPT.
use crate::{DeliverBy, Hold, xtext};
use sealane_types::{DomainName, Mailbox, Notify, Reply, Returned, ReversePath, without_bare_host};
use std::borrow::Cow;

/// The supported ESMTP parameters of MAIL.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MailParameters {
    /// SIZE (RFC 1870): the declared message size, in bytes.
    pub size: Option<u64>,
    /// SMTPUTF8 (RFC 6531): addresses and header fields need not be ASCII.
    pub smtputf8: bool,
    /// BODY=BINARYMIME (RFC 3030): the body may be binary.
    pub binary: bool,
    /// REQUIRETLS (RFC 8689): every hop must use verified TLS.
    pub require_tls: bool,
    /// ENVID (RFC 3461), decoded. Empty if it was not given.
    pub envid: String,
    /// RET (RFC 3461): how much of the message a bounce includes.
    pub returned: Option<Returned>,
    /// BY (RFC 2852): the delivery deadline.
    pub by: Option<DeliverBy>,
    /// HOLDFOR or HOLDUNTIL (RFC 4865). Submissions only.
    pub hold: Option<Hold>,
    /// MT-PRIORITY (RFC 6710), -9 to 9. Submissions only.
    pub priority: Option<i8>,
}

/// The supported ESMTP parameters of RCPT, both from the DSN extension (RFC 3461).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RcptParameters {
    /// NOTIFY: the events for which the sender wants a DSN.
    pub notify: Notify,
    /// ORCPT: the original recipient, in ASCII. Empty if it was not given.
    pub orcpt: String,
}

impl Default for RcptParameters {
    fn default() -> Self {
        Self { notify: Notify::UNSPECIFIED, orcpt: String::new() }
    }
}

/// Whether an address may come without `<` and `>`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Brackets {
    /// Angle brackets are required, as in RFC 5321 section 4.1.1.2.
    Required,
    /// Angle brackets are optional, because many devices and scripts omit them.
    Optional,
}

/// Splits `<path> parameters` into the path and the parameters. The error is the text of the reply.
fn split_path(rest: &str, brackets: Brackets) -> Result<(&str, &str), &'static str> {
    let rest = rest.trim_start();
    let Some(inner) = rest.strip_prefix('<') else {
        return if brackets == Brackets::Required || rest.is_empty() {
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

/// Returns the offset of the first `wanted`, an ASCII character, outside a quoted string.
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

/// Strips a source route such as `@a,@b:`, which must be accepted and ignored (RFC 5321 section
/// 4.1.1.3 and appendix C). A route without a mailbox is left in place, so that the path is
/// rejected instead of becoming the null reverse-path.
fn without_route(path: &str) -> &str {
    let Some((route, rest)) = path.split_once(':').filter(|_| path.starts_with('@')) else {
        return path;
    };
    let hops =
        route.split(',').all(|hop| hop.strip_prefix('@').is_some_and(|domain| DomainName::parse(domain).is_ok()));
    if hops && !rest.is_empty() { rest } else { path }
}

/// Returns the address in a path, completed with `default_domain` if it has no domain.
fn address<'a>(path: &'a str, default_domain: Option<&DomainName>) -> Cow<'a, str> {
    let address = without_route(path);
    match default_domain {
        Some(domain) if !address.is_empty() && !address.contains('@') => format!("{address}@{domain}").into(),
        _ => address.into(),
    }
}

fn after_keyword<'a>(argument: &'a str, keyword: &str) -> Option<&'a str> {
    let (head, rest) = argument.split_at_checked(keyword.len())?;
    head.eq_ignore_ascii_case(keyword).then_some(rest)
}

/// Parses the argument of MAIL: `FROM:<reverse-path> [parameters]`.
pub(crate) fn mail(
    argument: &str,
    brackets: Brackets,
    default_domain: Option<&DomainName>,
    replaces_bare_host: bool,
) -> Result<(ReversePath, MailParameters), Reply> {
    let rest =
        after_keyword(argument, "FROM:").ok_or_else(|| Reply::new(501, (5, 5, 4), "Syntax: MAIL FROM:<address>"))?;
    let (path, parameters) = split_path(rest, brackets).map_err(|e| Reply::new(501, (5, 1, 7), e))?;
    let local_part = without_bare_host(path).filter(|name| replaces_bare_host && !name.is_empty());
    let path = local_part.filter(|name| default_domain.is_some() && !name.contains('@')).unwrap_or(path);
    let path =
        ReversePath::parse(&address(path, default_domain)).map_err(|e| Reply::new(501, (5, 1, 7), e.to_string()))?;
    Ok((path, mail_parameters(parameters)?))
}

/// Calls `take` with the upper-case key and the value of each ESMTP parameter, and turns a
/// repeated, invalid or unknown parameter into a reply. `command` is the verb that the reply names.
fn parameters(
    text: &str,
    command: &str,
    mut take: impl FnMut(&str, Option<&str>) -> ParameterStatus,
) -> Result<(), Reply> {
    let mut seen: Vec<String> = Vec::new();
    for p in text.split_ascii_whitespace() {
        let (key, value) = p.split_once('=').map_or((p, None), |(k, v)| (k, Some(v)));
        let key = key.to_ascii_uppercase();
        if seen.contains(&key) {
            return Err(Reply::new(501, (5, 5, 4), "Parameter given twice"));
        }
        match take(&key, value) {
            ParameterStatus::Valid => seen.push(key),
            ParameterStatus::Invalid => {
                return Err(Reply::new(501, (5, 5, 4), format!("Bad value of {key}")));
            }
            ParameterStatus::Unknown => {
                let text = format!("Unknown {command} parameter");
                return Err(Reply::new(555, (5, 5, 4), text));
            }
        }
    }
    Ok(())
}

/// The result of parsing one ESMTP parameter.
enum ParameterStatus {
    Valid,
    Invalid,
    Unknown,
}

impl ParameterStatus {
    /// Stores a parsed value in `target`, or returns `Invalid` if parsing gave `None`.
    fn set<T>(target: &mut T, value: Option<T>) -> Self {
        match value {
            Some(value) => {
                *target = value;
                ParameterStatus::Valid
            }
            None => ParameterStatus::Invalid,
        }
    }
}

fn mail_parameters(text: &str) -> Result<MailParameters, Reply> {
    let mut out = MailParameters::default();
    parameters(text, "MAIL", |key, value| match (key, value) {
        ("SIZE", v) => ParameterStatus::set(&mut out.size, v.and_then(size).map(Some)),
        ("BODY", Some(v)) if v.eq_ignore_ascii_case("BINARYMIME") => ParameterStatus::set(&mut out.binary, Some(true)),
        // The declared body type (RFC 6152) is not recorded. The content itself shows whether it is
        // 8-bit.
        ("BODY", Some(v)) if v.eq_ignore_ascii_case("8BITMIME") || v.eq_ignore_ascii_case("7BIT") => {
            ParameterStatus::Valid
        }
        // The AUTH parameter is validated but not trusted: it is treated as `AUTH=<>` (RFC 4954
        // section 5).
        ("AUTH", Some(v)) if !v.is_empty() && xtext::is_encoded(v) => ParameterStatus::Valid,
        ("SMTPUTF8", None) => ParameterStatus::set(&mut out.smtputf8, Some(true)),
        ("REQUIRETLS", None) => ParameterStatus::set(&mut out.require_tls, Some(true)),
        ("ENVID", v) => ParameterStatus::set(&mut out.envid, v.and_then(envid)),
        ("RET", v) => {
            let returned = v.and_then(Returned::parse);
            ParameterStatus::set(&mut out.returned, returned.map(Some))
        }
        ("BY", v) => ParameterStatus::set(&mut out.by, v.and_then(DeliverBy::parse).map(Some)),
        // Only one of HOLDFOR and HOLDUNTIL may be given (RFC 4865 section 4.2).
        ("HOLDFOR" | "HOLDUNTIL", _) if out.hold.is_some() => ParameterStatus::Invalid,
        ("HOLDFOR", v) => ParameterStatus::set(&mut out.hold, v.and_then(Hold::seconds).map(Some)),
        ("HOLDUNTIL", v) => ParameterStatus::set(&mut out.hold, v.and_then(Hold::date).map(Some)),
        ("MT-PRIORITY", v) => ParameterStatus::set(&mut out.priority, v.and_then(priority).map(Some)),
        ("BODY" | "AUTH" | "SMTPUTF8" | "REQUIRETLS", _) => ParameterStatus::Invalid,
        _ => ParameterStatus::Unknown,
    })?;
    Ok(out)
}

/// Parses an MT-PRIORITY value: one digit, with a minus sign if it is negative (RFC 6710 section
/// 7).
fn priority(v: &str) -> Option<i8> {
    let digit = v.strip_prefix('-').filter(|d| *d != "0").unwrap_or(v);
    let good = digit.len() == 1 && digit.bytes().all(|b| b.is_ascii_digit());
    v.parse().ok().filter(|_| good)
}

fn size(v: &str) -> Option<u64> {
    let good = !v.is_empty() && v.len() <= 20 && v.bytes().all(|b| b.is_ascii_digit());
    good.then(|| v.parse().unwrap_or(u64::MAX))
}

/// Decodes an ENVID value. It is limited to the 100 characters that every server must accept (RFC
/// 3461 section 5.4), and to printable ones, because a DSN repeats it in a field.
fn envid(v: &str) -> Option<String> {
    (!v.is_empty() && v.len() <= 100).then(|| xtext::decode(v)).flatten()
}

fn rcpt_parameters(text: &str) -> Result<RcptParameters, Reply> {
    let mut out = RcptParameters::default();
    parameters(text, "RCPT", |key, value| match key {
        "NOTIFY" => ParameterStatus::set(&mut out.notify, value.and_then(Notify::parse)),
        "ORCPT" => ParameterStatus::set(&mut out.orcpt, value.and_then(orcpt)),
        _ => ParameterStatus::Unknown,
    })?;
    Ok(out)
}

/// Validates an ORCPT value, an address type and an address such as `rfc822;ann@example.org`. It is
/// kept as given (RFC 3461 section 5.2.1), except that non-ASCII characters are escaped, so that
/// servers without SMTPUTF8 accept it (RFC 6533 section 3).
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

/// Parses the argument of RCPT: `TO:<forward-path> [parameters]`.
pub(crate) fn rcpt(
    argument: &str,
    brackets: Brackets,
    default_domain: Option<&DomainName>,
) -> Result<(Mailbox, RcptParameters), Reply> {
    let rest = after_keyword(argument, "TO:").ok_or_else(|| Reply::new(501, (5, 5, 4), "Syntax: RCPT TO:<address>"))?;
    let (path, parameters) = split_path(rest, brackets).map_err(|e| Reply::new(501, (5, 1, 3), e))?;
    let mailbox =
        Mailbox::parse(&address(path, default_domain)).map_err(|e| Reply::new(501, (5, 1, 3), e.to_string()))?;
    Ok((mailbox, rcpt_parameters(parameters)?))
}
