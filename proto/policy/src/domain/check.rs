//! Validation of a Domain.
use super::{letters, mta_sts, served::CATCH_ALL, srs};
use crate::{
    directory,
    document::{FieldError, err, name_is_domain},
    route,
};
use sealane_records::v1;
use sealane_types::Mailbox;
use std::collections::BTreeSet;

/// The allowed recipient delimiters: a subset of the symbols in an atom (RFC 5322 section 3.2.3).
const DELIMITERS: &str = "#$&*+-/=?^_`{|}~";

pub(crate) fn check(x: &v1::DomainDocument) -> Result<(), FieldError> {
    addressing(x)?;
    for r in &x.recipients {
        local_part("recipients", r)?;
    }
    directory::check_domain(x)?;
    let delimiter = &x.recipient_delimiter;
    if !delimiter.is_empty() && (delimiter.len() != 1 || !DELIMITERS.contains(delimiter.as_str())) {
        return err("recipientDelimiter", format!("{delimiter:?}: write one character, such as \"+\" or \"-\""));
    }
    let mut seen = BTreeSet::new();
    for alias in &x.aliases {
        let name = &alias.local_part;
        local_part("aliases", name)?;
        if !seen.insert(name.to_ascii_lowercase()) {
            return err("aliases", format!("{name:?} stands there twice"));
        }
        if alias.mailboxes.is_empty() {
            return err("aliases", format!("{name:?} stands for nobody"));
        }
        for target in &alias.mailboxes {
            let full = Mailbox::parse(target).is_ok_and(|m| m.domain().is_some());
            if !full {
                return err("aliases", format!("{name:?}: {target:?} is no mailbox: write user@domain"));
            }
        }
    }
    if !x.tls_reports.is_empty() {
        local_part("tlsReports", &x.tls_reports)?;
    }
    if !x.dmarc_reports.is_empty() {
        dmarc_address(&x.dmarc_reports)?;
    }
    mta_sts::check(x)?;
    x.letters.as_deref().map_or(Ok(()), letters::check)?;
    for sealer in &x.trusted_sealers {
        name_is_domain("trustedSealers", sealer)?;
    }
    x.route.as_ref().map_or(Ok(()), route::check)
}

/// Refuses what is rather a slip than a local part, because nobody would notice that no reports arrive.
fn dmarc_address(text: &str) -> Result<(), FieldError> {
    let is_plain = text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._+-".contains(&b));
    if !is_plain || ["true", "false"].contains(&text) {
        let why = format!("{text:?}: write what stands before the @, such as dmarc-reports");
        return err("dmarcReports", why);
    }
    local_part("dmarcReports", text)
}

fn local_part(field: &str, text: &str) -> Result<(), FieldError> {
    if text.is_empty() || text.contains('@') || text.len() > Mailbox::MAX_BYTES {
        return err(field, format!("{text:?} is no local part: write what stands before the @"));
    }
    Ok(())
}

/// Validates the name, the catch-all, `aliasOf` and `srs`.
fn addressing(x: &v1::DomainDocument) -> Result<(), FieldError> {
    name(&x.name)?;
    let has_catch_all = x.aliases.iter().any(|alias| alias.local_part == CATCH_ALL);
    if has_catch_all && x.asks_next_hop {
        return err(
            "aliases",
            "\"*\" does not go with recipients: ask, because it would get the mail of every \
             mailbox: list the recipients",
        );
    }
    if !x.alias_of.is_empty() {
        alias_of(x, has_catch_all)?;
    }
    x.srs.as_ref().map_or(Ok(()), |srs| srs::check_secret("srs", &srs.secret))
}

fn name(name: &str) -> Result<(), FieldError> {
    if let Some(parent) = name.strip_prefix("*.") {
        let why = format!("{name:?}: write \".{parent}\" for all its subdomains");
        return err("name", why);
    }
    let Some(parent) = name.strip_prefix('.') else {
        return name_is_domain("name", name);
    };
    name_is_domain("name", parent)?;
    // Anybody could send through us to the domains of others below a top-level domain (INV-3).
    if !parent.contains('.') || parent.starts_with('[') {
        let why = format!("{name:?}: write a domain of yours after the dot, as in .example.org");
        return err("name", why);
    }
    Ok(())
}

fn alias_of(x: &v1::DomainDocument, has_catch_all: bool) -> Result<(), FieldError> {
    let target = &x.alias_of;
    name_is_domain("aliasOf", target)?;
    if *target == x.name {
        return err("aliasOf", "names this domain itself");
    }
    for (field, is_set) in [
        ("recipients", !x.recipients.is_empty() || x.asks_next_hop || !x.directory.is_empty()),
        ("route", x.route.is_some()),
    ] {
        if is_set {
            let why = format!("does not go with aliasOf: set it for {target}, which gets the mail");
            return err(field, why);
        }
    }
    if has_catch_all {
        let why = format!("\"*\" does not go with aliasOf: set it for {target}");
        return err("aliases", why);
    }
    Ok(())
}
