//! What all SMTP connections share.
use super::{tls::PublicTls, tls_refusals::TlsRefusals};
use crate::{
    accept::Acceptor,
    auth::{authenticator::Authenticator, provider_cas::ProviderCas, tokens::Tokens},
    config::{self, ClientAddress, ListenerName, Listeners, RelayNodeConfig, SessionLimits},
    metrics::IngressMetrics,
};
use sealane_policy::PolicySnapshot;
use sealane_runtime::{identity::Identity, reload::Live};
use sealane_smtp::server::{Listener, ServerConfig};
use std::{net::IpAddr, sync::Arc, time::Duration};

/// The state and settings that all inbound connections share. There is one per process.
#[derive(Debug)]
pub struct IngressContext {
    pub(super) acceptor: Arc<Acceptor>,
    pub(super) authenticator: Authenticator,
    pub(super) provider_cas: ProviderCas,
    pub(super) limits: SessionLimits,
    pub(super) drain_timeout: Duration,
    pub(super) tls: Arc<Live<PublicTls>>,
    pub(super) identity: Identity,
    pub(super) max_connections: usize,
    pub(super) max_per_address: usize,
    pub(super) metrics: IngressMetrics,
    pub(super) tls_refusals: TlsRefusals,
    hostname: String,
    max_size: u64,
    listeners: Listeners,
}

impl IngressContext {
    /// Creates the context. Each handshake uses the certificates that `tls` has at that moment, and
    /// mail is passed to `acceptor`.
    pub(crate) fn new(
        config: &RelayNodeConfig,
        tls: Arc<Live<PublicTls>>,
        identity: Identity,
        acceptor: Arc<Acceptor>,
        tokens: Arc<Tokens>,
        metrics: IngressMetrics,
    ) -> anyhow::Result<Self> {
        let throttle = acceptor.throttle();
        let directories = acceptor.directories.clone();
        let authenticator = Authenticator::new(&config.login, throttle, directories, tokens)?;
        Ok(Self {
            acceptor,
            authenticator,
            provider_cas: ProviderCas::new(config::fixed_roots(config)?, config::provider_roots(config))?,
            limits: config.sessions.clone(),
            drain_timeout: config.drain_timeout.0,
            tls,
            identity,
            max_connections: config.connections,
            max_per_address: config.connections_per_address,
            metrics,
            tls_refusals: TlsRefusals::default(),
            hostname: config.hostname.clone(),
            max_size: config.max_message_size.0,
            listeners: config.listeners.clone(),
        })
    }

    /// Returns the record of clients that were refused because they did not establish TLS.
    pub(crate) fn tls_refusals(&self) -> TlsRefusals {
        self.tls_refusals.clone()
    }

    /// Returns the SMTP session configuration for `listener`.
    pub(super) fn session_config(&self, listener: Listener) -> Arc<ServerConfig> {
        Arc::new(ServerConfig {
            hostname: self.hostname.clone(),
            listener,
            max_size: self.max_size,
            max_recipients: self.limits.recipients,
            max_line: self.limits.command_line,
            max_errors: self.limits.errors,
            max_auth_failures: self.limits.auth_failures,
            refuses_early_talkers: self.limits.early_talkers && !listener.is_submission(),
        })
    }

    /// Returns whether connections from `address` to `listener` must begin with a PROXY header.
    pub(super) fn is_proxy(&self, listener: Listener, address: IpAddr) -> bool {
        let name = match listener {
            Listener::Mx => ListenerName::Mx,
            Listener::Submission => ListenerName::Submission,
            Listener::Submissions => ListenerName::Submissions,
            Listener::SmtpsRelay => ListenerName::SmtpsRelay,
            Listener::Https => ListenerName::Https,
        };
        self.listeners.proxies_of(name).iter().any(|n| n.contains(address))
    }

    /// Whether the source address of a connection never identifies its client.
    pub(super) fn ignores_addresses(&self) -> bool {
        self.listeners.client_address == ClientAddress::Ignored
    }

    /// The policy in force.
    pub(super) fn policy(&self) -> Option<Arc<PolicySnapshot>> {
        self.acceptor.policy()
    }
}
