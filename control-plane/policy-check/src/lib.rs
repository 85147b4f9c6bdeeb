//! Decides whether a policy document may be applied.
//!
//! `sealane policy lint` and the control plane both call [`check`], so they cannot disagree. It adds
//! to the rules of `sealane-policy` what needs the relays' own parsers: every certificate and key in
//! the document has to be usable. [`Change`] decides whether a change breaks an Expectation. The crate does no I/O.
#![forbid(unsafe_code)]

mod dropped;
mod expectations;
mod keys;

pub use dropped::dropped_keys;
pub use expectations::{Change, Halves, failing_cases};
pub use keys::{LearntKeys, PolicyKeys};

use sealane_content::{Identity, Keyring, OpenpgpKey, Recipients, SignerRule, Trust, certified_addresses};
use sealane_policy::{Document, FieldError, PolicySnapshot, SmimeEntry, smime_entries, user_key_name};
use sealane_records::v1::{self, document::Kind};
use sealane_runtime::pem;
use std::{collections::BTreeMap, fmt::Display};

/// Checks a document at `now`, in seconds since 1970.
///
/// The certificates and keys of a document that is among the `stored` ones are not checked again, so
/// that a key which has expired does not block other changes.
pub fn check(document: &v1::Document, stored: &[v1::Document], now: u64) -> Result<(), FieldError> {
    Document::check_new(document)?;
    match &document.kind {
        _ if stored.contains(document) => Ok(()),
        Some(Kind::Destination(destination)) => {
            let roots = destination.tls.as_ref().map_or("", |tls| &tls.roots_pem);
            readable("tls.rootsPem", roots, pem::certificates)
        }
        Some(Kind::Directory(directory)) => check_directory(directory),
        Some(Kind::Webhook(webhook)) => readable("tls.rootsPem", &webhook.roots_pem, pem::certificates),
        Some(Kind::Content(content)) => check_trust(content),
        Some(Kind::Protection(protection)) => {
            check_own_keys(protection, now)?;
            let certificates = &protection.recipients_pem;
            let keys = &protection.recipient_keys;
            readable("encrypt.certificates", certificates, Recipients::from_pem)?;
            let trust = || Trust::new(SignerRule::Address);
            readable("encrypt.revocationsPem", &protection.revocations_pem, |text| trust().with_revocations(text))?;
            let roots = protection.learning.as_ref().map_or("", |learning| &learning.roots_pem);
            readable("encrypt.learn.rootsPem", roots, |text| trust().with_roots(text))?;
            readable("encrypt.openpgpKeys", keys, Keyring::read)
        }
        Some(Kind::UserKey(user)) => user.smime.iter().try_for_each(|key| check_user_key(key, &user.name)),
        _ => Ok(()),
    }
}

/// Returns a warning for each recipient whose certificates are all for signatures. Such a document is
/// valid, but it does not protect the mail that its author expects it to.
pub fn warnings(document: &v1::Document) -> Vec<String> {
    let Some(Kind::Protection(protection)) = &document.kind else {
        return Vec::new();
    };
    let recipients = Recipients::from_pem(protection.recipients_pem.as_bytes());
    let mailboxes = recipients.unwrap_or_default().signing_only().into_iter();
    let warn = |mailbox| {
        format!(
            "Protection/{}: encrypt.certificates: {mailbox} has only a certificate for signatures, \
             so mail cannot be encrypted with it. Add the certificate for encryption",
            protection.name
        )
    };
    mailboxes.map(warn).collect()
}

/// Returns a warning for each copy that has to be encrypted, and for which the `documents` have no key
/// that is valid at `now`.
pub fn copy_warnings(documents: &[v1::Document], now: u64) -> Vec<String> {
    let has_protection = documents.iter().any(|d| matches!(d.kind, Some(Kind::Protection(_))));
    let Some(Ok(policy)) = has_protection.then(|| PolicySnapshot::new(0, documents.iter().cloned())) else {
        return Vec::new();
    };
    let mut keys = BTreeMap::new();
    let mut warnings = Vec::new();
    for (rule, mailbox, protection) in policy.encrypted_copies() {
        let protection = protection.document();
        let (certificates, keyring) = keys.entry(&protection.name).or_insert_with(|| {
            let certificates = Recipients::from_pem(protection.recipients_pem.as_bytes());
            let keyring = Keyring::read(protection.recipient_keys.as_bytes());
            (certificates.unwrap_or_default(), keyring.unwrap_or_default())
        });
        let has_key = |name: String| certificates.find(&name, now).is_some() || keyring.find(&name, now).is_some();
        if !policy.domains().canonical(&mailbox).names().any(has_key) {
            let (document, rule) = rule.key().split_once('/').unwrap_or_default();
            let result = if protection.pickup { "it gets only links for pick-up" } else { "its copies are held" };
            warnings.push(format!(
                "Flow/{document}: rules: {rule}: copyTo: Protection/{} requires encryption for {mailbox}, \
                 and has no key for it: unless one is published, {result}",
                protection.name
            ));
        }
    }
    warnings
}

fn check_directory(directory: &v1::DirectoryDocument) -> Result<(), FieldError> {
    for (field, filter) in
        [("filters.recipients", &directory.recipient_filter), ("filters.logins", &directory.login_filter)]
    {
        if !filter.is_empty() && ldap3::parse_filter(filter).is_err() {
            let why = "is not an LDAP filter (RFC 4515), such as (&(objectClass=person)(ou=staff))";
            return Err(error(field, why));
        }
    }
    readable("tls.rootsPem", &directory.roots_pem, pem::certificates)
}

fn check_trust(content: &v1::ContentDocument) -> Result<(), FieldError> {
    let trust = || Trust::new(SignerRule::Address);
    readable("trust.rootsPem", &content.roots_pem, |text| trust().with_roots(text))?;
    readable("trust.revocationsPem", &content.revocations_pem, |text| trust().with_revocations(text))?;
    readable("trust.openpgpKeys", &content.openpgp_keys, |text| trust().with_keys(text))
}

fn check_own_keys(protection: &v1::ProtectionDocument, now: u64) -> Result<(), FieldError> {
    // An empty key stands for a stored one, which is not known here and may be able to decrypt.
    let mut may_decrypt = protection.relies_on_others;
    for entry in smime_entries(protection) {
        let identity = check_smime(entry, &protection.name)?;
        may_decrypt |= identity.is_none_or(|identity| identity.can_decrypt());
    }
    match &protection.openpgp {
        Some(openpgp) if openpgp.key.is_empty() => may_decrypt = true,
        Some(openpgp) => {
            let key = OpenpgpKey::read(openpgp.key.as_bytes());
            let key = key.map_err(|why| error("sign.openpgp", why))?;
            key.check_signing(now).map_err(|why| error("sign.openpgp", why))?;
            may_decrypt |= key.can_decrypt();
        }
        None => {}
    }
    if protection.decrypt && !may_decrypt {
        return Err(error(
            "decrypt",
            "needs a certificate in sign.smime that mail can be encrypted for, \
             or an OpenPGP key for encryption",
        ));
    }
    Ok(())
}

/// Returns the entry's identity, or `None` if it has no key.
fn check_smime(entry: SmimeEntry<'_>, domain: &str) -> Result<Option<Identity>, FieldError> {
    let certificates = entry.key.certificate_pem.as_bytes();
    let key = &entry.key.key_pem;
    let unusable = |why| entry.error("sign.smime", why);
    let identity = (!key.is_empty()).then(|| Identity::from_pem(certificates, key.as_bytes()));
    let identity = identity.transpose().map_err(unusable)?;
    if entry.user.is_none() {
        return Ok(identity);
    }
    let addresses = match &identity {
        Some(identity) => identity.addresses().to_vec(),
        None => certified_addresses(certificates).map_err(unusable)?,
    };
    let suffix = format!("@{domain}");
    if !addresses.iter().any(|address| address.ends_with(&suffix)) {
        let why = format!(
            "names no address in {domain}, so it would never be used: \
             remove it, or add `default: true` if it is the domain's"
        );
        return Err(entry.error("sign.smime.certificate", why));
    }
    Ok(identity)
}

fn check_user_key(key: &v1::SmimeKey, address: &str) -> Result<(), FieldError> {
    let certificates = key.certificate_pem.as_bytes();
    let addresses = match key.key_pem.as_bytes() {
        [] => certified_addresses(certificates),
        private => Identity::from_pem(certificates, private).map(|identity| identity.addresses().to_vec()),
    };
    let addresses = addresses.map_err(|why| error("smime", why))?;
    if !addresses.iter().any(|own| user_key_name(own).as_deref() == Some(address)) {
        let why = format!("is not for {address}, so it would never be used: it names {:?}", addresses.join(", "));
        return Err(error("smime.certificate", why));
    }
    Ok(())
}

/// Fails if an optional text is given and `parse` refuses it.
fn readable<T, E: Display>(
    field: &str,
    text: &str,
    parse: impl FnOnce(&[u8]) -> Result<T, E>,
) -> Result<(), FieldError> {
    if text.trim().is_empty() {
        return Ok(());
    }
    parse(text.as_bytes()).map(drop).map_err(|why| error(field, why))
}

fn error(field: &str, reason: impl Display) -> FieldError {
    FieldError { field: field.to_owned(), reason: reason.to_string() }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
