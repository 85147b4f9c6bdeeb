//! Evaluates SPF, DKIM and DMARC for one sending domain.
use super::{
    Status,
    addresses::{Addresses, Senders},
    requirements::Authentication,
    sources::Source,
};
use crate::{
    Concern, Finding, advise,
    dns::{is_spf, query, texts},
    ok,
};
use hickory_resolver::proto::rr::RecordType;
use sealane_dns_records::{dkim_algorithm, spf_mechanism};
use sealane_mail_checks::{DmarcResult, KeyDefect, Preflight, SpfResult};
use sealane_policy::in_use;
use sealane_wire::v1;
use std::{collections::BTreeSet, net::IpAddr};

/// Maximum number of addresses that one finding lists.
const MAX_LISTED: usize = 8;
const CHECK_SERVERS: &str = "check the name servers of the zones that it depends on";

pub(super) struct SendingDomain<'a> {
    pub(super) name: &'a str,
    pub(super) sources: BTreeSet<Source>,
    /// The document whose keys sign its mail, which may be that of a parent domain.
    pub(super) keys: Option<&'a v1::DkimKeyDocument>,
    /// Whether it has a Domain document, so that `dns` reports a wrong number of SPF records.
    pub(super) is_served: bool,
}

/// The result of DKIM.
struct Signatures {
    /// Whether a signature of any algorithm passes.
    any: Status,
    /// Whether an RSA signature passes, which is the kind that all receivers verify.
    rsa: Status,
}

impl SendingDomain<'_> {
    pub(super) async fn check(&self, preflight: Preflight<'_>, addresses: &Addresses<'_>) -> Vec<Finding> {
        let mut all = Vec::new();
        let senders = addresses.of(&self.sources);
        let spf = self.spf(preflight, &senders, &mut all).await;
        let dkim = self.dkim(preflight, &mut all).await;
        let (dmarc, finding) = self.dmarc(preflight, spf, dkim.any).await;
        all.push(finding);
        let authentication = Authentication { ptr: addresses.ptr_status(&senders), spf, dkim: dkim.rsa, dmarc };
        all.extend(authentication.findings(self.name));
        all
    }

    async fn spf(&self, preflight: Preflight<'_>, senders: &Senders<'_>, all: &mut Vec<Finding>) -> Status {
        let name = self.name;
        let records = match query(preflight.resolver, name, RecordType::TXT).await {
            Ok(found) => texts(&found).iter().filter(|text| is_spf(text)).count(),
            Err(e) => {
                all.push(advise(name, format!("SPF was not checked: {e}"), CHECK_SERVERS));
                return Status::Unknown;
            }
        };
        if records != 1 {
            let text = format!("has {records} SPF records, and needs exactly one");
            let help = "publish one TXT record that begins with v=spf1, and allows all servers that send its mail";
            all.extend((!self.is_served).then(|| advise(name, text, help)));
            return Status::Unmet;
        }
        // Each result with its addresses.
        let mut results: Vec<(SpfResult, Vec<IpAddr>)> = Vec::new();
        for (address, helo) in &senders.known {
            let result = preflight.spf(name, *address, helo).await;
            match results.iter_mut().find(|(known, _)| *known == result) {
                Some((_, addresses)) => addresses.push(*address),
                None => results.push((result, vec![*address])),
            }
        }
        let mut worst = senders.ceiling;
        for (result, addresses) in &results {
            let (status, finding) = spf_finding(name, *result, addresses);
            worst = worst.max(status);
            all.push(finding);
        }
        let unchecked = "has an SPF record, which was not checked for";
        match senders.ceiling {
            Status::Met => {}
            Status::Delegated => all.push(ok(name, format!("{unchecked} the smart host"))),
            Status::Unknown | Status::Unmet => all.push(advise(
                name,
                format!("{unchecked} the sources whose address is not known"),
                "see the findings about outgoing mail",
            )),
        }
        worst
    }

    async fn dkim(&self, preflight: Preflight<'_>, all: &mut Vec<Finding>) -> Signatures {
        let name = self.name;
        // A smart host may sign, but not the mail that bypasses it.
        let unsigned =
            if self.sources.iter().all(|s| *s == Source::SmartHost) { Status::Delegated } else { Status::Unmet };
        let mut any = unsigned;
        let mut rsa = unsigned;
        let signer = self.keys.map_or(name, |document| document.name.as_str());
        let keys = self.keys.map_or(&[][..], |document| &document.keys);
        let keys: Vec<&v1::DkimKey> = keys.iter().filter(|key| in_use(key)).collect();
        let mut has_rsa = false;
        for key in &keys {
            let selector = &key.selector;
            let algorithm = dkim_algorithm(key);
            let record = format!("{selector}._domainkey.{signer}");
            let checked = preflight.dkim(signer, selector, algorithm, &key.public_key);
            let status = match checked.await {
                Ok(()) => {
                    all.push(ok(name, format!("DKIM passes with the key {record}")));
                    Status::Met
                }
                Err(KeyDefect::LookupFailed) => {
                    let text = format!("DKIM was not checked: the look-up of {record} failed");
                    all.push(advise(name, text, CHECK_SERVERS));
                    Status::Unknown
                }
                Err(defect) => {
                    let text = format!("DKIM does not pass with the key {record}: {defect}");
                    let help = format!("publish only the record that this prints: sealane dns records {signer}");
                    all.push(advise(name, text, help).about("DKIM").with_concern(Concern::Fault));
                    Status::Unmet
                }
            };
            any = any.min(status);
            if algorithm == sealane_dkim::Algorithm::Rsa {
                has_rsa = true;
                rsa = rsa.min(status);
            }
        }
        if !has_rsa && unsigned == Status::Unmet {
            let text = if keys.is_empty() {
                "no DKIM key signs its mail"
            } else {
                "only Ed25519 keys sign its mail, which not all receivers verify"
            };
            all.push(advise(name, text, "add an RSA key and activate it: sealane dkim --help"));
        }
        Signatures { any, rsa }
    }

    async fn dmarc(&self, preflight: Preflight<'_>, spf: Status, dkim: Status) -> (Status, Finding) {
        let name = self.name;
        let by_spf = (spf == Status::Met).then_some(name);
        let signer = self.keys.filter(|_| dkim == Status::Met);
        let by_dkim = signer.map(|document| document.name.as_str());
        let (result, policy) = preflight.dmarc(name, by_spf, by_dkim).await;
        let policy = policy.map_or("none", |policy| policy.as_str());
        let unmet = |text: &str, help: &str| (Status::Unmet, advise(name, text, help));
        let publish = format!("publish exactly one record, such as: _dmarc.{name}. TXT \"v=DMARC1; p=none\"");
        // A signature that passes and yet leaves DMARC failing is not aligned.
        let hope = spf.min(if dkim == Status::Met { Status::Unmet } else { dkim });
        match result {
            DmarcResult::Pass => (Status::Met, ok(name, format!("DMARC passes, and its policy is {policy}"))),
            DmarcResult::None => unmet("no DMARC policy applies to it", &publish),
            DmarcResult::PermError => unmet("its DMARC policy is malformed", &publish),
            DmarcResult::TempError => {
                let text = "DMARC was not checked: a look-up failed";
                (Status::Unknown, advise(name, text, CHECK_SERVERS))
            }
            DmarcResult::Fail => {
                let help = "make SPF pass for every source, or sign with a DKIM key of this domain";
                let unknown = format!("has the DMARC policy {policy}; whether its mail passes is not known");
                match hope {
                    Status::Delegated => (hope, ok(name, unknown)),
                    Status::Unknown => (hope, advise(name, unknown, help)),
                    Status::Met | Status::Unmet => {
                        let (status, finding) = unmet(&format!("DMARC fails, and its policy is {policy}"), help);
                        let concern = if policy == "none" { Concern::Advice } else { Concern::Fault };
                        (status, finding.about("DMARC").with_concern(concern))
                    }
                }
            }
        }
    }
}

fn spf_finding(domain: &str, result: SpfResult, addresses: &[IpAddr]) -> (Status, Finding) {
    let list = |item: fn(&IpAddr) -> String, separator: &str| {
        let listed: Vec<String> = addresses.iter().take(MAX_LISTED).map(item).collect();
        match addresses.len() - listed.len() {
            0 => listed.join(separator),
            more => format!("{} and {more} more", listed.join(separator)),
        }
    };
    let from = list(IpAddr::to_string, ", ");
    let (status, help) = match result {
        SpfResult::Pass => {
            let text = format!("has an SPF record, which allows {from}");
            return (Status::Met, ok(domain, text));
        }
        SpfResult::TempError => (Status::Unknown, CHECK_SERVERS.to_owned()),
        SpfResult::PermError => (
            Status::Unmet,
            "correct the record: it has a syntax error, includes a domain without a record, \
             or needs more than 10 look-ups, or more than 2 that find nothing"
                .to_owned(),
        ),
        SpfResult::Fail | SpfResult::SoftFail | SpfResult::Neutral | SpfResult::None => {
            (Status::Unmet, format!("add to the record, after v=spf1: {}", list(spf_mechanism, " ")))
        }
    };
    let text = format!("its SPF record gives {} for mail from {from}", result.as_str());
    (status, advise(domain, text, help))
}
