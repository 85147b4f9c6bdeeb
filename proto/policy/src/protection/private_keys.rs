//! The private keys in a Protection document. Only relays receive them, so a document that an
//! administrator reads and applies again has none, and keeps those that are stored.
use super::smime_entries;
use crate::document::{FieldError, document_key, err};
use sealane_records::v1::{self, ProtectionDocument, SmimeKey, document::Kind};
use std::collections::BTreeMap;

fn smime_keys(document: &mut ProtectionDocument) -> impl Iterator<Item = &mut SmimeKey> {
    document.smime.iter_mut().chain(&mut document.smime_users)
}

/// Fills the empty keys of a Protection document from the `stored` document of the same name. An
/// S/MIME key is kept only for the same certificate text. Returns whether any key was filled in.
pub(crate) fn keep_key(
    document: &mut v1::Document,
    stored: &[v1::Document],
) -> Result<bool, FieldError> {
    let name = document_key(document);
    let Some(Kind::Protection(new)) = &mut document.kind else {
        return Ok(false);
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
    let by_certificate: BTreeMap<&String, &String> = old_entries
        .map(|entry| (&entry.key.certificate_pem, &entry.key.key_pem))
        .collect();
    for smime in smime_keys(new).filter(|smime| smime.key_pem.is_empty()) {
        if let Some(key) = by_certificate.get(&smime.certificate_pem) {
            smime.key_pem.clone_from(key);
            kept = true;
        }
    }
    match smime_entries(new).find(|entry| entry.key.key_pem.is_empty()) {
        Some(entry) => Err(entry.error(
            &format!("{name}: sign.smime.key"),
            "is missing, and none is stored there for this certificate",
        )),
        None => Ok(kept),
    }
}
