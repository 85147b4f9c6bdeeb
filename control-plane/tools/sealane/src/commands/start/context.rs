//! `sealane context`: named connection settings, which save typing addresses and paths.
//!
//! The user's contexts file takes precedence over the system-wide one that `sealane setup` writes.
//! Both store only the paths of keys, never the keys themselves.
use crate::{
    Connection, Output,
    atomic_file::{self, Access},
    commands::start::setup,
    output::{print, table},
};
use anyhow::{Context as _, bail, ensure};
use clap::Subcommand;
use serde::Deserialize;
use serde_json::json;
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

#[derive(Subcommand, Debug)]
pub(crate) enum ContextCommand {
    /// Save the current connection flags or environment variables under a name.
    ///
    /// Example: sealane context add lab --control 10.0.0.1:7000 --cert pki/me.crt --key pki/me.key
    /// --ca pki/ca.crt
    Add {
        /// A name for the context, without spaces.
        name: String,
        /// Replace an existing context of that name.
        #[arg(long)]
        force: bool,
    },
    /// Select the default context, which applies unless flags or environment variables override it.
    Use {
        /// A name from `context list`.
        name: String,
    },
    /// List all contexts, and mark the one in use.
    List,
    /// Remove a context. Its certificate and key files are not deleted.
    Remove {
        /// A name from `context list`.
        name: String,
    },
}

/// One context: a cluster's addresses, and the identity to use there.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    control: Vec<String>,
    cert: PathBuf,
    key: PathBuf,
    ca: PathBuf,
}

/// The content of a contexts file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct ContextsFile {
    current: String,
    contexts: BTreeMap<String, Entry>,
}

impl ContextsFile {
    fn read(path: &Path) -> anyhow::Result<Self> {
        let bytes = match fs::read(path) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(Self::default()),
            read => read.with_context(|| path.display().to_string())?,
        };
        let parsed = sealane_yaml::text(&bytes).and_then(|text| sealane_yaml::parse(&text));
        parsed.map_err(|e| {
            let line = e.line.map_or(String::new(), |l| format!(":{l}"));
            anyhow::anyhow!("{}{line}: {e}", path.display())
        })
    }

    fn text(&self) -> String {
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        let path = |path: &Path| quoted(&path.display().to_string());
        let mut text = format!("current: {}\ncontexts:", quoted(&self.current));
        if self.contexts.is_empty() {
            text += " {}";
        }
        for (name, entry) in &self.contexts {
            let control: Vec<String> = entry.control.iter().map(|c| quoted(c)).collect();
            text += &format!(
                "\n  {}:\n    control: [{}]\n    cert: {}\n    key: {}\n    ca: {}",
                quoted(name),
                control.join(", "),
                path(&entry.cert),
                path(&entry.key),
                path(&entry.ca)
            );
        }
        text + "\n"
    }

    fn write(&self, path: &Path) -> anyhow::Result<()> {
        let name = || path.display().to_string();
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder).with_context(name)?;
        }
        atomic_file::write(path, self.text().as_bytes(), Access::PRIVATE)
    }
}

/// Returns the path of the user's contexts file, following the XDG Base Directory Specification.
fn own_file(config_home: Option<PathBuf>, home: Option<PathBuf>) -> Option<PathBuf> {
    let base = config_home.filter(|p| p.is_absolute()).or_else(|| Some(home?.join(".config")))?;
    Some(base.join("sealane/contexts.yaml"))
}

/// The user's contexts and the system-wide ones.
#[derive(Debug)]
struct ContextStore {
    path: Option<PathBuf>,
    own: ContextsFile,
    machine: ContextsFile,
}

impl ContextStore {
    fn open() -> anyhow::Result<Self> {
        let folder = |name| std::env::var_os(name).map(PathBuf::from);
        let path = own_file(folder("XDG_CONFIG_HOME"), folder("HOME"));
        Ok(Self {
            own: path.as_deref().map_or_else(|| Ok(ContextsFile::default()), ContextsFile::read)?,
            machine: ContextsFile::read(Path::new(setup::CONTEXTS))?,
            path,
        })
    }

    fn find(&self, name: &str) -> anyhow::Result<&Entry> {
        let found = self.own.contexts.get(name);
        found.or_else(|| self.machine.contexts.get(name)).with_context(|| match self.names().join(", ") {
            none if none.is_empty() => {
                format!("there is no context {name:?}, nor any other: sealane context add --help")
            }
            known => format!("there is no context {name:?}; there are {known}"),
        })
    }

    fn names(&self) -> Vec<&str> {
        let mut all: Vec<&str> = self.own.contexts.keys().map(String::as_str).collect();
        let machine = self.machine.contexts.keys().map(String::as_str);
        all.extend(machine.filter(|name| !self.own.contexts.contains_key(*name)));
        all
    }

    fn current(&self) -> &str {
        if self.own.current.is_empty() { &self.machine.current } else { &self.own.current }
    }

    fn save(&self) -> anyhow::Result<()> {
        let path = self.path.as_deref();
        self.own.write(path.context("neither HOME nor XDG_CONFIG_HOME is set: the contexts file cannot be located")?)
    }
}

/// Fills in the addresses and the identity from a context, where flags and environment gave none.
/// The certificate, key and CA are taken together or not at all.
fn fill(connection: Connection, entry: &Entry) -> Connection {
    let no_identity = connection.cert.is_none() && connection.key.is_none() && connection.ca.is_none();
    let mut filled = connection;
    if filled.control.is_empty() {
        filled.control.clone_from(&entry.control);
    }
    if no_identity {
        filled.cert = Some(entry.cert.clone());
        filled.key = Some(entry.key.clone());
        filled.ca = Some(entry.ca.clone());
    }
    filled
}

/// Completes the connection settings from the context named `asked`, or else from the current one.
pub(crate) fn resolve(connection: Connection, asked: Option<&str>) -> anyhow::Result<Connection> {
    let complete = !connection.control.is_empty() && connection.cert.is_some();
    if complete && asked.is_none() {
        return Ok(connection);
    }
    let store = ContextStore::open()?;
    let name = asked.unwrap_or_else(|| store.current());
    if name.is_empty() {
        return Ok(connection);
    }
    Ok(fill(connection, store.find(name)?))
}

fn entry(connection: &Connection) -> anyhow::Result<Entry> {
    ensure!(
        !connection.control.is_empty(),
        "--control is missing: a context saves the current flags or SEALANE_ environment variables"
    );
    // Store absolute paths, because the context will be used from other working directories.
    let whole = |path: &Option<PathBuf>, flag: &str| {
        let path = path.as_ref().with_context(|| {
            format!("{flag} is missing: a context saves the current flags or SEALANE_ environment variables")
        })?;
        Ok::<_, anyhow::Error>(std::path::absolute(path)?)
    };
    let entry = Entry {
        control: connection.control.clone(),
        cert: whole(&connection.cert, "--cert")?,
        key: whole(&connection.key, "--key")?,
        ca: whole(&connection.ca, "--ca")?,
    };
    connection.identity()?;
    Ok(entry)
}

pub(crate) fn run(command: ContextCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let mut store = ContextStore::open()?;
    match command {
        ContextCommand::Add { name, force } => {
            let plain = !name.is_empty() && !name.contains(|c: char| c.is_whitespace() || c.is_control());
            ensure!(plain, "{name:?}: a context name must not be empty or contain spaces");
            ensure!(force || !store.own.contexts.contains_key(&name), "{name} exists: --force replaces it");
            store.own.contexts.insert(name.clone(), entry(connection)?);
            if store.current().is_empty() {
                store.own.current.clone_from(&name);
            }
            store.save()?;
        }
        ContextCommand::Use { name } => {
            store.find(&name)?;
            store.own.current = name;
            store.save()?;
        }
        ContextCommand::Remove { name } => {
            if store.own.contexts.remove(&name).is_none() {
                store.find(&name)?;
                bail!("{name} is a system-wide context, defined in {}", setup::CONTEXTS);
            }
            if store.own.current == name {
                store.own.current.clear();
            }
            store.save()?;
        }
        ContextCommand::List => {}
    }
    list(&store, output);
    Ok(())
}

fn list(store: &ContextStore, output: Output) {
    let all: Vec<(&str, &Entry)> =
        store.names().into_iter().filter_map(|name| Some((name, store.find(name).ok()?))).collect();
    let contexts = all.iter().map(|(name, e)| {
        json!({ "name": name, "current": *name == store.current(), "control": e.control,
            "cert": e.cert, "key": e.key, "ca": e.ca })
    });
    let value = json!({ "contexts": contexts.collect::<Vec<_>>() });
    print(output, &value, || {
        if all.is_empty() {
            return "no contexts: sealane context add --help".to_owned();
        }
        let mut t = table(&["IN USE", "NAME", "CONTROL", "CERTIFICATE"]);
        for (name, e) in &all {
            let mark = if *name == store.current() { "*" } else { "" };
            let certificate = e.cert.display().to_string();
            t.add_row([mark, name, &e.control.join(","), &certificate]);
        }
        t.to_string()
    });
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn contexts_file() -> ContextsFile {
        let entry = Entry {
            control: vec!["10.0.0.1:7000".into()],
            cert: "/pki/a \"quoted\" name.crt".into(),
            key: "/pki/me.key".into(),
            ca: "/pki/ca.crt".into(),
        };
        ContextsFile { current: "lab: #1".into(), contexts: BTreeMap::from([("lab: #1".into(), entry)]) }
    }

    #[test]
    fn the_contexts_file_round_trips() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("sealane/contexts.yaml");
        assert_eq!(ContextsFile::read(&path).unwrap(), ContextsFile::default());
        for contexts_file in [contexts_file(), ContextsFile::default()] {
            contexts_file.write(&path).unwrap();
            assert_eq!(ContextsFile::read(&path).unwrap(), contexts_file, "{}", contexts_file.text());
        }
        fs::write(&path, "current: a\ncontext: {}\n").unwrap();
        let error_text = ContextsFile::read(&path).unwrap_err().to_string();
        assert!(error_text.contains("contexts.yaml:2: "), "{error_text}");
    }

    #[test]
    fn flags_win_and_an_identity_is_never_mixed() {
        let contexts_file = contexts_file();
        let entry = contexts_file.contexts.values().next().unwrap();
        let none = Connection::default();
        assert_eq!(fill(none.clone(), entry).cert, Some(entry.cert.clone()));
        let elsewhere = Connection { control: vec!["10.0.0.2:7000".into()], ..none.clone() };
        let filled = fill(elsewhere, entry);
        assert_eq!(filled.control, ["10.0.0.2:7000"]);
        assert_eq!(filled.key, Some(entry.key.clone()));
        let somebody = Connection { cert: Some("other.crt".into()), ..none };
        let filled = fill(somebody, entry);
        assert_eq!((filled.key, filled.ca), (None, None));
        assert_eq!(filled.control, entry.control);
    }

    #[test]
    fn the_contexts_path_follows_the_xdg_specification() {
        let at =
            |config: Option<&str>, home: Option<&str>| own_file(config.map(PathBuf::from), home.map(PathBuf::from));
        let own = |path: &str| Some(PathBuf::from(path));
        assert_eq!(at(Some("/c"), Some("/h")), own("/c/sealane/contexts.yaml"));
        // The XDG specification says to ignore a relative path.
        let home = own("/h/.config/sealane/contexts.yaml");
        assert_eq!(at(Some("c"), Some("/h")), home);
        assert_eq!(at(None, None), None);
    }
}
