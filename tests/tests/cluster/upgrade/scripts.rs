//! What a script sees of `sealane`: exit codes, and the names and types of JSON fields.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::ports;
use serde_json::Value;

use super::{Build, NODES, RELAYS, SavedEvidence};

/// Command lines with their exit codes. [`run`] replaces the words in capitals.
const COMMANDS: &[(&str, i32)] = &[
    ("cluster status", 0),
    ("cluster status --control NOBODY", 69),
    ("cluster no-such-command", 2),
    ("node list", 0),
    ("node remove 999", 1),
    ("doctor --no-dns --control-plane NODE --relay-node RELAY", 0),
    ("queue hold QUEUED --reason script", 0),
    ("queue summary", 0),
    ("queue list", 0),
    ("queue show QUEUED", 0),
    ("queue show DELIVERED", 1),
    ("queue headers QUEUED", 0),
    ("queue retry QUEUED", 0),
    ("message show DELIVERED", 0),
    ("message proof DELIVERED --to page.html", 0),
    ("policy lint POLICY", 0),
    ("policy lint wrong.yaml", 64),
    ("policy apply -f POLICY", 0),
    ("policy get", 0),
    ("policy history", 0),
    ("policy show 1", 0),
    ("policy explain --from a@a.example --to b@served.example", 0),
    ("policy explain --from a@a.example --to b@b.example", 0),
    ("trace keys", 0),
    ("trace show DELIVERED", 0),
    ("trace verify LETTER --keys KEYS --proof PROOF", 0),
    ("trace verify POLICY --keys KEYS", 2),
    ("trace verify missing.eml --keys KEYS", 64),
    ("certified list", 0),
    ("tls report", 0),
    ("tls refused", 0),
    ("audit", 0),
    ("backup create --to backup", 0),
    ("backup create --to backup", 1),
    ("backup inspect backup", 0),
    ("pki init --cluster other --dir pki", 0),
    ("pki issue --role viewer --name ann --dir pki", 0),
];

/// The JSON fields that each of [`COMMANDS`] printed, such as `.nodes[].name: string`.
pub(super) struct Fields(Vec<BTreeSet<String>>);

/// Adds `path` and all paths below it. A field that is `null` may later have any type.
fn add_fields(path: &str, value: &Value, fields: &mut BTreeSet<String>) {
    fields.insert(path.to_owned());
    let json_type = match value {
        Value::Null => return,
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            for item in items {
                add_fields(&format!("{path}[]"), item, fields);
            }
            "array"
        }
        Value::Object(members) => {
            for (name, member) in members {
                add_fields(&format!("{path}.{name}"), member, fields);
            }
            "object"
        }
    };
    fields.insert(format!("{path}: {json_type}"));
}

/// Runs all [`COMMANDS`] with this build's `sealane`, and checks their exit codes.
pub(super) fn run(
    cluster: &Cluster,
    build: Build,
    delivered: &SavedEvidence,
    queued: &str,
) -> Result<Fields> {
    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("wrong.yaml"), "kind: Nonsense\n")?;
    let nobody = ports::free()?.to_string();
    let (mut all, mut faults) = (Vec::new(), Vec::new());
    for (line, code) in COMMANDS {
        let mut command = build.admin(cluster)?;
        for word in line.split(' ') {
            match word {
                "NOBODY" => command.arg(&nobody),
                "NODE" => command.arg(cluster.layout.config(NODES[0])),
                "RELAY" => command.arg(cluster.layout.config(RELAYS[0])),
                "POLICY" => command.arg(cluster.layout.config("policy")),
                "QUEUED" => command.arg(queued),
                "DELIVERED" => command.arg(&delivered.id),
                "LETTER" => command.arg(&delivered.letter),
                "KEYS" => command.arg(&delivered.keys),
                "PROOF" => command.arg(&delivered.proof),
                word => command.arg(word),
            };
        }
        let output = command.current_dir(folder.path()).output()?;
        if output.status.code() != Some(*code) {
            let printed = [&output.stderr[..], &output.stdout].concat();
            let (status, printed) = (output.status, String::from_utf8_lossy(&printed));
            faults.push(format!("`{line}` ended with {status}: {printed}"));
        }
        let mut fields = BTreeSet::new();
        if let Ok(value) = serde_json::from_slice(&output.stdout) {
            add_fields("", &value, &mut fields);
        }
        all.push(fields);
    }
    let faults = faults.join("\n");
    ensure!(faults.is_empty(), "the {build:?} sealane:\n{faults}");
    let count: usize = all.iter().map(BTreeSet::len).sum();
    println!("the {build:?} sealane printed {count} field names and types");
    ensure!(count > COMMANDS.len(), "vacuous: hardly any output is JSON");
    Ok(Fields(all))
}

/// Checks that every command has printed at least the `expected` fields.
pub(super) fn check(expected: &Fields, found: &Fields) -> Result<()> {
    let mut faults = Vec::new();
    for (((line, _), expected), found) in COMMANDS.iter().zip(&expected.0).zip(&found.0) {
        let missing = expected.difference(found);
        faults.extend(missing.map(|field| format!("`{line}` lacks {field}")));
    }
    ensure!(faults.is_empty(), "{faults:#?}");
    Ok(())
}

#[test]
fn a_field_may_be_added_but_neither_removed_nor_given_another_type() -> Result<()> {
    let fields = |json: &str| {
        let mut fields = BTreeSet::new();
        add_fields("", &serde_json::from_str(json)?, &mut fields);
        anyhow::Ok(Fields(vec![fields]))
    };
    let old = fields(r#"{"a": [{"b": 1}], "c": null}"#)?;
    check(&old, &fields(r#"{"a": [{"b": 2, "d": 3}], "c": "x"}"#)?)?;
    for broken in [r#"{"a": [{"b": "1"}], "c": null}"#, r#"{"a": [{"b": 1}]}"#] {
        ensure!(check(&old, &fields(broken)?).is_err(), "{broken}");
    }
    Ok(())
}
