//! Translates an ldap_table(5) of recipients into a Directory that only checks them.
use super::Router;
use crate::{
    Outcome,
    config::{assignment, logical_lines, words},
    report::Origin,
    yaml::{Fields, Value},
};
use std::collections::BTreeMap;

/// The attributes that usually hold a bare user name.
const USER_NAMES: [&str; 3] = ["uid", "cn", "samaccountname"];

#[derive(Default)]
struct LdapTable(BTreeMap<String, (Origin, String)>);

/// Returns the Directory. With `has_bare_users`, Postfix also looks up user names without a domain.
pub(super) fn read(router: &Router<'_>, path: &str, name: &str, has_bare_users: bool) -> Result<Fields, String> {
    let report = router.main.report;
    let mut table = LdapTable::default();
    let mut origins = Vec::new();
    for (line, text) in logical_lines(&router.main.postfix.text(path)?) {
        let (key, value) = assignment(&text).unwrap_or(("(malformed)", ""));
        let origin = Origin::new(path, line, key);
        table.0.insert(key.to_owned(), (origin.clone(), value.to_owned()));
        origins.push(origin);
    }
    let document = table.document(router, name);
    for origin in &origins {
        let (outcome, note) = match document {
            Ok(_) => table.outcome(&origin.item, has_bare_users),
            Err(_) => (Outcome::NotPossible, "Write the Directory by hand."),
        };
        report.uses(origin, "table ldap");
        report.record(origin, outcome, note);
    }
    if !table.verifies_tls() {
        let origin = table.0.get("server_host").map(|(origin, _)| origin.clone());
        let note = "Make sure that the LDAP server offers TLS with a valid certificate.";
        report.needs_step(&origin.unwrap_or_else(|| Origin::new(path, 0, "server_host")), note);
    }
    document
}

impl LdapTable {
    fn get<'a>(&'a self, key: &str, default: &'a str) -> &'a str {
        self.0.get(key).map_or(default, |(_, value)| value)
    }

    fn verifies_tls(&self) -> bool {
        let is_yes = |key| self.get(key, "no").eq_ignore_ascii_case("yes");
        let hosts = words(self.get("server_host", "localhost"));
        is_yes("tls_require_cert") && (is_yes("start_tls") || hosts.iter().all(|host| host.starts_with("ldaps:")))
    }

    fn outcome(&self, key: &str, has_bare_users: bool) -> (Outcome, &'static str) {
        let value = self.get(key, "").to_ascii_lowercase();
        let compares = |attribute: &&str| format!("({value}").contains(&format!("({attribute}=%s"));
        match key {
            "query_filter" if has_bare_users && USER_NAMES.iter().any(compares) => (
                Outcome::NotPossible,
                "Postfix also looks up the bare user name. Write %u for that in \
                 filters.recipients.",
            ),
            "server_host" | "server_port" | "start_tls" | "search_base" | "query_filter" | "result_attribute"
            | "bind" | "bind_dn" | "bind_pw" | "tls_ca_cert_file" | "tls_require_cert" => {
                (Outcome::Translated, "A Directory that only checks recipients.")
            }
            "version" | "debuglevel" | "result_format" | "result_filter" => {
                (Outcome::NotNeeded, "It does not decide whether a recipient exists.")
            }
            _ if ["", "no", "0", "sub"].contains(&value.as_str()) => (Outcome::NotNeeded, "A Directory does the same."),
            "scope" => (
                Outcome::NotPossible,
                "A Directory searches the whole subtree, so deeper entries get mail too. Exclude \
                 them with filters.recipients, or deny the bind account access to them.",
            ),
            "domain" => (
                Outcome::NotPossible,
                "The Directory is asked for every Domain that names it. Give the Domains that \
                 are not listed here other `recipients`.",
            ),
            "tls_ca_cert_dir" => (Outcome::NotPossible, "Put the certificates into tls.rootsPem of the Directory."),
            "tls_cert" | "tls_key" => (Outcome::NotPossible, "A Directory binds with a password."),
            _ => (
                Outcome::Differs,
                "A Directory makes one search with its own limits, and follows no referrals or \
                 members.",
            ),
        }
    }

    /// Returns the filter for the entries from which Postfix gets a result.
    fn filter(&self) -> String {
        let results = [
            ("result_attribute", "maildrop"),
            ("special_result_attribute", ""),
            ("terminal_result_attribute", ""),
            ("leaf_result_attribute", ""),
        ];
        let attributes = results.iter().flat_map(|(key, default)| words(self.get(key, default)));
        let has_result: String = attributes.flat_map(|name| ["(", name, "=*)"]).collect();
        match self.get("query_filter", "(mailacceptinggeneralid=%s)") {
            query if query.starts_with('(') => format!("(&{query}(|{has_result}))"),
            query => format!("(&({query})(|{has_result}))"),
        }
    }

    fn tls(&self, router: &Router<'_>) -> Option<Fields> {
        let (origin, path) = self.0.get("tls_ca_cert_file").filter(|(_, path)| !path.is_empty())?;
        let pem = router.main.postfix.text(path).ok();
        // A key in the same file must not get into the policy.
        let pem = pem.filter(|pem| pem.contains("BEGIN CERTIFICATE") && !pem.contains("PRIVATE KEY"));
        if pem.is_none() {
            let note = "Put the certificates into tls.rootsPem of the Directory.";
            router.main.report.not_possible(origin, note);
        }
        Some(Fields::default().with("rootsPem", pem?))
    }

    fn document(&self, router: &Router<'_>, name: &str) -> Result<Fields, String> {
        let url = |host: &str| match (host.contains("://"), host.contains(':')) {
            (true, _) => host.to_owned(),
            (false, true) => format!("ldap://{host}"),
            (false, false) => format!("ldap://{host}:{}", self.get("server_port", "389")),
        };
        let lowered = self.filter().to_ascii_lowercase();
        let is_microsoft = ["proxyaddresses", "samaccountname", "useraccountcontrol"];
        let schema =
            if is_microsoft.iter().any(|word| lowered.contains(word)) { "activeDirectory" } else { "openldap" };
        let base = self.get("search_base", "");
        let method = self.get("bind", "yes");
        if base.contains('%') || method == "sasl" {
            return Err("A Directory has one fixed base, and binds with a password".to_owned());
        }
        if !lowered.contains('%') {
            return Err("The query_filter does not name the address".to_owned());
        }
        let binds = !self.get("bind_dn", "").is_empty() && !["no", "none"].contains(&method);
        let bind = binds.then(|| {
            let bind = Fields::default().with("dn", self.get("bind_dn", ""));
            match self.0.get("bind_pw") {
                Some((origin, password)) => router.with_password(bind, password, origin),
                None => bind,
            }
        });
        let hosts = words(self.get("server_host", "localhost"));
        let document = Fields::document("Directory", name)
            .with("url", Value::list(hosts.into_iter().map(url)))
            .with("schema", schema)
            .with("base", base)
            .with_some("bind", bind)
            .with_some("tls", self.tls(router))
            .with("cache", "0s")
            .with("deliverTo", "recipient")
            .with("filters", Fields::default().with("recipients", self.filter()));
        document.check().map(|()| document)
    }
}
