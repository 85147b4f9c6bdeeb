//! DNS records for a test, and a checker that finds them through a real resolver.
use hickory_resolver::proto::{
    op::ResponseCode,
    rr::{
        Name, RData, RecordType,
        rdata::{MX, PTR, TXT},
    },
};
use sealane_mail_checks::Checker;
use sealane_next_hop::{
    Resolver, ResolverOptions,
    testing::{SILENCE, dns_server, ip},
};
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

/// Records by owner name. Queries for names that end in slow.example get no answer, those that end
/// in broken.example get SERVFAIL, and other names without records get NXDOMAIN.
#[derive(Clone, Default)]
pub(crate) struct Zone(BTreeMap<String, Vec<RData>>);

impl Zone {
    pub(crate) fn with(mut self, owner: &str, data: RData) -> Self {
        self.0.entry(key(owner)).or_default().push(data);
        self
    }

    /// Adds a TXT record. A new string begins at each `|`, and where one would be too long.
    pub(crate) fn txt(self, owner: &str, text: &str) -> Self {
        let strings = text.split('|').flat_map(|s| s.as_bytes().chunks(255));
        self.with(owner, RData::TXT(TXT::try_new(strings).unwrap()))
    }

    pub(crate) fn address(self, owner: &str, address: &str) -> Self {
        self.with(owner, ip(address))
    }

    pub(crate) fn mx(self, owner: &str, preference: u16, host: &str) -> Self {
        self.with(owner, RData::MX(MX::new(preference, name(host))))
    }

    pub(crate) fn ptr(self, address: &str, host: &str) -> Self {
        let owner = Name::from(address.parse::<IpAddr>().unwrap()).to_ascii();
        self.with(&owner, RData::PTR(PTR(name(host))))
    }

    /// Answers a query whose name is in the form of [`key`].
    pub(crate) fn answer(&self, name: &str, kind: RecordType) -> Result<Vec<RData>, ResponseCode> {
        if name.ends_with("slow.example") {
            return Err(SILENCE);
        }
        if name.ends_with("broken.example") {
            return Err(ResponseCode::ServFail);
        }
        let records = self.0.get(name).ok_or(ResponseCode::NXDomain)?.iter().filter(|data| data.record_type() == kind);
        Ok(records.cloned().collect())
    }

    pub(crate) async fn checker(self) -> Checker {
        let server = dns_server(move |name, kind| self.answer(name, kind));
        checker(vec![server.await])
    }
}

pub(crate) fn checker(nameservers: Vec<SocketAddr>) -> Checker {
    Checker::new(Arc::new(resolver(nameservers)), Duration::from_secs(3))
}

pub(crate) fn resolver(nameservers: Vec<SocketAddr>) -> Resolver {
    let options = ResolverOptions { nameservers, ..ResolverOptions::default() };
    Resolver::new(options).unwrap()
}

/// An absolute name whose labels may contain any character.
pub(crate) fn name(text: &str) -> Name {
    let labels = text.split('.').filter(|label| !label.is_empty());
    Name::from_labels(labels.map(str::as_bytes)).unwrap()
}

/// A name as [`dns_server`] passes it on: in lower case, with escapes, without a trailing dot.
pub(crate) fn key(text: &str) -> String {
    let key = name(text).to_ascii().to_ascii_lowercase();
    key.trim_end_matches('.').to_owned()
}
