//! The client's certificate, for rules that read it, and for submitters and tenants on port 25.
use super::Connection;
use crate::{
    auth::{
        client_certificates::{Role, proved_chain},
        provider_cas::PublicCertificate,
    },
    ingress::stream::Stream,
};
use sealane_policy::{ListenerRole, PresentedCertificate};
use sealane_smtp::server::Listener;

impl Connection {
    /// Returns whether the policy reads the client's certificate on this listener.
    pub(super) fn reads_certificate(&self) -> bool {
        let policy = self.context.policy();
        policy.is_some_and(|policy| {
            policy.reads_certificates(ListenerRole::of(self.listener), self.listener)
                || (self.listener == Listener::Mx && policy.mx_submitters_need_certificates())
        })
    }

    /// Returns whether a certificate could prove the client to be the provider of a tenant.
    pub(super) fn may_be_provider(&self) -> bool {
        self.listener == Listener::Mx && self.context.policy().is_some_and(|policy| policy.tenants().any())
    }

    /// Returns what the public CAs say of the certificate of a client that may be a provider.
    pub(super) fn examined_under_public_cas(&self, stream: &Stream) -> Option<PublicCertificate> {
        let Stream::Tls(tls) = stream else {
            return None;
        };
        let chain = proved_chain(tls.get_ref().1).filter(|_| self.may_be_provider())?;
        Some(self.context.provider_cas.examine(chain))
    }

    /// Returns the details of the client's certificate, if it presented one and the policy reads
    /// it.
    pub(super) fn shown_certificate(&self, stream: &Stream) -> Option<PresentedCertificate> {
        let Stream::Tls(tls) = stream else {
            return None;
        };
        let chain = proved_chain(tls.get_ref().1)?;
        let authenticator = &self.context.authenticator;
        self.reads_certificate().then(|| authenticator.examine(chain, Role::at(self.listener)))?
    }
}
