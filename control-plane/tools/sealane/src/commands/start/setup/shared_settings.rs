//! The settings that an administrator has added to a machine's configuration, and that another
//! machine of the cluster should have too, such as its hooks.
use super::{
    automation::CONTROL_FIELDS,
    plan::{CONFIG, RELAY_CONFIG},
};
use crate::local_config;
use anyhow::{Context, bail};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::path::Path;

/// The fields that describe one machine, or that `setup` and `join` write themselves.
const OWN_FIELDS: [&str; 14] = [
    "name",
    "hostname",
    "identity",
    "metricsListen",
    "listen",
    "advertise",
    "zone",
    "dataDir",
    "cluster",
    "encryption",
    "listeners",
    "certificate",
    "pickup",
    "controlPlane",
];

/// The other top-level fields of one configuration file.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Fields(Map<String, Value>);

impl Fields {
    pub(super) fn of(mut file: Map<String, Value>) -> Self {
        let is_as_written = |name: &str, value: &Value| CONTROL_FIELDS.contains(&name) && *value == Value::Bool(true);
        file.retain(|name, value| !OWN_FIELDS.contains(&name.as_str()) && !is_as_written(name, value));
        Self(file)
    }

    /// Reads a file that has only such fields.
    pub(super) fn read(file: &Path) -> anyhow::Result<Self> {
        let fields: Map<String, Value> = local_config::read(file)?;
        if let Some(name) = fields.keys().find(|name| OWN_FIELDS.contains(&name.as_str())) {
            bail!(
                "{}: setup writes `{name}` itself: leave it out, and change it in {RELAY_CONFIG} afterwards",
                file.display()
            );
        }
        Ok(Self(fields))
    }

    /// Adds `others`, which replace fields of the same name.
    pub(super) fn extend(&mut self, others: Self) {
        self.0.extend(others.0);
    }

    /// Adds a hook for the rspamd at `url`, which defers mail while it fails.
    pub(super) fn add_rspamd(&mut self, url: &str) -> anyhow::Result<()> {
        let hook = json!({
            "name": "rspamd", "protocol": "rspamd", "url": url, "edit": true, "onFailure": "tempfail", "timeout": "30s",
        });
        let checks = self.0.entry("checks").or_insert_with(|| json!({})).as_object_mut();
        let hooks = checks.and_then(|checks| checks.entry("hooks").or_insert_with(|| json!([])).as_array_mut());
        hooks.context("checks.hooks: is no list")?.push(hook);
        Ok(())
    }

    /// Lets a control plane keep the records for proofs, and those by which their messages are found, for this `time`.
    pub(super) fn keep_proofs(&mut self, time: &str) {
        self.0.insert("history".to_owned(), json!({ "keep": time }));
        self.0.insert("trace".to_owned(), json!({ "retention": time }));
    }

    /// Returns the fields as lines of a configuration file. The `switches` that are not among them come first, as `true`.
    pub(super) fn lines(&self, switches: &[&str]) -> String {
        let switches = switches.iter().filter(|name| !self.0.contains_key(**name));
        String::from_iter(switches.map(|name| format!("{name}: true\n"))) + &lines(&self.0)
    }
}

/// Returns `fields` as the lines of a configuration file. Every JSON value is YAML.
pub(super) fn lines(fields: &Map<String, Value>) -> String {
    fields.iter().map(|(name, value)| format!("{name}: {value}\n")).collect()
}

/// The shared fields of both configuration files.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SharedSettings {
    pub(super) control_plane: Fields,
    pub(super) relay_node: Fields,
}

impl SharedSettings {
    /// Reads those of this machine, which need not run a control-plane node.
    pub(super) fn read() -> anyhow::Result<Self> {
        let read = |file: &str| {
            if Path::new(file).exists() {
                local_config::read(Path::new(file)).map(Fields::of)
            } else {
                Ok(Fields::default())
            }
        };
        Ok(Self { control_plane: read(CONFIG)?, relay_node: read(RELAY_CONFIG)? })
    }

    pub(super) fn names(&self) -> Vec<&str> {
        let names = self.relay_node.0.keys().chain(self.control_plane.0.keys());
        names.map(String::as_str).collect()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn added_fields_keep_their_values_and_those_of_the_machine_are_left_out() {
        let added =
            "checks:\n  hooks:\n    - name: 'a: #b'\n      edit: true\n      timeout: 30s\nmaxMessageSize: 1000\n";
        let parse = |text: &str| sealane_yaml::parse::<Map<String, Value>>(text).unwrap();
        let file = parse(&format!("name: relay-node-1\nlisteners: {{ mx: x }}\n{added}"));
        assert_eq!(parse(&Fields::of(file).lines(&[])), parse(added));
    }
}
