//! Validation of a Submitter.
use super::{
    api_keys, brake, certificates, listeners, networks, quota, scram::ScramVerifier, service_accounts, tenant,
};
use crate::{
    directory,
    document::{FieldError, err, name_is_domain},
    egress,
};
use sealane_records::v1;
use sealane_types::{DomainName, Mailbox, ReversePath};

pub(crate) fn check(x: &v1::SubmitterDocument) -> Result<(), FieldError> {
    if x.name.is_empty() || x.name.len() > 255 || x.name.chars().any(char::is_control) {
        return err("name", "needs 1 to 255 printable characters");
    }
    for n in &x.networks {
        networks::check(n).or_else(|e| err("networks", e))?;
    }
    for c in &x.certificates {
        certificates::check(c).or_else(|e| err("certificates", e))?;
    }
    for t in &x.token_subjects {
        if t.is_empty() || t.len() > 255 || t.chars().any(char::is_control) {
            return err("tokens", "needs 1 to 255 printable characters in each");
        }
    }
    for entry in &x.service_accounts {
        service_accounts::check(entry).or_else(|e| err("serviceAccounts", e))?;
    }
    directory::check_submitter(x)?;
    api_keys::check(x)?;
    tenant::check(x)?;
    // A password is optional if anything else identifies the submitter.
    let otherwise = [&x.networks, &x.certificates, &x.token_subjects, &x.service_accounts];
    let needs_password = x.directory.is_empty()
        && x.api_keys.is_none()
        && x.tenant.is_none()
        && otherwise.iter().all(|known| known.is_empty());
    let has_previous = !x.previous_password_verifier.is_empty();
    verifiers(&x.password_verifier, &x.scram_verifier, needs_password || has_previous)?;
    verifiers(&x.previous_password_verifier, &x.previous_scram_verifier, false)?;
    if let Some(e) = &x.egress {
        egress::check(e)?;
    }
    listeners::check(x)?;
    quota::check(x)?;
    brake::check(x)?;
    if x.skip_suppressed && !x.suppress {
        return err("skipSuppressed", "needs suppress: true");
    }
    if !x.default_domain.is_empty() {
        name_is_domain("defaultDomain", &x.default_domain)?;
        if !x.default_domain.contains('.') {
            return err("defaultDomain", "must be fully qualified, as example.org");
        }
    }
    if x.senders.is_empty() && x.directory.is_empty() {
        return err("senders", "names nobody: this submitter could not send");
    }
    for s in &x.senders {
        let ok = s == "*"
            || match s.strip_prefix('@') {
                Some(name) => DomainName::parse(name.strip_prefix('.').unwrap_or(name)).is_ok(),
                // Require an unquoted mailbox. A comma here is probably several addresses in one
                // string, which would match nobody.
                None => ReversePath::parse(s).is_ok_and(|p| p.mailbox().is_some_and(Mailbox::is_plain)),
            };
        if !ok {
            return err("senders", format!("{s:?} is neither user@domain, @domain, @.domain nor \"*\""));
        }
    }
    Ok(())
}

/// Checks the two verifiers of one password.
fn verifiers(plain: &str, scram: &str, is_needed: bool) -> Result<(), FieldError> {
    if !plain.is_empty() || is_needed {
        verifier(plain)?;
    }
    if !scram.is_empty() {
        if plain.is_empty() {
            return err("passwordVerifier", "has a part for SCRAM only: write the argon2id one before it");
        }
        scram.parse::<ScramVerifier>().or_else(|e| err("passwordVerifier", e))?;
    }
    Ok(())
}

fn verifier(text: &str) -> Result<(), FieldError> {
    if !text.starts_with("$argon2id$") {
        return err("passwordVerifier", "needs an argon2id PHC string");
    }
    let verifier = argon2::password_hash::PasswordHash::new(text).or_else(|e| err("passwordVerifier", e))?;
    if verifier.salt.is_none() || verifier.hash.is_none() {
        return err("passwordVerifier", "needs a salt and a hash");
    }
    // Limit the argon2 cost, because any client's login attempt makes the relay pay it.
    for (parameter, max) in [("m", 262_144), ("t", 16), ("p", 16)] {
        if verifier.params.get_decimal(parameter).is_some_and(|value| value > max) {
            return err("passwordVerifier", format!("{parameter} is above {max}"));
        }
    }
    Ok(())
}
