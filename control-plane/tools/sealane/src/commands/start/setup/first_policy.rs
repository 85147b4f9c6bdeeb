//! The policy with which a new site starts.
use super::{
    comments::explained,
    dovecot,
    plan::{POLICY, list, quoted},
    probe::Probes,
    tenant::Tenant,
};
use sealane_wire::v1;

/// A client from the Internet, in the case of an Expectation.
const STRANGER: &str = "client: 198.51.100.7, from: someone@elsewhere.example";

/// The limits of a program's login and of a person's. They are far above ordinary use, and end a flood within minutes.
const PROGRAM_BRAKE: &str = "5000/1h";
pub(super) const USER_BRAKE: &str = "1000/1h";
pub(super) const BRAKE_COMMENT: &str =
    "# Beyond this limit, the mail of a login is held until you decide: see docs/brake.md.\n";

/// The settings from which setup generates the initial policy.
#[derive(Debug, Clone, Default)]
pub(crate) struct FirstPolicy {
    pub(crate) domains: Vec<String>,
    /// The mailbox server that receives mail for the domains: a host, or the path of a socket.
    pub(crate) route: Option<String>,
    /// Whether the site only sends from the domains, so that they get no Domain documents.
    pub(super) only_sends: bool,
    /// The tenant that keeps the mailboxes. It decides the route.
    pub(super) tenant: Option<Tenant>,
    /// The field `letters` of the Domain documents, or nothing.
    pub(super) letters: String,
    /// The first Submitter. If this is empty, there is none.
    pub(crate) submitter: String,
    /// Its `defaultDomain`.
    pub(super) default_domain: Option<String>,
    /// Whether Dovecot's users can log in.
    pub(super) has_dovecot: bool,
    /// The MX host of the domains' MTA-STS policies, if they get one.
    pub(crate) mta_sts_mx: Option<String>,
    /// The relay's host name, if its certificate is valid for that.
    pub(crate) certified_name: Option<String>,
}

/// Returns the whole text of a first policy with these `documents`.
pub(super) fn file_text(documents: &str) -> String {
    format!(
        "# Written by sealane. After a change: sealane policy apply --prune -f {POLICY}\n\n{}",
        explained(documents)
    )
}

/// Returns the DkimKey document of a domain. `key` has the fields of its only key.
pub(super) fn dkim_document(domain: &str, key: Option<String>) -> String {
    let key = key.unwrap_or_else(|| " [{ selector: sealane1, state: active }]\n".to_owned());
    format!(
        "---\nkind: DkimKey\nname: {}\n# The bounces and pick-up codes of the relays come from their host name.\n\
         subdomains: true\n# A key without privateKey is made by the cluster. sealane dkim records prints what to \
         publish.\nkeys:{key}",
        quoted(domain)
    )
}

/// Returns the start of an Expectation whose first case keeps a later change from opening the relay.
pub(super) fn no_open_relay() -> String {
    format!(
        "---\n# A change of the policy that breaks one of these cases is refused: see docs/expectations.md.\n\
         kind: Expectation\nname: basics\ncases:\n  # No open relay.\n  \
         - {{ {STRANGER}, to: other@elsewhere.example, expect: refused }}\n"
    )
}

impl FirstPolicy {
    fn served(&self) -> &[String] {
        if self.only_sends { &[] } else { &self.domains }
    }

    /// Returns those fields of the Domain documents in [`Self::text`] that DNS records depend on.
    pub(crate) fn domain_documents(&self) -> Vec<v1::Document> {
        let mta_sts = self.mta_sts_mx.as_ref().map(|mx| v1::MtaSts {
            mode: v1::mta_sts::Mode::Testing.into(),
            mx: vec![mx.clone()],
            max_age_s: sealane_policy::DEFAULT_MTA_STS_MAX_AGE_S,
        });
        let document = |name: &String| v1::Document {
            kind: Some(v1::document::Kind::Domain(v1::DomainDocument {
                name: name.clone(),
                route: (self.route.is_some() || self.tenant.is_some()).then(Default::default),
                mta_sts: mta_sts.clone().map(Box::new),
                ..Default::default()
            })),
        };
        self.served().iter().map(document).collect()
    }

    /// Returns the policy, with the safe values as far as the `probes` of its route allow them.
    pub(super) fn text(&self, password: &str, probes: &Probes) -> String {
        let mut text: String = self.served().iter().map(|domain| self.domain(domain, probes)).collect();
        let senders: Vec<String> = self.domains.iter().map(|d| format!("@{d}")).collect();
        if !self.submitter.is_empty() {
            text += &format!(
                "kind: Submitter\nname: {}\n{PASSWORD_PREFIX}{}\nsenders: {}\nfrom: strict\n{BRAKE_COMMENT}brake: {{ recipients: {PROGRAM_BRAKE} }}\n",
                quoted(&self.submitter),
                quoted(password),
                list(&senders)
            );
            text.extend(self.default_domain.as_deref().map(|domain| format!("defaultDomain: {}\n", quoted(domain))));
        }
        text.extend(self.has_dovecot.then(dovecot::documents));
        text += &self.expectations();
        text.extend(self.domains.iter().map(|domain| dkim_document(domain, None)));
        text.extend(self.tenant.as_ref().map(Tenant::documents));
        file_text(&text)
    }

    /// Returns the Domain document, and the Destination that its route needs.
    fn domain(&self, domain: &str, probes: &Probes) -> String {
        let name = quoted(domain);
        let (ask, any) = ("recipients: ask\n", "recipients: any\n");
        let (recipients, route, destination) = match (&self.tenant, &self.route) {
            (Some(tenant), _) => {
                (ask, tenant.route(domain, self.certified_name.as_deref()), "tls: { level: secure }\n")
            }
            (None, Some(route)) => {
                let recipients = if probes.refuses_unknown(domain) { ask } else { any };
                if route.starts_with('/') {
                    (recipients, format!("route: {{ socket: {} }}\n", quoted(route)), "utf8Header: send\n")
                } else {
                    let tls = if probes.is_verified(domain) { "tls: { level: secure }\n" } else { "" };
                    (recipients, format!("route: {}\n", quoted(route)), tls)
                }
            }
            (None, None) => {
                let advice =
                    "# Your mailbox server. Needed before the MX record leads here:\n# route: imap.example.org\n";
                (any, advice.to_owned(), "")
            }
        };
        let mta_sts = self.mta_sts_mx.as_deref().map_or_else(String::new, |mx| {
            let advice = "# The domain's MTA-STS policy. Write enforce once `sealane doctor` finds no fault.";
            format!("{advice}\nmtaSts: {{ mode: testing, mx: [{}] }}\n", quoted(mx))
        });
        let manifest = if self.tenant.as_ref().is_some_and(Tenant::is_gateway) { "proofManifest: true\n" } else { "" };
        let mut text = format!(
            "kind: Domain\nname: {name}\n{recipients}\
             # Mail that aliases forward to other sites gets a sender in this domain, and passes SPF.\n\
             srs: true\n{mta_sts}{}{manifest}{route}---\n",
            self.letters
        );
        if !destination.is_empty() {
            text += &format!("kind: Destination\nname: {name}\n{destination}---\n");
        }
        text
    }

    fn expectations(&self) -> String {
        let mut text = no_open_relay();
        if !self.submitter.is_empty() {
            text += &format!(
                "  # A stolen password cannot send in the name of others.\n  \
                 - {{ submitter: {}, from: someone@elsewhere.example, to: other@elsewhere.example, expect: refused }}\n",
                quoted(&self.submitter)
            );
        }
        if let Some(domain) = self.served().first() {
            let postmaster = quoted(&format!("postmaster@{domain}"));
            text += &format!(
                "  # The postmaster can be reached.\n  - {{ {STRANGER}, to: {postmaster}, expect: accepted }}\n"
            );
        }
        text
    }
}

const PASSWORD_PREFIX: &str = "password: ";

/// Extracts the first submitter's password from a policy file that setup wrote.
pub(crate) fn password(policy: &str) -> Option<String> {
    quoted_after(PASSWORD_PREFIX, policy)
}

/// Returns the quoted text in the first line of `policy` that begins with `prefix`.
pub(super) fn quoted_after(prefix: &str, policy: &str) -> Option<String> {
    let value = policy.lines().find_map(|line| line.strip_prefix(prefix))?;
    serde_json::from_str(value.trim()).ok()
}

/// Returns the documents in the text of a policy. An invalid one has none.
pub(super) fn documents(policy: &str) -> Vec<v1::Document> {
    sealane_policy::parse_with_passwords(policy, "policy").map_or_else(|_| Vec::new(), |(documents, _)| documents)
}

/// Returns the documents with an `egress` in a policy file, which a user may have edited since an
/// earlier run.
pub(crate) fn egress_documents(policy: &str) -> Vec<v1::Document> {
    let mut documents = documents(policy);
    documents.retain(|document| sealane_dns_records::egress_of(document).is_some());
    documents
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::{super::probe::weaknesses, *};

    fn first(route: Option<&str>) -> FirstPolicy {
        FirstPolicy {
            domains: vec!["example.org".into(), "example.net".into()],
            route: route.map(str::to_owned),
            submitter: "app".into(),
            has_dovecot: true,
            mta_sts_mx: Some("mx.example.org".into()),
            ..Default::default()
        }
    }

    #[test]
    fn the_initial_policy_is_valid() {
        for route in [None, Some("[2001:db8::1]:25"), Some("imap.example.org"), Some("/run/lmtp")] {
            let policy = first(route);
            let text = policy.text("s3cret \"with\" quotes: #", &Probes::default());
            let documents = sealane_policy::parse_yaml(text.as_bytes(), "policy.yaml", &mut || [7; 16]).unwrap();
            let snapshot = sealane_policy::PolicySnapshot::new(1, documents.iter().map(|d| d.wire().clone())).unwrap();
            assert!(snapshot.submitters().checks_authors("app"));
            assert_eq!(sealane_policy_check::failing_cases(&snapshot, 0), [""; 0]);
            let for_dns = policy.domain_documents();
            let Some(v1::document::Kind::Domain(first)) = &for_dns[0].kind else { panic!("{for_dns:?}") };
            let file = sealane_policy::MtaStsPolicy::new(first.mta_sts.as_ref().unwrap());
            assert_eq!(snapshot.domains().mta_sts("example.org"), Some(&file));
            assert_eq!(password(&text).unwrap(), "s3cret \"with\" quotes: #");
        }
    }

    #[test]
    fn only_what_a_probe_has_shown_to_work_is_made_safe() {
        for (is_verified, refuses_unknown, left) in
            [(true, true, 0), (true, false, 1), (false, true, 1), (false, false, 2)]
        {
            let result = v1::RouteProbeResult { is_verified, refuses_unknown, pin: "ab".repeat(32) };
            let probes = Probes::from_iter([("example.org".to_owned(), Ok(result))]);
            let found = weaknesses(&documents(&first(Some("imap.example.org")).text("p", &probes)));
            assert_eq!(found.iter().filter(|weakness| weakness.domain() == "example.org").count(), left);
            assert_eq!(found.iter().filter(|weakness| weakness.domain() == "example.net").count(), 2);
        }
    }
}
