//! Finds the public addresses of the sources, and checks their forward-confirmed PTR records.
use super::{SUBJECT, Status, run_until, sources::Source};
use crate::{Finding, advise, dns::query, ok};
use futures_util::FutureExt;
use hickory_resolver::proto::rr::{RData, RecordType};
use sealane_dns_records::is_public;
use sealane_next_hop::{ResolveError, Resolver};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};
use tokio::time::Instant;

/// Maximum number of sources that are looked up.
const MAX_SOURCES: usize = 64;
/// Maximum number of addresses of one host name.
const MAX_HOST_ADDRESSES: usize = 16;

/// The addresses of a source, or the finding that says why they are not known.
type Located = Result<Vec<IpAddr>, Finding>;

/// What DNS shows about the sources.
pub(super) struct Addresses<'a> {
    located: BTreeMap<&'a Source, Located>,
    /// The forward-confirmed names of each address.
    names: BTreeMap<IpAddr, Result<Vec<String>, ResolveError>>,
    /// The number of sources beyond the limit or the deadline.
    skipped: usize,
}

/// The addresses behind some sources.
pub(super) struct Senders<'a> {
    /// The known addresses, each with its EHLO name.
    pub(super) known: BTreeMap<IpAddr, &'a str>,
    /// The best status that a condition on all addresses can have, given those that are not known.
    pub(super) ceiling: Status,
}

impl<'a> Addresses<'a> {
    pub(super) async fn look_up(resolver: &Resolver, sources: BTreeSet<&'a Source>, deadline: Instant) -> Self {
        let mut pending = Vec::new();
        for source in sources.iter().copied().take(MAX_SOURCES) {
            pending.push(async move { (source, locate(resolver, source).await) }.boxed());
        }
        let located = BTreeMap::from_iter(run_until(deadline, pending).await.into_iter().flatten());
        let all: BTreeSet<IpAddr> = located.values().flatten().flatten().copied().collect();
        let mut pending = Vec::new();
        for address in all {
            pending.push(async move { (address, resolver.confirmed_names(address).await) }.boxed());
        }
        Self {
            names: BTreeMap::from_iter(run_until(deadline, pending).await.into_iter().flatten()),
            skipped: sources.len() - located.len(),
            located,
        }
    }

    /// Returns the addresses behind `sources`.
    pub(super) fn of<'s>(&self, sources: &'s BTreeSet<Source>) -> Senders<'s> {
        let mut known = BTreeMap::new();
        let mut ceiling = Status::Met;
        for source in sources {
            match (source, self.located.get(source)) {
                (Source::Address(_, name) | Source::Host(name), Some(Ok(addresses))) => {
                    known.extend(addresses.iter().map(|address| (*address, name.as_str())));
                }
                (Source::SmartHost, _) => ceiling = ceiling.max(Status::Delegated),
                _ => ceiling = Status::Unknown,
            }
        }
        Senders { known, ceiling }
    }

    /// Returns whether all of `senders` have a forward-confirmed PTR record.
    pub(super) fn ptr_status(&self, senders: &Senders<'_>) -> Status {
        let status = |address| match self.names.get(address) {
            Some(Ok(names)) if names.is_empty() => Status::Unmet,
            Some(Ok(_)) => Status::Met,
            Some(Err(_)) | None => Status::Unknown,
        };
        let all = senders.known.keys().map(status);
        all.fold(senders.ceiling, Status::max)
    }

    /// Returns a finding for each address, and for each source whose addresses are not known.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let unknown = self.located.values().filter_map(|l| l.clone().err());
        let mut all: Vec<Finding> = unknown.collect();
        for (address, names) in &self.names {
            all.push(self.ptr_finding(*address, names));
        }
        if self.skipped > 0 {
            let text = format!("not checked: {} of the sources", self.skipped);
            let help = format!("at most {MAX_SOURCES} are evaluated, if DNS answers in time");
            all.push(advise(SUBJECT, text, help));
        }
        all
    }

    fn ptr_finding(&self, address: IpAddr, names: &Result<Vec<String>, ResolveError>) -> Finding {
        let subject = address.to_string();
        let mut sources = self.located.iter().filter_map(|(source, located)| {
            let is_behind = located.as_ref().is_ok_and(|all| all.contains(&address));
            is_behind.then_some(*source)
        });
        // A source that names the address sorts before one that is only assumed to have it.
        let role = match sources.next() {
            Some(Source::Host(name)) => {
                format!("is assumed to send mail, as the address of {name}")
            }
            _ => "sends mail".to_owned(),
        };
        match names {
            Ok(names) if names.is_empty() => advise(
                &subject,
                format!("{role}, and has no PTR record whose name resolves back to it"),
                "ask the provider of the address to point its PTR record at the EHLO name, \
                 and give that name this address",
            ),
            Ok(names) => {
                let names = names.join(", ");
                ok(&subject, format!("{role}, and has the forward-confirmed PTR name {names}"))
            }
            Err(e) => advise(
                &subject,
                format!("{role}, and its PTR record was not checked: {e}"),
                "check the name servers of its reverse zone, and of the name in it",
            ),
        }
    }
}

async fn locate(resolver: &Resolver, source: &Source) -> Located {
    let unknown = |what: &str, help: &str| {
        let text = format!("not checked: the address that receivers see for {what} is not known");
        advise(SUBJECT, text, help)
    };
    match source {
        Source::Address(address, _) => Ok(vec![*address]),
        Source::Host(name) => {
            let found = public_addresses(resolver, name).await;
            found.map_err(|help| unknown(name, &help))
        }
        Source::Translated(what) => {
            Err(unknown(what, "set egress.hostname to a name that resolves to its public address"))
        }
        Source::UnnamedRelays => Err(unknown("the relay nodes", "run sealane doctor on the machine of a relay node")),
        Source::SmartHost => {
            Err(ok(SUBJECT, "leaves through a smart host, whose addresses and DKIM signatures are not known here"))
        }
    }
}

/// Returns the public addresses of a host name, or else the advice.
async fn public_addresses(resolver: &Resolver, name: &str) -> Result<Vec<IpAddr>, String> {
    let mut all = Vec::new();
    for kind in [RecordType::A, RecordType::AAAA] {
        let found = query(resolver, name, kind).await;
        let found = found.map_err(|e| format!("check the name servers of its zone: {e}"))?;
        all.extend(found.iter().filter_map(RData::ip_addr).filter(is_public));
    }
    match all.len() {
        0 => {
            Err("publish its public address. If DNS has other answers inside your network, use --name-server"
                .to_owned())
        }
        1..=MAX_HOST_ADDRESSES => Ok(all),
        _ => Err(format!("at most {MAX_HOST_ADDRESSES} addresses of one name are evaluated")),
    }
}
