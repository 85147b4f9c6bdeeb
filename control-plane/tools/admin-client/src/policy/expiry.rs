//! Finds certificates, revocation lists and keys in the policy that have expired or will soon.
use sealane_runtime::world::now_ms;
use sealane_wire::v1;

/// Returns one warning per expiring item, prefixed with its document and field.
pub fn expiring(documents: &[v1::Document]) -> Vec<String> {
    let texts = sealane_policy::pem_texts(documents);
    let ends = texts.into_iter().flat_map(|(field, text)| {
        let ends = sealane_content::expiring(text.as_bytes(), now_ms() / 1000);
        ends.into_iter().map(move |what| format!("{field}: {what}"))
    });
    ends.collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn an_expired_certificate_is_reported_with_its_document_and_field() {
        let key = rcgen::KeyPair::generate().unwrap();
        let rule = |name: &str, year| {
            let mut parameters = rcgen::CertificateParams::default();
            parameters.not_after = rcgen::date_time_ymd(year, 1, 2);
            v1::Document {
                kind: Some(v1::document::Kind::Content(v1::ContentDocument {
                    name: name.into(),
                    roots_pem: parameters.self_signed(&key).unwrap().pem(),
                    ..Default::default()
                })),
            }
        };
        let warnings = expiring(&[rule("court", 2020), rule("bank", 4000)]);
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].starts_with("Content/court: trust.rootsPem: the certificate of "));
        assert!(warnings[0].ends_with(" expired on 2020-01-02"), "{warnings:?}");
    }
}
