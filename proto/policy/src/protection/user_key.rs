//! UserKey documents: the S/MIME keys of one user, which can change without touching those of others.
use super::{SmimeEntry, smime::YamlSmime};
use crate::{
    address::CanonicalAddress,
    document::{FieldError, err},
    yaml::{ConversionError, KindName, names::stored_mailbox, wrong},
};
use schemars::JsonSchema;
use sealane_records::v1::UserKeyDocument;
use sealane_types::Mailbox;
use serde::{Deserialize, Serialize};

/// The S/MIME keys of one user, with which the relays sign and decrypt that user's mail. See docs/keys.md.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlUserKey {
    kind: KindName,
    /// The user's address. The keys count as those of its domain's Protection document.
    name: String,
    /// `certificate` and `key` in PEM, or a list of them.
    smime: YamlSmime,
}

/// Returns an address as the name of a document has it, or `None` if it is not a whole one.
pub fn user_key_name(address: &str) -> Option<String> {
    let mailbox = Mailbox::parse(&stored_mailbox(address).ok()?).ok()?;
    mailbox.domain()?;
    Some(CanonicalAddress::without_extensions(&mailbox).text())
}

impl YamlUserKey {
    pub(crate) fn into_wire(self) -> Result<UserKeyDocument, ConversionError> {
        let smime = match self.smime {
            one @ YamlSmime::One(_) => Vec::from_iter(one.into_wire()?.0),
            list => match list.into_wire()? {
                (None, users) => users,
                (Some(_), _) => {
                    return wrong("smime.default", "is for the domain's key, which belongs in its Protection document");
                }
            },
        };
        let name = user_key_name(&self.name).unwrap_or(self.name);
        Ok(UserKeyDocument { name, smime })
    }

    pub(crate) fn readable(document: &UserKeyDocument) -> Self {
        Self { kind: KindName::UserKey, name: document.name.clone(), smime: YamlSmime::list(&document.smime) }
    }
}

/// Validates a UserKey document. Errors never quote a key.
pub(crate) fn check(x: &UserKeyDocument) -> Result<(), FieldError> {
    if user_key_name(&x.name).as_ref() != Some(&x.name) {
        return err("name", format!("{:?} is no address in small letters, such as ann@example.org", x.name));
    }
    if x.smime.is_empty() {
        return err("smime", "has no key: give a certificate and its key, or remove the document");
    }
    x.smime.iter().try_for_each(|key| SmimeEntry { key, user: None }.check("smime"))
}
