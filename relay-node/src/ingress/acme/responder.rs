//! Answers a TLS-ALPN-01 challenge (RFC 8737), whichever relay placed the order.
use super::keys;
use anyhow::ensure;
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use rustls::{ServerConfig, server::ClientHello, sign::SingleCertAndKey};
use sealane_client::AcmeClient;
use sealane_runtime::identity;
use sealane_wire::v1;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep_until},
};

/// The ALPN protocol of a validation (RFC 8737 section 6.2).
const PROTOCOL: &[u8] = b"acme-tls/1";
/// Length of the SHA-256 digest of a key authorization, in bytes.
const DIGEST_BYTES: usize = 32;
/// Minimum time between two look-ups, which anybody can cause.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(250);

/// The last look-up of the pending challenges.
#[derive(Debug)]
struct Lookup {
    started: Instant,
    challenges: Vec<v1::AcmeChallenge>,
}

/// The source of the certificates that answer challenges.
#[derive(Debug)]
pub(crate) struct ChallengeResponder {
    cluster: AcmeClient,
    /// The key of those certificates. It proves nothing, so any key will do.
    key: KeyPair,
    /// Locked during a look-up, so that all handshakes that wait for it share the next one.
    lookup: Mutex<Lookup>,
}

impl ChallengeResponder {
    pub(crate) fn new(cluster: AcmeClient) -> anyhow::Result<Self> {
        Ok(Self {
            cluster,
            key: KeyPair::generate()?,
            lookup: Mutex::new(Lookup { started: Instant::now(), challenges: Vec::new() }),
        })
    }

    /// Returns the name under validation, if `hello` is from a CA. A CA offers no other protocol
    /// (RFC 8737 section 3).
    pub(crate) fn validated_name(hello: &ClientHello<'_>) -> Option<String> {
        let is_validation = hello.alpn()?.eq([PROTOCOL]);
        let name = hello.server_name().filter(|_| is_validation)?;
        Some(name.to_ascii_lowercase())
    }

    /// Returns the pending challenge for `name`, from a look-up that began after this call did,
    /// because a CA connects moments after the challenge was published.
    async fn challenge(&self, name: &str) -> Option<v1::AcmeChallenge> {
        let arrived = Instant::now();
        let mut last = self.lookup.lock().await;
        if last.started <= arrived {
            sleep_until(last.started + LOOKUP_INTERVAL).await;
            let started = Instant::now();
            let challenges = self.cluster.challenges().await.unwrap_or_else(|e| {
                tracing::debug!(error = format!("{e:#}"), "ACME: no challenges were found");
                Vec::new()
            });
            *last = Lookup { started, challenges };
        }
        last.challenges.iter().find(|c| c.name == name).cloned()
    }

    /// Returns the TLS configuration that answers the pending challenge for `name`.
    ///
    /// It waits for that challenge, because the control plane may be restarting, and a CA validates
    /// only once. The caller sets the deadline.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub(crate) async fn config(&self, name: &str) -> anyhow::Result<Arc<ServerConfig>> {
        let challenge = loop {
            if let Some(challenge) = self.challenge(name).await {
                break challenge;
            }
        };
        ensure!(challenge.digest.len() == DIGEST_BYTES, "malformed digest");
        let mut params = CertificateParams::new([name.to_owned()])?;
        params.custom_extensions = vec![CustomExtension::new_acme_identifier(&challenge.digest)];
        let pair = SingleCertAndKey::from(keys::sign(&params, &self.key)?);
        let mut config = ServerConfig::builder_with_provider(identity::provider())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(pair));
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        Ok(Arc::new(config))
    }
}
