//! Checks that the quick tier has a test on real processes for each invariant of ARCHITECTURE.md, and
//! for each page of the manual that describes a feature. tests/README.md lists these tests.
use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use super::named_tests::named;

fn read(file: &str) -> String {
    fs::read_to_string(super::root().join(file)).unwrap()
}

/// Returns the text from the line `start` to the line `end`.
fn section<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).unwrap();
    rest.split_once(end).unwrap().0
}

/// Returns the rows of a text's tables, as their cells.
fn rows(text: &str) -> impl Iterator<Item = Vec<&str>> {
    let rows = text.lines().filter_map(|line| line.strip_prefix('|'));
    rows.map(|row| row.split('|').map(str::trim).collect())
}

/// Returns the invariants and pages that need a test. The pages on Kubernetes need an API server, which only the full
/// tier has.
fn subjects() -> Vec<String> {
    let architecture = read("ARCHITECTURE.md");
    let manual = read("docs/README.md");
    let invariants = rows(section(&architecture, "## Invariants", "## Storage rules")).skip(2);
    let invariants = invariants.map(|cells| format!("| {} ", cells[0]));
    let pages = rows(section(&manual, "## Start", "## Kubernetes"));
    let pages = pages.filter_map(|cells| {
        let (_, link) = cells[0].split_once("](")?;
        Some(format!("/{}", link.trim_start_matches("../")))
    });
    invariants.chain(pages).collect()
}

#[test]
fn every_invariant_and_every_page_has_a_test_in_the_quick_tier() {
    let config: Value = basic_toml::from_str(&read(".config/nextest.toml")).unwrap();
    let filter = config["profile"]["quick"]["default-filter"].as_str().unwrap();
    let listed: BTreeSet<&str> =
        filter.lines().filter_map(|line| line.strip_prefix("| test(")?.strip_suffix(')')).collect();
    let marked = ["browser/test_first_message.py", "postfix/test_reports.py"];
    let marked = marked.map(|file| read(&format!("tests/interop/{file}"))).concat();
    let is_quick = |test: &&str| listed.contains(test) || marked.contains(&format!("@pytest.mark.quick\ndef {test}("));

    let table = read("tests/README.md");
    let subjects = subjects();
    assert!(subjects.len() > 60, "{subjects:?}");
    for subject in subjects {
        let row = table.lines().find(|row| row.contains(&subject));
        let tests = named(row.unwrap_or_else(|| panic!("tests/README.md has no row for {subject}")));
        assert!(!tests.is_empty(), "no test for {subject}");
        assert!(tests.iter().all(is_quick), "not in the profile `quick`: {tests:?}");
    }
}
