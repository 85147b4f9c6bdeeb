//! Tests that enforce the structural rules which the README and ARCHITECTURE.md state for the relay.
use crate::accept::Checks;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The top-level modules. Each imports only from later rows.
const ORDER: [&[&str]; 10] = [
    &["main", "lib", "node"],
    &["health", "ingress"],
    &["delivery"],
    &["accept"],
    &["letters", "reports"],
    &["queue"],
    &["protection", "auth"],
    &["memory", "tls"],
    &["config", "metrics"],
    &["resolve"],
];

/// Returns the files under `src/` with their code, without comments and tests.
fn sources() -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut pending = vec![root.clone()];
    let mut found = Vec::new();
    while let Some(path) = pending.pop() {
        if path.file_stem().is_some_and(|stem| stem == "tests") {
            continue;
        }
        if path.is_dir() {
            pending.extend(fs::read_dir(path).unwrap().map(|e| e.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = fs::read_to_string(&path).unwrap();
            let lines = source.lines().take_while(|line| *line != "mod tests {");
            let code: Vec<_> = lines.filter(|l| !l.trim_start().starts_with("//")).collect();
            found.push((path.strip_prefix(&root).unwrap().to_owned(), code.join("\n")));
        }
    }
    found
}

fn files_with(text: &str) -> Vec<PathBuf> {
    let files = sources().into_iter().filter(|(_, code)| code.contains(text));
    files.map(|(path, _)| path).collect()
}

/// Returns the names that follow `root` in `code`, which may be a list in braces.
fn names_after<'a>(root: &str, code: &'a str) -> Vec<&'a str> {
    let name = |text: &'a str| {
        let mut words = text.trim_start().split(|c: char| c != '_' && !c.is_alphanumeric());
        words.next().filter(|word| !word.is_empty())
    };
    let mut names = Vec::new();
    for rest in code.split(root).skip(1) {
        names.extend(name(rest));
        let mut depth = 0;
        for (at, character) in rest.char_indices() {
            depth += i32::from(character == '{') - i32::from(character == '}');
            match (depth, character) {
                (..=0, _) => break,
                (1, '{' | ',') => names.extend(name(&rest[at + 1..])),
                _ => {}
            }
        }
    }
    names
}

#[test]
fn imports_run_only_rightwards() {
    let example = "use crate::{a::{B, c},\n d};\nfn f(_: crate::e::F, g: G) {}";
    assert_eq!(names_after("crate::", example), ["a", "d", "e"]);

    let row = |module: &str| {
        let row = ORDER.iter().position(|modules| modules.contains(&module));
        row.unwrap_or_else(|| panic!("{module} has no place in the order"))
    };
    for (path, code) in sources() {
        let module = path.with_extension("");
        let own = module.iter().next().unwrap().to_str().unwrap();
        let up_to_root = "super::".repeat(module.iter().count());
        for imported in [names_after("crate::", &code), names_after(&up_to_root, &code)].concat() {
            let is_allowed = imported == own || row(imported) > row(own);
            assert!(is_allowed, "{} imports {imported}", path.display());
        }
    }
}

#[test]
fn accept_and_auth_import_no_transport() {
    for name in ["TcpStream", "tokio_rustls"] {
        let mut files = files_with(name);
        assert!(!files.is_empty(), "the transports do use {name}");
        files.retain(|file| {
            let module = file.with_extension("");
            module.starts_with("accept") || module.starts_with("auth")
        });
        assert!(files.is_empty(), "{files:?} use {name}");
    }
}

#[test]
fn only_submit_makes_a_durable() {
    let makers = files_with("Durable::acknowledged");
    assert_eq!(makers, [Path::new("accept/submit.rs")]);
}

#[test]
fn architecture_md_lists_the_checks_in_their_order() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../ARCHITECTURE.md");
    let page = fs::read_to_string(page).unwrap();
    let table = page.lines().skip_while(|l| !l.starts_with("| check |"));
    let rows = table.skip(2).take_while(|line| line.starts_with('|'));
    let listed: Vec<_> = rows.map(|row| row.split('`').nth(1).unwrap()).collect();
    assert_eq!(listed, Checks::NAMES.strip_suffix(&["faulty"]).unwrap());
}
