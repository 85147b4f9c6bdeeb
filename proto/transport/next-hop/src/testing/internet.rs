//! A generated tree with the shapes that real zones have: every kind of zone, below every kind of
//! top-level domain, with every kind of mail domain in it.
use super::{
    signed::{Denial, P256, Signed, SignedTree},
    unbound::{Unbound, Verdict},
};
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use std::fmt::Write as _;

const NSEC: Signed = Signed::With(P256, Denial::Nsec);
const NSEC3: Signed = Signed::With(P256, Denial::Nsec3(0));
const OPT_OUT: Signed = Signed::With(P256, Denial::OptOut);

const TOP_LEVEL: [(&str, Signed); 3] = [("nsec", NSEC), ("nsec3", NSEC3), ("optout", OPT_OUT)];

/// Each of these is below each top-level domain, both directly and below an empty non-terminal.
const COMMON_ZONES: [(&str, Signed); 5] =
    [("nsec", NSEC), ("nsec3", NSEC3), ("optout", OPT_OUT), ("unsigned", Signed::Not), ("expired", Signed::Expired)];

const RARE_ZONES: [(&str, Signed); 12] = [
    ("rsa-sha1.nsec", Signed::With("RSASHA1", Denial::Nsec)),
    ("rsa-sha256.optout", Signed::With("RSASHA256", Denial::Nsec3(10))),
    ("rsa-sha512.nsec3", Signed::With("RSASHA512", Denial::Nsec)),
    ("p384.optout", Signed::With("ECDSAP384SHA384", Denial::Nsec3(1))),
    ("ed25519.optout", Signed::With("ED25519", Denial::Nsec)),
    ("iterations-150.nsec", Signed::With(P256, Denial::Nsec3(150))),
    ("iterations-600.nsec", Signed::With(P256, Denial::Nsec3(600))),
    ("unsigned.iterations-600.nsec", Signed::Not),
    ("wrong-key.optout", Signed::WrongKey),
    ("no-signatures.nsec3", Signed::Stripped),
    ("island.unsigned.nsec", NSEC),
    ("child.expired.nsec3", NSEC),
];

/// The mail domains of every zone, each with the records that it adds. `Z` stands for the zone,
/// `_T` for the labels of a TLSA name, and `RIGHT` and `WRONG` for TLSA data.
const DOMAINS: [(&str, &str); 28] = [
    ("Z", "Z MX mx.Z; mx.Z A; _T.mx.Z TLSA RIGHT"),
    ("wrong.Z", "wrong.Z MX mx.wrong.Z; mx.wrong.Z A; _T.mx.wrong.Z TLSA WRONG"),
    ("no-tlsa.Z", "no-tlsa.Z MX host.Z; host.Z A"),
    ("host.Z", ""),
    ("missing.Z", ""),
    ("a.b.missing.Z", ""),
    ("deep.empty.Z", "deep.empty.Z MX mx.wrong.Z"),
    ("empty.Z", ""),
    // Wildcards
    ("a.star-mx.Z", "*.star-mx.Z MX mx.Z"),
    ("a.b.star-mx.Z", ""),
    ("a.star-a.Z", "*.star-a.Z A"),
    ("a.star-cname.Z", "*.star-cname.Z CNAME wrong.Z"),
    ("star-tlsa.Z", "star-tlsa.Z A; *._tcp.star-tlsa.Z TLSA RIGHT"),
    ("star-wrong.Z", "star-wrong.Z A; *._tcp.star-wrong.Z TLSA WRONG"),
    // Aliases within the zone
    ("alias.Z", "alias.Z CNAME Z"),
    ("dangling.Z", "dangling.Z CNAME missing.Z"),
    ("wrong.dname.Z", "dname.Z DNAME nsec.nsec"),
    ("to-alias.Z", "to-alias.Z MX mx-alias.Z; mx-alias.Z CNAME mx.wrong.Z"),
    ("shared.Z", "shared.Z A; _T.shared.Z CNAME _dane.Z; _dane.Z TLSA RIGHT"),
    // Aliases into other zones
    ("to-signed.Z", "to-signed.Z CNAME mx.nsec3.optout"),
    ("to-bogus.Z", "to-bogus.Z MX h.to-bogus.Z; h.to-bogus.Z CNAME mx.expired.nsec"),
    ("pinned.Z", "pinned.Z MX h.pinned.Z; h.pinned.Z CNAME host.unsigned.nsec; _T.h.pinned.Z TLSA RIGHT"),
    ("moved.Z", "moved.Z MX h.moved.Z; h.moved.Z CNAME host.unsigned.optout; _T.h.moved.Z TLSA WRONG"),
    ("tlsa-away.Z", "tlsa-away.Z A; _T.tlsa-away.Z CNAME _T.mx.wrong.unsigned.nsec3"),
    // Damaged signatures
    ("forged.Z", "forged.Z MX host.Z"),
    ("to-forged.Z", "to-forged.Z MX h.forged.Z; h.forged.Z A; _T.h.forged.Z TLSA RIGHT"),
    ("h.stripped.Z", "h.stripped.Z A; _T.h.stripped.Z TLSA WRONG"),
    // `start` adds so many TLSA records that the answer needs TCP.
    ("large.Z", "large.Z A; _T.large.Z TLSA RIGHT"),
];

/// What RFC 7672 makes of mail for a domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    DeliveredWithDane,
    DeliveredWithoutDane,
    Deferred,
    Bounced,
}

/// The tree, served by NSD behind Unbound. Every host is 127.0.0.1.
#[derive(Debug)]
pub struct Internet {
    pub tree: SignedTree,
    pub unbound: Unbound,
    /// The mail domains, without the final dot.
    pub domains: Vec<String>,
    port: u16,
    key_digest: [u8; 32],
}

/// One query of a delivery, with Unbound's verdict.
pub type QueryVerdict = (Name, RecordType, Verdict);

impl Internet {
    /// Starts the servers. The mail server listens on `port`, and `key_digest` is the SHA-256 of its
    /// public key.
    pub fn start(port: u16, key_digest: [u8; 32]) -> Self {
        let mut zones: Vec<(String, Signed)> = RARE_ZONES.map(|(n, s)| (n.to_owned(), s)).into();
        for (parent, _) in TOP_LEVEL {
            for (name, signed) in COMMON_ZONES {
                zones.push((format!("{name}.{parent}"), signed));
                zones.push((format!("city.{name}-region.{parent}"), signed));
            }
        }
        let right = data_encoding::HEXLOWER.encode(&key_digest);
        let mut template = String::new();
        for record in DOMAINS.iter().flat_map(|(_, r)| r.split_terminator("; ")) {
            match record.split(' ').collect::<Vec<_>>()[..] {
                [owner, "A"] => writeln!(template, "{owner}. 60 IN A 127.0.0.1"),
                [owner, "MX", host] => writeln!(template, "{owner}. 60 IN MX 10 {host}."),
                [owner, "TLSA", "RIGHT"] => writeln!(template, "{owner}. 60 IN TLSA 3 1 1 {right}"),
                [owner, "TLSA", _] => writeln!(template, "{owner}. 60 IN TLSA 3 1 1 {:064}", 0),
                [owner, kind, target] => writeln!(template, "{owner}. 60 IN {kind} {target}."),
                _ => panic!("{record}"),
            }
            .unwrap();
        }
        for n in 0..40 {
            writeln!(template, "_T.large.Z. 60 IN TLSA 3 1 1 {n:064}").unwrap();
        }
        let template = template.replace("_T", &format!("_{port}._tcp"));

        let mut all = Vec::from(TOP_LEVEL.map(|(name, signed)| (name, signed, String::new())));
        let mut domains = Vec::new();
        for (zone, signed) in &zones {
            all.push((zone, *signed, template.replace('Z', zone)));
            domains.extend(DOMAINS.iter().map(|(name, _)| name.replace('Z', zone)));
        }
        let tree = SignedTree::start(&all);
        Self { unbound: Unbound::start(&tree), tree, domains, port, key_digest }
    }

    /// Follows RFC 7672 section 2.2 with Unbound's verdicts. Returns what should become of mail for
    /// the domain, and the queries that decided it.
    pub async fn expected(&self, domain: &str) -> (Outcome, Vec<QueryVerdict>) {
        let mut queries = Vec::new();
        let ask = async |name: &Name, kind| {
            let (verdict, owner) = self.unbound.verdict(name, kind).await;
            queries.push((name.clone(), kind, verdict.clone()));
            (verdict, owner)
        };
        let domain = Name::from_ascii(format!("{domain}.")).unwrap();
        let outcome = self.decide(domain, ask).await;
        (outcome, queries)
    }

    async fn decide(&self, domain: Name, mut ask: impl AsyncFnMut(&Name, RecordType) -> (Verdict, Name)) -> Outcome {
        let host = match ask(&domain, RecordType::MX).await.0 {
            Verdict::Records { data, .. } => match &data[0] {
                RData::MX(mx) => mx.exchange.clone(),
                other => panic!("{other}"),
            },
            Verdict::NoData { .. } => domain,
            Verdict::NoDomain => return Outcome::Bounced,
            Verdict::Bogus => return Outcome::Deferred,
        };
        ask(&host, RecordType::AAAA).await;
        let base_domains = match ask(&host, RecordType::A).await {
            (Verdict::Records { secure: true, .. }, end) => vec![end, host],
            (Verdict::Records { .. }, end) if end == host => vec![],
            (Verdict::Records { .. }, _) => match ask(&host, RecordType::CNAME).await.0 {
                Verdict::Records { secure: true, .. } => vec![host],
                _ => vec![],
            },
            (Verdict::NoData { .. } | Verdict::NoDomain, _) => return Outcome::Bounced,
            (Verdict::Bogus, _) => return Outcome::Deferred,
        };
        let matches = |data: &RData| matches!(data, RData::TLSA(t) if t.cert_data == self.key_digest);
        for base in base_domains {
            let name = Name::from_ascii(format!("_{}._tcp.{base}", self.port)).unwrap();
            match ask(&name, RecordType::TLSA).await.0 {
                Verdict::Records { data, secure: true } if data.iter().any(matches) => {
                    return Outcome::DeliveredWithDane;
                }
                Verdict::Records { secure: true, .. } | Verdict::Bogus => return Outcome::Deferred,
                _ => {}
            }
        }
        Outcome::DeliveredWithoutDane
    }
}
