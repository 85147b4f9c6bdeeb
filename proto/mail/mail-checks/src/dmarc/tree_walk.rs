//! The DNS tree walk (RFC 9989 section 4.10), which finds a domain's policy record and its
//! organizational domain with at most eight queries.
use super::record::{Policy, PublicSuffix, Record};
use sealane_next_hop::{Missing, Resolver};

/// After the domain itself, the walk continues at an ancestor with at most this many labels.
const MAX_ANCESTOR_LABELS: usize = 7;

/// A query that the result depends on has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DnsFailure;

/// The record that applies to an author domain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PolicyRecord {
    /// The domain that publishes it.
    pub(super) domain: String,
    pub(super) record: Record,
    /// Whether the record is published by an ancestor of the author domain.
    pub(super) is_inherited: bool,
    /// The strictest policy that may be applied. See [`PublishedRecords::Several`].
    pub(super) ceiling: Policy,
}

/// The DMARC records at one name.
#[derive(Debug)]
enum PublishedRecords {
    One(Record),
    /// Several records, of which none applies. RFC 9989 then continues with the ancestors, whereas
    /// RFC 7489 section 6.6.3 applies no policy at all. We continue, but do not let this mistake
    /// cause rejections: an inherited policy is capped at the `strictest` of these records, and the
    /// name can still be the organizational domain that aligns its subdomains.
    Several {
        strictest: Policy,
    },
}

impl PublishedRecords {
    fn public_suffix(&self) -> PublicSuffix {
        match self {
            Self::One(record) => record.public_suffix,
            Self::Several { .. } => PublicSuffix::Unknown,
        }
    }
}

/// Returns the record of the author domain, or else of its organizational domain, or else of its
/// public suffix (section 4.10.1).
pub(super) async fn policy_record(resolver: &Resolver, author: &str) -> Result<Option<PolicyRecord>, DnsFailure> {
    if !author.contains('.') {
        return Ok(None);
    }
    let found = match published(resolver, author).await? {
        Some(own @ PublishedRecords::One(_)) => vec![(author, own)],
        own => walk(resolver, author, own).await?,
    };
    let organization = select_organization(author, &found);
    let mut ceiling = Policy::Reject;
    for (name, published) in found {
        let is_suffix = published.public_suffix() == PublicSuffix::Yes;
        if name != author && name != organization && !is_suffix {
            continue;
        }
        match published {
            PublishedRecords::Several { strictest } => ceiling = ceiling.min(strictest),
            PublishedRecords::One(record) => {
                return Ok(Some(PolicyRecord {
                    domain: name.to_owned(),
                    record,
                    is_inherited: name != author,
                    ceiling,
                }));
            }
        }
    }
    Ok(None)
}

/// Returns the organizational domain, which is `domain` or one of its ancestors.
pub(super) async fn organizational_domain<'a>(resolver: &Resolver, domain: &'a str) -> Result<&'a str, DnsFailure> {
    let own = published(resolver, domain).await?;
    let found = walk(resolver, domain, own).await?;
    Ok(select_organization(domain, &found))
}

/// Selects the organizational domain from the records of a tree walk (section 4.10.2). Only the
/// last record can have a `psd` tag.
fn select_organization<'a>(domain: &'a str, found: &[(&'a str, PublishedRecords)]) -> &'a str {
    match found.last() {
        Some((suffix, last)) if last.public_suffix() == PublicSuffix::Yes => {
            let one_label_below = ancestors(domain).find(|name| name.len() > suffix.len());
            one_label_below.unwrap_or(domain)
        }
        Some((name, _)) => name,
        None => domain,
    }
}

/// Returns the names that publish records, from `domain`, which publishes `own`, upwards.
async fn walk<'a>(
    resolver: &Resolver,
    domain: &'a str,
    own: Option<PublishedRecords>,
) -> Result<Vec<(&'a str, PublishedRecords)>, DnsFailure> {
    let mut found = Vec::from_iter(own.map(|own| (domain, own)));
    let mut names: Vec<&str> = ancestors(domain).take(MAX_ANCESTOR_LABELS).collect();
    while let Some(name) = names.pop() {
        let last = found.last().map(|(_, last)| last.public_suffix());
        if matches!(last, Some(PublicSuffix::Yes | PublicSuffix::No)) {
            break;
        }
        found.extend(published(resolver, name).await?.map(|here| (name, here)));
    }
    Ok(found)
}

/// The names above `domain`, from the top-level domain down to its parent.
fn ancestors(domain: &str) -> impl Iterator<Item = &str> {
    let dots = domain.rmatch_indices('.');
    dots.filter_map(|(dot, _)| domain.get(dot + 1..))
}

async fn published(resolver: &Resolver, domain: &str) -> Result<Option<PublishedRecords>, DnsFailure> {
    let mut records = records_at(resolver, &format!("_dmarc.{domain}")).await?;
    if records.len() > 1 {
        let strictest = records.iter().map(Record::strictest_policy).max();
        return Ok(strictest.map(|strictest| PublishedRecords::Several { strictest }));
    }
    Ok(records.pop().map(PublishedRecords::One))
}

/// Returns the TXT records at `name` that are DMARC records.
pub(super) async fn records_at(resolver: &Resolver, name: &str) -> Result<Vec<Record>, DnsFailure> {
    match Box::pin(resolver.texts(name)).await {
        Ok(texts) => Ok(texts.iter().filter_map(|t| Record::parse(t)).collect()),
        Err(Missing::NoDomain | Missing::NoData { .. }) => Ok(Vec::new()),
        Err(Missing::Bogus | Missing::Temporary(_)) => Err(DnsFailure),
    }
}
