//! Validates `relay.config`, `controlPlane.config` and `console.config` with the programs' own types.
//! One invalid field would keep all pods from starting.
use super::Errors;
use crate::{build::yaml, file_reference::FileReference};
use sealane_config::Config;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The path that stands for every [`FileReference`] while a configuration is validated.
const MOUNTED: &str = "/mounted";
/// The section whose fields require each other, so that neither can be parsed alone.
const KEY_PAIR_SECTION: &str = "clientCertificate";
const FILE_FORMS: &str = "write an absolute path, {secretKeyRef: {name, key}} or {configMapKeyRef: {name, key}}";

/// Returns the fields of a relay node that the operator sets, each with a valid value.
pub(crate) fn relay_owned() -> Value {
    json!({
        "name": "a", "hostname": "a.example", "listeners": { "mx": "0.0.0.0:25" },
        "certificate": key_pair(), "identity": identity(), "controlPlane": ["a:1"],
        "bodyBudget": "8MiB", "drainTimeout": "1s", "metricsListen": null, "telemetry": {},
    })
}

/// Like [`relay_owned`], for a control-plane node.
pub(crate) fn control_owned() -> Value {
    json!({
        "name": "a", "listen": "0.0.0.0:1", "advertise": "a:1", "zone": "a", "dataDir": "/a",
        "identity": identity(), "cluster": { "bootstrap": true }, "hostname": "a.example",
        "metricsListen": null, "telemetry": {},
    })
}

/// Like [`relay_owned`], for the console.
pub(super) fn console_owned() -> Value {
    json!({
        "url": "https://a.example", "listen": "0.0.0.0:1", "certificate": key_pair(),
        "controlPlane": ["a:1"], "identity": identity(), "metricsListen": null, "telemetry": {},
        "oidc": { "issuer": "https://a.example", "clientId": "a" },
        "roles": [{ "group": "a", "role": "viewer" }],
    })
}

fn key_pair() -> Value {
    json!({ "certificate": "/a", "key": "/a" })
}

fn identity() -> Value {
    json!({ "certificate": "/a", "key": "/a", "ca": "/a" })
}

/// Validates the extra configuration `config` of a program, which is at `field` of the spec.
///
/// The parser stops at the first error and names only its key, so each field is first parsed alone.
pub(super) fn check<T: Config>(e: &mut Errors, field: &str, config: &BTreeMap<String, Value>, owned: &Value) {
    let before = e.0.len();
    let mut refuse = |path: &str, why: &str| e.check(false, &format!("{field}.{path}"), why);
    for (key, value) in config {
        let is_divisible = key != KEY_PAIR_SECTION && !is_reference(value);
        let alone: Vec<(String, Value)> = match value {
            _ if owned.get(key).is_some() => {
                let why = "is set by the operator, from other fields of the RelayCluster: remove it here";
                refuse(key, why);
                continue;
            }
            Value::Object(section) if !section.is_empty() && is_divisible => {
                section.iter().map(|(name, value)| (format!("{key}.{name}"), json!({ name: value }))).collect()
            }
            _ => vec![(key.clone(), value.clone())],
        };
        for (path, value) in alone {
            if let Err(why) = parse::<T>(owned, [(key.clone(), value)], &path) {
                refuse(&path, &why);
            }
        }
    }
    if e.0.len() == before {
        match parse::<T>(owned, config.clone(), "").map(|whole| whole.validate()) {
            Ok(Ok(())) => {}
            Ok(Err(wrong)) => e.check(false, &format!("{field}.{}", wrong.field), wrong.reason),
            Err(why) => e.check(false, field, why),
        }
    }
}

/// Parses `fields` together with the `owned` ones, from the YAML that a pod would get. The error names
/// the wrong key unless `path` ends with it.
fn parse<T: Config>(owned: &Value, fields: impl IntoIterator<Item = (String, Value)>, path: &str) -> Result<T, String> {
    let mut all: Map<_, _> = fields.into_iter().collect();
    let mut references = 0;
    for value in all.values_mut() {
        references += replace_references(value)?;
    }
    all.extend(owned.as_object().into_iter().flatten().map(|(k, v)| (k.clone(), v.clone())));
    let parsed: T = sealane_yaml::parse(&yaml(&all)).map_err(|e| match &e.field {
        Some(key) if path.ends_with(key) => e.reason.clone(),
        _ => e.to_string(),
    })?;
    let files = parsed.files();
    if files.iter().any(|file| file.is_relative()) {
        return Err(FILE_FORMS.to_owned());
    }
    if files.iter().filter(|file| file.as_os_str() == MOUNTED).count() < references {
        return Err("only a file can come from a Secret or a ConfigMap".to_owned());
    }
    Ok(parsed)
}

/// Whether a value is meant as a [`FileReference`]. No field of a program ends like its key.
fn is_reference(value: &Value) -> bool {
    let fields = value.as_object();
    fields.is_some_and(|fields| fields.keys().any(|key| key.ends_with("Ref")))
}

/// Replaces each reference with [`MOUNTED`], and returns their number.
fn replace_references(value: &mut Value) -> Result<usize, String> {
    if is_reference(value) {
        FileReference::parse(value)?;
        *value = json!(MOUNTED);
        return Ok(1);
    }
    match value {
        Value::Object(fields) => fields.values_mut().map(replace_references).sum(),
        Value::Array(items) => items.iter_mut().map(replace_references).sum(),
        _ => Ok(0),
    }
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
