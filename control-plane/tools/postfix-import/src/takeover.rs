//! The changes that make an import fit for the machine on which Sealane takes Postfix's place.
use crate::yaml::{Fields, PolicyFile, Value};
use std::collections::BTreeSet;

/// The local part for DMARC reports.
const DMARC_REPORTS: &str = "dmarc-reports";

/// An imported policy with its relay configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Takeover {
    policy: PolicyFile,
    relay: Fields,
}

/// Whether the Domain has a mailbox or an alias with this local part.
fn lists(domain: &Fields, local: &str) -> bool {
    matches!(domain.get("recipients"), Some(Value::List(all)) if all.contains(&local.into()))
        || matches!(domain.get("aliases"), Some(Value::Map(all)) if all.get(local).or(all.get("*")).is_some())
}

impl Takeover {
    pub(crate) fn new(policy: PolicyFile, relay: Fields) -> Self {
        Self { policy, relay }
    }

    /// Returns the documents, in YAML.
    pub fn policy(&self) -> String {
        self.policy.documents_text()
    }

    /// Returns the documents that are only comments.
    pub fn drafts(&self) -> String {
        self.policy.drafts_text()
    }

    /// Returns the fields for the relay node's configuration, in YAML.
    pub fn relay_configuration(&self) -> String {
        self.relay.to_yaml()
    }

    /// Returns the document of this kind and name, which is added if it is missing.
    fn document(&mut self, kind: &str, name: &str) -> &mut Fields {
        let all = &mut self.policy.documents;
        let index = all.iter().position(|one| one.text("kind") == kind && one.text("name") == name);
        let index = index.unwrap_or_else(|| {
            all.push(Fields::document(kind, name));
            all.len() - 1
        });
        &mut all[index]
    }

    /// Calls `visit` with the path of each Unix socket, and takes its result as the new path.
    pub fn map_sockets(&mut self, mut visit: impl FnMut(&str) -> String) {
        let mut replace = |fields: &mut Fields| {
            if fields.text("socket").starts_with('/') {
                fields.set("socket", visit(fields.text("socket")));
            }
            if let Some(path) = fields.text("url").strip_prefix("unix:") {
                fields.set("url", format!("unix:{}", visit(path)));
            }
        };
        self.policy.documents.iter_mut().chain([&mut self.relay]).for_each(|fields| fields.for_each_map(&mut replace));
    }

    /// Removes the milters whose `url` is `unwanted`, and returns whether there were any.
    pub fn remove_milters(&mut self, unwanted: impl Fn(&str) -> bool) -> bool {
        let mut has_removed = false;
        self.relay.for_each_map(&mut |fields| {
            if let Some(Value::List(hooks)) = fields.get_mut("hooks") {
                let is_unwanted = |hook: &mut Value| {
                    matches!(hook, Value::Map(hook) if hook.text("protocol") == "milter" && unwanted(hook.text("url")))
                };
                has_removed |= hooks.extract_if(.., is_unwanted).count() > 0;
            }
        });
        has_removed
    }

    /// Lets every hook defer mail while it fails.
    pub fn defer_on_failure(&mut self) {
        self.relay.for_each_map(&mut |fields| {
            if !fields.text("protocol").is_empty() {
                fields.set("onFailure", "tempfail");
            }
        });
    }

    /// Returns the networks of the Submitter `mynetworks`.
    pub fn mynetworks(&self) -> Vec<String> {
        let submitter = self.policy.documents.iter().find(|one| is_mynetworks(one));
        let Some(Value::List(networks)) = submitter.and_then(|one| one.get("networks")) else {
            return Vec::new();
        };
        networks.iter().map(|network| network.to_string().trim_matches('"').to_owned()).collect()
    }

    /// Turns the Submitter `mynetworks` into a comment.
    pub fn leave_out_mynetworks(&mut self) {
        for submitter in Vec::from_iter(self.policy.documents.extract_if(.., |one| is_mynetworks(one))) {
            self.policy
                .add_draft("Postfix let these clients send without a login. For that, remove the #.", &submitter);
        }
    }

    /// Lets users who log in send only in the names of `domains`, so that a stolen password cannot use any other, and
    /// gives them a brake at this `rate`. Returns whether there are such users.
    pub fn limit_users(&mut self, domains: &[String], rate: &str) -> bool {
        let users = self.policy.documents.iter_mut().find(|one| !one.text("directory").is_empty());
        users.is_some_and(|users| {
            users
                .set("senders", Value::list(domains.iter().flat_map(|name| [format!("@{name}"), format!("@.{name}")])));
            users.set("from", "strict");
            users.set("brake", Fields::default().with("recipients", rate));
            true
        })
    }

    /// Gives the main domain what every site needs: SRS for forwarded mail, an address for DMARC reports, and one for the
    /// bounces of cron's mail.
    pub fn complete_domain(&mut self, name: &str) {
        let domain = self.document("Domain", name);
        domain.set("srs", true);
        // Under any other setting, these addresses may be mailboxes.
        if !matches!(domain.get("recipients"), Some(Value::List(_))) {
            return;
        }
        if !lists(domain, DMARC_REPORTS) {
            domain.set("dmarcReports", DMARC_REPORTS);
        }
        if !lists(domain, "root") {
            let members = Value::list([format!("postmaster@{name}")]);
            match domain.get_mut("aliases") {
                Some(Value::Map(aliases)) => aliases.set("root", members),
                _ => domain.set("aliases", Fields::default().with("root", members)),
            }
        }
    }

    /// Lets the route of a domain say which mailboxes exist, in place of `any`, or with `replaces_list` of a list too.
    pub fn ask_route(&mut self, name: &str, replaces_list: bool) {
        let domain = self.document("Domain", name);
        let is_list = matches!(domain.get("recipients"), Some(Value::List(_)));
        if domain.text("recipients") == "any" || (is_list && replaces_list) {
            domain.set("recipients", "ask");
        }
    }

    /// Requires a valid certificate of a domain's route, unless Postfix had a TLS policy for it.
    pub fn verify_route(&mut self, name: &str) {
        let destination = self.document("Destination", name);
        if destination.get("tls").is_none() {
            destination.set("tls", Fields::default().with("level", "secure"));
        }
    }

    /// Lets the route of a domain have UTF-8 header fields without SMTPUTF8, which Dovecot 2.3 does not offer.
    pub fn send_utf8_header(&mut self, name: &str) {
        self.document("Destination", name).set("utf8Header", "send");
    }

    /// Returns the names of the domains that are served by their own name.
    pub fn domains(&self) -> BTreeSet<String> {
        let domains = self.policy.documents.iter().filter(|one| one.text("kind") == "Domain");
        domains.map(|one| one.text("name").to_owned()).filter(|name| !name.starts_with('.')).collect()
    }
}

fn is_mynetworks(document: &Fields) -> bool {
    document.text("kind") == "Submitter" && document.text("name") == "mynetworks"
}
