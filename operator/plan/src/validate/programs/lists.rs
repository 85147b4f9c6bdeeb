//! The configuration fields that are lists of maps: `checks.hooks` and `login.issuers`.
use super::{Field, FieldType, fault};
use crate::validate::url;
use sealane_types::MilterAddress;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum length of a hook's name.
const MAX_HOOK_NAME_BYTES: usize = 40;

const ALGORITHMS: &[&str] = &[
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA",
];

/// The fields of each item of a list.
#[derive(Debug)]
pub(crate) struct Items {
    pub(super) fields: &'static [Field],
    required: &'static [&'static str],
    /// Checks the fields of an item together, after each has been found valid by itself.
    fault: fn(&Value) -> Option<String>,
}

pub(super) const HOOKS: Items = Items {
    fields: &[
        ("", "name", FieldType::Text),
        (
            "",
            "protocol",
            FieldType::Word(&["rspamd", "json", "milter"]),
        ),
        // Its form depends on the protocol: see `hook_fault`.
        ("", "url", FieldType::Text),
        (
            "",
            "send",
            FieldType::Word(&["envelope", "header", "content"]),
        ),
        ("", "timeout", FieldType::Duration(1, 60_000)),
        ("", "onFailure", FieldType::Word(&["accept", "tempfail"])),
        ("", "submissions", FieldType::Flag),
        ("", "mx", FieldType::Flag),
        ("", "edit", FieldType::Flag),
    ],
    required: &["name", "protocol", "url"],
    fault: hook_fault,
};

pub(super) const ISSUERS: Items = Items {
    fields: &[
        ("", "issuer", FieldType::Text),
        ("", "audience", FieldType::Text),
        ("", "keys", FieldType::File),
        ("", "algorithms", FieldType::Words(ALGORITHMS)),
        ("", "claim", FieldType::Text),
    ],
    required: &["issuer", "audience", "keys"],
    fault: |_| None,
};

impl Items {
    /// Checks all items. The error counts them from 1.
    pub(super) fn check(&self, items: &[Value]) -> Result<(), String> {
        for (n, item) in (1..).zip(items) {
            if let Some(name) = self.required.iter().find(|name| item.get(name).is_none()) {
                return Err(format!("item {n}: {name}: is missing"));
            }
            for (name, value) in item.as_object().into_iter().flatten() {
                if let Some(why) = fault(self.fields, "", name, value) {
                    return Err(format!("item {n}: {name}: {why}"));
                }
            }
            if let Some(why) = (self.fault)(item) {
                return Err(format!("item {n}: {why}"));
            }
        }
        Ok(())
    }
}

fn hook_fault(hook: &Value) -> Option<String> {
    let url = hook["url"].as_str().unwrap_or_default();
    let why = if hook["protocol"] == "milter" {
        url.parse::<MilterAddress>().err()
    } else {
        url::port(url).err()
    };
    // A flag may also be written as a string.
    let is = |name: &str, flag: bool| {
        let written = hook[name].as_str().and_then(|text| text.parse().ok());
        hook[name].as_bool().or(written) == Some(flag)
    };
    let checks_nothing = is("mx", false) && !is("submissions", true);
    why.map(|why| format!("url: {why}")).or_else(|| {
        let why = "mx: the hook would check no mail: set submissions: true, or remove it";
        checks_nothing.then(|| why.to_owned())
    })
}

/// Checks that the hooks' names are well formed and distinct.
pub(super) fn hook_names(config: &BTreeMap<String, Value>) -> Option<(String, String)> {
    let hooks = config.get("checks")?.get("hooks")?.as_array()?;
    let mut names = hooks.iter().filter_map(|hook| hook.get("name")?.as_str());
    let mut seen = BTreeSet::new();
    let why = names.find_map(|name| {
        let of_name = |c: char| c.is_ascii_alphanumeric() || c == '-';
        if name.len() > MAX_HOOK_NAME_BYTES || !name.chars().all(of_name) {
            Some(format!(
                "{name:?}: write 1 to {MAX_HOOK_NAME_BYTES} letters, digits and hyphens"
            ))
        } else if !seen.insert(name.to_ascii_lowercase()) {
            Some(format!("two hooks have the name {name:?}"))
        } else {
            None
        }
    })?;
    Some(("checks.hooks".to_owned(), why))
}
