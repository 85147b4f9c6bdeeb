//! The YAML form of Access documents.
use super::{condition::Condition, listeners};
use crate::{
    content::{addresses, name_of, parse_keyword},
    submitter::{certificates, networks::with_prefix},
    yaml::{
        ConversionError, KindName, ms,
        names::stored_domain,
        span,
        words::{Entries, Word, Words},
        wrong,
    },
};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use sealane_records::v1::{
    AccessDocument, AccessRule, AddressList, Rate,
    access_rule::{Decision, Listener},
    rate::Per,
};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, MapAccess, Visitor, value::MapAccessDeserializer},
};
use std::{borrow::Cow, fmt};

const DECISIONS: [(&str, Decision); 5] = [
    ("accept", Decision::Accept),
    ("slow", Decision::Slow),
    ("tempfail", Decision::Tempfail),
    ("reject", Decision::Reject),
    ("greylist", Decision::Greylist),
];
const PER: [(&str, Per); 5] = [
    ("client", Per::Client),
    ("network", Per::Network),
    ("submitter", Per::Submitter),
    ("fromDomain", Per::FromDomain),
    ("toDomain", Per::ToDomain),
];
const COUNTED: [(&str, bool); 2] = [("messages", false), ("recipients", true)];
pub(crate) const LISTENERS: [(&str, Listener); 2] = [("mx", Listener::Mx), ("submission", Listener::Submission)];
/// The conditions of Access and Flow rules that take a list.
pub(crate) const LIST_CONDITIONS: [&str; 10] =
    ["listener", "via", "submitter", "client", "clientName", "helo", "from", "to", "certificate", "lists"];
/// The default `order` of a document.
pub(crate) const DEFAULT_ORDER: u32 = 100;
/// The default delays of `slow` and of `greylist`, in milliseconds.
const DEFAULT_SLOW_DELAY_MS: u64 = 5000;
const DEFAULT_GREYLIST_DELAY_MS: u64 = 300_000;

/// Rules that accept, slow, defer or reject mail. See docs/incoming.md#access-rules.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlAccess {
    kind: KindName,
    /// The name of the document.
    name: Word,
    /// The position among the documents of this kind, which are sorted by `order`, then by name.
    /// Default: `100`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    order: Option<u32>,
    /// 1 to 1000 rules. The first whose conditions all match decides. A condition with a list
    /// matches if any value does, so an empty list matches no mail.
    rules: Vec<YamlRule>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlRule {
    /// The name of the rule in replies and in the log.
    name: Word,
    /// Whose mail the rule applies to: `mx` for unauthenticated clients, `submission` for
    /// submitters, or both. A submitter that relays on port 25 counts as `submission`. Default:
    /// `mx`. See docs/incoming.md#rules-for-one-port.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    listener: Entries,
    /// The listeners that the client may have connected to: `mx`, `submission`, `submissions`,
    /// `smtpsRelay` or `https`. Without `listener`, the rule applies to all of their clients.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    via: Entries,
    /// The client's address: `192.0.2.7`, `192.0.2.0/24` or `192.0.2.*`.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    client: Entries,
    /// The client's forward-confirmed reverse DNS name. `.partner.example` matches all names below
    /// that domain.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    client_name: Entries,
    /// The name that the client sent in EHLO, written like `clientName`.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    helo: Entries,
    /// The envelope sender: `user@domain`, `@domain`, or `@.domain` for all subdomains.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    from: Entries,
    /// The envelope recipient, written like `from`.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    to: Entries,
    /// Whether the rule also sees the addresses behind the one that the client named. Default:
    /// `true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    follow_aliases: Option<bool>,
    /// The state of the sender's domain in DNS: `exists`, `missing`, or `nomail` (null MX).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    from_domain: Option<Word>,
    /// The TLS version: `1.2` or `1.3`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls: Option<Word>,
    /// The client's certificate, written as for a Submitter. This needs `login.clientCa`. A mail
    /// server's certificate may have the extended key usage `clientAuth` or `serverAuth`, and a
    /// submitter's needs `clientAuth`. One that lists no usages is valid for both. See
    /// docs/policy.md#submitter-users-programs-and-devices.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    certificate: Entries,
    /// Up to 10 DNS lists, each a zone or a mapping. No list is queried unless a rule names it.
    #[serde(default, skip_serializing_if = "Entries::is_missing")]
    lists: Entries<Vec<YamlList>>,
    /// The rule matches if the weights of the `lists` that contain the client's address add up to
    /// at least this. Default: `1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    score: Option<u32>,
    /// An expression in CEL, of at most 1000 bytes. If its evaluation fails, the client gets 451.
    #[serde(default, rename = "if", skip_serializing_if = "Option::is_none")]
    condition: Option<String>,
    /// A number and a period from `1s` to `1d`, such as `100/1h`. The rule matches only the mail
    /// that exceeds it. See docs/incoming.md#rates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rate: Option<String>,
    /// What `rate` counts separately: each `client` (IPv6: /64), `network` (/24 or /48),
    /// `submitter`, `fromDomain` or `toDomain`. With a list of these, each combination has a
    /// counter. Default: one counter for all mail.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    per: Words,
    /// What `rate` counts: `messages` or `recipients`. Default: `messages`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    count: Option<Word>,
    /// The decision: `accept`, `slow` (accept after `delay`), `tempfail` (450), `reject` (550) or
    /// `greylist`.
    then: Word,
    /// For `slow`, the time before the reply, at most `1m`. For `greylist`, the time after which a
    /// retry is accepted, from `1s` to `1d`. Default: `5s` for `slow`, `5m` for `greylist`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    delay: Option<String>,
    /// A text for the reply: one line of at most 300 ASCII characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    text: Option<String>,
}

/// The name and the conditions of an Access or Flow rule.
#[derive(Debug)]
pub(crate) struct YamlConditions {
    pub(crate) name: Word,
    pub(crate) listener: Entries,
    pub(crate) via: Entries,
    pub(crate) client: Entries,
    pub(crate) client_name: Entries,
    pub(crate) helo: Entries,
    pub(crate) from: Entries,
    pub(crate) to: Entries,
    pub(crate) follow_aliases: Option<bool>,
    pub(crate) from_domain: Option<Word>,
    pub(crate) tls: Option<Word>,
    pub(crate) certificate: Entries,
    pub(crate) lists: Entries<Vec<YamlList>>,
    pub(crate) score: Option<u32>,
    pub(crate) condition: Option<String>,
}

/// A DNS blocklist, written either as a map of fields or as just its zone.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(crate) struct YamlList(Fields);

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Fields {
    /// The DNS zone of the list.
    zone: String,
    /// The answers that mean that a client is listed. Lists use 127.255.255.0/24 to refuse a query.
    /// Default: `127.0.0.0/8` except 127.255.255.0/24.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    answers: Words,
    /// What the list contributes towards the rule's `score`. Default: `1`.
    #[serde(default = "one")]
    weight: u32,
}

fn one() -> u32 {
    1
}

impl JsonSchema for YamlList {
    fn schema_name() -> Cow<'static, str> {
        "YamlList".into()
    }
    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let fields = generator.subschema_for::<Fields>();
        json_schema!({ "anyOf": [{ "type": "string" }, fields] })
    }
}

impl<'de> Deserialize<'de> for YamlList {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = YamlList;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a zone, or { zone: bl.example, weight: 2 }")
            }
            fn visit_str<E: Error>(self, zone: &str) -> Result<YamlList, E> {
                Ok(YamlList(Fields { zone: zone.to_owned(), answers: Words::default(), weight: one() }))
            }
            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<YamlList, A::Error> {
                Fields::deserialize(MapAccessDeserializer::new(map)).map(YamlList)
            }
        }
        d.deserialize_any(Either)
    }
}

/// Converts a network to CIDR notation: `10.1.*.*` becomes `10.1.0.0/16` (RFC 2505 section 2.1).
fn network(text: &str) -> String {
    let parts: Vec<&str> = text.trim().split('.').collect();
    let stars = parts.iter().rev().take_while(|p| **p == "*").count();
    match (parts.len(), stars) {
        (4, 1..=3) => {
            let own = parts.get(..4 - stars).unwrap_or_default().join(".");
            format!("{own}{}/{}", ".0".repeat(stars), 32 - 8 * stars)
        }
        _ => with_prefix(text.trim()),
    }
}

/// Normalises a host pattern: `*.example` becomes `.example`.
fn host(text: &str) -> Result<String, String> {
    let text = text.strip_prefix('*').filter(|rest| rest.starts_with('.')).unwrap_or(text);
    stored_domain(text.strip_suffix('.').unwrap_or(text))
}

/// Parses a rate such as `100/1h` or `100/h` into a count and a period in milliseconds.
pub(crate) fn parse_rate(text: &str) -> Result<(u32, u64), ConversionError> {
    let suggestion = "write how many may come in which time, such as 100/1h";
    let Some((most, time)) = text.split_once('/') else {
        return wrong("rate", suggestion);
    };
    let most = most.trim().parse();
    let most = most.or_else(|_| wrong("rate", format!("{text:?}: {suggestion}")))?;
    let time = time.trim();
    let one = if time.starts_with(|c: char| c.is_ascii_alphabetic()) { "1" } else { "" };
    Ok((most, span("rate", &format!("{one}{time}"))?))
}

impl YamlAccess {
    pub(crate) fn into_wire(self) -> Result<AccessDocument, ConversionError> {
        let rule = |rule: YamlRule| {
            let name = rule.name.0.clone();
            let named = |(field, why): ConversionError| ("rules".to_owned(), format!("{name}: {field}: {why}"));
            rule.into_wire().map_err(named)
        };
        Ok(AccessDocument {
            name: self.name.0,
            order: self.order.unwrap_or(DEFAULT_ORDER),
            rules: self.rules.into_iter().map(rule).collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn readable(document: &AccessDocument) -> Self {
        Self {
            kind: KindName::Access,
            name: Word(document.name.clone()),
            order: Some(document.order),
            rules: document.rules.iter().map(YamlRule::readable).collect(),
        }
    }
}

impl YamlRule {
    fn into_wire(self) -> Result<AccessRule, ConversionError> {
        let then = parse_keyword("then", &self.then.0, DECISIONS)?;
        let delay_ms = match self.delay {
            Some(text) if matches!(then, Decision::Slow | Decision::Greylist) => span("delay", &text)?,
            Some(_) => return wrong("delay", "is for slow and greylist only"),
            None if then == Decision::Slow => DEFAULT_SLOW_DELAY_MS,
            None if then == Decision::Greylist => DEFAULT_GREYLIST_DELAY_MS,
            None => 0,
        };
        let per = self
            .per
            .into_texts()
            .into_iter()
            .map(|word| parse_keyword("per", &word, PER))
            .collect::<Result<Vec<Per>, ConversionError>>()?;
        let recipients = match &self.count {
            Some(word) => parse_keyword("count", &word.0, COUNTED)?,
            None => false,
        };
        let rate = match self.rate.as_deref().map(parse_rate).transpose()? {
            Some((most, per_ms)) => {
                Some(Rate { most, per_ms, per: per.iter().map(|per| (*per).into()).collect(), recipients })
            }
            None if !per.is_empty() || self.count.is_some() => {
                let field = if per.is_empty() { "count" } else { "per" };
                return wrong(field, "is about a rate, and there is none");
            }
            None => None,
        };
        let conditions = YamlConditions {
            name: self.name,
            listener: self.listener,
            via: self.via,
            client: self.client,
            client_name: self.client_name,
            helo: self.helo,
            from: self.from,
            to: self.to,
            follow_aliases: self.follow_aliases,
            from_domain: self.from_domain,
            tls: self.tls,
            certificate: self.certificate,
            lists: self.lists,
            score: self.score,
            condition: self.condition,
        };
        let mut rule = conditions.into_wire()?;
        // Check the cost here, because document validation must let stored costly conditions pass.
        let condition = Condition::parse(&rule.condition).or_else(|why| wrong("if", why))?;
        rule.has_large_pattern = condition.is_some_and(|c| c.has_large_pattern());
        // Submitters exist only on the submission listener, so `per: submitter` implies it.
        if rule.listener.is_empty() && per.contains(&Per::Submitter) {
            rule.listener.push(Listener::Submission.into());
        }
        Ok(AccessRule { then: then.into(), text: self.text.unwrap_or_default(), delay_ms, rate, ..rule })
    }

    fn readable(rule: &AccessRule) -> Self {
        let text = |text: &String| (!text.is_empty()).then(|| text.clone());
        let rate = rule.rate.as_ref();
        let when = YamlConditions::readable(rule);
        Self {
            name: when.name,
            listener: when.listener,
            via: when.via,
            client: when.client,
            client_name: when.client_name,
            helo: when.helo,
            from: when.from,
            to: when.to,
            follow_aliases: when.follow_aliases,
            from_domain: when.from_domain,
            tls: when.tls,
            certificate: when.certificate,
            lists: when.lists,
            score: when.score,
            condition: when.condition,
            rate: rate.map(|r| format!("{}/{}", r.most, ms(r.per_ms))),
            per: rate.into_iter().flat_map(|r| r.per()).map(|per| name_of(per, PER)).collect(),
            count: rate.filter(|r| r.recipients).map(|r| Word(name_of(r.recipients, COUNTED))),
            then: Word(name_of(rule.then(), DECISIONS)),
            delay: (rule.delay_ms > 0).then(|| ms(rule.delay_ms)),
            text: text(&rule.text),
        }
    }
}

/// Returns the entries of the condition `field`, and adds its name to `empty` if it is written without any.
pub(crate) fn take_words(field: &str, given: Entries, empty: &mut Vec<String>) -> Words {
    if given.0.as_ref().is_some_and(Words::is_empty) {
        empty.push(field.to_owned());
    }
    given.0.unwrap_or_default()
}

fn is_written_empty(field: &str, rule: &AccessRule) -> bool {
    rule.empty_conditions.iter().any(|name| name == field)
}

/// The inverse of [`take_words`].
pub(crate) fn written_words(field: &str, words: Words, rule: &AccessRule) -> Entries {
    if is_written_empty(field, rule) {
        Entries(Some(Words::default()))
    } else {
        Entries(Some(words).filter(|words| !words.is_empty()))
    }
}

impl YamlConditions {
    /// Returns a rule without a decision. The caller validates its `if`.
    pub(crate) fn into_wire(self) -> Result<AccessRule, ConversionError> {
        let hosts = |field: &str, given: Words| -> Result<Vec<String>, ConversionError> {
            let one = |text: String| host(&text).or_else(|e| wrong(field, e));
            given.into_texts().into_iter().map(one).collect()
        };
        let networks = |given: Words| given.into_texts().iter().map(|n| network(n)).collect();
        let listener = |word: String| parse_keyword("listener", &word, LISTENERS).map(i32::from);
        let mut empty_conditions = Vec::new();
        let mut take = |field, given| take_words(field, given, &mut empty_conditions);
        let listeners = take("listener", self.listener).into_texts().into_iter();
        let certificates = take("certificate", self.certificate).into_texts();
        let mut rule = AccessRule {
            name: self.name.0,
            client: networks(take("client", self.client)),
            client_name: hosts("clientName", take("clientName", self.client_name))?,
            helo: hosts("helo", take("helo", self.helo))?,
            from: addresses("from", take("from", self.from))?,
            to: addresses("to", take("to", self.to))?,
            named_only: self.follow_aliases == Some(false),
            via: listeners::stored(take("via", self.via))?,
            from_domain: self.from_domain.map(|w| w.0).unwrap_or_default(),
            tls: self.tls.map(|w| w.0).unwrap_or_default(),
            certificate: certificates.iter().map(|c| certificates::stored(c)).collect(),
            listener: listeners.map(listener).collect::<Result<_, _>>()?,
            condition: self.condition.unwrap_or_default().trim().to_owned(),
            ..Default::default()
        };
        if self.lists.0.as_ref().is_some_and(Vec::is_empty) {
            empty_conditions.push("lists".to_owned());
        }
        for YamlList(list) in self.lists.0.unwrap_or_default() {
            let zone = list.zone.trim_matches('.').to_ascii_lowercase();
            rule.lists.push(AddressList {
                zone: stored_domain(&zone).or_else(|e| wrong("lists", e))?,
                answers: networks(list.answers),
                weight: list.weight,
            });
        }
        rule.score = self.score.unwrap_or(u32::from(!rule.lists.is_empty()));
        Ok(AccessRule { empty_conditions, ..rule })
    }

    pub(crate) fn readable(rule: &AccessRule) -> Self {
        let words = |field, texts: &[String]| written_words(field, Words::of(texts), rule);
        let text = |text: &String| (!text.is_empty()).then(|| text.clone());
        let lists = rule.lists.iter().map(|list| {
            YamlList(Fields { zone: list.zone.clone(), answers: Words::of(&list.answers), weight: list.weight })
        });
        Self {
            name: Word(rule.name.clone()),
            listener: written_words("listener", rule.listener().map(|l| name_of(l, LISTENERS)).collect(), rule),
            via: written_words("via", listeners::readable(rule), rule),
            client: words("client", &rule.client),
            client_name: words("clientName", &rule.client_name),
            helo: words("helo", &rule.helo),
            from: words("from", &rule.from),
            to: words("to", &rule.to),
            follow_aliases: rule.named_only.then_some(false),
            from_domain: text(&rule.from_domain).map(Word),
            tls: text(&rule.tls).map(Word),
            certificate: words("certificate", &rule.certificate),
            lists: Entries((!rule.lists.is_empty() || is_written_empty("lists", rule)).then(|| lists.collect())),
            score: (rule.score > 1).then_some(rule.score),
            condition: text(&rule.condition),
        }
    }
}
