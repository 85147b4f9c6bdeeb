//! The client of a transaction, as its transport knows it.
use crate::auth::provider_cas::PublicCertificate;
use sealane_policy::{DirectoryUser, ListenerRole, PolicySnapshot, PresentedCertificate, ProviderClient};
use sealane_smtp::server::Listener;
use sealane_types::{DomainName, TlsFacts};
use sealane_wire::v1;
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

/// The client that sends a message, and the listener and TLS session that it uses.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    pub(crate) address: SocketAddr,
    /// Whether `address` belongs to a load balancer that did not announce the real client.
    pub(crate) is_hidden: bool,
    pub(crate) listener: Listener,
    /// The EHLO name, which is empty for a client of the HTTP API.
    pub(crate) helo: String,
    pub(crate) tls: TlsFacts,
    /// The client's certificate, if the policy reads it.
    pub(crate) certificate: Option<PresentedCertificate>,
    /// Its certificate under the public CAs, if it is on port 25 and the policy has tenants.
    pub(crate) public_certificate: PublicCertificate,
    /// The name of the client's Submitter document.
    pub(crate) submitter: Option<String>,
    /// The user of a directory who has logged in as that submitter.
    pub(crate) user: Option<Arc<DirectoryUser>>,
    /// The ServiceAccount that has logged in as that submitter, as `NAMESPACE/NAME`.
    pub(crate) workload: Option<String>,
    /// Whether the submitter is identified by its trusted network, without AUTH.
    pub(crate) by_network: bool,
    pub(crate) pickup: Option<Box<PickupSession>>,
}

/// A recipient who answers on the pick-up page. Hooks and Flow rules see such a client as one on port 25. It is no
/// mail server, so Access rules, SPF and DMARC do not apply.
#[derive(Debug, Clone)]
pub(crate) struct PickupSession {
    /// The transaction id of the message that is answered.
    pub(crate) tx: String,
    /// The name of the Protection document of its author.
    pub(crate) domain: DomainName,
}

impl Client {
    /// Returns the name under which records have the client's listener.
    pub(super) fn listener_name(&self) -> &'static str {
        if self.pickup.is_some() { v1::EntryRecord::PICKUP_LISTENER } else { self.listener.as_str() }
    }

    /// Returns the client's own address, unless a load balancer hides it.
    pub(super) fn ip(&self) -> Option<IpAddr> {
        (!self.is_hidden).then_some(self.address.ip())
    }

    /// Returns what could prove the client to be a tenant's provider, unless it is known as something else.
    pub(super) fn as_provider(&self) -> Option<ProviderClient<'_>> {
        let is_unknown = self.listener == Listener::Mx && self.submitter.is_none() && self.pickup.is_none();
        let names = match &self.public_certificate {
            PublicCertificate::Verified(names) => &names[..],
            PublicCertificate::None | PublicCertificate::Unverified { .. } => &[],
        };
        is_unknown.then(|| ProviderClient { names, address: self.ip() })
    }

    /// Returns the names and the root of a certificate that would prove a tenant's provider, but does not verify.
    pub(super) fn as_unverified_provider(&self, policy: &PolicySnapshot) -> Option<(&[String], &str)> {
        let PublicCertificate::Unverified { names, root } = &self.public_certificate else {
            return None;
        };
        let is_claimed = policy.tenants().is_provider(ProviderClient { names, address: None });
        (is_claimed && !policy.tenants().is_provider(self.as_provider()?)).then_some((names, root))
    }

    /// Returns the name of the directory's user or of the workload, or an empty one if the client is neither.
    pub(crate) fn user_name(&self) -> &str {
        self.user.as_deref().map(DirectoryUser::name).or(self.workload.as_deref()).unwrap_or_default()
    }

    /// Whether the client's mail is a submission. That of a submitter is one on port 25 too.
    pub(super) fn is_submission(&self) -> bool {
        self.listener.is_submission() || self.submitter.is_some()
    }

    /// Whether the client is a submitter that has not logged in: one that is known by its network or,
    /// on port 25, by its certificate.
    pub(super) fn is_trusted(&self) -> bool {
        self.submitter.is_some() && (self.by_network || self.listener == Listener::Mx)
    }

    /// Returns the role under which the policy judges the client's mail.
    pub(super) fn role(&self) -> ListenerRole {
        if self.is_submission() { ListenerRole::Submission } else { ListenerRole::Mx }
    }
}
