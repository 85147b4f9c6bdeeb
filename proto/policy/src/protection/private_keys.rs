//! The private keys in Protection and UserKey documents. Only relays receive them, so a document that an
//! administrator reads and applies again has none, and keeps those that are stored.
use super::smime_entries;
use crate::document::{FieldError, document_key, err};
use sealane_records::v1::{self, ProtectionDocument, SmimeKey, document::Kind};
use std::collections::BTreeMap;

fn all_keys(document: &mut ProtectionDocument) -> impl Iterator<Item = &mut SmimeKey> {
    document.smime.iter_mut().chain(&mut document.smime_users)
}

/// Fills the empty keys of a Protection or UserKey document from the `stored` document of the same name. An
/// S/MIME key is kept only for the same certificate text. Returns whether any key was filled in.
pub(crate) fn keep_key(document: &mut v1::Document, stored: &[v1::Document]) -> Result<bool, FieldError> {
    let name = document_key(document);
    let new = match &mut document.kind {
        Some(Kind::Protection(new)) => new,
        Some(Kind::UserKey(new)) => return keep_user_keys(new, stored),
        _ => return Ok(false),
    };
    let old = stored.iter().find_map(|document| match &document.kind {
        Some(Kind::Protection(old)) if old.name == new.name => Some(old),
        _ => None,
    });
    let mut kept = false;
    if let Some(openpgp) = new.openpgp.as_mut().filter(|new| new.key.is_empty()) {
        let old = old.and_then(|old| old.openpgp.as_ref());
        let Some(old) = old.filter(|old| !old.key.is_empty()) else {
            let field = format!("{name}: sign.openpgp.key");
            return err(&field, "is missing, and none is stored there");
        };
        openpgp.key.clone_from(&old.key);
        kept = true;
    }
    let old_entries = old.into_iter().flat_map(smime_entries);
    let by_certificate: BTreeMap<&String, &String> =
        old_entries.map(|entry| (&entry.key.certificate_pem, &entry.key.key_pem)).collect();
    for smime in all_keys(new).filter(|smime| smime.key_pem.is_empty()) {
        if let Some(key) = by_certificate.get(&smime.certificate_pem) {
            smime.key_pem.clone_from(key);
            kept = true;
        }
    }
    match smime_entries(new).find(|entry| entry.key.key_pem.is_empty()) {
        Some(entry) => Err(entry
            .error(&format!("{name}: sign.smime.key"), "is missing, and none is stored there for this certificate")),
        None => Ok(kept),
    }
}

fn keep_user_keys(new: &mut v1::UserKeyDocument, stored: &[v1::Document]) -> Result<bool, FieldError> {
    let mut kept = false;
    for smime in new.smime.iter_mut().filter(|smime| smime.key_pem.is_empty()) {
        let mut old = stored.iter().flat_map(|document| match &document.kind {
            Some(Kind::UserKey(old)) if old.name == new.name => &old.smime[..],
            _ => &[],
        });
        let Some(old) = old.find(|old| old.certificate_pem == smime.certificate_pem && !old.key_pem.is_empty()) else {
            return err(
                &format!("UserKey/{}: smime.key", new.name),
                "is missing, and none is stored there for this certificate",
            );
        };
        smime.key_pem.clone_from(&old.key_pem);
        kept = true;
    }
    Ok(kept)
}
