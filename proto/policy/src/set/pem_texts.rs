//! Collects the certificates, CRLs and public keys in a policy, for expiry checks.
use crate::{document::document_key, yaml::readable};
use sealane_records::v1::{self, document::Kind};
use serde_json::Value;

/// Returns each text with PEM blocks, after its location, such as "Content/court: trust.rootsPem".
/// The entries of a list are one text, so that a certificate is seen with its successor. DKIM keys are
/// skipped because they do not expire.
pub fn pem_texts(documents: &[v1::Document]) -> Vec<(String, String)> {
    let mut out = Vec::new();
    let kinds = documents.iter().filter(|d| d.kind.is_some());
    for document in kinds.filter(|d| !matches!(d.kind, Some(Kind::DkimKey(_)))) {
        let shown = readable(std::slice::from_ref(document));
        if let Ok(value) = serde_json::to_value(shown) {
            let location = format!("{}:", document_key(document));
            collect(&value[0], &location, " ", &mut out);
        }
    }
    out
}

fn collect(value: &Value, location: &str, separator: &str, out: &mut Vec<(String, String)>) {
    match value {
        Value::String(text) if text.contains("-----BEGIN ") => {
            match out.last_mut().filter(|(last, _)| last == location) {
                Some((_, all)) => all.extend(["\n", text]),
                None => out.push((location.to_owned(), text.clone())),
            }
        }
        Value::Array(all) => all.iter().for_each(|v| collect(v, location, separator, out)),
        Value::Object(fields) => {
            for (name, value) in fields {
                collect(value, &format!("{location}{separator}{name}"), ".", out);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pem_texts_are_found_with_their_location_and_private_keys_are_not() {
        let block = |what: &str| format!("-----BEGIN {what}-----");
        let document = v1::Document {
            kind: Some(Kind::Protection(v1::ProtectionDocument {
                name: "law.example".into(),
                smime: Some(v1::SmimeKey { certificate_pem: block("CERTIFICATE"), key_pem: block("PRIVATE KEY") }),
                recipients_pem: block("CERTIFICATE"),
                ..Default::default()
            })),
        };
        let found = pem_texts(&[document]);
        let mut locations: Vec<&str> = found.iter().map(|(location, _)| location.as_str()).collect();
        locations.sort_unstable();
        let law = "Protection/law.example:";
        assert_eq!(locations, [format!("{law} encrypt.certificates"), format!("{law} sign.smime.certificate")]);
        assert!(found.iter().all(|(_, text)| !text.contains("PRIVATE")));
    }
}
