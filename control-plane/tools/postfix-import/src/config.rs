//! Reads a configuration as Postfix does: postconf(5), master(5), and the tables that they name.
mod defaults;
mod expansion;
mod master;
mod match_list;
mod pattern;
mod scope;
mod syntax;
mod table;
mod table_formats;

pub(crate) use master::Service;
pub(crate) use match_list::elements;
pub(crate) use pattern::Test;
pub(crate) use scope::{Parameter, Scope};
pub(crate) use syntax::{alias_lines, assignment, endpoint, logical_lines, unbraced, words};
pub(crate) use table::{Entry, Key, Tables, display_name, without_type};

use crate::{
    Finding, ImportError, ReadFile,
    report::{Origin, Report},
};
use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

/// Maximum bytes of all files together.
const MAX_TOTAL_BYTES: usize = 128 << 20;

/// A line of `main.cf`, or an override in `master.cf`, before `$name` is expanded.
#[derive(Debug, Clone)]
pub(crate) struct Setting {
    pub(crate) origin: Origin,
    pub(crate) value: String,
}

pub(crate) type Settings = BTreeMap<String, Setting>;

/// A Postfix configuration. Tables are read when they are first used.
pub(crate) struct Postfix<'a> {
    read: &'a ReadFile<'a>,
    pub(crate) report: Report,
    pub(crate) settings: Settings,
    pub(crate) services: Vec<Service>,
    /// The defaults that depend on the installation.
    derived: BTreeMap<&'static str, String>,
    tables: RefCell<BTreeMap<String, Rc<table::Table>>>,
    /// The settings that others have referred to as `$name`.
    variables: RefCell<BTreeSet<Origin>>,
    bytes_read: Cell<usize>,
    /// The first value that could not be expanded. It fails the import, because to go on without a
    /// list of restrictions could allow relaying.
    failure: RefCell<Option<ImportError>>,
}

impl<'a> Postfix<'a> {
    pub(crate) fn load(directory: &str, read: &'a ReadFile<'a>) -> Result<Self, ImportError> {
        let mut postfix = Self {
            read,
            report: Report::default(),
            settings: Settings::new(),
            services: Vec::new(),
            derived: BTreeMap::from([("config_directory", directory.to_owned())]),
            tables: RefCell::default(),
            variables: RefCell::default(),
            bytes_read: Cell::new(0),
            failure: RefCell::default(),
        };
        let main = postfix.text(&format!("{directory}/main.cf"));
        for (line, text) in logical_lines(&main.map_err(ImportError::Unreadable)?) {
            let Some((name, value)) = assignment(&text) else {
                let reason = "write name = value. A continuation line begins with white space, \
                              and must follow a setting";
                return Err(syntax_error(&Origin::new("main.cf", line, ""), reason));
            };
            let origin = Origin::new("main.cf", line, name);
            define(&mut postfix.settings, name, value, origin, &postfix.report);
        }
        let master = postfix.text(&format!("{directory}/master.cf"));
        postfix.services = match master {
            Ok(text) => master::parse(&text, &postfix.report)?,
            Err(why) => master::assumed(&why, &postfix.report),
        };
        postfix.derive_names();
        Ok(postfix)
    }

    /// Derives `mydomain` from `myhostname`. Postfix takes a missing `myhostname` from the machine,
    /// which may be another one than this, so `localhost` stands in for it.
    fn derive_names(&mut self) {
        let hostname = match self.settings.get("myhostname") {
            Some(_) => self.main().get("myhostname").value,
            None => String::new(),
        };
        let domain = hostname.split_once('.').map_or("localdomain", |(_, d)| d);
        self.derived.insert("mydomain", domain.to_owned());
    }

    /// Returns the settings of `main.cf`, without the overrides of any service.
    pub(crate) fn main(&self) -> Scope<'_> {
        Scope::new(self, None)
    }

    /// Returns the internal service with this name, such as a transport.
    pub(crate) fn service(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.name == name && service.kind != "inet")
    }

    pub(crate) fn is_variable(&self, origin: &Origin) -> bool {
        self.variables.borrow().contains(origin)
    }

    /// Reads a text file. Bytes that are not UTF-8, as in old comments, are replaced.
    pub(crate) fn text(&self, path: &str) -> Result<String, String> {
        let bytes = (self.read)(path)?;
        self.bytes_read.set(self.bytes_read.get() + bytes.len());
        if self.bytes_read.get() > MAX_TOTAL_BYTES {
            let limit = MAX_TOTAL_BYTES >> 20;
            return Err(format!("{path}: all files together exceed {limit} MiB"));
        }
        let lossy = |_| String::from_utf8_lossy(&bytes).replace('\u{feff}', "");
        Ok(sealane_yaml::text(&bytes).unwrap_or_else(lossy))
    }

    pub(crate) fn finish(self) -> Result<Vec<Finding>, ImportError> {
        match self.failure.into_inner() {
            Some(failure) => Err(failure),
            None => Ok(self.report.into_findings()),
        }
    }
}

/// Adds a setting. The last one of a name counts.
fn define(settings: &mut Settings, name: &str, value: &str, origin: Origin, report: &Report) {
    report.expect(&origin);
    report.uses(&origin, &format!("parameter {name}"));
    let line = origin.line;
    let value = value.to_owned();
    if let Some(earlier) = settings.insert(name.to_owned(), Setting { origin, value })
        && earlier.origin.line != line
    {
        report.not_needed(&earlier.origin, &format!("Line {line} replaces it."));
    }
}

fn syntax_error(origin: &Origin, reason: &str) -> ImportError {
    ImportError::Syntax { file: origin.file.clone(), line: origin.line, reason: reason.to_owned() }
}
