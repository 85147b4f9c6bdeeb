//! Which certificate a client is shown.
use rustls::{
    client::verify_server_name,
    pki_types::ServerName,
    server::{ClientHello, ParsedCertificate, ResolvesServerCert},
    sign::CertifiedKey,
};
use std::sync::Arc;

/// Shows each client the first certificate for the name that it asks for (RFC 6066 section 3),
/// among those that it can use. If there is none, or it names nobody, the first one that it can
/// use.
#[derive(Debug)]
pub(super) struct Choice(pub(super) Vec<Arc<CertifiedKey>>);

impl ResolvesServerCert for Choice {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // rustls left out the signatures that go with no cipher suite in common. In TLS 1.2 a suite
        // is for keys of one kind (RFC 5246 section 7.4.2).
        let schemes = hello.signature_schemes();
        let usable = |shown: &&Arc<CertifiedKey>| shown.key.choose_scheme(schemes).is_some();
        let wanted = hello.server_name().filter(|_| self.0.len() > 1);
        let wanted = wanted.and_then(|name| ServerName::try_from(name).ok());
        let named = wanted.and_then(|name| {
            let mut able = self.0.iter().filter(usable);
            able.find(|shown| is_for(shown, &name))
        });
        // With one that it cannot use, the handshake fails for the reason that is the true one.
        let shown = named.or_else(|| self.0.iter().find(usable));
        shown.or(self.0.first()).cloned()
    }
}

/// By its alternative names, of which a wildcard stands for one label (RFC 9525 section 6.3).
fn is_for(shown: &CertifiedKey, name: &ServerName<'_>) -> bool {
    let own = shown.end_entity_cert().map(ParsedCertificate::try_from);
    matches!(own, Ok(Ok(own)) if verify_server_name(&own, name).is_ok())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
