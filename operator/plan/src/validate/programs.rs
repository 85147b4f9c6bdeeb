//! Validates the extra configuration in `relay.config` and `controlPlane.config` as the programs
//! would. One invalid field would keep all pods from starting.
//!
//! The programs' own configuration types cannot be used, because programs never import each other.
//! Instead, both sides are tested against `cases.json`: the operator in the tests of `validate`,
//! and the programs in `tests/kubernetes/tests/kubernetes/chart.rs`.
mod lists;

use crate::file_reference::FileReference;
use lists::Items;
use sealane_types::{BaseUrl, DomainName};
use sealane_yaml::{ByteSize, ConfigSpan};
use serde_json::Value;
use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

/// The type and range of a configuration field. Bounds are inclusive.
#[derive(Debug, Clone, Copy)]
pub(crate) enum FieldType {
    /// A boolean.
    Flag,
    /// An integer, with its minimum and maximum.
    Number(u64, u64),
    /// A duration, with its minimum and maximum in milliseconds.
    Duration(u64, u64),
    /// Like `Duration`, but zero is allowed too, and switches the feature off.
    DurationOrOff(u64, u64),
    /// A size, with its minimum in bytes. It is compared in whole KiB.
    Size(u64),
    /// A socket address, as address:port.
    Address,
    /// A list of socket addresses.
    Addresses,
    /// A list of domain names.
    Domains,
    /// The absolute path of a file in the container, or a [`FileReference`].
    File,
    /// One of these words.
    Word(&'static [&'static str]),
    /// A list of one or more of these words.
    Words(&'static [&'static str]),
    /// A string that is not empty.
    Text,
    /// An https URL without a path.
    BaseUrl,
    /// A program and its arguments.
    Command,
    /// A list of maps.
    List(&'static Items),
}

/// A configuration field: its section (empty at the top level), its name and its type.
pub(crate) type Field = (&'static str, &'static str, FieldType);

const UNBOUNDED: u64 = u64::MAX;
const MAX_COUNT: u64 = u32::MAX as u64;

/// The allowed values of `resolver.dnssec`.
const DNSSEC: &[&str] = &["auto", "require", "server", "ignore"];

/// The control plane's configuration fields, other than [`super::CONTROL_OWNED`].
pub(crate) const CONTROL: &[Field] = &[
    ("", "lease", FieldType::Duration(5000, UNBOUNDED)),
    ("", "holdAfterRelayDeaths", FieldType::Number(0, MAX_COUNT)),
    ("", "inFlight", FieldType::Size(8 << 20)),
    ("", "diskReserve", FieldType::Size(0)),
    ("", "diskBallast", FieldType::Size(0)),
    (
        "",
        "eraseWithin",
        FieldType::DurationOrOff(10_000, 365 * 24 * 3_600_000),
    ),
    (
        "",
        "acceptClockJumpAfter",
        FieldType::Duration(0, UNBOUNDED),
    ),
    ("encryption", "keyFile", FieldType::File),
    ("encryption", "keyCommand", FieldType::Command),
    (
        "encryption",
        "keyCommandTimeout",
        FieldType::Duration(1000, 60_000),
    ),
    ("scrub", "every", FieldType::Duration(1000, UNBOUNDED)),
    ("scrub", "rate", FieldType::Size(64 << 10)),
    ("history", "keep", FieldType::Duration(0, UNBOUNDED)),
    ("history", "messages", FieldType::Number(1000, UNBOUNDED)),
    ("history", "subjects", FieldType::Flag),
    ("events", "keep", FieldType::Duration(0, UNBOUNDED)),
    ("events", "count", FieldType::Number(1000, UNBOUNDED)),
    ("trace", "retention", FieldType::Duration(0, UNBOUNDED)),
    ("trace", "listen", FieldType::Address),
    ("trace", "certificate", FieldType::File),
    ("trace", "key", FieldType::File),
    ("trace", "witnesses", FieldType::File),
    ("trace", "timestamps", FieldType::Text),
    (
        "trace",
        "timestampInterval",
        FieldType::Duration(1000, 86_400_000),
    ),
    ("raft", "heartbeat", FieldType::Duration(20, UNBOUNDED)),
    ("raft", "electionMin", FieldType::Duration(0, UNBOUNDED)),
    ("raft", "electionMax", FieldType::Duration(0, UNBOUNDED)),
    ("raft", "keepEntries", FieldType::Number(16, UNBOUNDED)),
    ("raft", "keepSize", FieldType::Size(0)),
];

/// The relay node's configuration fields, other than [`super::RELAY_OWNED`].
pub(crate) const RELAY: &[Field] = &[
    ("", "maxMessageSize", FieldType::Size(64 << 10)),
    ("", "connections", FieldType::Number(1, 1_000_000)),
    ("", "connectionsPerAddress", FieldType::Number(1, UNBOUNDED)),
    ("", "allowPrivateDestinations", FieldType::Flag),
    ("", "trustedCas", FieldType::File),
    ("checks", "senders", FieldType::Flag),
    ("checks", "timeout", FieldType::Duration(1, 60_000)),
    ("checks", "hooks", FieldType::List(&lists::HOOKS)),
    ("login", "clientCa", FieldType::File),
    ("login", "issuers", FieldType::List(&lists::ISSUERS)),
    ("sessions", "recipients", FieldType::Number(100, 10_000)),
    ("sessions", "errors", FieldType::Number(1, MAX_COUNT)),
    ("sessions", "authFailures", FieldType::Number(3, MAX_COUNT)),
    ("sessions", "commandLine", FieldType::Number(1024, 65_536)),
    (
        "sessions",
        "commandTimeout",
        FieldType::Duration(1, UNBOUNDED),
    ),
    (
        "sessions",
        "earlyTimeout",
        FieldType::Duration(1, UNBOUNDED),
    ),
    ("sessions", "dataTimeout", FieldType::Duration(1, UNBOUNDED)),
    (
        "sessions",
        "handshakeTimeout",
        FieldType::Duration(1, UNBOUNDED),
    ),
    ("sessions", "minimumRate", FieldType::Number(0, UNBOUNDED)),
    (
        "sessions",
        "enqueueTimeout",
        FieldType::Duration(8000, 300_000),
    ),
    (
        "sessions",
        "budgetTimeout",
        FieldType::Duration(1, UNBOUNDED),
    ),
    ("sessions", "senderDomains", FieldType::Flag),
    ("sessions", "earlyTalkers", FieldType::Flag),
    ("sessions", "greetingPause", FieldType::Duration(0, 60_000)),
    ("delivery", "credits", FieldType::Number(1, 10_000)),
    (
        "delivery",
        "connectTimeout",
        FieldType::Duration(1, UNBOUNDED),
    ),
    ("delivery", "tlsTimeout", FieldType::Duration(1, UNBOUNDED)),
    (
        "delivery",
        "greetingTimeout",
        FieldType::Duration(1, UNBOUNDED),
    ),
    (
        "delivery",
        "commandTimeout",
        FieldType::Duration(1, UNBOUNDED),
    ),
    (
        "delivery",
        "envelopeTimeout",
        FieldType::Duration(1, UNBOUNDED),
    ),
    ("delivery", "dataTimeout", FieldType::Duration(1, UNBOUNDED)),
    (
        "delivery",
        "blockTimeout",
        FieldType::Duration(1, UNBOUNDED),
    ),
    (
        "delivery",
        "finalTimeout",
        FieldType::Duration(1, UNBOUNDED),
    ),
    ("delivery", "idle", FieldType::Duration(0, UNBOUNDED)),
    ("delivery", "leaseMargin", FieldType::Duration(0, UNBOUNDED)),
    ("resolver", "nameservers", FieldType::Addresses),
    ("resolver", "exchangeNames", FieldType::Domains),
    ("resolver", "dnssec", FieldType::Word(DNSSEC)),
    ("resolver", "trustAnchors", FieldType::File),
    ("resolver", "insecureZones", FieldType::Domains),
    ("resolver", "mtaSts", FieldType::Flag),
    ("pickup", "url", FieldType::BaseUrl),
];

/// Returns the paths of the fields that `controlPlane.config` accepts, such as `raft.heartbeat`.
pub fn control_config_fields() -> Vec<String> {
    paths(CONTROL)
}

/// Returns the paths of the fields that `relay.config` accepts, such as `checks.hooks.url`.
pub fn relay_config_fields() -> Vec<String> {
    paths(RELAY)
}

fn paths(known: &[Field]) -> Vec<String> {
    let mut all = Vec::new();
    for (group, name, field_type) in known {
        let path = match *group {
            "" => (*name).to_owned(),
            group => format!("{group}.{name}"),
        };
        match field_type {
            FieldType::List(items) => {
                let inner = paths(items.fields).into_iter();
                all.extend(inner.map(|inner| format!("{path}.{inner}")));
            }
            _ => all.push(path),
        }
    }
    all
}

impl FieldType {
    fn check(self, value: &Value) -> Result<(), String> {
        match (self, value) {
            (Self::Addresses, Value::Array(all)) => addresses(all),
            (Self::Domains, Value::Array(all)) => domains(all),
            (Self::List(items), Value::Array(all)) => items.check(all),
            (Self::Words(words), Value::Array(all)) if !all.is_empty() => {
                all.iter().try_for_each(|one| Self::Word(words).check(one))
            }
            (Self::Command, Value::Array(all)) if !all.is_empty() => {
                let is_text = all.iter().all(Value::is_string);
                is_text.then_some(()).ok_or("put numbers in quotes".into())
            }
            (Self::File, Value::Object(_)) => FileReference::parse(value).map(drop),
            (_, Value::String(text)) => self.check_text(text),
            (Self::Text, Value::Number(_) | Value::Bool(_)) => Err("put it in quotes".to_owned()),
            (_, Value::Number(_) | Value::Bool(_)) => self.check_text(&value.to_string()),
            (Self::List(_) | Self::Words(_) | Self::Command, _) => self.check_text(""),
            _ => Err("takes one value: no list, no map, not null".to_owned()),
        }
    }

    fn check_text(self, text: &str) -> Result<(), String> {
        match self {
            Self::Flag => match text {
                "true" | "false" => Ok(()),
                _ => Err(format!("{text:?}: write true or false")),
            },
            Self::Number(min, max) => {
                // The programs reject numbers with leading zeros.
                let n = text.parse::<u64>().ok();
                let n = n.filter(|n| n.to_string() == text);
                let n = n.ok_or_else(|| format!("{text:?} is no whole number"))?;
                within(n, min, max, "")
            }
            Self::Duration(min, max) => {
                let span = text.parse::<ConfigSpan>()?.0;
                let ms = u64::try_from(span.as_millis()).unwrap_or(UNBOUNDED);
                within(ms, min, max, "ms")
            }
            Self::DurationOrOff(..) if text.parse::<ConfigSpan>()?.0.is_zero() => Ok(()),
            Self::DurationOrOff(min, max) => Self::Duration(min, max).check_text(text),
            Self::Size(min) => {
                let bytes = text.parse::<ByteSize>()?.0;
                within(bytes >> 10, min >> 10, UNBOUNDED, "KiB")
            }
            Self::File if text.starts_with('/') => Ok(()),
            Self::File => Err("write an absolute path, {secretKeyRef: {name, key}} or {configMapKeyRef: {name, key}}".to_owned()),
            Self::Word(words) if words.contains(&text) => Ok(()),
            Self::Word(words) => Err(format!("{text:?}: write {}", words.join(", "))),
            Self::Address if text.parse::<SocketAddr>().is_ok() => Ok(()),
            Self::Address => Err(format!("{text:?} is no address:port such as 0.0.0.0:8443")),
            Self::Addresses => Err("needs a list of address:port".to_owned()),
            Self::Domains => Err("needs a list of domain names".to_owned()),
            Self::Words(words) => Err(format!("needs a list out of {}", words.join(", "))),
            Self::Text if text.is_empty() => Err("must not be empty".to_owned()),
            Self::Text => Ok(()),
            Self::BaseUrl => text.parse::<BaseUrl>().map(drop),
            Self::Command => Err("needs a list: the program, then each argument".to_owned()),
            Self::List(_) => Err("needs a list".to_owned()),
        }
    }
}

fn within(n: u64, min: u64, max: u64, unit: &str) -> Result<(), String> {
    if (min..=max).contains(&n) {
        Ok(())
    } else if max == UNBOUNDED {
        Err(format!("must be at least {min}{unit}"))
    } else {
        Err(format!("must be {min}{unit} to {max}{unit}"))
    }
}

fn addresses(all: &[Value]) -> Result<(), String> {
    for value in all {
        let address = value.as_str().and_then(|s| s.parse::<SocketAddr>().ok());
        if address.is_none() {
            return Err(format!("{value} is no address:port such as 192.0.2.53:53"));
        }
    }
    Ok(())
}

fn domains(all: &[Value]) -> Result<(), String> {
    for value in all {
        let name = value.as_str().unwrap_or_default();
        DomainName::parse(name).map_err(|e| format!("{value}: {e}"))?;
    }
    Ok(())
}

/// Returns the field names of a section. For an empty `group`, returns the top-level fields and the
/// sections.
fn names(known: &[Field], group: &str) -> Vec<&'static str> {
    let fields = known.iter().filter(|(g, ..)| *g == group);
    let groups = known
        .iter()
        .filter(|(g, ..)| group.is_empty() && !g.is_empty());
    let mut all: Vec<&str> = fields.map(|(_, name, _)| *name).collect();
    all.extend(groups.map(|(g, ..)| *g));
    all.dedup();
    all
}

/// Returns why the program would reject this value for this field, or `None` if it is valid.
fn fault(known: &[Field], group: &str, name: &str, value: &Value) -> Option<String> {
    let found = known.iter().find(|(g, n, _)| *g == group && *n == name);
    if let Some((.., field_type)) = found {
        return field_type.check(value).err();
    }
    let inside = names(known, name).join(", ");
    if group.is_empty() && !name.is_empty() && !inside.is_empty() {
        return Some(format!("needs fields of its own: {inside}"));
    }
    let there_are = names(known, group).join(", ");
    Some(format!(
        "there is no such field, and no pod would start with it; there are {there_are}"
    ))
}

/// Returns each field that would keep the program from starting, with the reason.
pub(super) fn faults(known: &[Field], config: &BTreeMap<String, Value>) -> Vec<(String, String)> {
    let mut all = Vec::new();
    for (key, value) in config {
        match value {
            Value::Object(fields) if !key.is_empty() && !names(known, key).is_empty() => {
                for (name, value) in fields {
                    let why = fault(known, key, name, value);
                    all.extend(why.map(|why| (format!("{key}.{name}"), why)));
                }
            }
            _ => {
                let why = fault(known, "", key, value);
                all.extend(why.map(|why| (key.clone(), why)));
            }
        }
    }
    all.extend(elections(config));
    all.extend(traces(config));
    all.extend(volume_key(config));
    all.extend(lists::hook_names(config));
    all
}

/// Checks that the volumes' key has only one source.
fn volume_key(config: &BTreeMap<String, Value>) -> Option<(String, String)> {
    let section = config.get("encryption")?;
    section.get("keyFile").and(section.get("keyCommand"))?;
    let why = "excludes encryption.keyFile: give one of them";
    Some(("encryption.keyCommand".to_owned(), why.to_owned()))
}

/// Checks that `trace.retention` is at least `history.keep`, and that `trace.listen` comes with a
/// certificate and a key.
fn traces(config: &BTreeMap<String, Value>) -> Option<(String, String)> {
    let trace = config.get("trace")?;
    let span = |value: Option<&Value>| {
        let configured = value.and_then(Value::as_str);
        configured.and_then(|s| s.parse::<ConfigSpan>().ok())
    };
    let history = config
        .get("history")
        .and_then(|history| history.get("keep"));
    let history = span(history).map_or(Duration::from_secs(7 * 24 * 3600), |s| s.0);
    if span(trace.get("retention")).is_some_and(|kept| kept.0 < history) {
        let why = "must not be less than history.keep, which is 7d if it is not given";
        return Some(("trace.retention".to_owned(), why.to_owned()));
    }
    let listens = trace.get("listen").is_some();
    let mut files = ["certificate", "key"].into_iter();
    let wrong = files.find(|file| trace.get(*file).is_some() != listens)?;
    let why = "goes with trace.listen: give listen, certificate and key, or none of them";
    Some((format!("trace.{wrong}"), why.to_owned()))
}

/// Checks Raft's heartbeat and election timeouts against each other, using the defaults for those
/// not set.
fn elections(config: &BTreeMap<String, Value>) -> Option<(String, String)> {
    let raft = config.get("raft")?;
    let span = |name: &str, default: u64| {
        let configured = raft.get(name).and_then(Value::as_str);
        let configured = configured.and_then(|s| s.parse::<ConfigSpan>().ok());
        configured.map_or(Duration::from_millis(default), |s| s.0)
    };
    let (min, max) = (span("electionMin", 600), span("electionMax", 1200));
    let (field, why) = if min < span("heartbeat", 150) * 3 {
        ("raft.electionMin", "must be at least three heartbeats")
    } else if max <= min {
        ("raft.electionMax", "must be above raft.electionMin")
    } else {
        return None;
    };
    Some((field.to_owned(), why.to_owned()))
}

/// Whether `text` is a list of levels and `target=level` pairs, as in RUST_LOG. Span filters are
/// not accepted.
pub(super) fn is_log_filter(text: &str) -> bool {
    const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
    let is_level = |s: &str| LEVELS.iter().any(|l| l.eq_ignore_ascii_case(s));
    let is_target = |s: &str| {
        let named = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | ':' | '-');
        !s.is_empty() && s.chars().all(named)
    };
    let mut parts = text.split(',').filter(|p| !p.is_empty());
    parts.all(|part| match part.split_once('=') {
        Some((target, level)) => is_target(target) && is_level(level),
        None => is_target(part),
    })
}

/// Whether `url` is a usable OTLP endpoint.
pub(super) fn is_collector(url: &str) -> bool {
    let Some(("http" | "https", rest)) = url.split_once("://") else {
        return false;
    };
    let authority = rest.split('/').next().unwrap_or_default();
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port),
        _ => (authority, ""),
    };
    let is_name = |text: &str| !text.is_empty() && !text.contains([':', '[', ']']);
    let is_ipv6 = |text: &str| {
        let address = text.strip_prefix('[').and_then(|t| t.strip_suffix(']'));
        address.is_some_and(|a| a.parse::<std::net::Ipv6Addr>().is_ok())
    };
    let plain = |c: char| c.is_ascii_alphanumeric() || ".-_~%:[]/".contains(c);
    rest.chars().all(plain)
        && !authority.contains('%')
        && (is_name(host) || is_ipv6(host))
        && (port.is_empty() || port.parse::<u16>().is_ok())
}
