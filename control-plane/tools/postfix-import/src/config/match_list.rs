//! Lists of domains or networks, such as `relay_domains` and `mynetworks`. An element is a name, a
//! file of further elements, or a table whose keys count. The first match decides, and `!` negates.
use super::{Key, Postfix, Tables, words};
use crate::report::Origin;

/// Maximum number of files that one list reads. It also ends files that include each other.
const MAX_FILES: usize = 100;

#[derive(Debug)]
pub(crate) struct Element {
    pub(crate) origin: Origin,
    /// `None` for a file or a table that could not be read in full. That is already reported.
    pub(crate) key: Option<Key>,
    pub(crate) is_excluded: bool,
    pub(crate) is_from_table: bool,
}

/// Returns the elements of the list `value` in order, with files and tables replaced by theirs.
pub(crate) fn elements(postfix: &Postfix<'_>, origin: &Origin, value: &str) -> Vec<Element> {
    let mut list = List { postfix, elements: Vec::new(), files: 0 };
    list.add(origin, value, false);
    list.elements
}

struct List<'a> {
    postfix: &'a Postfix<'a>,
    elements: Vec<Element>,
    files: usize,
}

impl List<'_> {
    fn add(&mut self, origin: &Origin, value: &str, is_negated: bool) {
        for word in words(value).iter().take_while(|w| !w.starts_with('#')) {
            let name = word.trim_start_matches('!');
            let is_excluded = is_negated ^ ((word.len() - name.len()) % 2 == 1);
            let element = |origin: &Origin, key, is_from_table| Element {
                origin: origin.clone(),
                key,
                is_excluded,
                is_from_table,
            };
            if name.starts_with('/') {
                if let Err(why) = self.add_file(origin, name, is_excluded) {
                    let note = format!("{why}. Make the file readable, and import again.");
                    self.postfix.report.not_possible(origin, &note);
                    self.elements.push(element(origin, None, false));
                }
            } else if name.contains(':') && !name.starts_with('[') {
                let tables = Tables::open(self.postfix, origin, &[name]);
                let entries = tables.entries();
                let keys = entries.map(|entry| element(&entry.origin, Some(entry.key.clone()), true));
                self.elements.extend(keys);
                if !tables.is_complete() {
                    self.elements.push(element(origin, None, true));
                }
            } else {
                let key = Key::Exact(name.to_lowercase());
                self.elements.push(element(origin, Some(key), false));
            }
        }
    }

    fn add_file(&mut self, list: &Origin, path: &str, is_negated: bool) -> Result<(), String> {
        self.files += 1;
        if self.files > MAX_FILES {
            return Err(format!("{path}: the list names more than {MAX_FILES} files"));
        }
        for (number, line) in (1..).zip(self.postfix.text(path)?.lines()) {
            if let Some(first) = words(line).first().filter(|w| !w.starts_with('#')) {
                let origin = Origin::new(path, number, first);
                let report = &self.postfix.report;
                report.expect(&origin);
                report.uses(&origin, "table file");
                report.features(list).iter().for_each(|f| report.uses(&origin, f));
                self.add(&origin, line, is_negated);
            }
        }
        Ok(())
    }
}
