//! Finds the private keys that a change takes out of the policy. They cannot be read back, and the history loses them
//! too.
use sealane_content::SigningCertificate;
use sealane_policy::{document_key, smime_keys};
use sealane_records::v1::{self, document::Kind};
use std::collections::{BTreeSet, HashSet};

/// The number of addresses that all warnings together name.
const MAX_NAMED: usize = 1000;

fn has_openpgp_key(document: &v1::Document) -> bool {
    matches!(&document.kind, Some(Kind::Protection(protection)) if protection.openpgp.is_some())
}

/// Returns a warning for each of the `old` documents that has a private key which is neither in the `new` ones, nor in
/// the `others` that stay.
pub fn dropped_keys<'a>(
    old: impl Iterator<Item = &'a v1::Document>,
    new: &[v1::Document],
    others: impl Iterator<Item = v1::Document>,
) -> Vec<String> {
    let certificate = |key: &v1::SmimeKey| SigningCertificate::from_pem(key.certificate_pem.as_bytes()).ok();
    let kept_texts: HashSet<&str> = new.iter().flat_map(smime_keys).map(|key| key.certificate_pem.as_str()).collect();
    let mut others = Some(others);
    let mut kept = HashSet::new();
    let mut warnings = Vec::new();
    let mut room = MAX_NAMED;
    for document in old {
        let missing = smime_keys(document)
            .filter(|key| !key.key_pem.is_empty() && !kept_texts.contains(key.certificate_pem.as_str()));
        let mut missing: Vec<_> = missing.filter_map(certificate).collect();
        // All certificates of the policy are parsed only if one is missing.
        if let Some(others) = others.take_if(|_| !missing.is_empty()) {
            for staying in others.chain(new.iter().cloned()) {
                kept.extend(smime_keys(&staying).filter_map(certificate).map(|own| own.fingerprint));
            }
        }
        missing.retain(|own| !kept.contains(&own.fingerprint));
        let name = |own: SigningCertificate| {
            own.addresses.first().map_or("the domain".to_owned(), |address| address.escape_debug().to_string())
        };
        let mut owners: BTreeSet<_> = missing.into_iter().map(name).collect();
        let key = document_key(document);
        if has_openpgp_key(document) && !new.iter().any(|next| has_openpgp_key(next) && document_key(next) == key) {
            owners.insert("the domain (OpenPGP)".to_owned());
        }
        if owners.is_empty() || room == 0 {
            continue;
        }
        let named: Vec<_> = owners.iter().take(room).map(String::as_str).collect();
        let more = match owners.len() - named.len() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        room -= named.len();
        warnings.push(format!(
            "{key}: this drops the private keys of {}{more}, so mail that is encrypted for them can no longer be read. \
             If you only meant to add a key, roll this back now, and use sealane keys add",
            named.join(", ")
        ));
    }
    warnings
}
