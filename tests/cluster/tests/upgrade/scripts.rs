//! What a script sees of `sealane`: exit codes and JSON.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::{ports, tools};
use serde_json::{Value, json};

use super::{Build, NODES, RELAYS, SavedEvidence};

/// A result that differs on purpose: the command, the JSON path or `exit code`, and the reason.
type Correction = (&'static str, &'static str, &'static str);

/// The corrections, each under the first cluster version that is tested and has them.
const CORRECTED: &[(u64, &[Correction])] = &[(17, CORRECTED_IN_17), (18, CORRECTED_IN_18), (19, CORRECTED_IN_19)];

const CORRECTED_IN_19: &[Correction] = &[
    ("backup", ".software = ", "It is the package version of the program that wrote the backup."),
    ("policy explain", ".tlsLifetime = ", "Mail for a served domain waits for its whole lifetime."),
    ("policy schema", ".tlsLifetime.description = ", "The description says so."),
    ("policy schema", ".defaultDomain.description = ", "It says that a host without a dot is replaced too."),
    ("policy schema", ".events.description = ", "It names the event `braked`."),
    ("import postfix", "If cron or PHP send mail", "The step describes `rewriteSenders`, which `setup` now writes."),
];

const CORRECTED_IN_18: &[Correction] = &[
    (
        "policy schema",
        ".description = ",
        "Descriptions are the text of the reference, and decide nothing about a document.",
    ),
    ("import postfix", "A bare CR, a NUL", "A bare CR in a submission is repaired."),
    (
        "import postfix",
        ".note = \"Only the aliases of mx.example.org",
        "For the machine's own name, the advice also offers an alias for root.",
    ),
    ("import postfix", "Postfix delivers its mail itself", "The verdict repeats that advice."),
];

const CORRECTED_IN_17: &[Correction] = &[
    ("policy schema", "DirectoryTls", "It shares one definition with the other kinds, which takes all that it took."),
    ("policy schema", "WebhookTls", "The same holds for a Webhook."),
    ("policy schema", ".oneOf[Directory].required[3]", "A Directory that is not an LDAP server needs no `schema`."),
    ("policy schema", ".oneOf[Directory].required[4]", "It needs no `base` either."),
    ("policy schema", ".properties.schema.$ref", "The optional `schema` has the same type, inside `anyOf`."),
    (
        "import postfix",
        " = ",
        "It writes the settings that make Sealane act as Postfix does, and reports what differs.",
    ),
    ("--encrypt", "].records = ", "An encrypted backup has all records."),
    ("backup rotate", "].records = ", "Its backups are encrypted."),
    ("doctor", "replicas of each group", "The text goes on to say how many nodes may fail."),
    ("doctor", "0:.level = ", "It warns of relays that do not validate DNSSEC, as those of the tests do not."),
];

/// Makes the files that the commands read.
const FILES: &str = "
echo 'kind: Nonsense' > wrong.yaml
echo 'a passphrase that is long enough' > passphrase
mkdir postfix
printf 'myhostname = mx.example.org\nrelay_domains = example.org\n' > postfix/main.cf
openssl req -x509 -newkey rsa:2048 -nodes -keyout smime.key -out smime.crt -subj /CN=a \
  -addext subjectAltName=email:a@a.example -addext basicConstraints=CA:false
cat smime.crt smime.key > smime.pem
printf 'Content-Type: text/plain\r\n\r\ntext\r\n' |
  openssl cms -sign -signer smime.pem -from a@a.example -out signed.eml
cat > more.yaml <<END
{ kind: Submitter, name: shop, networks: 192.0.2.1, senders: '@shop.example', suppress: true }
---
{ kind: DkimKey, name: shop.example, keys: [{ selector: a, algorithm: ed25519 }] }
---
{ kind: Destination, name: routed.example, route: '127.0.0.1:1' }
---
{ kind: Webhook, name: app, url: 'https://127.0.0.1:1/', submitters: shop, secret: whsec_$(printf %044d 0) }
END
";

/// Returns the command lines that a build of this cluster version understands.
fn lines(version: u64) -> impl Iterator<Item = &'static str> {
    let all = include_str!("commands.txt").lines().filter(|line| !line.starts_with('#'));
    all.filter_map(move |line| {
        let marked = line.split_once(": ");
        match marked.and_then(|(since, rest)| Some((since.parse::<u64>().ok()?, rest))) {
            Some((since, rest)) => (since <= version).then_some(rest),
            None => Some(line),
        }
    })
}

/// What one command line has given.
struct Outcome {
    line: String,
    /// The exit code, and the JSON paths with their types, such as `.nodes[].name: string`.
    shape: BTreeSet<String>,
    /// The JSON paths with their values, such as `.nodes[0].name = "a"`.
    values: BTreeSet<String>,
}

impl Outcome {
    fn new(line: String, code: Option<i32>, stdout: &[u8]) -> Self {
        let mut outcome =
            Self { line, shape: BTreeSet::from([format!("exit code {code:?}")]), values: BTreeSet::new() };
        let printed = serde_json::Deserializer::from_slice(stdout).into_iter();
        for (n, value) in printed.map_while(Result::ok).enumerate() {
            outcome.add("", &format!("{n}:"), &value);
        }
        outcome
    }

    /// Adds a value and all below it. A field that is `null` may later have any type.
    fn add(&mut self, path: &str, indexed: &str, value: &Value) {
        self.shape.insert(path.to_owned());
        let json_type = match value {
            Value::Null => return,
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(items) => {
                for (n, item) in items.iter().enumerate() {
                    let index = unordered_name(path, item).map_or(n.to_string(), str::to_owned);
                    self.add(&format!("{path}[]"), &format!("{indexed}[{index}]"), item);
                }
                "array"
            }
            Value::Object(members) => {
                for (name, member) in members {
                    self.add(&format!("{path}.{name}"), &format!("{indexed}.{name}"), member);
                }
                "object"
            }
        };
        self.shape.insert(format!("{path}: {json_type}"));
        if !value.is_array() && !value.is_object() && !value.as_str().is_some_and(is_free_space) {
            self.values.insert(format!("{indexed} = {value}"));
        }
    }
}

/// Whether `text` is one in which `doctor` gives free disk space. Other programs write to the same disk, so two runs
/// may agree on it by chance.
fn is_free_space(text: &str) -> bool {
    text.ends_with("B free") || text.contains("B above the reserve")
}

/// Returns the name of an `item` of the array at `path`, if its position means nothing. That holds for a JSON Schema's
/// choices, and for trace keys: each run retires one, and the retired ones are sorted by their random IDs.
fn unordered_name<'a>(path: &str, item: &'a Value) -> Option<&'a str> {
    match path.rsplit('.').next()? {
        "enum" => item.as_str(),
        "oneOf" => item["properties"]["kind"]["const"].as_str(),
        "keys" if item["kind"] == "trace" => item["id"].as_str(),
        _ => None,
    }
}

/// The outcomes of all command lines, each as it stands, and with no node that answers.
pub(super) struct Outcomes {
    all: Vec<Outcome>,
    /// The cluster version of the old build.
    old_version: u64,
}

/// Runs all command lines with this build's `sealane`.
pub(super) fn run(
    cluster: &Cluster,
    build: Build,
    old_version: u64,
    delivered: &SavedEvidence,
    queued: &str,
) -> Result<Outcomes> {
    let folder = tempfile::tempdir()?;
    tools::run(Command::new("sh").args(["-ec", FILES]).current_dir(&folder))?;
    let nobody = ports::free()?.to_string();
    let mut all = Vec::new();
    let lines = || lines(old_version);
    let unreachable = lines().map(|line| format!("--control NOBODY {line}"));
    for line in lines().map(str::to_owned).chain(unreachable) {
        let (arguments, file) = line.split_once(" > ").unwrap_or((&line, "output"));
        let mut command = build.admin(cluster)?;
        for word in arguments.split(' ') {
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
        command.env("XDG_CONFIG_HOME", folder.path());
        command.env("EDITOR", "true").env_remove("VISUAL");
        let output = command.current_dir(&folder).stdin(Stdio::null()).output()?;
        fs::write(folder.path().join(file), &output.stdout)?;
        all.push(Outcome::new(line, output.status.code(), &output.stdout));
    }
    let successes = all.iter().filter(|o| o.shape.contains("exit code Some(0)")).count();
    let values: usize = all.iter().map(|o| o.values.len()).sum();
    println!("the {build:?} sealane: {} lines, {successes} succeed, {values} values", all.len());
    ensure!(successes > lines().count() / 2, "vacuous: most commands fail");
    Ok(Outcomes { all, old_version })
}

/// Returns what two runs of the old build agree on, and `found` lacks. `part` selects the shape or the
/// values. What changes by itself, such as a time or a counter, thus does not count.
fn differences(
    [before, after]: [&Outcomes; 2],
    found: &Outcomes,
    part: fn(&Outcome) -> &BTreeSet<String>,
) -> Vec<String> {
    let mut all = Vec::new();
    let newer = CORRECTED.iter().filter(|(since, _)| *since > found.old_version);
    let corrections: Vec<&Correction> = newer.flat_map(|(_, list)| *list).collect();
    for ((before, after), found) in before.all.iter().zip(&after.all).zip(&found.all) {
        let line = &found.line;
        let is_corrected =
            |item: &str| corrections.iter().any(|(command, path, _)| line.contains(command) && item.contains(path));
        let lost = part(before).intersection(part(after));
        let lost = lost.filter(|item| !part(found).contains(*item) && !is_corrected(item));
        all.extend(lost.map(|item| format!("`{line}` lacks {item}")));
    }
    all
}

/// Returns the exit codes, fields and types of the `old` runs that `found` lacks.
pub(super) fn lost_shapes(old: [&Outcomes; 2], found: &Outcomes) -> Vec<String> {
    differences(old, found, |outcome| &outcome.shape)
}

/// Like [`lost_shapes`], and also the values, for a run between the `old` ones on the same cluster.
pub(super) fn lost_results(old: [&Outcomes; 2], found: &Outcomes) -> Vec<String> {
    let values = differences(old, found, |outcome| &outcome.values);
    [lost_shapes(old, found), values].concat()
}

/// Removes the differences of the commands that read a backup. A backup has the cluster version of its
/// cluster, and an old build refuses that of an upgraded one, because it might restore only a part.
pub(super) fn except_reading_backups(mut lost: Vec<String>) -> Vec<String> {
    let readers = ["backup inspect backup`", "NOBODY restore backup --yes`"];
    lost.retain(|item| !readers.iter().any(|line| item.contains(line)));
    lost
}

/// Checks that every command of `program` below `path` has a line.
pub(super) fn check_coverage(program: &Path, version: u64, path: &[&str]) -> Result<()> {
    let help = tools::run(Command::new(program).args(path).arg("-h"))?;
    let help = String::from_utf8(help.stdout)?;
    // The commands follow the usage, under one heading or in groups.
    let listed = help
        .lines()
        .skip_while(|line| !line.starts_with("Usage:"))
        .take_while(|line| !matches!(*line, "Arguments:" | "Options:"));
    for name in listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next()) {
        if !matches!(name, "" | "help") {
            check_coverage(program, version, &[path, &[name]].concat())?;
        }
    }
    let command = path.join(" ");
    ensure!(lines(version).any(|line| line.starts_with(&command)), "commands.txt lacks `{command}`");
    Ok(())
}

#[test]
fn a_field_may_be_added_but_no_steady_result_may_change() {
    let run = |code, json: &str| Outcomes {
        all: vec![Outcome::new("a".into(), Some(code), json.as_bytes())],
        old_version: 17,
    };
    let before = run(0, r#"{"a": [{"b": 1}], "c": null, "time": 1}"#);
    let after = run(0, r#"{"a": [{"b": 1}], "c": null, "time": 3}"#);
    for (code, json, is_kept) in [
        (0, r#"{"a": [{"b": 1, "d": 3}], "c": "x", "time": 2}"#, true),
        (1, r#"{"a": [{"b": 1}], "c": null, "time": 2}"#, false),
        (0, r#"{"a": [{"b": 2}], "c": null, "time": 2}"#, false),
        (0, r#"{"a": [{"b": 1}], "c": null, "time": "2"}"#, false),
        (0, r#"{"a": [{"b": 1}], "time": 2}"#, false),
    ] {
        let lost = lost_results([&before, &after], &run(code, json));
        assert_eq!(lost.is_empty(), is_kept, "{json}: {lost:?}");
    }
    let choices = run(0, r#"{"enum": ["a", "b"]}"#);
    let lost = |json| lost_results([&choices, &choices], &run(0, json)).len();
    assert_eq!(lost(r#"{"enum": ["a", "new", "b"]}"#), 0);
    assert_eq!(lost(r#"{"enum": ["a", "new"]}"#), 1);
}

#[test]
fn a_trace_key_is_found_by_its_id_and_not_by_its_position() {
    let run = |ids: &[&str]| {
        let keys: Vec<_> = ids.iter().map(|id| json!({ "kind": "trace", "id": id })).collect();
        let printed = json!({ "keys": keys }).to_string();
        Outcomes { all: vec![Outcome::new("keys list".into(), Some(0), printed.as_bytes())], old_version: 18 }
    };
    let old = [&run(&["c", "b"]), &run(&["a", "b", "c", "d"])];
    assert!(lost_results(old, &run(&["b", "c", "a"])).is_empty());
    assert!(!lost_results(old, &run(&["c", "a"])).is_empty());
}

#[test]
fn the_free_disk_space_of_a_finding_is_not_compared() {
    let values = |json: &str| Outcome::new("doctor".into(), Some(0), json.as_bytes()).values;
    assert!(values(r#"["/data: 80.1 GiB free", "a: 79.6 GiB above the reserve; it has stored no mail"]"#).is_empty());
    assert_eq!(values(r#"["a: none above the reserve"]"#).len(), 1);
}
