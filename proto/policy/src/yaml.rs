//! YAML documents. Errors name file, line, document and field.
pub(crate) mod blanks;
pub(crate) mod names;
pub(crate) mod schema;
pub(crate) mod words;
mod write;

use crate::{
    access::YamlAccess,
    content::YamlContent,
    destination::YamlDestination,
    directory::YamlDirectory,
    dkim::YamlDkimKey,
    document::{Document, FieldError},
    document_key,
    domain::YamlDomain,
    expectation::YamlExpectation,
    flow::YamlFlow,
    notices::YamlNotices,
    protection::{YamlProtection, user_key::YamlUserKey},
    submitter::{YamlSubmitter, api_keys::UniqueApiKeys, password},
    webhook::YamlWebhook,
};
use names::stored_domain;
use schemars::JsonSchema;
use sealane_records::v1::{self, document::Kind};
use sealane_yaml::{ConfigSpan, YamlError, closest_name};
use serde::{Deserialize, Serialize, de::IgnoredAny};
use std::collections::{BTreeMap, BTreeSet};
use words::{Word, Words};

pub(crate) use write::ms;
pub use write::{readable, to_yaml};

/// Where a policy file is wrong, and why. Nothing of it was applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{file}:{line}: {document}{reason}")]
pub struct PolicyError {
    /// The file name, as the caller gave it.
    pub file: String,
    /// The line number, counted from 1.
    pub line: u64,
    document: String,
    /// The field, and what is wrong with it.
    pub reason: String,
}

impl PolicyError {
    pub(crate) fn at(file: &str, line: u64, reason: String) -> Self {
        Self { file: file.to_owned(), line, document: String::new(), reason }
    }

    /// Locates a field error in document `number` (from 0) of a file that [`parse_yaml`] accepted.
    pub fn about(text: impl AsRef<[u8]>, file: &str, number: usize, e: &FieldError) -> Self {
        let text = sealane_yaml::text(text.as_ref()).unwrap_or_default();
        let documents = sealane_yaml::documents(&text);
        let document = documents.get(number);
        let label = document.and_then(|d| head(d).ok());
        Self {
            file: file.to_owned(),
            line: document.map_or(1, |d| d.line_of(&e.field)),
            document: label.map_or_else(String::new, |l| format!("{l}: ")),
            reason: e.to_string(),
        }
    }
}

/// The fields that are parsed first, to select the document's type for a second pass. An enum
/// tagged by `kind` would lose the positions of errors.
#[derive(Debug, Deserialize)]
struct Head {
    kind: Option<Word>,
    name: Option<Word>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum KindName {
    Domain,
    Submitter,
    Destination,
    DkimKey,
    Content,
    Protection,
    UserKey,
    Access,
    Flow,
    Directory,
    Webhook,
    Expectation,
    Notices,
}

const KINDS: [(&str, KindName); 13] = [
    ("Domain", KindName::Domain),
    ("Submitter", KindName::Submitter),
    ("Destination", KindName::Destination),
    ("DkimKey", KindName::DkimKey),
    ("Content", KindName::Content),
    ("Protection", KindName::Protection),
    ("UserKey", KindName::UserKey),
    ("Access", KindName::Access),
    ("Flow", KindName::Flow),
    ("Directory", KindName::Directory),
    ("Webhook", KindName::Webhook),
    ("Expectation", KindName::Expectation),
    ("Notices", KindName::Notices),
];

/// All kinds, as they are spelt.
pub(crate) fn kinds() -> Vec<&'static str> {
    KINDS.iter().map(|(name, _)| *name).collect()
}

/// The kind and the name of a document. It is displayed as the document's label in error messages.
#[derive(Debug)]
struct Identity {
    kind: KindName,
    kind_name: &'static str,
    name: String,
}

impl std::fmt::Display for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {:?}", self.kind_name, self.name)
    }
}

fn head(document: &sealane_yaml::Document<'_>) -> Result<Identity, YamlError> {
    let wrong =
        |field: &str, line: u64, reason: String| YamlError { line: Some(line), field: Some(field.to_owned()), reason };
    let missing = |field: &str, instead: &str| {
        // Look for a misspelling of the field to suggest.
        let all: BTreeMap<Word, IgnoredAny> = document.parse().unwrap_or_default();
        match closest_name(field, all.keys().map(|k| k.0.as_str())) {
            Some(other) if other == field => {
                let reason = format!("has no value: {instead}");
                wrong(field, document.line_of(field), reason)
            }
            Some(other) => {
                let reason = format!("is missing: write {field} instead of {other}");
                wrong(field, document.line_of(other), reason)
            }
            None => wrong(field, document.line(), format!("is missing: {instead}")),
        }
    };
    let names = KINDS.map(|(name, _)| name);
    let any_kind = format!("write one of {}", names.join(", "));
    let Head { kind, name } = document.parse()?;
    let Word(given) = kind.ok_or_else(|| missing("kind", &any_kind))?;
    let Some(&(kind_name, kind)) = KINDS.iter().find(|(name, _)| *name == given) else {
        let suggestion = closest_name(&given, names).map_or(any_kind, |name| format!("write {name}"));
        let line = document.line_of("kind");
        return Err(wrong("kind", line, format!("{given:?} is unknown: {suggestion}")));
    };
    let Word(name) = name.ok_or_else(|| missing("name", "every document has one"))?;
    Ok(Identity { kind, kind_name, name })
}

/// The YAML form of a document of any kind.
#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Yaml {
    Domain(YamlDomain),
    Submitter(YamlSubmitter),
    Destination(YamlDestination),
    Content(YamlContent),
    Protection(Box<YamlProtection>),
    UserKey(YamlUserKey),
    DkimKey(YamlDkimKey),
    Access(YamlAccess),
    Flow(YamlFlow),
    Directory(Box<YamlDirectory>),
    Webhook(YamlWebhook),
    Expectation(YamlExpectation),
    Notices(YamlNotices),
}

/// Parses a file of documents separated by `---`, as it was saved; `salt` gives a random salt for each `password`.
pub fn parse_yaml(
    text: impl AsRef<[u8]>,
    file: &str,
    salt: &mut dyn FnMut() -> [u8; 16],
) -> Result<Vec<Document>, PolicyError> {
    parse_yaml_with(text, file, &mut |password| password.verifier(&[], &salt()))
}

/// A callback that computes the verifier from a submitter's passwords.
pub(crate) type Verifier<'a> = dyn FnMut(password::Password) -> Result<String, String> + 'a;

/// Like [`parse_yaml`], but calls `verifier` for each `password`.
pub(crate) fn parse_yaml_with(
    text: impl AsRef<[u8]>,
    file: &str,
    verifier: &mut Verifier<'_>,
) -> Result<Vec<Document>, PolicyError> {
    let at = |line: Option<u64>, document: &str, reason: String| PolicyError {
        file: file.to_owned(),
        line: line.unwrap_or(1),
        document: document.to_owned(),
        reason,
    };
    let text = sealane_yaml::text(text.as_ref()).map_err(|e| at(e.line, "", e.to_string()))?;
    let mut out: Vec<Document> = Vec::new();
    let mut seen = BTreeSet::new();
    let mut unique_api_keys = UniqueApiKeys::default();
    for (n, part) in sealane_yaml::documents(&text).iter().enumerate() {
        let identity = head(part).map_err(|e| {
            let label = match (part.peek_value("kind"), part.peek_value("name")) {
                (Some(kind), Some(name)) => format!("{kind} {name:?}: "),
                _ => format!("document {}: ", n + 1),
            };
            at(e.line, &label, e.to_string())
        })?;
        let kind = identity.kind;
        let label = format!("{identity}: ");
        // A value that lacks quotes looks to the checks as if it were missing.
        let in_line = |line: Option<u64>, reason: String| {
            let unquoted = part.unquoted_values().find(|fault| fault.line == line);
            at(line, &label, unquoted.map_or(reason, |fault| fault.to_string()))
        };
        let wrong = |field: &str, reason: String| in_line(Some(part.line_of(field)), reason);
        let yaml = Yaml::read(kind, part)
            .map_err(|e| in_line(e.line, long_form(kind, part, &e).unwrap_or_else(|| e.to_string())))?;
        let wire =
            yaml.into_wire(part, verifier).map_err(|(field, reason)| wrong(&field, format!("{field}: {reason}")))?;
        let document = Document::from_wire(&wire).map_err(|e| wrong(&e.field, e.to_string()))?;
        if !seen.insert(document_key(&wire)) {
            return Err(wrong("name", "stands in this file twice".to_owned()));
        }
        let unique = unique_api_keys.add(&wire);
        unique.map_err(|e| wrong(&e.field, e.to_string()))?;
        out.push(document);
    }
    if out.is_empty() {
        return Err(at(None, "", "no document".to_owned()));
    }
    Ok(out)
}

/// The sections that are often written as one value, each with the field that such a value is meant for.
const SECTIONS: [(KindName, &str, &str); 9] = [
    (KindName::Destination, "tls", "level"),
    (KindName::Destination, "retry", "lifetime"),
    (KindName::Destination, "limits", "connections"),
    (KindName::Destination, "egress", "address"),
    (KindName::Submitter, "egress", "address"),
    (KindName::Submitter, "quota", "size"),
    (KindName::Domain, "mtaSts", "mode"),
    (KindName::Domain, "letters", "organisation"),
    (KindName::Protection, "encrypt", "require"),
];

/// Returns the way out if `error` is about one value in the place of a section, as in `tls: secure`.
fn long_form(kind: KindName, document: &sealane_yaml::Document<'_>, error: &YamlError) -> Option<String> {
    let is_section = |(of, section, _): &&(_, &str, _)| *of == kind && error.field.as_deref() == Some(section);
    let (_, section, field) = SECTIONS.iter().find(is_section)?;
    let value = document.peek_value(section).filter(|value| !value.starts_with(['{', '[']))?;
    let field = if *section == "quota" && value.parse::<u64>().is_ok() { "messages" } else { field };
    let is_plain = value.chars().all(|c| c.is_alphanumeric() || ".-".contains(c));
    let value = if is_plain { value.to_owned() } else { format!("{value:?}") };
    Some(format!("{section}: needs fields of its own: write {section}: {{ {field}: {value} }}"))
}

/// A conversion error: the field's name and the reason.
pub(crate) type ConversionError = (String, String);

pub(crate) fn wrong<T>(field: &str, reason: impl ToString) -> Result<T, ConversionError> {
    Err((field.to_owned(), reason.to_string()))
}

pub(crate) fn span(field: &str, s: &str) -> Result<u64, ConversionError> {
    let span: ConfigSpan = s.parse().or_else(|e| wrong(field, e))?;
    Ok(u64::try_from(span.0.as_millis()).unwrap_or(u64::MAX))
}

/// Converts each value to its stored form with `stored`.
pub(crate) fn each(
    field: &str,
    texts: Words,
    stored: impl Fn(&str) -> Result<String, String>,
) -> Result<Vec<String>, ConversionError> {
    let one = |text: String| stored(&text).or_else(|e| wrong(field, e));
    texts.into_texts().into_iter().map(one).collect()
}

/// Converts an optional domain name to its stored form, which is empty if there is none.
pub(crate) fn domain_name(field: &str, given: Option<String>) -> Result<String, ConversionError> {
    let Some(given) = given else {
        return Ok(String::new());
    };
    let ascii = stored_domain(&given).or_else(|e| wrong(field, e))?;
    match sealane_types::DomainName::parse(&ascii) {
        Ok(name) => Ok(name.to_string()),
        Err(e) => wrong(field, format!("{given:?}: {e}")),
    }
}

impl Yaml {
    fn read(kind: KindName, document: &sealane_yaml::Document<'_>) -> Result<Self, YamlError> {
        Ok(match kind {
            KindName::Domain => Self::Domain(document.parse()?),
            KindName::Submitter => Self::Submitter(document.parse()?),
            KindName::Destination => Self::Destination(document.parse()?),
            KindName::Content => Self::Content(document.parse()?),
            KindName::Protection => Self::Protection(document.parse()?),
            KindName::DkimKey => Self::DkimKey(document.parse()?),
            KindName::Access => Self::Access(document.parse()?),
            KindName::Flow => Self::Flow(document.parse()?),
            KindName::Directory => Self::Directory(document.parse()?),
            KindName::Webhook => Self::Webhook(document.parse()?),
            KindName::UserKey => Self::UserKey(document.parse()?),
            KindName::Expectation => Self::Expectation(document.parse()?),
            KindName::Notices => Self::Notices(document.parse()?),
        })
    }

    fn into_wire(
        self,
        document: &sealane_yaml::Document<'_>,
        verifier: &mut Verifier<'_>,
    ) -> Result<v1::Document, ConversionError> {
        let kind = match self {
            Yaml::Domain(domain) => Kind::Domain(domain.into_wire(document)?),
            Yaml::Submitter(submitter) => Kind::Submitter(submitter.into_wire(verifier)?),
            Yaml::Destination(destination) => Kind::Destination(destination.into_wire()?),
            Yaml::Content(content) => Kind::Content(content.into_wire()?),
            Yaml::Protection(protection) => Kind::Protection(protection.into_wire()?),
            Yaml::DkimKey(document) => Kind::DkimKey(document.into_wire()?),
            Yaml::Access(document) => Kind::Access(document.into_wire()?),
            Yaml::Flow(document) => Kind::Flow(document.into_wire()?),
            Yaml::Directory(document) => Kind::Directory(document.into_wire()?),
            Yaml::Webhook(document) => Kind::Webhook(document.into_wire()?),
            Yaml::UserKey(document) => Kind::UserKey(document.into_wire()?),
            Yaml::Expectation(document) => Kind::Expectation(document.into_wire()?),
            Yaml::Notices(document) => Kind::Notices(document.into_wire()?),
        };
        Ok(v1::Document { kind: Some(kind) })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
