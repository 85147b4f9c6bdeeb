//! The check_host() function (RFC 7208 sections 4 to 6), within the limits of section 4.6.4.
use super::{
    Sender, SpfResult, SyntaxError, is_top_label,
    macros::{DomainSpec, Variables},
    record::{self, Mechanism, PrefixLengths, Record},
};
use crate::domain::MAX_NAME_BYTES;
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use sealane_next_hop::{Missing, Resolver};
use sealane_types::is_within;
use std::net::IpAddr;

/// Maximum number of terms that query DNS, over all records of one evaluation. This also bounds the
/// recursion.
const MAX_DNS_TERMS: usize = 10;
/// Maximum number of terms whose query finds no records.
const MAX_VOID_LOOKUPS: usize = 2;
/// Maximum number of host names in one MX or PTR answer.
const MAX_HOSTS: usize = 10;
const MAX_LABEL_BYTES: usize = 63;

/// An error that ends the whole evaluation, even from inside an `include`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Error {
    Temporary,
    Permanent,
}

impl From<SyntaxError> for Error {
    fn from(_: SyntaxError) -> Self {
        Self::Permanent
    }
}

/// Evaluates the record of the sender's domain. The caller limits the time.
///
/// # Cancel safety
/// Cancelling only abandons the pending DNS query.
pub(crate) async fn check_host(resolver: &Resolver, sender: Sender<'_>) -> SpfResult {
    let mut evaluation = Evaluation { resolver, sender, dns_terms: 0, void_lookups: 0, has_counted_client_name: false };
    match evaluation.check(sender.domain).await {
        Ok(result) => result,
        Err(Error::Temporary) => SpfResult::TempError,
        Err(Error::Permanent) => SpfResult::PermError,
    }
}

struct Evaluation<'a> {
    resolver: &'a Resolver,
    sender: Sender<'a>,
    dns_terms: usize,
    void_lookups: usize,
    /// `%{p}` counts as one DNS term, however often it appears.
    has_counted_client_name: bool,
}

impl Evaluation<'_> {
    async fn check(&mut self, domain: &str) -> Result<SpfResult, Error> {
        if !is_domain_name(domain) {
            return Ok(SpfResult::None);
        }
        let texts = or_empty(self.resolver.texts(domain).await)?;
        let mut candidates = texts.iter().filter_map(|txt| record::terms(txt));
        let record = match (candidates.next(), candidates.next()) {
            (None, _) => return Ok(SpfResult::None),
            (Some(terms), None) => Record::parse(terms)?,
            (Some(_), Some(_)) => return Err(Error::Permanent),
        };
        for directive in &record.directives {
            if self.matches(&directive.mechanism, domain).await? {
                return Ok(directive.qualifier);
            }
        }
        match &record.redirect {
            Some(spec) => self.check_referenced(spec, domain).await,
            None => Ok(SpfResult::Neutral),
        }
    }

    /// Evaluates the target of `include` or `redirect`, which must have a record (sections 5.2 and
    /// 6.1).
    async fn check_referenced(&mut self, spec: &DomainSpec<'_>, domain: &str) -> Result<SpfResult, Error> {
        let target = self.target(Some(spec), domain).await?;
        match Box::pin(self.check(&target)).await? {
            SpfResult::None => Err(Error::Permanent),
            result => Ok(result),
        }
    }

    async fn matches(&mut self, mechanism: &Mechanism<'_>, domain: &str) -> Result<bool, Error> {
        match mechanism {
            Mechanism::All => Ok(true),
            Mechanism::Network(network, lengths) => Ok(lengths.same_network(*network, self.sender.ip)),
            Mechanism::Include(spec) => Ok(self.check_referenced(spec, domain).await? == SpfResult::Pass),
            Mechanism::A(spec, lengths) => {
                let target = self.target(spec.as_ref(), domain).await?;
                let addresses = self.term_lookup(&target, self.address_type()).await?;
                Ok(self.has_client(&addresses, *lengths))
            }
            Mechanism::Mx(spec, lengths) => {
                let target = self.target(spec.as_ref(), domain).await?;
                self.matches_mx(&target, *lengths).await
            }
            Mechanism::Ptr(spec) => {
                let target = self.target(spec.as_ref(), domain).await?;
                self.matches_ptr(&target).await
            }
            Mechanism::Exists(spec) => {
                let target = self.target(Some(spec), domain).await?;
                // Section 5.7: type A for IPv6 clients too.
                Ok(!self.term_lookup(&target, RecordType::A).await?.is_empty())
            }
        }
    }

    /// Evaluates the `mx` mechanism (section 5.4).
    async fn matches_mx(&mut self, target: &str, lengths: PrefixLengths) -> Result<bool, Error> {
        let mut records = self.term_lookup(target, RecordType::MX).await?;
        if records.len() > MAX_HOSTS {
            return Err(Error::Permanent);
        }
        // A backup host whose DNS fails should not hide a match of the primary one.
        records.sort_by_key(|record| match record {
            RData::MX(mx) => mx.preference,
            _ => u16::MAX,
        });
        for host in records.iter().filter_map(host_name) {
            // The void limit counts terms. A host without an address of the client's family is
            // ordinary, and is not counted.
            let addresses = self.lookup(&host, self.address_type()).await?;
            if self.has_client(&addresses, lengths) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Evaluates the `ptr` mechanism (section 5.5). A DNS failure is just no match, because the
    /// client controls the reverse zone.
    async fn matches_ptr(&mut self, target: &str) -> Result<bool, Error> {
        let Ok(mut names) = self.reverse_names().await else {
            return Ok(false);
        };
        if names.is_empty() {
            self.count_void_lookup()?;
        }
        names.retain(|name| is_within(name, target));
        Ok(self.first_validated(names).await.is_some())
    }

    /// The value of `%{p}`: preferably `domain` itself, then a name below it (section 7.3).
    async fn client_name(&self, domain: &str) -> Option<String> {
        let mut names = self.reverse_names().await.ok()?;
        names.sort_by_key(|name| (name != domain, !is_within(name, domain)));
        self.first_validated(names).await
    }

    /// The first [`MAX_HOSTS`] names in the client's PTR records.
    async fn reverse_names(&self) -> Result<Vec<String>, Error> {
        let reverse = Name::from(self.sender.ip).to_ascii();
        let reverse = reverse.trim_end_matches('.');
        let records = self.lookup(reverse, RecordType::PTR).await?;
        let names = records.iter().filter_map(host_name);
        Ok(names.take(MAX_HOSTS).collect())
    }

    /// The first of `names` that resolves to the client's address.
    async fn first_validated(&self, names: Vec<String>) -> Option<String> {
        for name in names {
            let addresses = self.lookup(&name, self.address_type()).await;
            if addresses.is_ok_and(|all| self.has_client(&all, PrefixLengths::HOST)) {
                return Some(name);
            }
        }
        None
    }

    /// Counts a term that queries DNS, and returns its target name in lower case (section 4.8).
    async fn target(&mut self, spec: Option<&DomainSpec<'_>>, domain: &str) -> Result<String, Error> {
        self.count_dns_term()?;
        let Some(spec) = spec else {
            return Ok(domain.to_owned());
        };
        let mut client_name = None;
        if spec.needs_client_name() {
            if !std::mem::replace(&mut self.has_counted_client_name, true) {
                self.count_dns_term()?;
            }
            client_name = self.client_name(domain).await;
        }
        let variables = Variables { sender: self.sender, domain, client_name: client_name.as_deref() };
        Ok(spec.expand(&variables).to_ascii_lowercase())
    }

    /// Makes the first query of a term, which counts as a void lookup if it finds nothing.
    async fn term_lookup(&mut self, name: &str, kind: RecordType) -> Result<Vec<RData>, Error> {
        let records = self.lookup(name, kind).await?;
        if records.is_empty() {
            self.count_void_lookup()?;
        }
        Ok(records)
    }

    /// A malformed name has no records. Section 4.8 leaves the choice between that and an error,
    /// and macros let the client malform it.
    async fn lookup(&self, name: &str, kind: RecordType) -> Result<Vec<RData>, Error> {
        if !is_domain_name(name) {
            return Ok(Vec::new());
        }
        or_empty(Box::pin(self.resolver.records(name, kind)).await)
    }

    fn count_dns_term(&mut self) -> Result<(), Error> {
        count(&mut self.dns_terms, MAX_DNS_TERMS)
    }

    fn count_void_lookup(&mut self) -> Result<(), Error> {
        count(&mut self.void_lookups, MAX_VOID_LOOKUPS)
    }

    fn address_type(&self) -> RecordType {
        match self.sender.ip {
            IpAddr::V4(_) => RecordType::A,
            IpAddr::V6(_) => RecordType::AAAA,
        }
    }

    fn has_client(&self, addresses: &[RData], lengths: PrefixLengths) -> bool {
        let mut addresses = addresses.iter().filter_map(RData::ip_addr);
        addresses.any(|address| lengths.same_network(address, self.sender.ip))
    }
}

fn count(counter: &mut usize, limit: usize) -> Result<(), Error> {
    *counter += 1;
    if *counter > limit {
        return Err(Error::Permanent);
    }
    Ok(())
}

/// Section 5: NXDOMAIN is an empty answer, and every other failure is temporary.
fn or_empty<T>(answer: Result<Vec<T>, Missing>) -> Result<Vec<T>, Error> {
    match answer {
        Ok(records) => Ok(records),
        Err(Missing::NoDomain | Missing::NoData { .. }) => Ok(Vec::new()),
        Err(Missing::Bogus | Missing::Temporary(_)) => Err(Error::Temporary),
    }
}

/// Whether `name` is well formed and has several labels (section 4.3). Labels may contain any
/// ASCII character, as macros put local parts there.
fn is_domain_name(name: &str) -> bool {
    let fits = |label: &str| (1..=MAX_LABEL_BYTES).contains(&label.len());
    name.len() <= MAX_NAME_BYTES
        && name.is_ascii()
        && name.split('.').all(fits)
        && name.rsplit_once('.').is_some_and(|(_, l)| is_top_label(l))
}

/// The host that an MX or PTR record names: in lower case, without escapes or a trailing dot.
fn host_name(record: &RData) -> Option<String> {
    let name = match record {
        RData::MX(mx) => &mx.exchange,
        RData::PTR(ptr) => &ptr.0,
        _ => return None,
    };
    let labels: Vec<&[u8]> = name.iter().collect();
    String::from_utf8(labels.join(&b'.').to_ascii_lowercase()).ok()
}
