//! Trusted networks: submitters that are identified by the client's IP address.
use sealane_types::Network;
use std::{
    collections::{BTreeSet, HashMap},
    net::IpAddr,
};

/// The networks of all submitters. A look-up costs a step for each length of prefix in use, however
/// many networks there are.
#[derive(Debug, Clone, Default)]
pub(crate) struct TrustedNetworks {
    submitters: HashMap<Network, String>,
    prefixes: BTreeSet<u32>,
}

impl TrustedNetworks {
    /// Adds a validated network or single address. If two submitters list it, the first keeps it.
    pub(crate) fn add(&mut self, network: &str, submitter: &str) {
        let single = |a: IpAddr| Network::around(a, 128).or_else(|| Network::around(a, 32));
        let parsed = network.parse().ok();
        let Some(network) = parsed.or_else(|| network.parse().ok().and_then(single)) else {
            return;
        };
        self.prefixes.insert(network.prefix());
        let owner = self.submitters.entry(network);
        owner.or_insert_with(|| submitter.to_owned());
    }

    /// Returns the submitter with the longest prefix that contains `address`.
    pub(crate) fn find(&self, address: IpAddr) -> Option<&str> {
        let longest_first = self.prefixes.iter().rev();
        longest_first
            .filter_map(|prefix| Network::around(address, *prefix))
            .find_map(|network| self.submitters.get(&network))
            .map(String::as_str)
    }
}
