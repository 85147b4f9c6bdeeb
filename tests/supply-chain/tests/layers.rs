//! Enforces the rules of ARCHITECTURE.md and proto/README.md on which crate may use which.
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use serde::Deserialize;

/// Crates that only make decisions. They link no network library and no database.
const PURE: &[&str] = &[
    "sealane-types",
    "sealane-message",
    "sealane-mutants",
    "sealane-records",
    "sealane-yaml",
    "sealane-config",
    "sealane-policy",
    "sealane-quota",
    "sealane-evidence",
    "sealane-wording",
    "sealane-smtp",
    "sealane-sasl",
    "sealane-sigv4",
    "sealane-seven-bit",
    "sealane-ses",
    "sealane-tls-policy",
    "sealane-content",
    "sealane-dkim",
    "sealane-volume-key",
    "sealane-reports",
    "sealane-pickup-view",
    "sealane-state-machine",
    "sealane-scheduler",
    "sealane-search",
    "sealane-dsn",
    "sealane-webhook",
    "sealane-dns-records",
    "sealane-backup",
    "sealane-postfix-import",
    "sealane-crd",
    "sealane-plan",
];

/// Libraries that perform I/O, or that link one which does.
const DRIVERS: &[&str] = &[
    "sealane-wire",
    "sealane-runtime",
    "sealane-next-hop",
    "sealane-unbound",
    "sealane-mail-checks",
    "sealane-directory",
    "sealane-client",
    "sealane-cluster-admin",
    "sealane-store",
    "sealane-backup-file",
    "sealane-admin-client",
    "sealane-doctor",
    "sealane-policy-check",
    "sealane-proof",
    "sealane-console",
    "sealane-sendmail",
];

const PROGRAMS: &[&str] = &["relay-node", "control-plane", "sealane", "sealane-local", "operator"];

const TESTS: &[&str] = &[
    "sealane-test-kit",
    "sealane-tests",
    "sealane-supply-chain-tests",
    "sealane-kubernetes-tests",
    "sealane-bench",
    "sealane-chaos",
    "sealane-sim",
    "sealane-powerloss",
    "sealane-fuzz",
];

/// Libraries that no pure crate may link.
const IMPURE: &[&str] = &["tokio", "tonic", "hyper", "rocksdb", "openraft"];

/// Libraries that only the listed crates may depend on directly.
const OWNED: &[(&str, &[&str])] = &[
    ("openraft", &["control-plane"]),
    // The tests use it to validate the power-loss checker, and to compare the data of replicas.
    ("rocksdb", &["sealane-store", "sealane-tests"]),
];

#[derive(Deserialize)]
struct Workspace {
    packages: Vec<Member>,
}

#[derive(Deserialize)]
struct Member {
    name: String,
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

impl Member {
    /// Returns the top-level folder that contains the crate.
    fn folder(&self) -> String {
        let root = super::root().canonicalize().unwrap();
        let manifest = self.manifest_path.canonicalize().unwrap();
        let folder = manifest.strip_prefix(root).unwrap().iter().next().unwrap();
        folder.to_str().unwrap().to_owned()
    }
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    /// `dev` or `build`, or `None` for a normal dependency.
    kind: Option<String>,
}

/// Runs Cargo in this workspace, and returns its output.
pub(super) fn cargo(arguments: &[&str]) -> String {
    let output =
        Command::new(env!("CARGO")).args(arguments).arg("--locked").current_dir(super::root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn members() -> Vec<Member> {
    let answer = cargo(&["metadata", "--no-deps", "--format-version", "1"]);
    let workspace: Workspace = serde_json::from_str(&answer).unwrap();
    workspace.packages
}

/// Returns our crates that have any kind of direct dependency on `library`.
fn direct_users(library: &str) -> BTreeSet<String> {
    members()
        .into_iter()
        .filter(|member| member.dependencies.iter().any(|d| d.name == library))
        .map(|member| member.name)
        .collect()
}

/// Returns the names of our crates that `name` links, directly or through others.
fn linked_by(name: &str, members: &[Member]) -> BTreeSet<String> {
    let mut linked = BTreeSet::new();
    let mut pending = vec![name];
    while let Some(next) = pending.pop() {
        let Some(member) = members.iter().find(|member| member.name == next) else {
            continue;
        };
        if linked.insert(member.name.clone()) {
            let normal = member.dependencies.iter().filter(|d| d.kind.is_none());
            pending.extend(normal.map(|d| d.name.as_str()));
        }
    }
    linked
}

/// Returns the dependency paths from `crates` to an impure library, such as "sealane-wire > tonic".
/// A path that several crates share is reported for the first one only.
///
/// This uses `cargo tree`, because `cargo metadata` unifies the features of the whole workspace, so
/// kube would always have its client.
fn impure_paths(crates: &[&str]) -> Vec<String> {
    let mut arguments = vec!["tree", "--edges", "normal,no-proc-macro"];
    arguments.extend(["--prefix", "depth", "--format", " {p}"]);
    for name in crates {
        arguments.extend(["--package", name]);
    }
    let tree = cargo(&arguments);
    let mut found = Vec::new();
    let mut path: Vec<&str> = Vec::new();
    // Such as "2 tokio v1.48.0 (*)". An empty line is between the crates.
    for line in tree.lines().filter(|line| !line.is_empty()) {
        let mut words = line.split(' ');
        let depth: usize = words.next().unwrap().parse().unwrap();
        let name = words.next().unwrap();
        path.truncate(depth);
        let is_out = path.iter().any(|passed| IMPURE.contains(passed));
        path.push(name);
        if !is_out && IMPURE.contains(&name) {
            found.push(path.join(" > "));
        }
    }
    found
}

#[test]
fn every_crate_has_a_layer() {
    let layers = [PURE, DRIVERS, PROGRAMS, TESTS].concat();
    let known: BTreeSet<String> = layers.into_iter().map(str::to_owned).collect();
    let members: BTreeSet<String> = members().into_iter().map(|member| member.name).collect();
    assert_eq!(members, known, "every crate must be listed in one layer");
}

#[test]
fn pure_crates_link_no_network_and_no_database() {
    let paths = impure_paths(PURE);
    assert!(paths.is_empty(), "pure crates must not link {IMPURE:?}:\n{}", paths.join("\n"));
    // The check must notice a crate that does link one.
    assert!(impure_paths(&["sealane-wire"]).contains(&"sealane-wire > tonic".to_owned()));
}

/// The comment on `profile.dev.package` in Cargo.toml gives the reason.
#[test]
fn nodes_link_no_unoptimised_crate() {
    let manifest = std::fs::read_to_string(super::root().join("Cargo.toml")).unwrap();
    let manifest: serde_json::Value = basic_toml::from_str(&manifest).unwrap();
    let overrides = manifest["profile"]["dev"]["package"].as_object().unwrap();
    let unoptimised: BTreeSet<&str> =
        overrides.iter().filter(|(_, o)| o["opt-level"] == 0).map(|(name, _)| name.as_str()).collect();
    assert!(unoptimised.contains("sealane"), "{unoptimised:?}");

    let tree = cargo(&[
        "tree",
        "--edges=normal,no-proc-macro",
        "--prefix=none",
        "--package=control-plane",
        "--package=relay-node",
    ]);
    let linked = tree.lines().filter_map(|line| line.split(' ').next());
    let found: BTreeSet<&str> = linked.filter(|name| unoptimised.contains(name)).collect();
    assert!(found.is_empty(), "the nodes link {found:?}");
}

#[test]
fn only_tests_import_programs() {
    for program in PROGRAMS {
        let mut importers = direct_users(program);
        importers.retain(|name| !TESTS.contains(&name.as_str()));
        assert!(importers.is_empty(), "{program} is imported by {importers:?}");
    }
}

#[test]
fn libraries_stay_with_their_owners() {
    for (library, owners) in OWNED {
        let owners = owners.iter().map(|&name| name.to_owned()).collect();
        assert_eq!(direct_users(library), owners, "crates that name {library}");
    }
}

#[test]
fn proto_holds_exactly_the_crates_that_programs_of_different_folders_share() {
    let members = members();
    let programs: Vec<_> = members
        .iter()
        .filter(|m| PROGRAMS.contains(&&*m.name))
        .map(|program| (program.folder(), linked_by(&program.name, &members)))
        .collect();
    for member in members.iter().filter(|m| !TESTS.contains(&&*m.name)) {
        let users = programs.iter().filter(|(_, l)| l.contains(&member.name));
        let folders: Vec<_> = BTreeSet::from_iter(users.map(|(folder, _)| folder.as_str())).into_iter().collect();
        let expected = match folders[..] {
            [] => panic!("no program links {}", member.name),
            [only] => only,
            _ => "proto",
        };
        assert_eq!(member.folder(), expected, "{} is linked by programs in {folders:?}", member.name);
    }
}

#[test]
fn no_shipped_program_is_built_from_tests() {
    let makefile = std::fs::read_to_string(super::root().join("Makefile")).unwrap();
    let is_shipping = |line: &&str| line.starts_with("LOCAL :=") || line.contains("release-of,");
    let options = makefile.lines().filter(is_shipping);
    let names = options.flat_map(|line| line.split("--bin ").skip(1));
    let shipped: BTreeSet<&str> = names.filter_map(|name| name.split([' ', ')']).next()).collect();
    assert!(shipped.contains("sealane-dev") && shipped.contains("sealane-probe"));

    let members = members();
    for program in shipped {
        let is_program = |target: &Target| target.name == program && target.kind == ["bin"];
        let owner = members.iter().find(|m| m.targets.iter().any(is_program));
        let linked = linked_by(&owner.unwrap().name, &members);
        for member in members.iter().filter(|m| linked.contains(&m.name)) {
            assert_ne!(member.folder(), "tests", "{program} links {}", member.name);
        }
    }
}
