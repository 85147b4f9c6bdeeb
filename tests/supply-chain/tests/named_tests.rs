//! Checks that the tests which the documentation cites exist.
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The folders that contain tests.
const SOURCES: [&str; 5] = ["proto", "relay-node", "control-plane", "operator", "tests"];
/// The subsections of RFC 2505 section 2, one per recommendation.
const RECOMMENDATIONS: std::ops::RangeInclusive<u32> = 1..=13;

/// Collects the function names of all Rust and Python files below a folder.
fn functions(folder: &Path, found: &mut BTreeSet<String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            functions(&path, found);
        } else if path.extension().is_some_and(|e| e == "rs" || e == "py") {
            let text = fs::read_to_string(&path).unwrap();
            let names = text.lines().filter_map(|line| {
                let (_, rest) = line.split_once("fn ").or(line.split_once("def "))?;
                Some(rest.split(['(', '<']).next()?.to_owned())
            });
            found.extend(names);
        }
    }
}

/// Returns the test names in the last column of a table row: words with underscores, in backticks.
pub(super) fn named(row: &str) -> Vec<&str> {
    let last = row.trim_end().trim_end_matches('|').rsplit('|').next();
    let quoted = last.unwrap_or_default().split('`').skip(1).step_by(2);
    let is_test = |name: &&str| {
        let good = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        name.matches('_').count() > 2 && name.chars().all(good)
    };
    quoted.filter(is_test).collect()
}

#[test]
fn every_test_that_a_page_names_exists() {
    let mut known = BTreeSet::new();
    for folder in SOURCES {
        functions(&super::root().join(folder), &mut known);
    }
    for page in ["docs/rfc2505.md", "ARCHITECTURE.md", "tests/README.md"] {
        let text = fs::read_to_string(super::root().join(page)).unwrap();
        let rows = text.lines().filter(|line| line.starts_with('|'));
        let all: Vec<&str> = rows.flat_map(named).collect();
        assert!(all.len() > 10, "{page} names {all:?}");
        let missing: Vec<_> = all.iter().filter(|t| !known.contains(**t)).collect();
        assert!(missing.is_empty(), "{page}: no such test: {missing:?}");
    }
}

#[test]
fn every_recommendation_of_rfc_2505_is_shown_by_a_test() {
    let text = fs::read_to_string(super::root().join("docs/rfc2505.md")).unwrap();
    for section in RECOMMENDATIONS {
        let rows: Vec<&str> = text
            .lines()
            .filter(|line| {
                let rest = line.strip_prefix(&format!("| 2.{section}"));
                rest.is_some_and(|rest| rest.starts_with([' ', '.']))
            })
            .collect();
        assert!(!rows.is_empty(), "2.{section} has no row");
        assert!(rows.iter().all(|row| !named(row).is_empty()), "{rows:?}");
    }
}
