//! The messages of StartTLS, bind and search (RFC 4511).
use crate::{
    ber,
    entry::{Entry, OBJECT_SID},
    failure::Failure,
};
use bytes::BytesMut;
use ldap3::asn1::{ASNTag, Boolean, Enumerated, Integer, PL, StructureTag, TagClass, Types, write};
use sealane_types::sanitize;
use std::{fmt, io};

/// The result codes that are told apart (RFC 4511 appendix A).
pub(crate) mod code {
    pub(crate) const SUCCESS: u32 = 0;
    pub(crate) const SIZE_LIMIT_EXCEEDED: u32 = 4;
    pub(crate) const REFERRAL: u32 = 10;
    pub(crate) const CONSTRAINT_VIOLATION: u32 = 19;
    pub(crate) const NO_SUCH_OBJECT: u32 = 32;
    pub(crate) const INVALID_DN_SYNTAX: u32 = 34;
    pub(crate) const INAPPROPRIATE_AUTHENTICATION: u32 = 48;
    pub(crate) const INVALID_CREDENTIALS: u32 = 49;
    pub(crate) const BUSY: u32 = 51;
    pub(crate) const UNAVAILABLE: u32 = 52;
}

// The application tags of the operations (RFC 4511 appendix B).
const BIND_REQUEST: u64 = 0;
const BIND_RESPONSE: u64 = 1;
const SEARCH_REQUEST: u64 = 3;
const SEARCH_RESULT_ENTRY: u64 = 4;
const SEARCH_RESULT_DONE: u64 = 5;
const SEARCH_RESULT_REFERENCE: u64 = 19;
const EXTENDED_REQUEST: u64 = 23;
const EXTENDED_RESPONSE: u64 = 24;

const LDAP_VERSION: i64 = 3;
const START_TLS_OID: &str = "1.3.6.1.4.1.1466.20037";
const PAGED_RESULTS_OID: &str = "1.2.840.113556.1.4.319";
/// The number of entries in a page. Active Directory returns at most 1,000 by default.
const PAGE_ENTRIES: i64 = 500;
const NEVER_DEREFERENCE_ALIASES: i64 = 0;
/// Maximum number of entries that one search may return.
const MAX_ENTRIES: i64 = 100;
/// Maximum number of bytes of a server's diagnostic message that are logged.
const MAX_DIAGNOSTIC_BYTES: usize = 200;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Scope {
    /// The base entry alone.
    Base = 0,
    /// The base entry, and all below it.
    Subtree = 2,
}

#[derive(Debug)]
pub(crate) struct Search<'a> {
    pub(crate) base: &'a str,
    pub(crate) scope: Scope,
    /// The filter in the string form of RFC 4515.
    pub(crate) filter: String,
    pub(crate) attributes: &'a [&'a str],
}

/// An operation to send. It has no `Debug`, because it may hold a password.
pub(crate) struct Request {
    operation: StructureTag,
    controls: Option<StructureTag>,
}

fn primitive(class: TagClass, id: u64, bytes: &[u8]) -> StructureTag {
    let payload = PL::P(bytes.to_vec());
    StructureTag { class, id, payload }
}

fn constructed(class: TagClass, id: u64, parts: Vec<StructureTag>) -> StructureTag {
    let payload = PL::C(parts);
    StructureTag { class, id, payload }
}

fn string(text: &str) -> StructureTag {
    binary(text.as_bytes())
}

fn binary(bytes: &[u8]) -> StructureTag {
    primitive(TagClass::Universal, Types::OctetString as u64, bytes)
}

fn sequence(parts: Vec<StructureTag>) -> StructureTag {
    constructed(TagClass::Universal, Types::Sequence as u64, parts)
}

fn integer(inner: i64) -> StructureTag {
    let default = Integer::default();
    Integer { inner, ..default }.into_structure()
}

fn enumerated(inner: i64) -> StructureTag {
    let default = Enumerated::default();
    Enumerated { inner, ..default }.into_structure()
}

impl Request {
    pub(crate) fn start_tls() -> Self {
        let name = primitive(TagClass::Context, 0, START_TLS_OID.as_bytes());
        Self::new(EXTENDED_REQUEST, vec![name])
    }

    pub(crate) fn bind(dn: &str, password: &[u8]) -> Self {
        let simple = primitive(TagClass::Context, 0, password);
        let parts = vec![integer(LDAP_VERSION), string(dn), simple];
        Self::new(BIND_REQUEST, parts)
    }

    pub(crate) fn search(search: &Search<'_>) -> Result<Self, Failure> {
        Self::search_up_to(search, MAX_ENTRIES)
    }

    /// Returns a search for the page that follows `cookie` (RFC 2696). The caller limits the pages.
    pub(crate) fn page(search: &Search<'_>, cookie: &[u8]) -> Result<Self, Failure> {
        let mut value = BytesMut::new();
        write::encode_into(&mut value, sequence(vec![integer(PAGE_ENTRIES), binary(cookie)]))?;
        let control = sequence(vec![string(PAGED_RESULTS_OID), binary(&value)]);
        Ok(Self { controls: Some(constructed(TagClass::Context, 0, vec![control])), ..Self::search_up_to(search, 0)? })
    }

    /// Returns a search for up to `max_entries`, where 0 means any number.
    fn search_up_to(search: &Search<'_>, max_entries: i64) -> Result<Self, Failure> {
        let filter = ldap3::parse_filter(&search.filter).map_err(|()| Failure::Filter)?;
        let no_time_limit = integer(0);
        let types_only = Boolean::default();
        let parts = vec![
            string(search.base),
            enumerated(search.scope as i64),
            enumerated(NEVER_DEREFERENCE_ALIASES),
            integer(max_entries),
            no_time_limit,
            types_only.into_structure(),
            filter.into_structure(),
            sequence(search.attributes.iter().copied().map(string).collect()),
        ];
        Ok(Self::new(SEARCH_REQUEST, parts))
    }

    fn new(operation: u64, parts: Vec<StructureTag>) -> Self {
        Self { operation: constructed(TagClass::Application, operation, parts), controls: None }
    }

    /// Appends the request to `out`, as the message `id`.
    pub(crate) fn encode(self, id: u32, out: &mut BytesMut) -> io::Result<()> {
        let mut parts = vec![integer(id.into()), self.operation];
        parts.extend(self.controls);
        write::encode_into(out, sequence(parts))
    }
}

/// The result of an operation.
#[derive(Debug, Clone)]
pub(crate) struct Outcome {
    pub(crate) code: u32,
    /// The server's diagnostic message, in printable ASCII.
    diagnostic: String,
    /// The position after this page of a search. It is empty if no page follows.
    pub(crate) cookie: Vec<u8>,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self.code {
            1 => " (operationsError)",
            code::SIZE_LIMIT_EXCEEDED => " (sizeLimitExceeded)",
            code::REFERRAL => " (referral)",
            code::NO_SUCH_OBJECT => " (noSuchObject)",
            code::INVALID_DN_SYNTAX => " (invalidDNSyntax)",
            code::INVALID_CREDENTIALS => " (invalidCredentials)",
            50 => " (insufficientAccessRights)",
            code::BUSY => " (busy)",
            code::UNAVAILABLE => " (unavailable)",
            53 => " (unwillingToPerform)",
            _ => "",
        };
        write!(f, "LDAP result {}{name}", self.code)?;
        match self.diagnostic.as_str() {
            "" => Ok(()),
            text => write!(f, " {text}"),
        }
    }
}

/// An operation that a server sent.
#[derive(Debug)]
pub(crate) enum Response {
    Bind(Outcome),
    Entry(Entry),
    /// A pointer to entries on another server.
    Reference,
    SearchDone(Outcome),
    Extended(Outcome),
}

impl Response {
    /// Returns the id and the operation of a message, or `None` if it is malformed. Unknown
    /// controls and trailing elements are ignored (RFC 4511 section 4).
    pub(crate) fn decode(message: StructureTag) -> Option<(u32, Self)> {
        let mut parts = message.expect_constructed()?.into_iter();
        let id = number(parts.next()?)?;
        let operation = parts.next()?.match_class(TagClass::Application)?;
        let tag = operation.id;
        let controls = parts.next();
        let parts = operation.expect_constructed()?.into_iter();
        let response = match tag {
            BIND_RESPONSE => Self::Bind(outcome(parts)?),
            SEARCH_RESULT_ENTRY => Self::Entry(entry(parts)?),
            SEARCH_RESULT_REFERENCE => Self::Reference,
            SEARCH_RESULT_DONE => Self::SearchDone(Outcome { cookie: cookie(controls)?, ..outcome(parts)? }),
            EXTENDED_RESPONSE => Self::Extended(outcome(parts)?),
            _ => return None,
        };
        Some((id, response))
    }
}

fn number(element: StructureTag) -> Option<u32> {
    let bytes = element.expect_primitive().filter(|b| !b.is_empty())?;
    let append = |n: u32, byte: &u8| Some(n.checked_mul(256)? + u32::from(*byte));
    bytes.iter().try_fold(0, append)
}

fn text(element: StructureTag) -> Option<String> {
    String::from_utf8(element.expect_primitive()?).ok()
}

fn outcome(mut parts: impl Iterator<Item = StructureTag>) -> Option<Outcome> {
    let code = number(parts.next()?)?;
    let diagnostic = parts.nth(1)?.expect_primitive()?;
    // Active Directory ends its message with a NUL.
    let diagnostic = diagnostic.strip_suffix(b"\0").unwrap_or(&diagnostic);
    let diagnostic = sanitize(diagnostic.trim_ascii(), MAX_DIAGNOSTIC_BYTES);
    Some(Outcome { code, diagnostic, cookie: Vec::new() })
}

/// Returns the cookie of the control for paged results, which is empty without that control.
fn cookie(controls: Option<StructureTag>) -> Option<Vec<u8>> {
    let controls = controls.and_then(StructureTag::expect_constructed);
    let mut controls = controls.into_iter().flatten().filter_map(StructureTag::expect_constructed);
    let oid = string(PAGED_RESULTS_OID);
    let Some(mut control) = controls.find(|parts| parts.first() == Some(&oid)) else {
        return Some(Vec::new());
    };
    let value = ber::parse(&control.pop()?.expect_primitive()?).ok()?;
    value.expect_constructed()?.into_iter().nth(1)?.expect_primitive()
}

/// Returns a security identifier as its domain in hexadecimal, "-", and its relative identifier,
/// which is the little-endian number at its end.
fn sid(element: StructureTag) -> Option<String> {
    let bytes = element.expect_primitive()?;
    let (domain, relative) = bytes.split_last_chunk()?;
    let domain = data_encoding::HEXLOWER.encode(domain);
    Some(format!("{domain}-{}", u32::from_le_bytes(*relative)))
}

/// Decodes an entry. Values that are neither text nor a security identifier are left out.
fn entry(mut parts: impl Iterator<Item = StructureTag>) -> Option<Entry> {
    let dn = text(parts.next()?)?;
    let attribute = |attribute: StructureTag| {
        let mut parts = attribute.expect_constructed()?.into_iter();
        let description = text(parts.next()?)?;
        let values = parts.next()?.expect_constructed()?.into_iter();
        let is_sid = description.split(';').next()?.eq_ignore_ascii_case(OBJECT_SID);
        let decode = if is_sid { sid } else { text };
        Some((description, values.filter_map(decode).collect()))
    };
    let attributes = parts.next()?.expect_constructed()?.into_iter().map(attribute).collect::<Option<_>>()?;
    Some(Entry { dn, attributes })
}
