//! Follows `/etc/resolv.conf` and `/etc/hosts`. A look-up checks them first, as one of the C library does.
use super::Sources;
use crate::{ResolverOptions, name_servers::Configuration};
use hickory_resolver::{Hosts, net::NetError};
use std::{
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// The shortest time between two readings of the files.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The name servers and the hosts file, as the system has them now.
pub(crate) struct Dns {
    options: ResolverOptions,
    state: Mutex<State>,
}

struct State {
    next_check: Instant,
    files: SystemFiles,
    sources: Arc<Sources>,
}

/// The content of the files. One that is not used, or cannot be read, is empty.
#[derive(PartialEq, Eq)]
struct SystemFiles {
    resolv_conf: Vec<u8>,
    hosts: Vec<u8>,
}

impl SystemFiles {
    fn read(options: &ResolverOptions) -> Self {
        let read = |path: Option<&Path>| path.and_then(|path| std::fs::read(path).ok()).unwrap_or_default();
        Self {
            resolv_conf: read(options.nameservers.is_empty().then_some(&*options.resolv_conf)),
            hosts: read(options.hosts_file.as_deref()),
        }
    }

    fn open(&self, options: &ResolverOptions, old: Option<&Sources>) -> Result<Sources, NetError> {
        let timeout = options.query_timeout;
        let servers = if options.nameservers.is_empty() {
            Configuration::parse(&self.resolv_conf, timeout).unwrap_or_else(|error| {
                // The file may be half written. Without servers, resolv.conf(5) means the one on this machine.
                let local = || Configuration::of(&[SocketAddr::from((Ipv4Addr::LOCALHOST, 53))], timeout);
                let servers = old.map_or_else(local, |old| old.servers.clone());
                tracing::warn!(%error, asking = ?servers.addresses(), "resolv.conf is missing, empty or invalid");
                servers
            })
        } else {
            Configuration::of(&options.nameservers, timeout)
        };
        let mut hosts = Hosts::default();
        // A comment in another encoding must not hide the entries.
        hosts.read_hosts_conf(String::from_utf8_lossy(&self.hosts).as_bytes())?;
        Sources::open(options, servers, hosts, old)
    }
}

impl Dns {
    pub(crate) fn open(options: &ResolverOptions) -> Result<Self, NetError> {
        let files = SystemFiles::read(options);
        let sources = Arc::new(files.open(options, None)?);
        let state = State { next_check: Instant::now() + CHECK_INTERVAL, files, sources };
        Ok(Self { options: options.clone(), state: Mutex::new(state) })
    }

    /// Returns the sources for a look-up that begins now.
    pub(crate) fn current(&self) -> Arc<Sources> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.next_check <= Instant::now() {
            state.next_check = Instant::now() + CHECK_INTERVAL;
            let files = SystemFiles::read(&self.options);
            if files != state.files {
                match files.open(&self.options, Some(&state.sources)) {
                    Ok(sources) => {
                        tracing::info!(asking = ?sources.servers.addresses(), "resolv.conf or the hosts file changed");
                        state.sources = Arc::new(sources);
                    }
                    Err(error) => tracing::error!(%error, "resolv.conf cannot be used: the old name servers stay"),
                }
                state.files = files;
            }
        }
        state.sources.clone()
    }

    pub(crate) fn ignore_hosts_file(&mut self) {
        self.options.hosts_file = None;
        self.state.get_mut().unwrap_or_else(PoisonError::into_inner).next_check = Instant::now();
    }

    /// Validates as a machine without libunbound does.
    #[cfg(test)]
    pub(crate) fn use_fallback(&mut self, options: &ResolverOptions) {
        let state = self.state.get_mut().expect("no panic while held");
        let sources = Arc::get_mut(&mut state.sources).expect("no look-up runs");
        let own = sources.own.as_mut().and_then(Arc::get_mut).expect("this process validates");
        own.validator = Arc::new(super::Validator::hickory(options, &sources.servers).expect("they worked before"));
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::Dnssec;

    /// Returns a resolver whose files are in `folder`. The tests send no query, and their servers are on loopback.
    fn open(folder: &Path, dnssec: Dnssec) -> Dns {
        let resolv_conf = folder.join("resolv.conf");
        let hosts_file = Some(folder.join("hosts"));
        Dns::open(&ResolverOptions { resolv_conf, hosts_file, dnssec, ..ResolverOptions::default() }).unwrap()
    }

    async fn after_writing(dns: &Dns, file: &str, text: &str) -> Arc<Sources> {
        std::fs::write(dns.options.resolv_conf.with_file_name(file), text).unwrap();
        tokio::time::advance(CHECK_INTERVAL).await;
        dns.current()
    }

    #[tokio::test(start_paused = true)]
    async fn resolv_conf_is_followed_and_an_unusable_one_leaves_the_last_servers() {
        let folder = tempfile::tempdir().unwrap();
        let dns = open(folder.path(), Dnssec::Server);
        for (text, expected) in [
            ("", "[127.0.0.1]"),
            ("nameserver 127.0.0.2\n", "[127.0.0.2]"),
            ("# DHCP is writing\n", "[127.0.0.2]"),
            // The AD bit of another machine is not believed.
            ("nameserver 192.0.2.1\n", "[127.0.0.2]"),
            ("nameserver 127.0.0.3\nnameserver ::1\n", "[127.0.0.3, ::1]"),
        ] {
            let sources = after_writing(&dns, "resolv.conf", text).await;
            assert_eq!(format!("{:?}", sources.servers.addresses()), expected, "{text}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_hosts_file_is_followed_and_only_other_servers_get_another_validator() {
        let folder = tempfile::tempdir().unwrap();
        let dns = open(folder.path(), Dnssec::Require);
        let first = dns.current().own.clone().unwrap();
        let sources = after_writing(&dns, "hosts", "192.0.2.8 mailbox\n").await;
        assert!(sources.is_in_hosts_file(&"mailbox.".parse().unwrap()));
        assert!(Arc::ptr_eq(sources.own.as_ref().unwrap(), &first));
        let sources = after_writing(&dns, "resolv.conf", "nameserver 127.0.0.2\n").await;
        assert!(!Arc::ptr_eq(sources.own.as_ref().unwrap(), &first));
    }
}
