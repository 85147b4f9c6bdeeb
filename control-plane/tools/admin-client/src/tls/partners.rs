//! What each destination's hosts proved in past deliveries, and which stricter TLS requirement
//! they would have met.
use sealane_cluster_admin::{CallError, Cluster};
use sealane_policy::PolicySnapshot;
use sealane_tls_policy::{DecidedBy, Row};
use sealane_types::DomainName;
use sealane_wire::v1::{self, document::Kind, tls_requirement::Level};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of hosts that a proposed policy names. A domain with more probably changes them
/// often.
const MAX_NAMED_HOSTS: usize = 8;
/// Rows of the TLS decision under which a valid certificate meets the level `verified`: MX records
/// are signed, or an MTA-STS policy names the host.
const VERIFIED_ROWS: [Row; 6] = [Row::D5, Row::D7, Row::D9, Row::D10, Row::D11, Row::D13];
/// The row of deliveries whose sender waived the TLS checks, which say nothing about the domain.
const WAIVED_ROW: &str = "D18";

/// The TLS statistics of past deliveries.
#[derive(Debug)]
pub struct Summary {
    /// The destinations, ordered by domain.
    pub partners: Vec<Partner>,
    /// Whether a node has more messages than it scans, so that the latest ones are not counted.
    pub is_truncated: bool,
    pub gaps: v1::Gaps,
}

/// A destination domain, and the deliveries to it.
#[derive(Debug)]
pub struct Partner {
    pub domain: String,
    /// The number of messages for each host, TLS rule and result of the certificate check.
    pub deliveries: Vec<v1::DeliveredTls>,
}

/// How a next hop's certificate was verified, weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verification {
    /// The session was encrypted, but the certificate proved nothing.
    Unverified,
    /// A trusted CA issued the certificate for the host's name.
    WebPki,
    /// The certificate has a name or a public key that our policy lists.
    Policy,
    /// A TLSA record matches the certificate.
    Dane,
}

/// A TLS requirement proposed for one destination domain.
#[derive(Debug, PartialEq)]
pub struct Proposal {
    pub level: Level,
    /// The host names that the level `secure` requires.
    pub names: Vec<String>,
    /// The number of messages on which the proposal is based.
    pub messages: u64,
    /// Why this level fits, in one or two lines.
    pub reason: &'static str,
}

/// Counts the deliveries of the messages that were accepted at or after `since_ms`.
pub async fn summarize(cluster: &Cluster, since_ms: u64) -> Result<Summary, CallError> {
    let request = v1::TlsHistoryRequest { since_ms, shards: Vec::new() };
    let summary = cluster.summarize_tls(&request).await?;
    let mut all: BTreeMap<String, Vec<v1::DeliveredTls>> = BTreeMap::new();
    for d in summary.delivered {
        all.entry(d.destination.clone()).or_default().push(d);
    }
    let partner = |(domain, deliveries)| Partner { domain, deliveries };
    Ok(Summary {
        partners: all.into_iter().map(partner).collect(),
        is_truncated: summary.more,
        gaps: summary.gaps.unwrap_or_default(),
    })
}

impl Verification {
    /// Classifies the `verification` field of a delivery.
    pub fn of(recorded: &str) -> Self {
        match recorded {
            "dane" | "dane+webpki" => Self::Dane,
            "pinned" => Self::Policy,
            "webpki" => Self::WebPki,
            other if other.starts_with("secure:") => Self::Policy,
            _ => Self::Unverified,
        }
    }
}

impl Partner {
    /// Returns the number of delivered messages.
    pub fn messages(&self) -> u64 {
        self.deliveries.iter().map(|d| d.messages).sum()
    }

    /// Returns what all deliveries proved at least, or `None` if senders waived every check.
    pub fn weakest(&self) -> Option<Verification> {
        let checked = self.checked();
        checked.map(|d| Verification::of(&d.verification)).min()
    }

    /// Proposes a stricter level for a domain that is reached by its MX records, has no level of
    /// its own, and received at least `min_messages`.
    pub fn proposal(&self, policy: &PolicySnapshot, min_messages: u64) -> Option<Proposal> {
        let current = policy.destination(&self.domain);
        let lax = matches!(current.tls.level(), Level::Unspecified | Level::Encrypt);
        if !lax || !current.is_mx_only() {
            return None;
        }
        let checked: Vec<v1::DeliveredTls> = self.checked().cloned().collect();
        propose(&checked).filter(|proposal| proposal.messages >= min_messages.max(1))
    }

    fn checked(&self) -> impl Iterator<Item = &v1::DeliveredTls> {
        self.deliveries.iter().filter(|d| d.tls_row != WAIVED_ROW)
    }
}

/// Returns the strictest TLS level that all these deliveries would have met, or `None` if no
/// stricter level fits them all.
fn propose(delivered: &[v1::DeliveredTls]) -> Option<Proposal> {
    let row = |d: &v1::DeliveredTls| d.tls_row.parse().map(DecidedBy::row);
    let by_dane = |d: &v1::DeliveredTls| d.verification.starts_with("dane") && matches!(row(d), Ok(Row::D4 | Row::D5));
    let valid = |d: &v1::DeliveredTls| matches!(&*d.verification, "webpki" | "dane+webpki");
    let meets_verified = |d: &v1::DeliveredTls| valid(d) && row(d).is_ok_and(|row| VERIFIED_ROWS.contains(&row));
    let messages: u64 = delivered.iter().map(|d| d.messages).sum();
    let level = |level, reason| Some(Proposal { level, names: Vec::new(), messages, reason });
    if delivered.iter().all(by_dane) {
        let reason = "Each host passed DANE, and its MX records were signed.";
        return level(Level::DaneOnly, reason);
    }
    if delivered.iter().all(|d| by_dane(d) || meets_verified(d)) {
        let reason = "Each host passed DANE or MTA-STS, or had a valid certificate and signed MX records.";
        return level(Level::Verified, reason);
    }
    let hosts: BTreeSet<&str> = delivered.iter().map(|d| d.host.as_str()).collect();
    let named = hosts.iter().all(|host| DomainName::parse(host).is_ok());
    (delivered.iter().all(valid) && named && hosts.len() <= MAX_NAMED_HOSTS).then(|| Proposal {
        level: Level::Secure,
        names: hosts.into_iter().map(str::to_owned).collect(),
        messages,
        reason: "Each host had a valid certificate, but the domain publishes nothing that vouches for its hosts.\n\
                 So they are named here: add others before the domain uses them, or its mail waits.",
    })
}

/// Returns the domain's Destination document, existing or new, with the proposed TLS requirement.
pub fn document(set: &v1::PolicySet, domain: &str, p: &Proposal) -> v1::Document {
    let known = set.documents.iter().find_map(|d| match &d.kind {
        Some(Kind::Destination(x)) if x.name == domain => Some(x.clone()),
        _ => None,
    });
    let tls = v1::TlsRequirement { level: p.level.into(), names: p.names.clone(), ..Default::default() };
    let destination = v1::DestinationDocument { name: domain.to_owned(), tls: Some(tls), ..known.unwrap_or_default() };
    v1::Document { kind: Some(Kind::Destination(destination)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivered(host: &str, verification: &str, row: &str) -> v1::DeliveredTls {
        v1::DeliveredTls {
            host: host.into(),
            verification: verification.into(),
            tls_row: row.into(),
            ..Default::default()
        }
    }

    #[test]
    fn a_proposal_is_what_every_delivery_would_have_met() {
        let dane = delivered("mx1.example", "dane", "D4");
        let sts = delivered("mx2.example", "webpki", "D16:D13");
        let plain = delivered("mx3.example", "webpki", "D15");
        let none = delivered("mx4.example", "failed:expired", "D15");
        for (all, expected) in [
            (vec![&dane], Some((Level::DaneOnly, 0))),
            (vec![&dane, &sts], Some((Level::Verified, 0))),
            (vec![&plain, &sts], Some((Level::Secure, 2))),
            // The level `secure` would lock out the host that only DANE authenticates.
            (vec![&dane, &plain], None),
            (vec![&plain, &none], None),
        ] {
            let all: Vec<_> = all.into_iter().cloned().collect();
            let proposed = propose(&all).map(|p| (p.level, p.names.len()));
            assert_eq!(proposed, expected, "{all:?}");
        }
    }

    #[test]
    fn a_proposal_keeps_the_other_fields_of_an_existing_document() {
        let limits = Some(v1::Limits::default());
        let known = v1::DestinationDocument { name: "a.example".into(), limits, ..Default::default() };
        let set = v1::PolicySet {
            documents: vec![v1::Document { kind: Some(Kind::Destination(known)) }],
            ..Default::default()
        };
        let proposal = propose(&[delivered("mx", "dane", "D4")]).expect("a proposal");
        let Some(Kind::Destination(d)) = document(&set, "a.example", &proposal).kind else { panic!("another kind") };
        assert_eq!((d.limits, d.tls.map(|t| t.level())), (limits, Some(Level::DaneOnly)));
    }

    #[test]
    fn a_partner_is_rated_by_its_weakest_delivery_unless_the_sender_waived_the_checks() {
        let mut partner =
            Partner { domain: "a.example".into(), deliveries: vec![delivered("mx", "failed:expired", WAIVED_ROW)] };
        assert_eq!(partner.weakest(), None);
        for (verification, expected) in [
            ("dane+webpki", Verification::Dane),
            ("secure:mx.example", Verification::Policy),
            ("webpki", Verification::WebPki),
            ("failed:expired", Verification::Unverified),
        ] {
            partner.deliveries.push(delivered("mx", verification, "D4"));
            assert_eq!(partner.weakest(), Some(expected));
        }
    }
}
