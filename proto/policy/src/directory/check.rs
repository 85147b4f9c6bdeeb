//! Validation of Directory documents, and of the fields that refer to one.
use super::DirectoryServer;
use crate::{FieldError, document::err, submitter::senders};
use sealane_records::v1::{self, directory_document::Schema};

const MAX_NAME_BYTES: usize = 63;
const MAX_SERVERS: usize = 8;
const MAX_ATTRIBUTES: usize = 8;
/// Maximum bytes of a DN, a password or a filter.
const MAX_TEXT_BYTES: usize = 2048;
/// Maximum nesting of a filter. Its parser is recursive.
const MAX_FILTER_DEPTH: usize = 16;
const MIN_TIMEOUT_MS: u64 = 100;
const MAX_TIMEOUT_MS: u64 = 20_000;
const MAX_CACHE_MS: u64 = 86_400_000;

pub(crate) fn check(x: &v1::DirectoryDocument) -> Result<(), FieldError> {
    name("name", &x.name)?;
    if !(1..=MAX_SERVERS).contains(&x.urls.len()) {
        return err("url", format!("needs 1 to {MAX_SERVERS} servers"));
    }
    for url in &x.urls {
        url.parse::<DirectoryServer>().or_else(|e| err("url", e))?;
    }
    if x.schema() == Schema::Unspecified {
        return err("schema", "is missing: write activeDirectory or openldap");
    }
    text("base", &x.base)?;
    if !x.base.contains('=') {
        return err("base", "is not a DN: write one such as dc=example,dc=org");
    }
    if let Some(bind) = &x.bind {
        if bind.dn.is_empty() {
            return err("bind.dn", "is empty: leave out bind to search anonymously");
        }
        text("bind.dn", &bind.dn)?;
        text("bind.password", &bind.password)?;
    }
    crate::server_tls::check(&x.roots_pem, x.server_identity.as_ref())?;
    filter("filters.recipients", &x.recipient_filter)?;
    filter("filters.logins", &x.login_filter)?;
    attributes("attributes.addresses", x.address_attributes.as_ref(), 1)?;
    attributes("attributes.logins", x.login_attributes.as_ref(), 1)?;
    attributes("attributes.members", x.member_attributes.as_ref(), 0)?;
    let timeouts = MIN_TIMEOUT_MS..=MAX_TIMEOUT_MS;
    if x.timeout_ms.is_some_and(|ms| !timeouts.contains(&ms)) {
        return err("timeout", "must be between 100ms and 20s");
    }
    if x.cache_ms.is_some_and(|ms| ms > MAX_CACHE_MS) {
        return err("cache", "must be at most 1d");
    }
    Ok(())
}

pub(crate) fn check_domain(x: &v1::DomainDocument) -> Result<(), FieldError> {
    if x.directory.is_empty() {
        return Ok(());
    }
    if !x.recipients.is_empty() || x.asks_next_hop {
        return err("recipients", "give either a directory, a list or ask");
    }
    name("recipients.directory", &x.directory)
}

pub(crate) fn check_submitter(x: &v1::SubmitterDocument) -> Result<(), FieldError> {
    if x.directory.is_empty() {
        return Ok(());
    }
    name("directory", &x.directory)?;
    if !x.senders.is_empty() {
        return Ok(());
    }
    let others = [&x.networks, &x.certificates, &x.token_subjects];
    if !x.password_verifier.is_empty() || others.iter().any(|list| !list.is_empty()) {
        let why = "is missing: only the users of the directory have addresses of their own";
        return err("senders", why);
    }
    if !senders::is_strict(x) {
        let why = "is missing: with from: any, name the domains whose signatures the users may get";
        return err("senders", why);
    }
    Ok(())
}

/// Checks the name of a directory, which also serves as the label of metrics.
fn name(field: &str, name: &str) -> Result<(), FieldError> {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"._-".contains(&b);
    if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.bytes().all(is_allowed) {
        let why = format!("needs 1 to {MAX_NAME_BYTES} letters, digits, \".\", \"_\" or \"-\"");
        return err(field, why);
    }
    Ok(())
}

/// Checks a line of text. Errors do not quote it, because it may be a password.
fn text(field: &str, text: &str) -> Result<(), FieldError> {
    if text.chars().any(char::is_control) {
        return err(field, "has a control character in it, such as a line end");
    }
    if text.len() > MAX_TEXT_BYTES {
        return err(field, format!("is longer than {MAX_TEXT_BYTES} bytes"));
    }
    Ok(())
}

/// Checks the size and the nesting of a filter. `sealane-policy-check` parses it.
fn filter(field: &str, filter: &str) -> Result<(), FieldError> {
    text(field, filter)?;
    if ["%s", "%u", "%d"].iter().any(|word| filter.contains(word)) {
        let why = "takes no placeholder such as %s: leave that part out, and name the attributes \
                   to search in `attributes`";
        return err(field, why);
    }
    let unbalanced = || err(field, "must be one filter in balanced parentheses");
    let mut depth = 0;
    for (position, byte) in filter.bytes().enumerate() {
        match byte {
            _ if depth == 0 && (position > 0 || byte != b'(') => return unbalanced(),
            b'(' if depth == MAX_FILTER_DEPTH => {
                return err(field, format!("has more than {MAX_FILTER_DEPTH} levels"));
            }
            b'(' => depth += 1,
            b')' => depth -= 1,
            _ => {}
        }
    }
    if depth > 0 { unbalanced() } else { Ok(()) }
}

fn attributes(
    field: &str,
    given: Option<&v1::DirectoryAttributes>,
    min: usize,
) -> Result<(), FieldError> {
    let Some(given) = given else {
        return Ok(());
    };
    if !(min..=MAX_ATTRIBUTES).contains(&given.names.len()) {
        return err(field, format!("needs {min} to {MAX_ATTRIBUTES} attributes"));
    }
    // A `keystring` of RFC 4512 section 1.4.
    let is_name = |name: &str| {
        name.len() <= MAX_NAME_BYTES
            && name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
    };
    match given.names.iter().find(|name| !is_name(name)) {
        Some(name) => err(field, format!("{name:?} is not the name of an attribute")),
        None => Ok(()),
    }
}
