//! Answers a TLS-ALPN-01 challenge (RFC 8737), whichever relay placed the order.
use super::keys;
use anyhow::{Context, ensure};
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use rustls::{ServerConfig, server::ClientHello, sign::SingleCertAndKey};
use sealane_client::AcmeClient;
use sealane_runtime::identity;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The ALPN protocol of a validation (RFC 8737 section 6.2).
const PROTOCOL: &[u8] = b"acme-tls/1";
/// Length of the SHA-256 digest of a key authorization, in bytes.
const DIGEST_BYTES: usize = 32;
/// Maximum number of concurrent look-ups, which anybody can cause. Further ones wait their turn.
const MAX_LOOKUPS: usize = 8;

/// The source of the certificates that answer challenges.
#[derive(Debug)]
pub(crate) struct ChallengeResponder {
    cluster: AcmeClient,
    /// The key of those certificates. It proves nothing, so any key will do.
    key: KeyPair,
    lookups: Semaphore,
}

impl ChallengeResponder {
    pub(crate) fn new(cluster: AcmeClient) -> anyhow::Result<Self> {
        Ok(Self {
            cluster,
            key: KeyPair::generate()?,
            lookups: Semaphore::new(MAX_LOOKUPS),
        })
    }

    /// Returns the name under validation, if `hello` is from a CA. A CA offers no other protocol
    /// (RFC 8737 section 3).
    pub(crate) fn validated_name(hello: &ClientHello<'_>) -> Option<String> {
        let is_validation = hello.alpn()?.eq([PROTOCOL]);
        let name = hello.server_name().filter(|_| is_validation)?;
        Some(name.to_ascii_lowercase())
    }

    /// Returns the TLS configuration that answers the pending challenge for `name`. The challenge is
    /// fetched each time, because a CA connects moments after it was published.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub(crate) async fn config(&self, name: &str) -> anyhow::Result<Arc<ServerConfig>> {
        let _permit = self.lookups.acquire().await?;
        let challenge = self.cluster.challenge(name).await.context("look-up")?;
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
