//! YAML documents. Errors name file, line, document and field.
use crate::{
    access::YamlAccess,
    api_keys::{self, UniqueApiKeys, YamlApiKey},
    certificates,
    content::YamlContent,
    directory::{YamlDirectory, YamlRecipients},
    dkim::YamlDkimKey,
    dmarc,
    document::{Document, FieldError},
    document_key,
    egress::YamlEgress,
    flow::YamlFlow,
    letters::YamlLetters,
    listeners,
    mta_sts::YamlMtaSts,
    names::{stored_domain, stored_local_part, stored_mailbox},
    networks::with_prefix,
    password,
    protection::YamlProtection,
    quota::YamlQuota,
    route::YamlRoute,
    senders,
    webhook::YamlWebhook,
    words::{Word, Words},
};
use schemars::JsonSchema;
use sealane_records::v1::{self, document::Kind, tls_requirement::Level};
use sealane_yaml::{ConfigSpan, YamlError, closest_name};
use serde::{Deserialize, Serialize, de::IgnoredAny};
use std::collections::{BTreeMap, BTreeSet};

mod write;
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
    reason: String,
}

impl PolicyError {
    /// Locates a field error in document `number` (from 0) of a file that [`parse_yaml`] accepted.
    pub fn about(text: impl AsRef<[u8]>, file: &str, number: usize, e: &FieldError) -> Self {
        let text = sealane_yaml::text(text.as_ref()).unwrap_or_default();
        let documents = sealane_yaml::documents(&text);
        let document = documents.get(number);
        let label = document.and_then(|d| head(d).ok()).map(|(_, label)| label);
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
    Access,
    Flow,
    Directory,
    Webhook,
}

const KINDS: [(&str, KindName); 10] = [
    ("Domain", KindName::Domain),
    ("Submitter", KindName::Submitter),
    ("Destination", KindName::Destination),
    ("DkimKey", KindName::DkimKey),
    ("Content", KindName::Content),
    ("Protection", KindName::Protection),
    ("Access", KindName::Access),
    ("Flow", KindName::Flow),
    ("Directory", KindName::Directory),
    ("Webhook", KindName::Webhook),
];

/// All kinds, as they are spelt.
pub(crate) fn kinds() -> Vec<&'static str> {
    KINDS.iter().map(|(name, _)| *name).collect()
}

/// Returns a document's kind, and its label for error messages.
fn head(document: &sealane_yaml::Document<'_>) -> Result<(KindName, String), YamlError> {
    let wrong = |field: &str, line: u64, reason: String| YamlError {
        line: Some(line),
        field: Some(field.to_owned()),
        reason,
    };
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
    let Some((label, kind)) = KINDS.iter().find(|(name, _)| *name == given) else {
        let suggestion =
            closest_name(&given, names).map_or(any_kind, |name| format!("write {name}"));
        let line = document.line_of("kind");
        return Err(wrong(
            "kind",
            line,
            format!("{given:?} is unknown: {suggestion}"),
        ));
    };
    let Word(name) = name.ok_or_else(|| missing("name", "every document has one"))?;
    Ok((*kind, format!("{label} {name:?}")))
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlDomain {
    kind: KindName,
    name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recipients: Option<YamlRecipients>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recipient_delimiter: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    aliases: Option<BTreeMap<Word, Words>>,
    /// The domain whose mailboxes get this domain's mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    alias_of: Option<String>,
    /// Whether mail that is forwarded to other sites gets a rewritten envelope sender.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    srs: bool,
    /// Whether proofs name the subject and the attachments of this domain's mail.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    proof_manifest: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls_reports: Option<Word>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mta_sts: Option<Box<YamlMtaSts>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dmarc: Option<Word>,
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    trusted_sealers: Words,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    certified: Option<Word>,
    /// How offers, receipts and bounces read: organisation, language, time zone and own texts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    letters: Option<Box<YamlLetters>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    route: Option<YamlRoute>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlSubmitter {
    kind: KindName,
    name: String,
    #[serde(default, skip_serializing)]
    password: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    password_verifier: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    networks: Option<Words>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    certificates: Option<Words>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tokens: Option<Words>,
    /// The keys of the HTTP API. Without this field, the stored keys are kept. `[]` removes all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    api_keys: Option<Vec<YamlApiKey>>,
    /// The Directory whose users log in as this submitter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    directory: Option<Word>,
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    senders: Words,
    /// The domain that completes an address without one, such as `root`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    default_domain: Option<String>,
    /// `mx` lets its networks and certificates relay on port 25. Default: `submission`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    listener: Option<Words>,
    /// `bulk`: other mail goes first. Default: `normal`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    priority: Option<Word>,
    /// Whether it may pass on mail with senders of other organisations.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    forwards: bool,
    /// Whether a message that it sends again within 24 hours is accepted only once.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    deduplicate: bool,
    /// Whether its mail is refused for addresses that do not exist, or whose owners complained.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    suppress: bool,
    /// The most of its mail that may wait in the queue. Further mail is deferred.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    quota: Option<Box<YamlQuota>>,
    /// `strict`: From and Sender may name only what `senders` allows. Default: `any`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    from: Option<Word>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    egress: Option<Box<YamlEgress>>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlDestination {
    kind: KindName,
    name: String,
    /// Host names and `.suffixes`. The domains whose MX hosts all match share this document's limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mx: Option<Words>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    route: Option<YamlRoute>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls: Option<YamlTls>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    retry: Option<Box<YamlRetry>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    limits: Option<YamlLimits>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    watch: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    egress: Option<Box<YamlEgress>>,
}

/// The YAML form of a document of any kind.
#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Yaml {
    Domain(YamlDomain),
    Submitter(YamlSubmitter),
    Destination(YamlDestination),
    Content(YamlContent),
    Protection(YamlProtection),
    DkimKey(YamlDkimKey),
    Access(YamlAccess),
    Flow(YamlFlow),
    Directory(YamlDirectory),
    Webhook(YamlWebhook),
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlTls {
    level: String,
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    names: Words,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    roots_pem: String,
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    pins: Words,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlRetry {
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    delays: Words,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lifetime: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls_lifetime: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    delay_notice: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls_delay_notice: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlLimits {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    connections: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    messages_per_connection: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    messages_per_minute: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    connections_per_minute: Option<u32>,
}

pub(crate) const LEVELS: [(&str, Level); 6] = [
    ("encrypt", Level::Encrypt),
    ("secure", Level::Secure),
    ("fingerprint", Level::Fingerprint),
    ("verified", Level::Verified),
    ("dane-only", Level::DaneOnly),
    ("peer", Level::Peer),
];

/// A TLS level as it is spelt.
pub fn level_name(level: Level) -> &'static str {
    let found = LEVELS.iter().find(|(_, l)| *l == level);
    found.map_or("encrypt", |(name, _)| name)
}

/// Parses a file of documents separated by `---`, as it was saved; `salt` gives a random salt for each `password`.
pub fn parse_yaml(
    text: impl AsRef<[u8]>,
    file: &str,
    salt: &mut dyn FnMut() -> [u8; 16],
) -> Result<Vec<Document>, PolicyError> {
    parse_yaml_with(text, file, &mut |_, password| {
        password::verifiers_of(password, &salt())
    })
}

/// A callback that computes the verifier from a submitter's name and password.
pub(crate) type Verifier<'a> = dyn FnMut(&str, &str) -> Result<String, String> + 'a;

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
        let (kind, label) = head(part).map_err(|e| {
            let label = match (part.peek_value("kind"), part.peek_value("name")) {
                (Some(kind), Some(name)) => format!("{kind} {name:?}: "),
                _ => format!("document {}: ", n + 1),
            };
            at(e.line, &label, e.to_string())
        })?;
        let label = format!("{label}: ");
        let wrong = |field: &str, reason: String| at(Some(part.line_of(field)), &label, reason);
        let yaml = Yaml::read(kind, part).map_err(|e| at(e.line, &label, e.to_string()))?;
        let wire = yaml
            .into_wire(part, verifier)
            .map_err(|(field, reason)| wrong(&field, format!("{field}: {reason}")))?;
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
fn each(
    field: &str,
    texts: Words,
    stored: impl Fn(&str) -> Result<String, String>,
) -> Result<Vec<String>, ConversionError> {
    let one = |text: String| stored(&text).or_else(|e| wrong(field, e));
    texts.into_texts().into_iter().map(one).collect()
}

/// Converts an optional domain name to its stored form, which is empty if there is none.
fn domain_name(field: &str, given: Option<String>) -> Result<String, ConversionError> {
    let Some(given) = given else {
        return Ok(String::new());
    };
    let ascii = stored_domain(&given).or_else(|e| wrong(field, e))?;
    match sealane_types::DomainName::parse(&ascii) {
        Ok(name) => Ok(name.to_string()),
        Err(e) => wrong(field, format!("{given:?}: {e}")),
    }
}

/// Whether `recipients` is the keyword `ask`, which selects callouts to the next hop.
fn asks_next_hop(given: &Words) -> bool {
    matches!(given, Words::One(Word(text)) if text.eq_ignore_ascii_case("ask"))
}

/// Converts `recipients` to a list of local parts. An empty list means that any is accepted.
fn recipients(
    given: Words,
    stored: impl Fn(&str) -> Result<String, String>,
) -> Result<Vec<String>, ConversionError> {
    let any = |text: &str| text.eq_ignore_ascii_case("any");
    let why = match &given {
        Words::One(Word(text)) if text == "*" || any(text) => return Ok(Vec::new()),
        one if asks_next_hop(one) => return Ok(Vec::new()),
        Words::One(Word(text)) => {
            format!("{text:?}: write any, ask or a list, such as [ann, bob]")
        }
        Words::List(list) => match list.as_slice() {
            [] => "an empty list would accept nobody: leave it out for any".to_owned(),
            [Word(text)] if any(text) => {
                "a list with any is the mailbox of that name and nobody else: write recipients: any, or, if it is meant, [any, postmaster]".to_owned()
            }
            many if many.iter().any(|w| w.0 == "*") => return Ok(Vec::new()),
            _ => return each("recipients", given, stored),
        },
    };
    wrong("recipients", why)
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
        })
    }

    fn into_wire(
        self,
        document: &sealane_yaml::Document<'_>,
        verifier: &mut Verifier<'_>,
    ) -> Result<v1::Document, ConversionError> {
        let local_part = |text: &str| match stored_local_part(text) {
            Err(_) if document.quotes(text) => Ok(text.to_owned()),
            other => other,
        };
        let kind = match self {
            Yaml::Domain(YamlDomain {
                kind: _,
                name,
                recipients: given,
                recipient_delimiter,
                aliases,
                alias_of,
                srs,
                proof_manifest,
                tls_reports,
                mta_sts,
                dmarc: given_dmarc,
                trusted_sealers,
                certified,
                letters,
                route,
            }) => {
                let alias =
                    |(name, mailboxes): (Word, Words)| -> Result<v1::Alias, ConversionError> {
                        Ok(v1::Alias {
                            local_part: local_part(&name.0).or_else(|e| wrong("aliases", e))?,
                            mailboxes: each("aliases", mailboxes, stored_mailbox)?,
                        })
                    };
                let (given, directory) = YamlRecipients::split(given)?;
                Kind::Domain(v1::DomainDocument {
                    name: stored_domain(&name).or_else(|e| wrong("name", e))?,
                    directory,
                    asks_next_hop: given.as_ref().is_some_and(asks_next_hop),
                    recipients: given
                        .map_or_else(|| Ok(Vec::new()), |all| recipients(all, local_part))?,
                    route: route.map(YamlRoute::into_wire).transpose()?,
                    recipient_delimiter: recipient_delimiter.unwrap_or_default(),
                    aliases: aliases
                        .unwrap_or_default()
                        .into_iter()
                        .map(alias)
                        .collect::<Result<_, _>>()?,
                    alias_of: domain_name("aliasOf", alias_of)?,
                    srs: srs.then(v1::Srs::default),
                    proof_manifest,
                    tls_reports: tls_reports
                        .map_or_else(|| Ok(String::new()), |w| local_part(&w.0))
                        .or_else(|e| wrong("tlsReports", e))?,
                    mta_sts: mta_sts.map(|x| x.into_wire().map(Box::new)).transpose()?,
                    dmarc: dmarc::stored(given_dmarc)?.into(),
                    trusted_sealers: each("trustedSealers", trusted_sealers, |name| {
                        Ok(stored_domain(name)?.to_ascii_lowercase())
                    })?,
                    letters: letters.map(|x| x.into_wire().map(Box::new)).transpose()?,
                    accepts_certified: match certified {
                        None => false,
                        Some(Word(word)) if word == "accept" => true,
                        Some(Word(word)) => {
                            let why = format!(
                                "{word:?} is unknown: write accept, or leave it out and users answer themselves"
                            );
                            return wrong("certified", why);
                        }
                    },
                })
            }
            Yaml::Submitter(YamlSubmitter {
                kind: _,
                name,
                password,
                password_verifier,
                networks,
                certificates: shown,
                tokens,
                api_keys,
                directory,
                senders,
                default_domain,
                listener,
                priority,
                forwards,
                deduplicate,
                suppress,
                quota,
                from,
                egress,
            }) => {
                let [networks, shown, token_subjects] = [networks, shown, tokens]
                    .map(|known| known.map(Words::into_texts).unwrap_or_default());
                let known = [&networks, &shown, &token_subjects];
                let directory = directory.map(|name| name.0).unwrap_or_default();
                let is_known = known.iter().any(|known| !known.is_empty()) || !directory.is_empty();
                let password_verifier = match (password, password_verifier) {
                    (Some(p), None) if p.is_empty() => return wrong("password", "is empty"),
                    (Some(p), None) => verifier(&name, &p).or_else(|e| wrong("password", e))?,
                    (None, Some(v)) => v,
                    (None, None) if is_known || api_keys.is_some() => String::new(),
                    (None, None) => {
                        return wrong(
                            "password",
                            "is missing: give password, passwordVerifier, networks, certificates, tokens or apiKeys",
                        );
                    }
                    _ => return wrong("password", "give either password or passwordVerifier"),
                };
                let (password_verifier, scram_verifier) = password::parts(&password_verifier);
                Kind::Submitter(v1::SubmitterDocument {
                    name,
                    password_verifier,
                    scram_verifier,
                    senders: each("senders", senders, stored_mailbox)?,
                    default_domain: domain_name("defaultDomain", default_domain)?,
                    listener: listeners::stored(listener)?,
                    bulk: crate::priority::stored(priority)?,
                    forwards,
                    deduplicate,
                    suppress,
                    quota: quota.map(|q| q.into_wire()).transpose()?,
                    author_check: senders::stored(from, &directory)?.into(),
                    networks: networks.iter().map(|n| with_prefix(n)).collect(),
                    certificates: shown.iter().map(|c| certificates::stored(c)).collect(),
                    token_subjects,
                    api_keys: api_keys::stored(api_keys)?,
                    directory,
                    egress: egress.map(|e| e.into_wire()).transpose()?,
                })
            }
            Yaml::Destination(YamlDestination {
                kind: _,
                name,
                mx,
                route,
                tls,
                retry,
                limits,
                watch,
                egress,
            }) => Kind::Destination(v1::DestinationDocument {
                name: stored_domain(&name).or_else(|e| wrong("name", e))?,
                route: route.map(YamlRoute::into_wire).transpose()?,
                mx: crate::providers::stored(mx)?,
                tls: tls.map(YamlTls::into_wire).transpose()?,
                delay_notice: match &retry {
                    Some(retry) => retry.notice()?,
                    None => None,
                },
                retry: retry.map(|r| r.into_wire()).transpose()?,
                limits: limits.map(|l| v1::Limits {
                    connections: l.connections.unwrap_or(20),
                    messages_per_connection: l.messages_per_connection.unwrap_or(100),
                    messages_per_minute: l.messages_per_minute,
                    connections_per_minute: l.connections_per_minute,
                }),
                watch,
                egress: egress.map(|e| e.into_wire()).transpose()?,
            }),
            Yaml::Content(content) => Kind::Content(content.into_wire()?),
            Yaml::Protection(protection) => Kind::Protection(protection.into_wire()?),
            Yaml::DkimKey(document) => Kind::DkimKey(document.into_wire()?),
            Yaml::Access(document) => Kind::Access(document.into_wire()?),
            Yaml::Flow(document) => Kind::Flow(document.into_wire()?),
            Yaml::Directory(document) => Kind::Directory(document.into_wire()?),
            Yaml::Webhook(document) => Kind::Webhook(document.into_wire()?),
        };
        Ok(v1::Document { kind: Some(kind) })
    }
}

impl YamlTls {
    fn into_wire(self) -> Result<v1::TlsRequirement, ConversionError> {
        let level = match LEVELS.iter().find(|(n, _)| *n == self.level) {
            Some((_, l)) => *l,
            None if matches!(self.level.as_str(), "none" | "may") => {
                return wrong(
                    "tls.level",
                    format!(
                        "{:?}: plaintext has no spelling here; encrypt, the default, is the least",
                        self.level
                    ),
                );
            }
            None => {
                let names = LEVELS.map(|(n, _)| n);
                let suggestion = closest_name(&self.level, names)
                    .map_or_else(|| format!("one of {}", names.join(", ")), str::to_owned);
                return wrong(
                    "tls.level",
                    format!("{:?} is unknown: write {suggestion}", self.level),
                );
            }
        };
        let mut pins = Vec::new();
        for p in self.pins.into_texts() {
            let clean = p.replace(':', "").to_ascii_lowercase();
            let pin = data_encoding::HEXLOWER.decode(clean.as_bytes());
            pins.push(
                pin.or_else(|e| wrong("tls.pins", format!("{p:?}: {e}")))?
                    .into(),
            );
        }
        Ok(v1::TlsRequirement {
            level: level.into(),
            names: each("tls.names", self.names, stored_domain)?,
            roots_pem: self.roots_pem,
            pins,
        })
    }
}

impl YamlRetry {
    /// Returns the delay notification settings, or `None` if neither field is set.
    fn notice(&self) -> Result<Option<v1::DelayNotice>, ConversionError> {
        let default = crate::DelayNotice::default();
        let after = |field: &str, given: &Option<String>, default| match given.as_deref() {
            None => Ok(default),
            Some("never") => Ok(0),
            Some(text) => span(field, text),
        };
        let notice = v1::DelayNotice {
            after_ms: after("retry.delayNotice", &self.delay_notice, default.after_ms)?,
            tls_after_ms: after(
                "retry.tlsDelayNotice",
                &self.tls_delay_notice,
                default.tls_after_ms,
            )?,
        };
        let given = self.delay_notice.is_some() || self.tls_delay_notice.is_some();
        Ok(given.then_some(notice))
    }

    fn into_wire(self) -> Result<v1::RetrySchedule, ConversionError> {
        let default = crate::RetrySchedule::default();
        let delays_ms = self
            .delays
            .into_texts()
            .iter()
            .map(|d| span("retry.delays", d))
            .collect::<Result<_, _>>()?;
        let lifetime_ms = self
            .lifetime
            .map_or(Ok(default.lifetime_ms), |l| span("retry.lifetime", &l))?;
        let tls_lifetime_ms = self.tls_lifetime.map_or(Ok(default.tls_lifetime_ms), |l| {
            span("retry.tlsLifetime", &l)
        })?;
        Ok(v1::RetrySchedule {
            delays_ms,
            lifetime_ms,
            tls_lifetime_ms,
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
