//! One policy revision, ready for look-ups.
//!
//! A look-up that reads one kind of document is a method of that kind, such as
//! `policy.submitters().quota(name)`. The snapshot itself has only those that combine kinds.
use crate::{
    ContentRules, Destinations, Directories, DkimKeys, HostLimits, Protections, ServedDomains, Source, Submitters,
    WatchedRoute, access,
    destination::{Destination, Limits},
    document::{Document, FieldError},
    flow::{Action, FlowRule},
    plan::AddressCosts,
    protection::ProtectionRule,
};
use sealane_records::v1::{self, document::Kind};
use sealane_types::DomainName;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

/// One revision of the policy, validated and indexed for lookups.
#[derive(Debug, Clone, Default)]
pub struct PolicySnapshot {
    revision: u64,
    generation: u16,
    domains: ServedDomains,
    submitters: Submitters,
    destinations: Destinations,
    pub(crate) directories: Directories,
    contents: ContentRules,
    protections: Protections,
    dkim_keys: DkimKeys,
    hosts: HostLimits,
    routes_to_ses: bool,
    has_tenant_routes: bool,
    address_costs: AddressCosts,
    /// The source IP addresses that egress settings name.
    egress_addresses: BTreeSet<String>,
    /// The Access rules, in evaluation order.
    access: Vec<access::Rule>,
    /// The Flow rules, in the order in which they act.
    flow: Vec<Arc<FlowRule>>,
    /// The Flow rules with `ownMail`, which are not in `flow`.
    own_mail: Arc<[FlowRule]>,
    pub(crate) webhooks: Vec<v1::WebhookDocument>,
    pub(crate) expectations: Vec<v1::ExpectationDocument>,
    pub(crate) notices: v1::NoticesDocument,
    /// They are found when they are first needed.
    pub(crate) watched_routes: OnceLock<BTreeMap<String, WatchedRoute>>,
}

impl PolicySnapshot {
    /// Validates the whole set.
    pub fn from_wire(set: &v1::PolicySet) -> Result<Self, FieldError> {
        Self::new(set.revision, set.documents.iter().cloned())
    }

    /// Like [`Self::from_wire`], but consumes the documents, so that a large policy is not copied.
    pub fn new(revision: u64, documents: impl IntoIterator<Item = v1::Document>) -> Result<Self, FieldError> {
        let mut out = Self { revision, ..Self::default() };
        // Sorts the Access and Flow documents by `order`, then by name.
        let mut access = BTreeMap::new();
        let mut flow = BTreeMap::new();
        let mut submitters = BTreeMap::new();
        let mut destinations = BTreeMap::new();
        let mut protections = BTreeMap::new();
        let mut user_keys = BTreeMap::new();
        for d in documents {
            Document::check(&d)?;
            match d.kind {
                Some(Kind::Domain(x)) => out.domains.add(x),
                Some(Kind::Submitter(x)) => drop(submitters.insert(x.name.clone(), x)),
                Some(Kind::Destination(x)) => drop(destinations.insert(x.name.clone(), x)),
                Some(Kind::Content(x)) => out.contents.add(x),
                Some(Kind::Protection(x)) => drop(protections.insert(x.name.clone(), x)),
                Some(Kind::UserKey(x)) => drop(user_keys.insert(x.name.clone(), x)),
                Some(Kind::DkimKey(x)) => out.dkim_keys.add(x),
                Some(Kind::Access(x)) => drop(access.insert((x.order, x.name), x.rules)),
                Some(Kind::Flow(x)) => drop(flow.insert((x.order, x.name), x.rules)),
                Some(Kind::Directory(x)) => out.directories.add(x),
                Some(Kind::Webhook(x)) => out.webhooks.push(x),
                Some(Kind::Expectation(x)) => out.expectations.push(x),
                Some(Kind::Notices(x)) => out.notices = x,
                None => {}
            }
        }
        out.domains.inherit();
        out.protections = Protections::new(protections, user_keys.into_values(), &out.contents);
        submitters.values().for_each(|s| out.directories.add_submitter(s));
        out.submitters = Submitters::new(submitters);
        out.destinations = Destinations::new(destinations);
        let submitters = out.submitters.documents.values().filter_map(|s| s.egress.as_ref());
        let destinations = out.destinations.documents.values().filter_map(|d| d.egress.as_ref());
        let otherwise = |e: &v1::Egress| {
            let otherwise = e.warm_up.as_ref()?.otherwise.as_ref()?;
            Some(otherwise.address.clone())
        };
        let addresses = submitters.chain(destinations).flat_map(|e| [Some(e.address.clone()), otherwise(e)]);
        out.egress_addresses = addresses.flatten().filter(|a| !a.is_empty()).collect();
        for ((_, document), rules) in access {
            let rules = rules.into_iter().map(|rule| access::Rule::new(&document, rule));
            out.access.extend(rules);
        }
        let mut own_mail = Vec::new();
        for ((_, document), rules) in flow {
            for rule in rules {
                if rule.own_mail {
                    own_mail.push(FlowRule::new(&document, rule))
                } else {
                    out.flow.push(Arc::new(FlowRule::new(&document, rule)))
                }
            }
        }
        out.own_mail = own_mail.into();
        let of = |kind: &str, name: &str| Source { document: format!("{kind}/{name}"), field: "route".into() };
        let served =
            out.domains.iter().filter_map(|(_, d)| d.route.as_ref().map(|route| (of("Domain", &d.name), route)));
        let destinations = out.destinations.documents.values();
        let routes = destinations.filter_map(|d| d.route.as_ref().map(|route| (of("Destination", &d.name), route)));
        let rules = out.flow.iter().map(Arc::as_ref).chain(out.own_mail.iter());
        let of_rules = rules.filter_map(|rule| rule.route().map(|route| (Source::of_rule("Flow", rule.key()), route)));
        let routes: Vec<(Source, &v1::Route)> = served.chain(routes).chain(of_rules).collect();
        out.routes_to_ses = routes
            .iter()
            .flat_map(|(_, route)| route.entries())
            .map(|entry| entry.host.to_ascii_lowercase())
            .filter(|host| host.contains(".amazonaws.") || host.contains(".api.aws"))
            .any(|host| host.contains("email-smtp"));
        out.has_tenant_routes = routes.iter().any(|(_, route)| leads_to_tenant(route));
        out.hosts = HostLimits::new(&routes);
        out.address_costs = AddressCosts::new(&out);
        Ok(out)
    }

    /// Whether some route leads to an SMTP endpoint of Amazon SES.
    pub fn routes_to_ses(&self) -> bool {
        self.routes_to_ses
    }

    pub(crate) fn has_tenant_routes(&self) -> bool {
        self.has_tenant_routes
    }

    /// Whether a message to these recipients can take a route with `tenant`. Flow rules have not acted yet, so each
    /// that might copy or route it there counts.
    pub(crate) fn may_reach_tenant(&self, recipients: &[v1::Recipient]) -> bool {
        let may_lead = |action| match action {
            Action::CopyTo(_) | Action::RedirectTo(_) => true,
            Action::Route(route) => leads_to_tenant(route),
            _ => false,
        };
        self.has_tenant_routes
            && (recipients.iter().any(|to| self.route_of(&to.domain()).is_some_and(leads_to_tenant))
                || self.all_flow_rules().flat_map(FlowRule::actions).any(may_lead))
    }

    /// Returns the route of a lower-case domain. That of a served domain takes precedence.
    fn route_of(&self, domain: &str) -> Option<&v1::Route> {
        let served = self.domains.get(domain).and_then(|d| d.route.as_ref());
        served.or_else(|| self.destinations().matching(domain).find_map(|d| d.route.as_ref()))
    }

    /// Returns the Flow rules with `ownMail`, in their order.
    pub(crate) fn own_mail_rules(&self) -> &[FlowRule] {
        &self.own_mail
    }

    /// Returns the rules of all Access documents, in evaluation order.
    pub(crate) fn access_rules(&self) -> &[access::Rule] {
        &self.access
    }

    /// Returns the rules of all Flow documents, in the order in which they act.
    pub(crate) fn flow_rules(&self) -> &[Arc<FlowRule>] {
        &self.flow
    }

    /// Returns the served domains.
    pub fn domains(&self) -> &ServedDomains {
        &self.domains
    }

    /// Returns the submitters.
    pub fn submitters(&self) -> &Submitters {
        &self.submitters
    }

    /// Returns the Destination documents.
    pub fn destinations(&self) -> &Destinations {
        &self.destinations
    }

    /// Returns the directories.
    pub fn directories(&self) -> &Directories {
        &self.directories
    }

    /// Returns the Content rules.
    pub fn contents(&self) -> &ContentRules {
        &self.contents
    }

    /// Returns the Protection rules.
    pub fn protections(&self) -> &Protections {
        &self.protections
    }

    /// Returns the DKIM keys.
    pub fn dkim_keys(&self) -> &DkimKeys {
        &self.dkim_keys
    }

    /// Returns the limits of the hosts of routes.
    pub fn hosts(&self) -> &HostLimits {
        &self.hosts
    }

    /// Returns the revision number.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Sets how often the holder has changed over to another incarnation of the cluster, which may
    /// use the same revision numbers for other policies.
    #[must_use]
    pub fn in_generation(self, generation: u16) -> Self {
        Self { generation, ..self }
    }

    /// Returns what [`Self::in_generation`] has set, or 0.
    pub fn generation(&self) -> u16 {
        self.generation
    }

    /// Returns the revision, made unique across generations, for caches of what is derived from it.
    pub fn cache_key(&self) -> u64 {
        (u64::from(self.generation) << 48) | self.revision
    }

    /// Returns the Protection rules whose keys decrypt incoming mail, with their domains. That requires a
    /// served domain, so that the plaintext goes only to our own mailbox servers.
    pub fn decrypting(&self) -> impl Iterator<Item = (&DomainName, &ProtectionRule)> {
        let all = self.protections().decrypting();
        all.filter(|(domain, _)| self.domains().serves(domain))
    }

    pub(crate) fn address_costs(&self) -> AddressCosts {
        self.address_costs
    }

    /// Returns the Protection rules for mail with a null reverse-path: those of every domain that
    /// the submitter may send from, in name order.
    pub(crate) fn protections_without_sender(&self, submitter: &str) -> Vec<&ProtectionRule> {
        let may_send = |rule: &&ProtectionRule| self.submitters.may_send_from(submitter, &rule.document().name);
        self.protections.iter().filter(may_send).collect()
    }

    /// Returns the document that sets the route for `domain`, as "Kind/name". `None` means that no
    /// document does, so that MX records are used.
    pub fn route_document(&self, domain: &str) -> Option<String> {
        let domain = domain.to_ascii_lowercase();
        if self.domains.get(&domain).is_some_and(|d| d.route.is_some()) {
            return Some(self.domains().key(&domain));
        }
        let found = self.destinations().matching(&domain).find(|d| d.route.is_some())?;
        Some(format!("Destination/{}", found.name))
    }

    /// Returns the source IP addresses that egress settings name.
    pub fn egress_addresses(&self) -> &BTreeSet<String> {
        &self.egress_addresses
    }

    /// Returns the egress settings for a submitter's mail to `domain`: the submitter's own, or else
    /// the destination's. `None` allows any source. `submitter` is empty for mail from an
    /// unauthenticated client.
    pub fn egress(&self, submitter: &str, domain: &str) -> Option<&v1::Egress> {
        let submitter = self.submitters.documents.get(submitter);
        let own = submitter.and_then(|s| s.egress.as_ref());
        let domain = domain.to_ascii_lowercase();
        own.or_else(|| self.destinations().matching(&domain).find_map(|d| d.egress.as_ref()))
    }

    /// Whether mail for one next hop may come from several source addresses.
    pub fn has_several_sources(&self) -> bool {
        let mut destinations = self.destinations.documents.values();
        self.submitters.documents.values().any(|s| s.egress.is_some())
            || destinations.any(|d| d.egress.is_some() && d.name != "*")
    }

    /// Returns only the limits of [`Self::destination`], which is cheaper for frequent calls. A
    /// [`host_key`](crate::host_key) in place of the domain gives the limits of that host.
    pub fn limits(&self, domain: &str) -> Limits {
        if let Some(limits) = self.hosts().limits(domain) {
            return limits;
        }
        let domain = domain.to_ascii_lowercase();
        let limits = self.destinations().matching(&domain).find_map(|d| d.limits.as_ref());
        limits.map_or_else(Limits::default, Limits::from)
    }

    /// Returns the retry schedule for `domain`.
    pub fn retry(&self, domain: &str) -> crate::RetrySchedule {
        let domain = domain.to_ascii_lowercase();
        self.destinations.retry(&domain, self.domains.get(&domain).is_some())
    }

    /// Returns the delivery settings for `domain`, each from the most specific document that sets
    /// it. A served domain's route takes precedence.
    pub fn destination(&self, domain: &str) -> Destination {
        self.destination_via(domain, None)
    }

    /// Like [`Self::destination`], but the route of a Flow rule takes precedence over all others.
    pub(crate) fn destination_via(&self, domain: &str, flow: Option<&v1::Route>) -> Destination {
        let domain = domain.to_ascii_lowercase();
        let route = flow.or_else(|| self.route_of(&domain));
        let tls = self.destinations().matching(&domain).find_map(|d| d.tls.as_ref());
        Destination::new(route, tls, self.retry(&domain), self.limits(&domain))
    }
}

fn leads_to_tenant(route: &v1::Route) -> bool {
    route.entries().any(|entry| entry.to_tenant)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::parse_yaml;
    use sealane_records::v1::tls_requirement::Level;
    use sealane_types::ReversePath;

    fn snapshot(yaml: &str) -> PolicySnapshot {
        let documents = parse_yaml(yaml, "t", &mut || [9; 16]).unwrap().into_iter().map(|d| d.wire().clone()).collect();
        PolicySnapshot::from_wire(&v1::PolicySet { revision: 3, documents }).unwrap()
    }

    #[test]
    fn mail_is_watched_with_the_most_specific_document_that_says_so() {
        let s = snapshot(
            "kind: Destination\nname: .big.example\nwatch: true\n---\n\
             kind: Destination\nname: mx.big.example\nlimits: {connections: 3}\n---\n\
             kind: Destination\nname: a.big.example\nwatch: true\n",
        );
        let all: Vec<&str> = s.destinations().watched().collect();
        assert_eq!(all, [".big.example", "a.big.example"]);
        for (domain, expected) in
            [("MX.big.example", Some(".big.example")), ("a.big.example", Some("a.big.example")), ("big.example", None)]
        {
            assert_eq!(s.destinations().watched_as(domain), expected, "{domain}");
        }
    }

    #[test]
    fn the_most_specific_destination_wins_part_by_part() {
        let s = snapshot(
            "kind: Destination\nname: '*'\nroute: {host: a.example}\nlimits: {connections: 3}\n---\n\
             kind: Destination\nname: .big.example\ntls: {level: verified}\n---\n\
             kind: Domain\nname: served.example\nrecipients: [bob]\nroute: {host: 127.0.0.1, port: 2600}\n",
        );
        let d = s.destination("mx.Big.example");
        assert_eq!((d.route.unwrap().host.as_str(), d.limits.connections, d.tls.level), ("a.example", 3, 4));
        assert_eq!(s.destination("served.example").route.unwrap().port, 2600);
        let document = |domain| s.route_document(domain);
        assert_eq!(document("mx.Big.example").unwrap(), "Destination/*");
        assert_eq!(document("Served.example").unwrap(), "Domain/served.example");
        assert_eq!(PolicySnapshot::default().route_document("a.example"), None);
        assert_eq!(s.destination("x.example").retry, crate::RetrySchedule::default());
    }

    #[test]
    fn a_password_goes_to_hosts_that_prove_their_name_unless_the_policy_says_otherwise() {
        let route = "route: {host: a.example, login: {username: u, password: p}}";
        for (more, level) in [("", Level::Secure), ("tls: {level: encrypt}", Level::Encrypt)] {
            let s = snapshot(&format!("kind: Destination\nname: '*'\n{route}\n{more}\n"));
            assert_eq!(s.destination("b.example").tls.level(), level);
        }
        let s = snapshot("kind: Destination\nname: '*'\nroute: a.example\n");
        assert_eq!(s.destination("b.example").tls, v1::TlsRequirement::default());
    }

    #[test]
    fn scram_is_offered_when_everybody_with_a_password_has_it() {
        let new = "kind: Submitter\nname: a\npassword: p\nsenders: ['*']\n";
        let device = "---\nkind: Submitter\nname: b\nnetworks: 10.0.0.1\nsenders: ['*']\n";
        let v = crate::hash_password("p", &[1; 16]).unwrap();
        let old = format!("---\nkind: Submitter\nname: c\npasswordVerifier: '{v}'\nsenders: ['*']\n");
        let before = snapshot(new);
        let after = snapshot(&format!("{new}{device}"));
        assert!(before.submitters().offers_scram() && after.submitters().offers_scram());
        assert!(!snapshot(&format!("{new}{device}{old}")).submitters().offers_scram());
        assert!(!PolicySnapshot::default().submitters().offers_scram());
        // Unknown users and submitters without a password get a normal salt that stays the same.
        for name in ["b", "nobody"] {
            let salt = before.submitters().scram_verifier(name).salt;
            assert_eq!((salt.len(), &salt), (16, &after.submitters().scram_verifier(name).salt));
        }
    }

    #[test]
    fn submitters_send_only_as_themselves() {
        let v = crate::hash_password("p", &[1; 16]).unwrap();
        let s = snapshot(&format!(
            "kind: Submitter\nname: a\npasswordVerifier: '{v}'\nsenders: ['@a.example', 'x@b.example']\n"
        ));
        for (path, ok) in [("any@a.example", true), ("x@b.example", true), ("y@b.example", false), ("", true)] {
            assert_eq!(s.may_send_as("a", &ReversePath::parse(path).unwrap()), ok, "{path}");
        }
        assert!(!s.may_send_as("nobody", &ReversePath::parse("").unwrap()));
    }

    #[test]
    fn the_longest_matching_prefix_identifies_the_submitter() {
        let submitter = |name: &str, networks: &[&str]| v1::Document {
            kind: Some(Kind::Submitter(v1::SubmitterDocument {
                name: name.into(),
                senders: vec!["*".into()],
                networks: networks.iter().map(ToString::to_string).collect(),
                ..Default::default()
            })),
        };
        let documents = vec![
            submitter("scanners", &["10.0.8.0/24", "10.0.8.7", "2001:db8::/32"]),
            submitter("house", &["10.0.0.0/8", "10.0.8.128/25"]),
            submitter("again", &["10.0.8.0/24"]),
        ];
        let set = v1::PolicySet { revision: 1, documents };
        let s = PolicySnapshot::from_wire(&set).unwrap();
        for (address, name) in [
            ("10.0.8.7", Some("scanners")),
            ("::ffff:10.0.8.7", Some("scanners")),
            // If two submitters list the same network, the first by name wins.
            ("10.0.8.8", Some("again")),
            ("10.0.8.200", Some("house")),
            ("10.0.9.1", Some("house")),
            ("11.0.8.7", None),
            ("2001:db8:1::1", Some("scanners")),
            ("2001:db9::1", None),
        ] {
            assert_eq!(s.submitters().at(address.parse().unwrap()), name, "{address}");
        }
        assert_eq!(s.submitters().verifiers("house").next(), None, "it cannot log in");
    }
}
