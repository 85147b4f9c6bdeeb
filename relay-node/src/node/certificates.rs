//! The certificates that a relay shows, and the tasks that renew them.
use super::{Cluster, Tasks};
use crate::{
    config::{Certificates, RelayNodeConfig},
    ingress::{
        PublicTls,
        acme::{self, AcmeMetrics, ChallengeResponder},
        public_tls,
    },
    tls::{PeerCertificate, TlsConnector},
};
use anyhow::Context;
use prometheus_client::registry::Registry;
use sealane_client::AcmeClient;
use sealane_runtime::{identity::Identity, reload::Live, server_trust::Roots};
use std::sync::Arc;
use tokio::sync::watch;

pub(super) struct OwnCertificates {
    /// Those of the listeners. The first is also the default client certificate.
    pub(super) public: Arc<Live<PublicTls>>,
    /// The setting `clientCertificate`.
    peer: Option<Arc<Live<PeerCertificate>>>,
    /// `None` if the listeners' certificates come from files.
    acme_metrics: Option<AcmeMetrics>,
}

/// What the rest of the node needs from ACME.
pub(super) struct Renewal {
    /// Whether the cluster has been asked for its certificate. Without ACME, it is true from the start.
    pub(super) is_fetched: watch::Receiver<bool>,
    pub(super) challenges: Option<ChallengeResponder>,
}

impl OwnCertificates {
    pub(super) fn load(config: &RelayNodeConfig, identity: &Identity, registry: &mut Registry) -> anyhow::Result<Self> {
        let figures = identity.figures().clone();
        figures.add_to(registry);
        let peer = config
            .client_certificate
            .as_ref()
            .map(|files| PeerCertificate::load(files, figures.clone()))
            .transpose()
            .context("clientCertificate")?;
        let (public, acme_metrics) = match &config.certificate {
            Certificates::Files(files) => (public_tls(files, figures), None),
            Certificates::Acme(_) => {
                (acme::initial_tls(&config.hostname, figures), Some(AcmeMetrics::register(registry)))
            }
        };
        Ok(Self { public: public.context("certificate")?, peer, acme_metrics })
    }

    /// Keeps these certificates and the `identity` current until the last connection has closed.
    pub(super) fn renew(
        &self,
        config: &RelayNodeConfig,
        identity: Identity,
        cluster: &Cluster,
        tasks: &Tasks,
    ) -> anyhow::Result<Renewal> {
        let public = self.public.clone();
        tasks.spawn_until_end(async move { tokio::join!(identity.keep(), public.keep()) });
        if let Some(peer) = self.peer.clone() {
            tasks.spawn_until_end(peer.keep());
        }
        let (set_fetched, is_fetched) = watch::channel(self.acme_metrics.is_none());
        let mut challenges = None;
        if let (Certificates::Acme(acme), Some(metrics)) = (&config.certificate, &self.acme_metrics) {
            let client = AcmeClient::new(cluster.members.clone());
            challenges = Some(ChallengeResponder::new(client.clone())?);
            let driver = acme::Driver::new(config, acme, client, self.public.clone(), metrics.clone())?;
            tasks.spawn_until_end(driver.run(cluster.policy.clone(), set_fetched));
        }
        Ok(Renewal { is_fetched, challenges })
    }

    /// Returns the connector for outbound TLS, which shows these certificates to servers that ask.
    pub(super) fn connector(&self, roots: Roots) -> TlsConnector {
        let public = self.public.clone();
        let listed = self.public.clone();
        TlsConnector::with_roots(roots)
            .choosing_from(Arc::new(move || listed.current().all()))
            .presenting(Arc::new(move || public.current().first()))
            .presenting_to_peers(self.peer.clone())
    }
}
