//! Validation of the name of a Domain document, and of its catch-all, `aliasOf` and `srs`.
use crate::{
    document::{FieldError, err, name_is_domain},
    served::CATCH_ALL,
    srs,
};
use sealane_records::v1;

pub(crate) fn check(x: &v1::DomainDocument) -> Result<(), FieldError> {
    name(&x.name)?;
    let has_catch_all = x.aliases.iter().any(|alias| alias.local_part == CATCH_ALL);
    if has_catch_all && x.asks_next_hop {
        return err(
            "aliases",
            "\"*\" does not go with recipients: ask, because it would get the mail of every mailbox: list the recipients",
        );
    }
    if !x.alias_of.is_empty() {
        alias_of(x, has_catch_all)?;
    }
    x.srs.as_ref().map_or(Ok(()), srs::check)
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
        (
            "recipients",
            !x.recipients.is_empty() || x.asks_next_hop || !x.directory.is_empty(),
        ),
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
