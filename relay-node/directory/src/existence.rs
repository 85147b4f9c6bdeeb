//! Checks that a recipient exists, with a filter in the form of ldap_table(5).
use crate::{
    connection::Connection,
    entry::{self, Entry},
    failure::Failure,
    protocol::{Scope, Search, code},
};
use ldap3::ldap_escape;
use sealane_policy::{Directory, DirectoryAnswer, fold};

// The selectors of RFC 4511 section 4.5.1.8.
const NO_ATTRIBUTES: &[&str] = &["1.1"];
const ALL_ATTRIBUTES: &[&str] = &["*"];

/// Looks up `address`, which is in canonical form, and then `@domain`, as Postfix does.
pub(crate) async fn check(
    directory: &Directory,
    connection: &mut Connection,
    address: &str,
) -> Result<DirectoryAnswer, Failure> {
    for spelling in entry::spellings(address) {
        let (local_part, domain) = spelling.rsplit_once('@').unwrap_or_default();
        for local_part in [local_part, ""] {
            if exists(directory, connection, local_part, domain).await? {
                return Ok(DirectoryAnswer::Exists);
            }
        }
    }
    Ok(DirectoryAnswer::Unknown)
}

async fn exists(
    directory: &Directory,
    connection: &mut Connection,
    local_part: &str,
    domain: &str,
) -> Result<bool, Failure> {
    let Some(filter) = fill_in(&directory.recipient_filter, local_part, domain) else {
        return Ok(false);
    };
    // A server may ignore spaces, accents and the width of letters. Rules do not, so an entry has
    // to show such a local part.
    let is_exact = local_part.bytes().all(|byte| byte.is_ascii_graphic());
    let search = Search {
        base: &directory.base,
        scope: Scope::Subtree,
        filter,
        attributes: if is_exact { NO_ATTRIBUTES } else { ALL_ATTRIBUTES },
    };
    let found = connection.search_batch(&[search]).await?.pop();
    let (entries, outcome) = found.ok_or(Failure::Malformed)?;
    let is_found = entries.iter().any(|entry| is_exact || shows(entry, local_part));
    match outcome.code {
        code::SUCCESS => Ok(is_found),
        code::SIZE_LIMIT_EXCEEDED if is_found => Ok(true),
        _ => {
            let base = directory.base.clone();
            Err(Failure::Search { base, outcome })
        }
    }
}

/// Whether a value of the entry is `local_part`, or an address with it.
fn shows(entry: &Entry, local_part: &str) -> bool {
    let mut values = entry.attributes.iter().flat_map(|(_, values)| values);
    values.any(|value| fold(value).split([':', '@']).any(|part| part == local_part))
}

/// Replaces the placeholders by escaped values. Returns `None` if `%u` would be empty, for which
/// Postfix suppresses the search too.
fn fill_in(template: &str, local_part: &str, domain: &str) -> Option<String> {
    let mut filter = String::new();
    let mut characters = template.chars();
    while let Some(character) = characters.next() {
        if character != '%' {
            filter.push(character);
            continue;
        }
        match characters.next()? {
            's' => filter.push_str(&ldap_escape(format!("{local_part}@{domain}"))),
            'u' if local_part.is_empty() => return None,
            'u' => filter.push_str(&ldap_escape(local_part)),
            'd' => filter.push_str(&ldap_escape(domain)),
            percent => filter.push(percent),
        }
    }
    Some(filter)
}
