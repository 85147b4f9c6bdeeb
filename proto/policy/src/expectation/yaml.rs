//! The YAML form of Expectation documents.
mod expect;
mod given;

use crate::{
    Listener,
    access::{listener_name, parse_listener},
    submitter::certificates,
    yaml::{ConversionError, KindName, names::stored_mailbox, words::Word, wrong},
};
use expect::YamlExpect;
use given::YamlGiven;
use schemars::JsonSchema;
use sealane_records::v1;
use sealane_yaml::ByteSize;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What must become of some messages. The control plane refuses a change of the policy that breaks a case. See
/// docs/expectations.md.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlExpectation {
    kind: KindName,
    /// The name of the document.
    name: Word,
    /// The cases, each a message to one recipient. A policy has at most 2000.
    cases: Vec<YamlCase>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlCase {
    /// The Submitter that sends, however it logs in. A case needs this, `client` or `certificate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    submitter: Option<Word>,
    /// The client's IP address. Without `submitter`, it counts as the Submitter whose `networks` have it, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    client: Option<Word>,
    /// A name in the client's trusted certificate, or the SHA-256 of its key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    certificate: Option<Word>,
    /// The listener that the client connects to: `mx`, `submission`, `submissions`, `smtpsRelay` or `https`. Default:
    /// `submission` for a submitter that may use it, and otherwise `mx`.
    #[serde(default, alias = "listener", skip_serializing_if = "Option::is_none")]
    via: Option<Word>,
    /// The name that the client sends in EHLO.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    helo: Option<Word>,
    /// The envelope sender, or `""` for a bounce.
    from: String,
    /// The envelope recipient.
    to: String,
    /// The header fields by name, as the reader sees them. The message has no others, except a From field with the envelope sender.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    headers: BTreeMap<Word, Word>,
    /// The size of the message, such as `25MB`. Default: `1000`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    size: Option<Word>,
    /// The answers that a relay would get from outside the policy. A case must state those on which it depends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    given: Option<YamlGiven>,
    /// `accepted`, `refused`, or a mapping that says what becomes of the accepted message.
    expect: YamlExpect,
}

fn text(given: Option<Word>) -> String {
    given.map(|word| word.0).unwrap_or_default()
}

fn word(stored: &str) -> Option<Word> {
    (!stored.is_empty()).then(|| Word(stored.to_owned()))
}

/// Converts an address, which may stand in angle brackets, to its stored form.
fn address(field: &str, text: &str) -> Result<String, ConversionError> {
    let bare = text.strip_prefix('<').and_then(|text| text.strip_suffix('>'));
    stored_mailbox(bare.unwrap_or(text)).or_else(|why| wrong(field, why))
}

impl YamlExpectation {
    pub(crate) fn into_wire(self) -> Result<v1::ExpectationDocument, ConversionError> {
        let case = |(number, case): (usize, YamlCase)| {
            case.into_wire().or_else(|(field, why)| wrong("cases", format!("case {number}: {field}: {why}")))
        };
        Ok(v1::ExpectationDocument {
            name: self.name.0,
            cases: (1..).zip(self.cases).map(case).collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn readable(document: &v1::ExpectationDocument) -> Self {
        Self {
            kind: KindName::Expectation,
            name: Word(document.name.clone()),
            cases: document.cases.iter().map(YamlCase::readable).collect(),
        }
    }
}

impl YamlCase {
    fn into_wire(self) -> Result<v1::ExpectationCase, ConversionError> {
        let via = self.via.map(|word| parse_listener(&word.0)).transpose()?;
        let size = self.size.map(|size| size.0.parse::<ByteSize>()).transpose();
        let field = |(Word(name), Word(value))| v1::HeaderField { name, value };
        Ok(v1::ExpectationCase {
            submitter: text(self.submitter),
            client: text(self.client),
            certificate: certificates::stored(&text(self.certificate)),
            via: via.map_or("", Listener::as_str).to_owned(),
            helo: text(self.helo),
            from: address("from", &self.from)?,
            to: address("to", &self.to)?,
            headers: self.headers.into_iter().map(field).collect(),
            size: size.or_else(|why| wrong("size", why))?.map_or(0, |size| size.0),
            given: self.given.map(YamlGiven::into_wire).transpose()?,
            expect: Some(self.expect.into_wire()?),
        })
    }

    fn readable(case: &v1::ExpectationCase) -> Self {
        let field = |field: &v1::HeaderField| (Word(field.name.clone()), Word(field.value.clone()));
        Self {
            submitter: word(&case.submitter),
            client: word(&case.client),
            certificate: word(&case.certificate),
            via: Listener::from_name(&case.via).map(|via| Word(listener_name(via))),
            helo: word(&case.helo),
            from: case.from.clone(),
            to: case.to.clone(),
            headers: case.headers.iter().map(field).collect(),
            size: (case.size > 0).then(|| Word(case.size.to_string())),
            given: case.given.as_ref().map(YamlGiven::readable),
            expect: YamlExpect::readable(&case.expect.clone().unwrap_or_default()),
        }
    }
}
