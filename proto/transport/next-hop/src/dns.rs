//! Typed DNS lookups, which convert hickory's answers and errors to this crate's types.
use crate::{
    dnssec::{Dns, Validate},
    exchange::Exchange,
    name_servers,
    srv::{SERVICE, SrvRecord},
    tlsa::TlsaRecord,
};
use hickory_resolver::{
    lookup::Lookup,
    net::{DnsError, NetError},
    proto::{
        dnssec::Proof,
        op::ResponseCode,
        rr::{Name, RData, Record, RecordType},
    },
};
use std::net::IpAddr;

/// Why a look-up has no records.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Missing {
    /// NXDOMAIN.
    #[error("the name does not exist")]
    NoDomain,
    /// NODATA: the name exists, but has no records of this type.
    #[error("the name has no such record")]
    NoData {
        /// Whether DNSSEC validates the denial.
        secure: bool,
    },
    /// The zone is signed, and the signatures are missing or wrong.
    #[error("the DNSSEC signatures are missing or wrong")]
    Bogus,
    /// Any other failure, such as SERVFAIL, REFUSED, a timeout or a malformed response.
    #[error("{0}")]
    Temporary(String),
}

/// The result of a lookup, and whether DNSSEC validated all of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Answer<T> {
    pub(crate) value: T,
    pub(crate) secure: bool,
}

/// Addresses of a host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Addresses {
    pub(crate) all: Vec<IpAddr>,
    /// The name that owns the address records, followed by the queried name if that is an alias of
    /// it.
    pub(crate) names: Vec<String>,
}

/// Converts a hickory error to [`Missing`], or to an insecure answer if it contains one.
pub(crate) fn recover(error: NetError) -> Result<Lookup, Missing> {
    match error {
        // hickory's validator returns an error if it does not check an answer's NSEC proof. The
        // records are still usable, as insecure ones.
        NetError::Dns(DnsError::Nsec { query, response, proof: Proof::Insecure, .. })
            if !response.answers.is_empty() && response.response_code == ResponseCode::NoError =>
        {
            let mut response = response.into_message();
            name_servers::set_security_status(&mut response, false);
            Ok(Lookup::new_with_max_ttl(*query, response.answers))
        }
        error => Err(classify(&error)),
    }
}

fn classify(error: &NetError) -> Missing {
    match error {
        NetError::Dns(DnsError::DnssecBogus) => Missing::Bogus,
        // An unchecked proof, such as NSEC3 with too many iterations (RFC 9276 section 3.2), makes
        // the denial insecure.
        NetError::Dns(DnsError::Nsec { response, proof: Proof::Insecure, .. }) => absent(response.response_code, false),
        NetError::Dns(DnsError::Nsec { .. }) => Missing::Bogus,
        NetError::Dns(DnsError::NoRecordsFound(none)) => {
            let proof = none.authorities.as_deref().unwrap_or_default();
            absent(none.response_code, is_secure(proof.iter()))
        }
        NetError::Dns(DnsError::ResponseCode(code)) => unexpected_code(*code),
        NetError::Timeout => Missing::Temporary("no answer in time".to_owned()),
        // SERVFAIL and REFUSED arrive as I/O errors too, see `name_servers::connection`.
        NetError::NoConnections | NetError::Io(_) => Missing::Temporary("no name server could answer".to_owned()),
        _ => Missing::Temporary(error.to_string()),
    }
}

/// Returns what a response code means for a response without the wanted records.
pub(crate) fn absent(code: ResponseCode, secure: bool) -> Missing {
    match code {
        ResponseCode::NXDomain => Missing::NoDomain,
        ResponseCode::NoError => Missing::NoData { secure },
        // Any other response code says nothing about whether the records exist.
        _ => unexpected_code(code),
    }
}

fn unexpected_code(code: ResponseCode) -> Missing {
    Missing::Temporary(format!("the name server returned an error: {code}"))
}

/// Whether there are records and all are secure. RRSIGs are skipped, as they have no status.
fn is_secure<'a>(records: impl Iterator<Item = &'a Record>) -> bool {
    let mut proven = records.filter(|r| r.record_type() != RecordType::RRSIG).map(|r| r.proof.is_secure()).peekable();
    proven.peek().is_some() && proven.all(|proven| proven)
}

/// Returns the CNAME chain, from the queried name to its final target.
fn aliases(answers: &[Record], queried: Name) -> Vec<Name> {
    let mut chain = vec![queried];
    while let Some(target) = answers.iter().find_map(|r| match &r.data {
        RData::CNAME(target) if chain.last() == Some(&r.name) => Some(&target.0),
        _ => None,
    }) {
        if chain.contains(target) {
            break;
        }
        chain.push(target.clone());
    }
    chain
}

pub(crate) fn name_to_string(name: &Name) -> String {
    let name = name.to_ascii().to_ascii_lowercase();
    name.trim_end_matches('.').to_owned()
}

/// Parses a name. A label may hold any byte, as the macros of SPF need (RFC 2181 section 11).
fn parse(text: &str) -> Result<Name, Missing> {
    let parsed = if text.is_ascii() { Name::from_ascii(text) } else { Name::from_utf8(text) };
    let parsed = parsed.or_else(|_| {
        let labels = text.strip_suffix('.').unwrap_or(text).split('.');
        Name::from_labels(labels.map(str::as_bytes))
    });
    // A name with an empty or overlong label cannot exist in any zone.
    parsed.map_err(|_| Missing::NoDomain)
}

/// Looks up records of one type and converts them with `pick`. Returns at least one value, and the
/// CNAME chain that led to them.
///
/// Only records at the end of that chain count. An answer may contain unrelated records, validly
/// signed by some other zone.
pub(crate) async fn lookup<T>(
    dns: &Dns,
    name: &str,
    kind: RecordType,
    validate: Validate,
    pick: impl Fn(&RData) -> Option<T>,
) -> Result<(Answer<Vec<T>>, Vec<Name>), Missing> {
    let dns = dns.current();
    let mut name = parse(name)?;
    if !name.is_fqdn() {
        // As in the C library, the hosts file comes before the search list.
        name.set_fqdn(true);
        let is_in_hosts_file = dns.is_in_hosts_file(&name);
        name.set_fqdn(is_in_hosts_file);
    }
    let queried = name.is_fqdn().then(|| name.clone());
    let found = dns.lookup(name, kind, validate).await?;
    // For a relative name, use the name as the search list completed it.
    let queried = queried.unwrap_or_else(|| found.query().name().clone());
    let (found, names) = records_of_name(found.answers(), queried, kind, pick);
    if found.value.is_empty() { Err(Missing::NoData { secure: false }) } else { Ok((found, names)) }
}

fn records_of_name<T>(
    answers: &[Record],
    queried: Name,
    kind: RecordType,
    pick: impl Fn(&RData) -> Option<T>,
) -> (Answer<Vec<T>>, Vec<Name>) {
    let names = match kind {
        RecordType::CNAME => vec![queried],
        _ => aliases(answers, queried),
    };
    let (end, before) = names.split_last().expect("the name that was asked for");
    let own = answers.iter().filter(|r| r.record_type() == kind && r.name == *end);
    let cnames = answers.iter().filter(|r| r.record_type() == RecordType::CNAME && before.contains(&r.name));
    let found =
        Answer { secure: is_secure(own.clone().chain(cnames)), value: own.filter_map(|r| pick(&r.data)).collect() };
    (found, names)
}

/// The MX records of `name` (absolute).
pub(crate) async fn exchanges(dns: &Dns, name: &str, validate: Validate) -> Result<Answer<Vec<Exchange>>, Missing> {
    let name = format!("{name}.");
    let (found, _) = lookup(dns, &name, RecordType::MX, validate, |data| match data {
        RData::MX(mx) => Some(Exchange { preference: mx.preference, host: name_to_string(&mx.exchange) }),
        _ => None,
    })
    .await?;
    Ok(found)
}

/// Looks up the SRV records for the relay ports of `name` (absolute).
pub(crate) async fn srv_records(dns: &Dns, name: &str) -> Result<Answer<Vec<SrvRecord>>, Missing> {
    let name = format!("{SERVICE}.{name}.");
    let (found, _) = lookup(dns, &name, RecordType::SRV, Validate::Yes, |data| match data {
        RData::SRV(srv) => Some(SrvRecord {
            priority: srv.priority,
            weight: srv.weight,
            port: srv.port,
            host: name_to_string(&srv.target),
        }),
        _ => None,
    })
    .await?;
    Ok(found)
}

/// The TLSA records of the service at `port` of `host` (RFC 6698 section 3).
pub(crate) async fn tlsa(dns: &Dns, host: &str, port: u16) -> Result<Answer<Vec<TlsaRecord>>, Missing> {
    let name = format!("_{port}._tcp.{host}.");
    let (found, _) = lookup(dns, &name, RecordType::TLSA, Validate::Yes, |data| match data {
        RData::TLSA(tlsa) => Some(TlsaRecord {
            usage: tlsa.cert_usage.into(),
            selector: tlsa.selector.into(),
            matching: tlsa.matching.into(),
            data: tlsa.cert_data.clone(),
        }),
        _ => None,
    })
    .await?;
    Ok(found)
}

/// Returns whether `name` (absolute) has a secure CNAME record, wherever that leads.
pub(crate) async fn is_secure_alias(dns: &Dns, name: &str) -> Result<bool, Missing> {
    let name = format!("{name}.");
    let (found, _) = lookup(dns, &name, RecordType::CNAME, Validate::Yes, |_| Some(())).await?;
    Ok(found.secure)
}

/// The TXT records of `name` (absolute), each with its strings joined.
pub(crate) async fn texts(dns: &Dns, name: &str) -> Result<Vec<Vec<u8>>, Missing> {
    let name = format!("{name}.");
    let (found, _) = lookup(dns, &name, RecordType::TXT, Validate::No, |data| match data {
        RData::TXT(text) => Some(text.txt_data.concat()),
        _ => None,
    })
    .await?;
    Ok(found.value)
}

/// Looks up the IPv6 and IPv4 addresses of `name`, interleaved. Without a final dot, the system's
/// search list applies. One family is enough. With none, a failure of either lookup is returned.
pub(crate) async fn addresses(dns: &Dns, name: &str, validate: Validate) -> Result<Answer<Addresses>, Missing> {
    let (v4, v6) =
        tokio::join!(family(dns, name, RecordType::A, validate), family(dns, name, RecordType::AAAA, validate));
    match (v4, v6) {
        (Ok(v4), Ok(v6)) => Ok(Answer {
            secure: v4.secure && v6.secure,
            value: Addresses { all: interleave(v4.value.all, v6.value.all), names: v4.value.names },
        }),
        (Ok(one), Err(_)) | (Err(_), Ok(one)) => Ok(one),
        (Err(a), Err(b)) => Err(worse(a, b)),
    }
}

/// Combines two errors, preferring a temporary failure so that mail is deferred and not bounced.
fn worse(a: Missing, b: Missing) -> Missing {
    let rank = |m: &Missing| match m {
        Missing::Bogus => 3,
        Missing::Temporary(_) => 2,
        Missing::NoDomain => 1,
        Missing::NoData { .. } => 0,
    };
    if rank(&b) > rank(&a) { b } else { a }
}

async fn family(dns: &Dns, name: &str, kind: RecordType, validate: Validate) -> Result<Answer<Addresses>, Missing> {
    let (found, names) = lookup(dns, name, kind, validate, RData::ip_addr).await?;
    let mut names: Vec<String> = names.last().into_iter().chain(names.first()).map(name_to_string).collect();
    names.dedup();
    Ok(Answer { secure: found.secure, value: Addresses { all: found.value, names } })
}

fn interleave(v4: Vec<IpAddr>, v6: Vec<IpAddr>) -> Vec<IpAddr> {
    let mut v4 = v4.into_iter();
    let mut v6 = v6.into_iter();
    let mut out = Vec::new();
    loop {
        match (v6.next(), v4.next()) {
            (None, None) => return out,
            (a, b) => out.extend(a.into_iter().chain(b)),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use hickory_resolver::proto::rr::rdata::CNAME;

    #[test]
    fn a_label_may_hold_any_byte_and_an_impossible_name_does_not_exist() {
        for label in ["mx_1", "ann+tag=x", "two words", "-"] {
            let name = parse(&format!("{label}.example.")).unwrap();
            assert_eq!(name.iter().next(), Some(label.as_bytes()));
        }
        for text in ["a..example.".to_owned(), format!("{}.", "a".repeat(64))] {
            assert_eq!(parse(&text), Err(Missing::NoDomain), "{text}");
        }
    }

    #[test]
    fn records_of_other_names_do_not_count_whoever_signed_them() {
        let name = |text: &str| Name::from_ascii(text).unwrap();
        let record = |owner: &str, data: RData, proof| {
            let mut record = Record::from_rdata(name(owner), 60, data);
            record.proof = proof;
            record
        };
        let address = |last: u8| RData::from(IpAddr::from([192, 0, 2, last]));
        let alias = |to: &str| RData::CNAME(CNAME(name(to)));
        let answers = [
            record("evil.example.", address(66), Proof::Secure),
            record("real.example.", address(1), Proof::Secure),
            record("b.example.", alias("real.example."), Proof::Secure),
            record("A.example.", alias("b.example."), Proof::Insecure),
        ];
        let of = |queried: &str| {
            let (found, names) = records_of_name(&answers, name(queried), RecordType::A, RData::ip_addr);
            (found.value, found.secure, names.len())
        };
        let real = vec![IpAddr::from([192, 0, 2, 1])];
        assert_eq!(of("b.example."), (real.clone(), true, 2));
        assert_eq!(of("a.example."), (real, false, 3), "one of the aliases is not proven");
        assert_eq!(of("c.example."), (vec![], false, 1));
        let circle = [
            record("a.example.", alias("b.example."), Proof::Secure),
            record("b.example.", alias("a.example."), Proof::Secure),
        ];
        assert_eq!(aliases(&circle, name("a.example.")).len(), 2);
    }
}
