//! Validation of Directory documents, and of the fields that refer to one.
use super::{
    DeliverTo, Directory, DirectoryProtocol, DirectoryServer, has_placeholders, server::URL_FORMS, user::owned_key,
};
use crate::{FieldError, document::err, submitter::senders};
use sealane_records::v1::{
    self,
    directory_document::{Schema, UserSenders},
};
use sealane_types::DAY_MS;
use std::collections::HashSet;

const MAX_NAME_BYTES: usize = 63;
const MAX_SERVERS: usize = 8;
const MAX_ATTRIBUTES: usize = 8;
const MAX_MAPS: usize = 8;
/// Maximum number of login names in `owners`, with repetitions.
const MAX_OWNERS: usize = 100_000;
/// Maximum bytes of a DN, a password or a filter.
const MAX_TEXT_BYTES: usize = 2048;
/// Maximum nesting of a filter. Its parser is recursive.
const MAX_FILTER_DEPTH: usize = 16;
const MIN_TIMEOUT_MS: u64 = 100;
const MAX_TIMEOUT_MS: u64 = 20_000;
const MAX_CACHE_MS: u64 = DAY_MS;

pub(crate) fn check(x: &v1::DirectoryDocument) -> Result<(), FieldError> {
    name("name", &x.name)?;
    if !(1..=MAX_SERVERS).contains(&x.urls.len()) {
        return err("url", format!("needs 1 to {MAX_SERVERS} servers"));
    }
    for url in &x.urls {
        let server = url.parse::<DirectoryServer>().or_else(|e| err("url", e))?;
        if server.ldap_host().is_some() != (x.protocol() == DirectoryProtocol::Ldap) {
            return err("url", URL_FORMS);
        }
    }
    if let Some(field) = foreign_field(x) {
        return err(field, "does not go with this protocol");
    }
    match x.protocol() {
        DirectoryProtocol::Ldap => ldap(x)?,
        DirectoryProtocol::Dovecot => {}
        DirectoryProtocol::Socketmap => maps(x)?,
    }
    crate::server_tls::check(&x.roots_pem, x.server_identity.as_ref())?;
    let timeouts = MIN_TIMEOUT_MS..=MAX_TIMEOUT_MS;
    if x.timeout_ms.is_some_and(|ms| !timeouts.contains(&ms)) {
        return err("timeout", "must be between 100ms and 20s");
    }
    if x.cache_ms.is_some_and(|ms| ms > MAX_CACHE_MS) {
        return err("cache", "must be at most 1d");
    }
    owners(x)
}

/// Returns a field that is set although the document's protocol has no use for it.
fn foreign_field(x: &v1::DirectoryDocument) -> Option<&'static str> {
    let is_ldap = x.protocol() == DirectoryProtocol::Ldap;
    let is_socketmap = x.protocol() == DirectoryProtocol::Socketmap;
    let has_filters = !x.recipient_filter.is_empty() || !x.login_filter.is_empty();
    let attributes = [&x.address_attributes, &x.login_attributes, &x.member_attributes];
    let has_attributes = attributes.into_iter().any(Option::is_some);
    let has_maps = !x.alias_maps.is_empty() || !x.recipient_maps.is_empty();
    let fields = [
        ("schema", x.schema != 0, is_ldap),
        ("base", !x.base.is_empty(), is_ldap),
        ("bind", x.bind.is_some(), is_ldap),
        ("filters", has_filters, is_ldap),
        ("attributes", has_attributes, is_ldap),
        ("deliverTo", x.deliver_to != 0, is_ldap),
        ("maps", has_maps, is_socketmap),
        ("userSenders", x.user_senders != 0, !is_socketmap),
        ("owners", !x.owners.is_empty(), !is_socketmap),
    ];
    fields.into_iter().find_map(|(field, is_set, is_used)| (is_set && !is_used).then_some(field))
}

/// Checks the names of socketmaps. They are single words, so a policy cannot compose a request of
/// another protocol from them.
fn maps(x: &v1::DirectoryDocument) -> Result<(), FieldError> {
    if x.alias_maps.is_empty() && x.recipient_maps.is_empty() {
        return err("maps", "is missing: write { aliases: NAME, recipients: NAME }, or one of them");
    }
    for (field, names) in [("maps.aliases", &x.alias_maps), ("maps.recipients", &x.recipient_maps)] {
        if names.len() > MAX_MAPS {
            return err(field, format!("has more than {MAX_MAPS} names"));
        }
        names.iter().try_for_each(|map| name(field, map))?;
    }
    Ok(())
}

fn owners(x: &v1::DirectoryDocument) -> Result<(), FieldError> {
    if x.user_senders() == UserSenders::Listed && x.owners.is_empty() {
        return err("owners", "is missing: with userSenders: listed, no user could send");
    }
    if x.owners.iter().map(|o| o.logins.len().max(1)).sum::<usize>() > MAX_OWNERS {
        return err("owners", format!("has more than {MAX_OWNERS} login names"));
    }
    let mut keys = HashSet::new();
    for v1::DirectoryOwners { address, logins } in &x.owners {
        let Some(key) = owned_key(address) else {
            return err("owners", format!("{address:?} is neither user@domain nor @domain"));
        };
        if !keys.insert(key) {
            return err("owners", format!("{address:?} is listed twice"));
        }
        logins.iter().try_for_each(|login| text("owners", login))?;
    }
    Ok(())
}

fn ldap(x: &v1::DirectoryDocument) -> Result<(), FieldError> {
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
    if x.deliver_to() != DeliverTo::Recipient && has_placeholders(&x.recipient_filter) {
        let why = "takes no placeholder such as %s without deliverTo: recipient. Write that, or name \
                   the attributes to search in `attributes`";
        return err("filters.recipients", why);
    }
    let unescaped = x.recipient_filter.replace("%%", "");
    let mut placeholders = unescaped.split('%').skip(1);
    if has_placeholders(&x.recipient_filter) && !placeholders.all(|rest| rest.starts_with(['s', 'u', 'd'])) {
        return err("filters.recipients", "has a placeholder other than %s, %u, %d and %%");
    }
    if has_placeholders(&x.login_filter) {
        let why = "takes no placeholder such as %s: leave that part out, and name the attributes \
                   to search in `attributes`";
        return err("filters.logins", why);
    }
    filter("filters.recipients", &x.recipient_filter)?;
    filter("filters.logins", &x.login_filter)?;
    attributes("attributes.addresses", x.address_attributes.as_ref(), 1)?;
    attributes("attributes.logins", x.login_attributes.as_ref(), 1)?;
    attributes("attributes.members", x.member_attributes.as_ref(), 0)?;
    if x.deliver_to() == DeliverTo::PrimarySmtp && !Directory::new(x.clone()).reads_proxy_addresses() {
        return err("deliverTo", "primarySmtp needs proxyAddresses in attributes.addresses");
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
    let others = [&x.networks, &x.certificates, &x.token_subjects, &x.service_accounts];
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

/// Checks the name of a socketmap, or of a directory, which also serves as the label of metrics.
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

fn attributes(field: &str, given: Option<&v1::DirectoryAttributes>, min: usize) -> Result<(), FieldError> {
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
