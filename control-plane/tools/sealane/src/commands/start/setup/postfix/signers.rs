//! Finds the DKIM keys with which rspamd and OpenDKIM sign, and tells their milters from others.
use super::super::services;
use serde_json::Value;
use std::{collections::BTreeMap, fs, path::Path};

/// rspamd's default `path` (its module dkim_signing), and the port of its milter.
const RSPAMD_KEYS: &str = "/var/lib/rspamd/dkim/$domain.$selector.key";
const RSPAMD_MILTER_PORT: &str = ":11332";

/// A private key in PEM, with its selector and its file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Key {
    pub(super) selector: String,
    pub(super) path: String,
    pub(super) pem: String,
}

/// Keys by their domain.
pub(super) type Keys = BTreeMap<String, Key>;

fn read(root: &Path, path: &str) -> Option<String> {
    fs::read_to_string(root.join(path.trim_start_matches('/'))).ok()
}

fn key(root: &Path, selector: &str, path: &str) -> Option<Key> {
    let pem = read(root, path).filter(|text| text.contains("PRIVATE KEY-----"))?;
    Some(Key { selector: selector.to_owned(), path: path.to_owned(), pem })
}

/// Returns the lines of a table or a configuration as their first word and the rest.
fn pairs(root: &Path, name: &str) -> Vec<(String, String)> {
    let path = name.rsplit(':').next().unwrap_or(name);
    let text = read(root, path).unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.split('#').next()?.trim().split_once(char::is_whitespace));
    lines.map(|(first, rest)| (first.to_ascii_lowercase(), rest.trim().to_owned())).collect()
}

pub(super) fn is_rspamd(url: &str) -> bool {
    url.ends_with(RSPAMD_MILTER_PORT) || url.contains("rspamd")
}

/// Returns the settings of rspamd's module dkim_signing. Those of another machine's image are not known.
pub(super) fn rspamd_settings(is_live: bool) -> Value {
    let dump = is_live.then(|| services::output("rspamadm", &["configdump", "--json", "dkim_signing"]).ok()).flatten();
    dump.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
}

/// Returns rspamd's keys for `domains`, and for those that its `settings` name.
pub(super) fn of_rspamd(root: &Path, settings: &Value, domains: &[String]) -> Keys {
    let map = |name: &str| BTreeMap::from_iter(pairs(root, settings[name].as_str().unwrap_or_default()));
    let (selectors, paths) = (map("selector_map"), map("path_map"));
    let named = settings["domain"].as_object().into_iter().flat_map(|all| all.keys());
    let find = |domain: &String| {
        let own = &settings["domain"][domain];
        let entries = own["selectors"].as_array().map_or(std::slice::from_ref(own), Vec::as_slice);
        let mut keys = entries.iter().filter_map(|entry| {
            let field = |name: &str, map: &BTreeMap<String, String>| {
                let mapped = map.get(domain).map(String::as_str);
                entry[name].as_str().or(mapped).or(settings[name].as_str()).map(str::to_owned)
            };
            let selector = field("selector", &selectors).unwrap_or_else(|| "dkim".to_owned());
            let path = field("path", &paths).unwrap_or_else(|| RSPAMD_KEYS.to_owned());
            key(root, &selector, &path.replace("$domain", domain).replace("$selector", &selector))
        });
        // An RSA key is longer than one for Ed25519, which many receivers cannot verify.
        Some((domain.clone(), keys.by_ref().max_by_key(|key| key.pem.len())?))
    };
    domains.iter().chain(named).chain(selectors.keys()).filter_map(find).collect()
}

/// The settings in opendkim.conf(5), by their names in lower case.
#[derive(Debug)]
pub(super) struct OpenDkim(BTreeMap<String, String>);

impl OpenDkim {
    pub(super) fn read(root: &Path) -> Self {
        Self(pairs(root, "/etc/opendkim.conf").into_iter().collect())
    }

    fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Whether a milter's `url` leads to OpenDKIM, whose own notation for TCP is `inet:PORT@HOST`.
    pub(super) fn listens_at(&self, url: &str) -> bool {
        let port = self.get("socket").strip_prefix("inet:").and_then(|rest| rest.split('@').next());
        url.contains("opendkim") || url.ends_with(&format!(":{}", port.unwrap_or("8891")))
    }

    /// Returns its keys, unless it signs with one that cannot be read. A key for every sender counts for `domains`.
    pub(super) fn keys(&self, root: &Path, domains: &[String]) -> Option<Keys> {
        let table = pairs(root, self.get("keytable"));
        if table.is_empty() {
            let listed = self.get("domain");
            let text = read(root, listed.trim_start_matches("file:")).unwrap_or_else(|| listed.to_owned());
            let names = text.split([',', ' ', '\n']).filter(|name| !name.is_empty()).map(str::to_ascii_lowercase);
            let key = key(root, self.get("selector"), self.get("keyfile"))?;
            let names = names.flat_map(|name| if name == "*" { domains.to_vec() } else { vec![name] });
            return Some(names.map(|name| (name, key.clone())).collect());
        }
        let mut all = Keys::new();
        // The first line that matches a sender decides.
        for (_, name) in pairs(root, self.get("signingtable")).iter().rev() {
            let name = name.split(':').next()?;
            let (_, entry) = table.iter().find(|(own, _)| own.eq_ignore_ascii_case(name))?;
            let [domain, selector, path] = entry.splitn(3, ':').collect::<Vec<_>>().try_into().ok()?;
            for domain in if domain == "%" { domains.to_vec() } else { vec![domain.to_ascii_lowercase()] } {
                all.insert(domain.clone(), key(root, selector, &path.replace('%', &domain))?);
            }
        }
        Some(all)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use serde_json::json;

    fn machine(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        let keys = ["k/a.example.one", "k/b.example.two", "var/lib/rspamd/dkim/a.example.dkim.key"];
        for (path, text) in keys.map(|path| (path, "-----BEGIN PRIVATE KEY-----")).iter().chain(files) {
            fs::create_dir_all(root.path().join(path).parent().unwrap()).unwrap();
            fs::write(root.path().join(path), text).unwrap();
        }
        root
    }

    fn selectors(keys: &Keys) -> String {
        keys.iter().map(|(domain, key)| format!("{}@{domain} ", key.selector)).collect()
    }

    #[test]
    fn the_keys_of_rspamd_are_found_by_default_by_domain_and_by_a_map() {
        let root = machine(&[("map", "b.example two # since May\n")]);
        let path = "/k/$domain.$selector";
        for (settings, expected) in [
            (Value::Null, "dkim@a.example "),
            (json!({ "path": path, "selector": "one", "selector_map": "/map" }), "one@a.example two@b.example "),
            (
                json!({ "domain": { "b.example": { "path": path, "selector": "two" } }, "selector": "x" }),
                "two@b.example ",
            ),
            (
                json!({ "domain": { "a.example": { "selectors": [{ "path": path, "selector": "one" }] } } }),
                "one@a.example ",
            ),
        ] {
            assert_eq!(selectors(&of_rspamd(root.path(), &settings, &["a.example".into()])), expected, "{settings}");
        }
    }

    #[test]
    fn the_keys_of_opendkim_are_those_that_it_signs_with() {
        let keys = "old a.example:gone:/k/none\nnew a.example:one:/k/a.example.one\nall %:two:/k/%.two\n";
        for (configuration, signing, expected) in [
            (
                "Domain a.example, B.example\nSelector one\nKeyFile\t/k/a.example.one\n",
                "",
                Some("one@a.example one@b.example "),
            ),
            (
                "KeyTable refile:/keys\nSigningTable refile:/signing\n",
                "*@a.example new\n* all\n",
                Some("one@a.example two@b.example "),
            ),
            ("KeyTable /keys\nSigningTable /signing\n", "a.example old\n", None),
            ("Mode v\n", "", None),
        ] {
            let root = machine(&[("etc/opendkim.conf", configuration), ("keys", keys), ("signing", signing)]);
            let found = OpenDkim::read(root.path()).keys(root.path(), &["b.example".into()]);
            assert_eq!(found.as_ref().map(selectors).as_deref(), expected, "{configuration}");
        }
    }
}
