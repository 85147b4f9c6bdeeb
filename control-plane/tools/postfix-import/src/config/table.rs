//! Lookup tables. An indexed table such as `hash:` is read from the source file that `postmap` is
//! run on.
use super::{Postfix, Test, alias_lines, logical_lines, pattern::Dialect, table_formats, unbraced, words};
use crate::{networks, report::Origin};
use sealane_types::Network;
use std::{
    cell::RefCell,
    collections::{HashMap, HashSet},
    rc::Rc,
};

const INDEXED_TYPES: [&str; 7] = ["hash", "btree", "lmdb", "cdb", "dbm", "sdbm", "texthash"];

/// What the left side of a table line matches.
#[derive(Debug, Clone)]
pub(crate) enum Key {
    /// This text, in lower case.
    Exact(String),
    /// Text that passes all tests: those of the enclosing `if` lines, then the line's own. A
    /// `static:` table has none.
    Pattern(Vec<Test>),
    Networks(Vec<Network>),
}

#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) origin: Origin,
    pub(crate) key: Key,
    pub(crate) value: String,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) entries: Vec<Entry>,
    /// The position of each exact key in `entries`.
    pub(super) index: HashMap<String, usize>,
    /// Whether Postfix may find something that `entries` lacks.
    pub(super) has_gaps: bool,
    /// Why the table could not be read at all.
    failure: Option<String>,
    /// The features that the lines have taken over from the settings that name the table.
    inherited: RefCell<HashSet<String>>,
}

/// The tables of one parameter, in the order in which they are searched.
#[derive(Debug, Default)]
pub(crate) struct Tables(Vec<Rc<Table>>);

impl Tables {
    /// Opens tables by their `type:name`. A failure is reported at `origin`, the parameter.
    pub(crate) fn open(postfix: &Postfix<'_>, origin: &Origin, names: &[&str]) -> Self {
        let tables = Self::open_quietly(postfix, origin, names);
        for why in tables.0.iter().filter_map(|table| table.failure.as_ref()) {
            postfix.report.not_possible(origin, why);
        }
        for feature in postfix.report.features(origin) {
            for table in &tables.0 {
                if table.inherited.borrow_mut().insert(feature.clone()) {
                    table.entries.iter().for_each(|entry| postfix.report.uses(&entry.origin, &feature));
                }
            }
        }
        tables
    }

    /// Like [`Self::open`], but a table that cannot be read is just empty.
    pub(crate) fn open_quietly(postfix: &Postfix<'_>, origin: &Origin, names: &[&str]) -> Self {
        let open = |name: &&str| {
            let name = name.strip_prefix("proxy:").unwrap_or(name);
            let mut tables = postfix.tables.borrow_mut();
            let table = tables.entry(name.to_owned()).or_insert_with(|| {
                Rc::new(read(postfix, origin, name).unwrap_or_else(|why| Table {
                    has_gaps: true,
                    failure: Some(why),
                    ..Table::default()
                }))
            });
            Rc::clone(table)
        };
        Self(names.iter().map(open).collect())
    }

    /// Returns all tables that have been opened so far.
    pub(crate) fn opened(postfix: &Postfix<'_>) -> Self {
        Self(postfix.tables.borrow().values().cloned().collect())
    }

    /// Whether a result has `text`, which is in lower case, or a table could not be read whole.
    pub(crate) fn may_contain(&self, text: &str) -> bool {
        !self.is_complete() || self.entries().any(|entry| entry.value.to_ascii_lowercase().contains(text))
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.0.iter().all(|table| !table.has_gaps)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.numbered_entries().map(|(_, entry)| entry)
    }

    /// Returns each entry with the position of its table.
    pub(crate) fn numbered_entries(&self) -> impl Iterator<Item = (usize, &Entry)> {
        let tables = self.0.iter().enumerate();
        tables.flat_map(|(n, table)| table.entries.iter().map(move |entry| (n, entry)))
    }

    /// Looks up a key as `postmap -q` does.
    pub(crate) fn find(&self, key: &str) -> Option<&Entry> {
        let folded = key.to_lowercase();
        self.0.iter().find_map(|table| {
            if table.index.is_empty() {
                table.entries.iter().find(|entry| entry.key.matches(key))
            } else {
                table.entries.get(*table.index.get(&folded)?)
            }
        })
    }

    /// Like [`Self::find`], but skips patterns, as Postfix does for parts of an address.
    pub(crate) fn find_exact(&self, key: &str) -> Option<&Entry> {
        self.0.iter().find_map(|table| table.entries.get(*table.index.get(key)?))
    }
}

impl Key {
    pub(crate) fn matches(&self, text: &str) -> bool {
        match self {
            Self::Exact(key) => key.eq_ignore_ascii_case(text),
            Self::Pattern(tests) => tests.iter().all(|t| t.regex.is_match(text) != t.is_negated),
            Self::Networks(all) => {
                networks::parse(text).is_some_and(|address| all.iter().any(|n| n.contains(address.base())))
            }
        }
    }
}

/// Returns the name of a table without what may be its contents, which can be a password.
pub(crate) fn display_name(name: &str) -> String {
    let name = name.strip_prefix("proxy:").unwrap_or(name);
    match name.split_once(':') {
        Some((kind, path)) if kind != "static" && path.starts_with('/') => name.to_owned(),
        Some((kind, _)) if kind.chars().all(|c| c.is_ascii_lowercase()) => format!("{kind}:…"),
        _ => "…".to_owned(),
    }
}

fn read(postfix: &Postfix<'_>, origin: &Origin, name: &str) -> Result<Table, String> {
    let malformed = "A table is not of the form type:name, so Postfix cannot read it either.";
    let (kind, argument) = name.split_once(':').ok_or(malformed)?;
    let is_inline = argument.starts_with('{') || kind == "static";
    let lines = || -> Result<Vec<(usize, String)>, String> {
        if is_inline {
            let rules = words(unbraced(argument)).into_iter();
            return Ok(rules.map(|r| (origin.line, unbraced(r).to_owned())).collect());
        }
        let unreadable = |why| format!("{why}. Provide the source of this table, and import again.");
        let text = postfix.text(argument).map_err(unreadable)?;
        let has_aliases = origin.item.ends_with("alias_maps") && INDEXED_TYPES.contains(&kind);
        Ok(if has_aliases { alias_lines(&text) } else { logical_lines(&text) })
    };
    let place = |line: usize, key: &str| {
        let place = if is_inline { origin.part(key) } else { Origin::new(argument, line, key) };
        postfix.report.uses(&place, &format!("table {kind}"));
        place
    };
    let mut reader = table_formats::Reader::new(&postfix.report, &place);
    match kind {
        "static" => reader.constant(place(origin.line, "static"), unbraced(argument)),
        "inline" => reader.indexed(&lines()?, &['=', ' ', '\t']),
        // postalias(1) separates a name from its value with a colon.
        _ if INDEXED_TYPES.contains(&kind) && origin.item.starts_with("alias_") => {
            reader.indexed(&lines()?, &[':', ' ', '\t']);
        }
        _ if INDEXED_TYPES.contains(&kind) => reader.indexed(&lines()?, &[' ', '\t']),
        "regexp" => reader.patterns(&lines()?, Dialect::Posix),
        "pcre" => reader.patterns(&lines()?, Dialect::Pcre),
        "cidr" => reader.networks(&lines()?),
        _ => {
            let name = display_name(name);
            let way_round = way_round(kind);
            return Err(format!(
                "{name} is not a text file. Export its entries to a texthash: table, and import \
                 again.{way_round}"
            ));
        }
    }
    Ok(reader.table)
}

fn way_round(kind: &str) -> &'static str {
    match kind {
        "mysql" | "pgsql" | "sqlite" => {
            " Sealane has no SQL client. For recipients and aliases that change often, put a \
             socketmap server in front of the database."
        }
        "socketmap" => {
            " Only recipients and virtual aliases can come from a socketmap, all on \
                        one Unix socket and with no other table of recipients."
        }
        "ldap" => {
            " Only a single LDAP table of recipients is imported. A Directory that you \
                   write can also resolve aliases and groups."
        }
        _ => "",
    }
}

/// Returns what follows the `prefix` of a table's name, such as `ldap:`, with or without `proxy:`.
pub(crate) fn without_type<'a>(name: &'a str, prefix: &str) -> Option<&'a str> {
    name.trim_start_matches("proxy:").strip_prefix(prefix)
}
