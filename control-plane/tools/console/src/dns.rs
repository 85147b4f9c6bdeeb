//! What the Domains page needs to know, and cannot learn from the cluster.
use sealane_config::console::Hostname;
use std::net::SocketAddr;

/// The settings of the Domains page.
#[derive(Debug, Clone, Default)]
pub struct DnsSettings {
    /// The relays' host names. If there are none, those that the relays announce for ACME are used.
    pub hostnames: Vec<Hostname>,
    /// The server to query. `None` means this machine's name servers.
    pub name_server: Option<SocketAddr>,
}
