//! The Unbound daemon in front of a [`SignedTree`], and its verdicts (package `unbound`).
use super::{
    exchange,
    signed::{Server, SignedTree},
};
use hickory_resolver::proto::{
    op::{Message, Query, ResponseCode},
    rr::{Name, RData, RecordType},
};
use std::{fmt::Write as _, fs, net::SocketAddr};

/// A validating resolver with Unbound's default settings.
pub struct Unbound {
    pub address: SocketAddr,
    _server: Server,
}

impl std::fmt::Debug for Unbound {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Unbound at {}", self.address)
    }
}

/// What a validator makes of one query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Records { data: Vec<RData>, secure: bool },
    NoData { secure: bool },
    NoDomain,
    Bogus,
}

impl Verdict {
    /// Sorts the records, whose order is arbitrary.
    pub fn records(mut data: Vec<RData>, secure: bool) -> Self {
        data.sort_by_cached_key(ToString::to_string);
        Self::Records { data, secure }
    }
}

impl Unbound {
    pub fn start(tree: &SignedTree) -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("root.key"), &tree.anchor).unwrap();
        // Only what it takes to run as a test, and to reach nothing but loopback.
        let mut config = format!(
            "  so-reuseport: no\n  outgoing-interface: 127.0.0.1\n  do-ip6: no\n  \
             do-not-query-localhost: no\n  username: \"\"\n  chroot: \"\"\n  pidfile: \"\"\n  use-syslog: no\n  \
             directory: \"{}\"\n  trust-anchor-file: root.key\n",
            folder.path().display()
        );
        // A delegation cannot name a port, so each zone is a stub.
        let ip = tree.address.ip();
        let nsd = tree.address.port();
        for zone in &tree.zones {
            write!(config, "stub-zone:\n  name: \"{zone}\"\n  stub-addr: {ip}@{nsd}\n").unwrap();
        }
        let server = Server::start("unbound", folder, &config, "start of service");
        Self { address: server.address, _server: server }
    }

    /// Returns Unbound's verdict on an absolute name, and the name that its aliases lead to.
    pub async fn verdict(&self, name: &Name, kind: RecordType) -> (Verdict, Name) {
        let mut request = Message::query();
        request.add_query(Query::query(name.clone(), kind));
        request.metadata.recursion_desired = true;
        request.metadata.authentic_data = true;
        let response = exchange(self.address, &request).await;
        let secure = response.metadata.authentic_data;
        let wanted = response.answers.iter().filter(|r| r.record_type() == kind);
        let owner = wanted.clone().next().map_or(name, |r| &r.name).clone();
        let data: Vec<RData> = wanted.map(|r| r.data.clone()).collect();
        let verdict = match response.metadata.response_code {
            ResponseCode::NoError if data.is_empty() => Verdict::NoData { secure },
            ResponseCode::NoError => Verdict::records(data, secure),
            ResponseCode::NXDomain => Verdict::NoDomain,
            code => {
                // It is bogus only if the same query works without validation.
                request.metadata.checking_disabled = true;
                let unchecked = exchange(self.address, &request).await;
                assert_eq!(code, ResponseCode::ServFail, "{name} {kind}");
                assert_ne!(unchecked.metadata.response_code, code, "{name} {kind}");
                Verdict::Bogus
            }
        };
        (verdict, owner)
    }
}
