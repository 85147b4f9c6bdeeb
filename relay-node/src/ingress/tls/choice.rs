//! Selects the server certificate for a client's handshake.
use crate::tls::is_valid_for;
use rustls::{
    ServerConfig,
    pki_types::ServerName,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use sealane_runtime::{identity::Identity, server_trust::OWN_RELAY_NAME};
use std::sync::Arc;

/// A certificate resolver. Among the certificates whose key type the client supports, it picks the
/// first that matches the SNI name (RFC 6066 section 3), or else the first of them.
#[derive(Debug)]
pub(super) struct Choice(pub(super) Vec<Arc<CertifiedKey>>);

impl ResolvesServerCert for Choice {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // rustls has already removed the signature schemes that match no common cipher suite. In
        // TLS 1.2, each suite requires one type of key (RFC 5246 section 7.4.2).
        let schemes = hello.signature_schemes();
        let usable = |shown: &&Arc<CertifiedKey>| shown.key.choose_scheme(schemes).is_some();
        let wanted = hello.server_name().filter(|_| self.0.len() > 1);
        let wanted = wanted.and_then(|name| ServerName::try_from(name).ok());
        let named = wanted.and_then(|name| {
            let mut able = self.0.iter().filter(usable);
            able.find(|shown| is_valid_for(shown, &name))
        });
        // If no certificate is usable, return the first anyway, so that the handshake fails with an
        // accurate error.
        let shown = named.or_else(|| self.0.iter().find(usable));
        shown.or(self.0.first()).cloned()
    }
}

/// The resolver for clients on this machine. Its `sendmail` asks for the relay's identity, so that it does not depend on
/// the public certificate.
#[derive(Debug)]
struct LocalChoice {
    public: Arc<dyn ResolvesServerCert>,
    identity: Identity,
}

impl ResolvesServerCert for LocalChoice {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if hello.server_name() == Some(OWN_RELAY_NAME) {
            self.identity.server_config().cert_resolver.resolve(hello)
        } else {
            self.public.resolve(hello)
        }
    }
}

/// Returns a configuration like `public` that also shows `identity`, to a client that asks for it.
pub(in crate::ingress) fn for_local_client(public: &ServerConfig, identity: Identity) -> Arc<ServerConfig> {
    let mut config = public.clone();
    config.cert_resolver = Arc::new(LocalChoice { public: public.cert_resolver.clone(), identity });
    Arc::new(config)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
