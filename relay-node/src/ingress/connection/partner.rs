//! The `smtpsRelay` listener, whose clients present a certificate and negotiate our ALPN protocol
//! in the handshake.
use super::Connection;
use crate::{
    auth::client_certificates::{Role, proved_chain},
    tls::SMTPS_RELAY,
};
use rustls::ServerConnection;
use sealane_smtp::server::Listener;

impl Connection {
    /// Returns the reason to reject a client of the `smtpsRelay` listener that negotiated no ALPN
    /// protocol. rustls itself rejects only clients that offer other protocols.
    pub(super) fn objection(&self, tls: &ServerConnection) -> Option<&'static str> {
        let lacks_alpn = self.listener == Listener::SmtpsRelay && tls.alpn_protocol() != Some(SMTPS_RELAY);
        lacks_alpn.then_some("the client does not ask for x-smtps-relay/1")
    }

    /// Returns the verification result of the client's certificate for the entry record:
    /// `secure:<name>` if a configured CA issued it, `client-cert` if it is unverified, or `none`.
    pub(super) fn partner(&self, tls: &ServerConnection) -> String {
        let Some(chain) = proved_chain(tls) else {
            return "none".to_owned();
        };
        let shown = self.context.authenticator.examine(chain, Role::MailServer);
        match shown.and_then(|shown| shown.names.into_iter().next()) {
            Some(name) => format!("secure:{name}"),
            None => "client-cert".to_owned(),
        }
    }
}
