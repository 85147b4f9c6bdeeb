//! The records of one mail domain.
use crate::{Data, Host, Purpose, Record, egress::Sources};
use jiff::civil::Date;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sealane_policy::{MtaStsPolicy, mta_sts_host};
use sealane_records::v1::{
    self,
    dkim_key::{Algorithm, State},
    document::Kind,
    mta_sts::Mode,
};
use sealane_types::{matches_mx_patterns, parent_patterns, with_parents};
use std::collections::{BTreeMap, BTreeSet};

/// The characters of a local part that are escaped in a `mailto` URI (RFC 6068 section 2).
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// The documents that records depend on, by name.
#[derive(Default)]
pub(crate) struct Policy<'a> {
    documents: &'a [v1::Document],
    domains: BTreeMap<&'a str, &'a v1::DomainDocument>,
    dkim_keys: BTreeMap<&'a str, &'a [v1::DkimKey]>,
    routed_destinations: BTreeSet<&'a str>,
    pub(crate) sources: Sources,
}

impl<'a> Policy<'a> {
    pub(crate) fn new(documents: &'a [v1::Document]) -> Self {
        let mut policy = Self { documents, sources: Sources::new(documents), ..Self::default() };
        for document in documents {
            match &document.kind {
                Some(Kind::Domain(d)) => _ = policy.domains.insert(&d.name, d),
                Some(Kind::DkimKey(d)) => _ = policy.dkim_keys.insert(&d.name, &d.keys),
                Some(Kind::Destination(d)) if d.route.is_some() => {
                    policy.routed_destinations.insert(&d.name);
                }
                _ => {}
            }
        }
        policy
    }

    /// Returns the domain's own document, or else that for the subdomains of its nearest parent.
    fn domain(&self, name: &str) -> Option<&'a v1::DomainDocument> {
        std::iter::once(name).chain(parent_patterns(name)).find_map(|name| self.domains.get(name).copied())
    }

    /// Whether the domain's mail has somewhere to go. That of an alias domain goes to its target.
    fn has_route(&self, domain: &v1::DomainDocument) -> bool {
        let routed = &self.routed_destinations;
        domain.route.is_some()
            || !domain.alias_of.is_empty()
            || routed.contains("*")
            || routed.contains(domain.name.as_str())
            || has_only_aliases(domain, self.documents)
    }
}

/// Whether every address that the domain accepts is an alias, so that no mail needs its route.
/// The aliases in a socketmap cannot be listed, and are assumed to lead to other domains.
pub fn has_only_aliases(domain: &v1::DomainDocument, policy: &[v1::Document]) -> bool {
    let names: BTreeSet<String> = domain.aliases.iter().map(|alias| alias.local_part.to_ascii_lowercase()).collect();
    let is_alias = |user: &str| names.contains(&user.to_ascii_lowercase());
    // An alias that is its own member means the real mailbox.
    let has_mailbox_here = |alias: &v1::Alias| {
        let mut members = alias.mailboxes.iter().filter_map(|m| m.rsplit_once('@'));
        members.any(|(user, name)| {
            name.eq_ignore_ascii_case(&domain.name) && (user.eq_ignore_ascii_case(&alias.local_part) || !is_alias(user))
        })
    };
    let is_its_alias_directory = |document: &v1::Document| match &document.kind {
        Some(Kind::Directory(d)) if d.name == domain.directory => {
            !d.alias_maps.is_empty() && d.recipient_maps.is_empty()
        }
        _ => false,
    };
    let is_closed = if domain.directory.is_empty() {
        !domain.recipients.is_empty() || is_alias("*")
    } else {
        policy.iter().any(is_its_alias_directory)
    };
    is_closed
        && is_alias("postmaster")
        && domain.recipients.iter().all(|user| is_alias(user.as_str()))
        && !domain.aliases.iter().any(has_mailbox_here)
}

/// Returns whether a retired DKIM key no longer needs its record.
pub fn is_obsolete(key: &v1::DkimKey, today: Date) -> bool {
    let until: Option<Date> = key.published_until.parse().ok();
    key.state() == State::Retired && until.is_some_and(|until| until < today)
}

/// A domain without a Domain document only sends, and gets no records for receiving.
pub(crate) fn records(name: &str, hosts: &[Host], policy: &Policy<'_>, today: Date) -> Vec<Record> {
    let served = policy.domain(name);
    let mut all = Vec::new();
    if let Some(served) = served {
        let note = |host: &Host| match (policy.has_route(served), mta_sts_permits(served, host)) {
            (true, true) => "",
            (false, true) => "only when the policy has a route to your mailbox server",
            (true, false) => "add it to mtaSts.mx first: senders that enforce MTA-STS skip it",
            (false, false) => "only when the policy has a route to your mailbox server, and mtaSts.mx lists it",
        };
        let mx = |host: &Host| Record::new(Purpose::Mx, name, Data::Mx(host.name.clone()));
        all.extend(hosts.iter().map(|host| mx(host).noting(note(host))));
    }
    if !hosts.is_empty() {
        all.push(policy.sources.spf(name, hosts));
    }
    // RFC 8314 section 5.1, RFC 6186 section 3.1.
    for (service, port) in [("_submissions", 465), ("_submission", 587)] {
        let owner = format!("{service}._tcp.{name}");
        let targets = hosts.iter().map(|host| Data::Srv(port, host.name.clone()));
        all.extend(targets.map(|data| Record::new(Purpose::Submission, &owner, data)));
    }
    let keys = policy.dkim_keys.get(name).copied().unwrap_or_default();
    let keys = keys.iter().filter(|key| !is_obsolete(key, today));
    all.extend(keys.map(|key| dkim(name, key)));
    all.push(dmarc(name, policy));
    if let Some(served) = served {
        all.extend(mta_sts(served, hosts));
        all.push(tls_reports(name, served).noting("only if the domain has none"));
    }
    all
}

/// Returns whether senders that enforce the domain's MTA-STS policy, if it has one, may deliver to
/// `host` (RFC 8461 section 4.1).
pub fn mta_sts_permits(domain: &v1::DomainDocument, host: &Host) -> bool {
    let field = domain.mta_sts.as_ref();
    field.is_none_or(|field| field.mode() == Mode::None || matches_mx_patterns(&field.mx, &host.name))
}

/// Returns the algorithm with which a stored key signs.
pub fn dkim_algorithm(key: &v1::DkimKey) -> sealane_dkim::Algorithm {
    match key.algorithm() {
        Algorithm::Ed25519 => sealane_dkim::Algorithm::Ed25519,
        Algorithm::Rsa | Algorithm::Unspecified => sealane_dkim::Algorithm::Rsa,
    }
}

fn dkim(domain: &str, key: &v1::DkimKey) -> Record {
    let name = format!("{}._domainkey.{domain}", key.selector);
    let text = sealane_dkim::value(dkim_algorithm(key), &key.public_key);
    Record::new(Purpose::Dkim, &name, Data::Txt(text))
}

fn mta_sts(domain: &v1::DomainDocument, hosts: &[Host]) -> Vec<Record> {
    let Some(field) = &domain.mta_sts else {
        return Vec::new();
    };
    let alias = hosts.first().map(|host| {
        let data = Data::Cname(host.name.clone());
        Record::new(Purpose::MtaStsHost, &mta_sts_host(&domain.name), data)
    });
    let id = Data::Txt(format!("v=STSv1; id={}", MtaStsPolicy::new(field).id()));
    let id = Record::new(Purpose::MtaSts, &format!("_mta-sts.{}", domain.name), id);
    let id = id.noting("the id changes with mtaSts");
    alias.into_iter().chain([id]).collect()
}

/// Reports go to the address of the domain, or else to that of the nearest parent, which needs no consent in DNS.
fn dmarc(name: &str, policy: &Policy<'_>) -> Record {
    let address = with_parents(name).find_map(|name| {
        let local_part = &policy.domain(name)?.dmarc_reports;
        let encoded = utf8_percent_encode(local_part, ESCAPED);
        (!local_part.is_empty()).then(|| format!("{encoded}@{name}"))
    });
    let (text, note) = match address {
        Some(address) => (
            format!("v=DMARC1; p=none; rua=mailto:{address}"),
            "if the domain has one, add only rua to it; p=reject once all your mail passes SPF or DKIM",
        ),
        None => (
            "v=DMARC1; p=none".to_owned(),
            "only if the domain has none; p=reject once all your mail passes SPF or DKIM",
        ),
    };
    Record::new(Purpose::Dmarc, &format!("_dmarc.{name}"), Data::Txt(text)).noting(note)
}

fn tls_reports(name: &str, domain: &v1::DomainDocument) -> Record {
    let local_part = match domain.tls_reports.as_str() {
        "" => "postmaster",
        configured => configured,
    };
    let local_part = utf8_percent_encode(local_part, ESCAPED);
    let data = Data::Txt(format!("v=TLSRPTv1; rua=mailto:{local_part}@{name}"));
    Record::new(Purpose::TlsReports, &format!("_smtp._tls.{name}"), data)
}
