//! The cluster version that a relay needs for a policy. An older relay would ignore the fields that it
//! does not know, and act as if the operator had not written them.
use sealane_wire::versions::DOCUMENT;

/// The newest field that some documents use.
#[derive(Debug, Default)]
pub(crate) struct NeededVersion {
    pub(crate) version: u32,
    /// The document and the field, as in "Domain/a.example: aliasOf".
    field: String,
}

impl NeededVersion {
    /// Examines documents, each given as its "Kind/name" key and its encoding.
    pub(crate) fn of<T: AsRef<[u8]>>(documents: impl IntoIterator<Item = (T, T)>) -> Self {
        let mut needed = Self::default();
        for (key, document) in documents {
            let newest = DOCUMENT.newest(document.as_ref());
            // Only the control plane acts on these kinds.
            let is_for_relays =
                !["Webhook/", "Expectation/"].iter().any(|kind| key.as_ref().starts_with(kind.as_bytes()));
            if newest.version > needed.version && is_for_relays {
                needed = Self {
                    version: newest.version,
                    field: format!("{}: {}", String::from_utf8_lossy(key.as_ref()), newest.name),
                };
            }
        }
        needed
    }

    /// Explains why a relay of the cluster version `relay` must not act on the documents, if so.
    pub(crate) fn objection(&self, relay: u32) -> Option<String> {
        let Self { version, field } = self;
        (relay < *version).then(|| format!("{field} needs cluster version {version}, and the relay has {relay}"))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use prost::Message;

    #[test]
    fn the_newest_field_or_value_that_relays_act_on_decides() {
        let hook = "kind: Webhook\nname: hook\nurl: https://a.example/\n---\n";
        for (domain, expected) in [
            ("name: a.example", None),
            ("name: a.example\naliasOf: b.example", Some("a.example: aliasOf")),
            ("name: .a.example", Some(".a.example: name")),
        ] {
            let yaml = format!("{hook}kind: Domain\n{domain}\n");
            let (documents, _) = sealane_policy::parse_with_passwords(yaml, "t").unwrap();
            let encoded = documents.iter().map(|document| {
                let key = sealane_policy::document_key(document);
                (key.into_bytes(), document.encode_to_vec())
            });
            let needed = NeededVersion::of(encoded);
            let expected = expected.map(|field| format!("Domain/{field} needs cluster version 6, and the relay has 5"));
            assert_eq!((needed.objection(5), needed.objection(6)), (expected, None));
        }
    }
}
